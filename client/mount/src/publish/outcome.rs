//! Turns the submitted content of a file into a job, and records the job's outcome in the node.
//!
//! Invariant: without a lease, a version replaces only the content on which it is based. Changes that cannot be
//! merged with those of another client become a conflict copy, so that neither writer's data is lost.

use bytes::Bytes;
use common::path::COMPONENT_BYTES_MAX;
use proto::mounts::v1 as wire;

use super::Publisher;
use crate::data::content::{Content, Progress};
use crate::error::{Errno, Error, Result};
use crate::state::State;
use crate::state::file::{File, OwnVersion, StoredVersion, Submission};
use crate::state::node::{Link, NodeId};
use crate::state::reliance::LOST_EPOCH;
use crate::upload::job::{Job, Published, discard};

impl Publisher {
    /// The fields of the file's next target that its limits depend on.
    pub(crate) fn expected_target(&self, id: NodeId) -> Result<wire::Target> {
        let mut state = self.context.working_state()?;
        let node = state.tree.node(id)?;
        let place = Some(node.place.clone());
        let inode = Some(wire::Inode { number: node.number, ..Default::default() });
        let file = node.file()?;
        let mut target = wire::Target { place, inode, ..Default::default() };
        self.describe_replaced(&mut target, file, file.content());
        Ok(target)
    }

    /// Sets the fields of `target` that say what becomes of the stored version when `content` replaces it.
    fn describe_replaced(&self, target: &mut wire::Target, file: &File, content: &Content) {
        if let Some(own) = file.continued_version(content) {
            self.servers.mark_continued(target, own.id);
        }
        target.replaced = file.superseded_version(content, self.context.now()).map(|own| discard(own.id));
    }

    /// Begins the publication of the file's ready content, if it has any.
    pub(super) fn take_job(&self, state: &mut State, id: NodeId) -> Result<Option<Job>> {
        let Some(Submission { content, is_interim, .. }) = state.tree.file(id)?.take_ready() else { return Ok(None) };
        let location = state.tree.location(id)?;
        let is_leased = state.tree.is_leased();
        let node = state.tree.node(id)?;
        let is_unguarded = self.locks.is_unguarded(node.parent, &node.place.name);
        node.pending.clear();
        let stored = node.file()?.stored;
        let next_generation = self.context.choose_number();
        let mut job = Job { is_interim, stored, next_generation, ..Job::new(node, location, content) };
        // The remaining names of a detached file may lie outside the lease, where others can remove them.
        if !is_leased || node.link == Link::Detached {
            let name = conflict_name(&node.place.name, &self.context.options.host, self.context.random.number() as u32);
            let path = job.location.path.parent().and_then(|parent| parent.join(&name).ok());
            job.target.conflict_path = path.map_or_else(|| format!("/{name}"), |path| path.to_string());
            if job.content.base.version == 0 && !is_leased {
                job.target.expected = node.expected_file();
            } else {
                job.target.seen = Some(node.properties.to_seen());
                job.target.if_locked = !job.content.has_only_appends() && self.locks.is_relied_on(node.number);
            }
        }
        let file = node.file()?;
        let has_lost_own_lock = file.lost_lock == Some(job.location.number);
        let epoch = file.lock_epoch();
        let has_lost_journal_lock = is_unguarded && !file.is_conflict_copy() && !job.content.has_only_appends();
        job.has_lost_lock = has_lost_own_lock || has_lost_journal_lock || epoch == LOST_EPOCH;
        job.target.lock_epoch = if job.has_lost_lock { 0 } else { epoch };
        self.describe_replaced(&mut job.target, file, &job.content);
        job.describe_base();
        if !file.stored.exists() {
            file.stored = StoredVersion::Kept;
        }
        Ok(Some(job))
    }

    /// Records the outcome of a publication.
    pub(super) fn finish_job(&self, id: NodeId, job: &Job, outcome: Result<Published>) -> Result<()> {
        let state = &mut *self.context.state();
        self.forget_creation(id);
        state.record_publication(id);
        let number = state.tree.node(id)?.number;
        let file = state.tree.file(id)?;
        let Published { progress, bytes, conflict, failure } = match outcome {
            Ok(published) => published,
            Err(error) => {
                if !job.is_interim {
                    file.record_refusal(error);
                }
                self.settle_failure(state, id);
                return Ok(());
            }
        };
        let permit = self.servers.reserve_base_memory(bytes.as_ref().map_or(0, Bytes::len) as u64);
        if let Some((bytes, permit)) = bytes.zip(permit).filter(|_| file.users > 0) {
            // The copy frees the staged blocks.
            progress.base.keep_bytes(Bytes::copy_from_slice(&bytes), permit);
        }
        let is_as_submitted = failure.is_none() && progress.rest.is_none() && !progress.is_merged;
        if is_as_submitted && file.users > 0 && self.servers.client.connection().may_fail_over() == Some(true) {
            progress.base.set_local_copy(job.content.to_local_copy());
        }
        file.record_published(&job.content, &progress);
        self.record_own_version(file, job, &progress);
        file.is_marked_incomplete = false;
        if conflict.is_none() {
            self.forget_refusal(number);
        }
        if let Some(error) = failure {
            if error.is_in_doubt && job.content.has_only_appends() {
                file.record_diversion(error.clone());
            }
            if progress.rest.is_some() && !job.is_interim {
                file.record_refusal(error);
            }
        }
        self.context.counts.lock().interim_stores += u64::from(job.is_interim);
        if progress.is_merged {
            self.context.counts.lock().merges += 1;
            drop(self.context.kernel().forget_content(id));
        }
        self.locks.record_publication(number, id);
        state.tree.node(id)?.properties.mark_sent(&job.metadata);
        conflict.map_or(Ok(()), |number| self.continue_as_conflict_copy(state, id, job, number))?;
        // Later content may have been refused meanwhile.
        self.settle_failure(state, id);
        Ok(())
    }

