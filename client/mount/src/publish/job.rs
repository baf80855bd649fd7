//! One publication of a file: its description, and its effect on the node.
//!
//! Invariant: without a lease, a version replaces only the content on which it is based. Changes that cannot be
//! merged with those of another client become a conflict copy, so that neither writer's data is lost.

use std::sync::Arc;

use bytes::Bytes;
use common::path::COMPONENT_BYTES_MAX;
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;

use crate::attributes::{Edit, pairs_set_by};
use crate::data::base::Base;
use crate::data::content::{Content, Progress};
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::file::{File, OwnVersion, StoredVersion, Submission};
use crate::state::node::{Link, Location, Node, NodeId};

/// No version has this digest.
pub(super) const NO_DIGEST: Bytes = Bytes::from_static(&[0; blake3::OUT_LEN]);

#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) location: Location,
    pub(crate) content: Content,
    pub(crate) metadata: Vec<wire::Pair>,
    pub(crate) target: wire::Target,
    /// See [`Submission::is_interim`].
    pub(super) is_interim: bool,
    /// The version that the job replaces.
    pub(super) stored: StoredVersion,
    /// The generation that begins with this version, if the content is cut.
    next_generation: u64,
    /// The changes relied on a lock that is lost, so they must become a conflict copy even if they could merge.
    pub(super) has_lost_lock: bool,
}

pub(crate) struct Published {
    pub(crate) progress: Progress,
    /// The whole content, if it is small.
    pub(super) bytes: Option<Bytes>,
    /// The inode number of the conflict copy, if the version became one.
    pub(super) conflict: Option<u64>,
    /// Why a part of the content was not stored.
    pub(super) failure: Option<Error>,
}

impl From<Progress> for Published {
    fn from(progress: Progress) -> Self {
        Self { progress, bytes: None, conflict: None, failure: None }
    }
}

impl Job {
    /// A publication without conditions.
    pub(crate) fn new(node: &Node, location: Location, content: Content) -> Self {
        let inode = wire::Inode { number: node.number, changed_nanos: node.properties.changed, ..Default::default() };
        let target =
            wire::Target { place: Some(location.place.clone()), inode: Some(inode), ..wire::Target::default() };
        let metadata = node.properties.to_pairs();
        Self {
            location,
            content,
            metadata,
            target,
            is_interim: false,
            stored: StoredVersion::Absent,
            next_generation: 0,
            has_lost_lock: false,
        }
    }

    /// Whether other clients may change the file too.
    pub(super) fn is_shared(&self) -> bool {
        !self.target.conflict_path.is_empty()
    }

    /// Sets the fields of the target that depend on the content's base.
    pub(super) fn describe_base(&mut self) {
        let base = &self.content.base;
        if self.is_shared() {
            self.target.if_digest = if self.has_lost_lock { NO_DIGEST } else { base.digest.clone() };
            self.target.expected.take_if(|_| base.version != 0);
        }
        let extends = self.content.extends_base();
        let inode = self.target.inode.get_or_insert_default();
        inode.lineage = if extends { base.lineage } else { 0 };
        inode.generation = if extends || !self.content.is_cut() { base.generation } else { self.next_generation };
        self.target.set_growth(match extends && (base.size > 0 || self.content.has_only_appends()) {
            _ if self.is_interim && (extends || !self.content.uses_base()) => wire::Growth::Interim,
            true => wire::Growth::Appended,
            false => wire::Growth::None,
        });
    }

    pub(crate) fn time(&self) -> i64 {
        self.target.inode.map_or(0, |inode| inode.changed_nanos)
    }

    pub(crate) fn conflict_place(&self) -> wire::Place {
        let name = self.target.conflict_path.rsplit('/').next().unwrap_or_default().to_owned();
        wire::Place { directory: self.location.place.directory, name }
    }

    /// The outcome of a request that has stored the whole content.
    pub(super) fn to_published(&self, version: u64, digest: Bytes, conflict: Option<u64>) -> Published {
        let inode = self.target.inode.filter(|_| conflict.is_none());
        let base = Arc::new(Base::new(version, digest, self.content.size, inode.unwrap_or_default()));
        Published { conflict, ..Progress { base, rest: None, is_merged: false }.into() }
    }
}

pub(crate) const fn discard(version: u64) -> wire::Disposal {
    wire::Disposal { discard_version: version, is_open: false }
}

/// The change that applies `edit` to the stored metadata of `node`.
pub(crate) fn attribute_action(node: &Node, edit: &Edit) -> Action {
    let set = pairs_set_by(edit);
    let remove = edit.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.clone());
    let place = Some(node.address());
    let number = node.number;
    Action::SetAttributes(wire::SetAttributes { place, number, set: set.collect(), remove: remove.collect() })
}