    fn record_own_version(&self, file: &mut File, job: &Job, progress: &Progress) {
        let keeps_earlier_version = job.stored.exists() && job.target.replaced.is_none();
        let discarded = file.stored.own().filter(|_| !keeps_earlier_version);
        let has_grown = job.target.growth() != wire::Growth::None && job.content.extends_base();
        let follows_other_writer =
            job.stored.exists() && file.continued_version(&job.content).is_none_or(|own| own.has_earlier_bytes);
        let is_creation = job.content.size == 0 && !job.stored.exists();
        let own = OwnVersion {
            id: progress.base.version,
            since: discarded.and_then(|own| own.since).or((!is_creation).then(|| self.context.now())),
            is_interim: job.is_interim,
            has_earlier_bytes: has_grown && (follows_other_writer || progress.is_merged),
            replaced_bytes: job.stored.replaced_bytes(&job.content),
        };
        // After a failure, the base may be the version of another client.
        file.stored = if progress.rest.is_none() { StoredVersion::Own(own) } else { StoredVersion::Kept };
    }

    /// Further writes through the open handles go to the copy, and the name shows the other client's file. A conflict
    /// despite a lock means that the lock has protected nothing.
    fn continue_as_conflict_copy(&self, state: &mut State, id: NodeId, job: &Job, number: u64) -> Result<()> {
        let path = &job.location.path;
        let copy = &job.target.conflict_path;
        tracing::warn!(%path, copy, "another client has changed the file, or has taken a lock; this mount's version is saved as a copy");
        self.context.counts.lock().conflicts += 1;
        let is_locked = job.target.if_locked || self.locks.is_relied_on(job.location.number);
        if is_locked && !job.has_lost_lock {
            self.locks.lose(state, job.location.number);
        }
        self.record_refusal(&job.location, &job.content.base, job.content.base.size == 0, &Error::INCOMPLETE);
        state.tree.disown(id);
        let node = state.tree.node(id)?;
        let entry = node.entry_name();
        node.former_name = Some(entry.clone().into());
        node.place = job.conflict_place();
        node.number = number;
        node.link = Link::Detached;
        let reason =
            format!("another client has changed the file, or has taken a lock; this version is saved as {copy}");
        let error = Error::formatted(Errno::STALE, reason);
        let file = node.file()?;
        // The `close` of a queued file has already returned.
        if file.users == 0 {
            *self.unreported.lock() = Some(error.clone());
        }
        file.record_conflict(error);
        self.context.forget_name_in_kernel(entry);
        Ok(())
    }
}

/// `report.txt` becomes `report.conflict-HOST-1a2b3c4d.txt`.
fn conflict_name(name: &str, host: &str, random: u32) -> String {
    const PART_BYTES_MAX: usize = 32;
    let extension = name.rfind('.').filter(|dot| *dot > 0 && name.len() - dot <= PART_BYTES_MAX);
    let (stem, extension) = name.split_at(extension.unwrap_or(name.len()));
    let host: String =
        host.chars().filter(|it| it.is_ascii_alphanumeric() || *it == '-').take(PART_BYTES_MAX).collect();
    let suffix = format!(".conflict-{host}-{random:08x}{extension}");
    format!("{}{suffix}", stem.split_at(stem.floor_char_boundary(COMPONENT_BYTES_MAX - suffix.len())).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflict_name_keeps_the_extension_and_fits() {
        assert_eq!(conflict_name("a.tar.gz", "lab/1", 10), "a.tar.conflict-lab1-0000000a.gz");
        assert_eq!(conflict_name(".profile", "h", 1), ".profile.conflict-h-00000001");
        let long = conflict_name(&format!("{}.txt", "é".repeat(125)), "h", 1);
        assert!(long.len() <= COMPONENT_BYTES_MAX && long.ends_with("é.conflict-h-00000001.txt"));
    }
}