impl Filesystem {
    /// Begins the publication of the file's ready content, if it has any.
    pub(crate) fn take_job(&self, state: &mut State, id: NodeId) -> Result<Option<Job>> {
        let Some(Submission { content, is_interim, .. }) = state.tree.file(id)?.take_ready() else { return Ok(None) };
        let location = state.tree.location(id)?;
        let is_leased = state.tree.is_leased();
        let entry = state.tree.node(id)?.entry_name();
        let is_unguarded = self.unsafe_lock_beside(state, &entry).is_some();
        let node = state.tree.node(id)?;
        node.pending.clear();
        let stored = node.file()?.stored;
        let next_generation = self.choose_number();
        let mut job = Job { is_interim, stored, next_generation, ..Job::new(node, location, content) };
        // The remaining names of a detached file may lie outside the lease, where others can remove them.
        if !is_leased || node.link == Link::Detached {
            let name = conflict_name(&node.place.name, &self.options.host, self.random.number() as u32);
            let path = job.location.path.parent().and_then(|parent| parent.join(&name).ok());
            job.target.conflict_path = path.map_or_else(|| format!("/{name}"), |path| path.to_string());
            if job.content.base.version == 0 && !is_leased {
                job.target.expected = node.expected_file();
            } else {
                job.target.seen = Some(node.properties.to_seen());
                job.target.if_locked = !job.content.has_only_appends()
                    && state.locks.get(&node.number).is_some_and(|it| it.granted != wire::LockMode::None);
            }
        }
        let file = node.file()?;
        let has_lost_own_lock = file.lost_lock == Some(job.location.number);
        job.has_lost_lock =
            (has_lost_own_lock || (is_unguarded && !file.is_conflict_copy())) && !job.content.has_only_appends();
        job.target.replaced = file.superseded_version(&job.content, self.now()).map(|own| discard(own.id));
        job.describe_base();
        if !file.stored.exists() {
            file.stored = StoredVersion::Kept;
        }
        Ok(Some(job))
    }

    /// Records the outcome of a publication.
    pub(crate) fn finish_job(&self, id: NodeId, job: &Job, outcome: Result<Published>) -> Result<()> {
        let state = &mut *self.state.lock();
        state.new_files.remove(&id);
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
        let permit = Arc::clone(&self.base_memory).try_acquire_many_owned(bytes.as_ref().map_or(0, Bytes::len) as u32);
        if let Some((bytes, permit)) = bytes.zip(permit.ok()).filter(|_| file.users > 0) {
            // The copy frees the staged blocks.
            progress.base.keep_bytes(Bytes::copy_from_slice(&bytes), permit);
        }
        file.record_published(&job.content, &progress);
        self.record_own_version(file, job, &progress);
        if let Some(error) = failure {
            if error.is_in_doubt && job.content.has_only_appends() {
                file.record_diversion(error.clone());
            }
            if progress.rest.is_some() && !job.is_interim {
                file.record_refusal(error);
            }
        }
        state.counts.interim_stores += u64::from(job.is_interim);
        if progress.is_merged {
            state.counts.merges += 1;
            drop(self.kernel().forget_content(id));
        }
        if let Some(table) = state.locks.get_mut(&number) {
            table.validated.retain(|other| *other == id);
        }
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
        let was_worth_keeping = keeps_earlier_version || discarded.is_some_and(|own| own.has_earlier_bytes);
        let is_creation = job.content.size == 0 && !job.stored.exists();
        let own = OwnVersion {
            id: progress.base.version,
            since: discarded.and_then(|own| own.since).or((!is_creation).then(|| self.now())),
            is_interim: job.is_interim,
            has_earlier_bytes: has_grown && (was_worth_keeping || progress.is_merged),
        };
        // After a failure, the base may be the version of another client.
        file.stored = if progress.rest.is_none() { StoredVersion::Own(own) } else { StoredVersion::Kept };
        file.is_temporary &= !keeps_earlier_version;
    }

    /// Further writes through the open handles go to the copy, and the name shows the other client's file. A conflict
    /// despite a lock means that the lock has protected nothing.
    fn continue_as_conflict_copy(&self, state: &mut State, id: NodeId, job: &Job, number: u64) -> Result<()> {
        let path = &job.location.path;
        let copy = &job.target.conflict_path;
        tracing::warn!(%path, copy, "another client has changed the file; this mount's version is saved as a copy");
        state.counts.conflicts += 1;
        if job.target.if_locked && !job.has_lost_lock {
            self.lose_lock(state, job.location.number);
        }
        state.tree.disown(id);
        let node = state.tree.node(id)?;
        let entry = node.entry_name();
        node.former_name = Some(entry.clone().into());
        node.place = job.conflict_place();
        node.number = number;
        node.link = Link::Detached;
        let reason = format!("another client has changed the file; this version is saved as {copy}");
        let error = Error::formatted(Errno::STALE, reason);
        let file = node.file()?;
        // The `close` of a queued file has already returned.
        if file.users == 0 {
            state.unreported = Some(error.clone());
        }
        file.record_conflict(error);
        self.forget_name_in_kernel(entry);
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
