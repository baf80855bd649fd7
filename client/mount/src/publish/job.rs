//! One publication of a file: its description, and its effect on the node.
//!
//! Invariant: in a shared directory, a version replaces only the content on which it is based. Otherwise the
//! supernodes publish it as a conflict copy, in the same commit, so that neither writer's data is lost.

use std::sync::Arc;

use bytes::Bytes;
use common::path::COMPONENT_BYTES_MAX;
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;

use crate::attributes::{Edit, pairs_set_by};
use crate::data::base::Base;
use crate::data::content::Content;
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::state::State;
use crate::state::file::{OwnVersion, StoredVersion};
use crate::state::node::{Link, Location, Node, NodeId};

pub(crate) struct Job {
    pub(crate) location: Location,
    pub(crate) content: Content,
    pub(crate) metadata: Vec<wire::Pair>,
    pub(crate) target: wire::Target,
    /// Whether a stored version goes to the trash or the history.
    keeps_earlier_version: bool,
}

pub(crate) struct Published {
    pub(crate) base: Arc<Base>,
    /// The whole content, if it is small.
    pub(crate) bytes: Option<Bytes>,
    /// The inode number of the conflict copy, if the version became one.
    pub(crate) conflict: Option<u64>,
}

impl Job {
    /// A publication without conditions.
    pub(crate) fn new(node: &Node, location: Location, content: Content) -> Self {
        let lineage = if content.only_appends() { content.base.lineage } else { 0 };
        let inode = wire::Inode {
            number: node.number,
            changed_nanos: node.properties.changed,
            modified_nanos: 0,
            lineage,
            ..Default::default()
        };
        let target =
            wire::Target { place: Some(location.place.clone()), inode: Some(inode), ..wire::Target::default() };
        Self { location, content, metadata: node.properties.to_pairs(), target, keeps_earlier_version: false }
    }

    pub(crate) fn time(&self) -> i64 {
        self.target.inode.map_or(0, |inode| inode.changed_nanos)
    }

    pub(crate) fn conflict_place(&self) -> wire::Place {
        let name = self.target.conflict_path.rsplit('/').next().unwrap_or_default().to_owned();
        wire::Place { directory: self.location.place.directory, name }
    }

    pub(crate) fn to_base(&self, version: u64, digest: Bytes) -> Arc<Base> {
        Arc::new(Base::new(version, digest, self.content.size, self.target.inode.map_or(0, |inode| inode.lineage)))
    }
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
        let Some(content) = state.tree.file(id)?.take_ready() else { return Ok(None) };
        let location = state.tree.location(id)?;
        let policy = state.tree.policy(id);
        let node = state.tree.node(id)?;
        node.pending.clear();
        let mut job = Job::new(node, location, content);
        if !policy.trusts_cache() {
            let name = conflict_name(&node.place.name, &self.options.host, self.random.number() as u32);
            let path = job.location.path.parent().and_then(|parent| parent.join(&name).ok());
            job.target.conflict_path = path.map_or_else(|| format!("/{name}"), |path| path.to_string());
            job.target.if_digest = job.content.base.digest.clone();
            job.target.seen = self.client.mounts().merges_metadata().then(|| node.properties.to_seen());
            job.target.if_locked = state.locks.get(&node.number).is_some_and(|it| it.granted != wire::LockMode::None);
        }
        let file = node.file()?;
        let discarded = file.discardable_version(self.now());
        job.target.replaced = discarded.map(|own| wire::Disposal { discard_version: own.id, is_open: false });
        job.keeps_earlier_version = file.stored.exists() && discarded.is_none();
        if !file.stored.exists() {
            file.stored = StoredVersion::Kept;
        }
        Ok(Some(job))
    }

    /// Records the outcome of a publication.
    pub(crate) fn finish_job(&self, id: NodeId, job: &Job, outcome: Result<Published>) -> Result<()> {
        let state = &mut *self.state.lock();
        let number = state.tree.node(id)?.number;
        let file = state.tree.file(id)?;
        let Published { base, bytes, conflict } = match outcome {
            Ok(published) => published,
            Err(error) => {
                file.record_refusal(error);
                self.settle_failure(state, id);
                return Ok(());
            }
        };
        let permit = Arc::clone(&self.base_memory).try_acquire_many_owned(bytes.as_ref().map_or(0, Bytes::len) as u32);
        if let Some((bytes, permit)) = bytes.zip(permit.ok()).filter(|_| file.users > 0) {
            // The copy frees the staged blocks.
            base.keep_bytes(Bytes::copy_from_slice(&bytes), permit);
        }
        file.record_published(&base, job.content.sequence);
        let since = file.stored.own().and_then(|own| own.since).filter(|_| !job.keeps_earlier_version);
        file.stored = StoredVersion::Own(OwnVersion { id: base.version, since: since.or(Some(self.now())) });
        file.is_temporary &= !job.keeps_earlier_version;
        if let Some(table) = state.locks.get_mut(&number) {
            table.validated.retain(|other| *other == id);
        }
        state.tree.node(id)?.properties.mark_sent(&job.metadata);
        conflict.map_or(Ok(()), |number| self.continue_as_conflict_copy(state, id, job, number))?;
        // Later content may have been refused meanwhile.
        self.settle_failure(state, id);
        Ok(())
    }

    /// Further writes through the open handles go to the copy, and the name shows the other client's file.
    fn continue_as_conflict_copy(&self, state: &mut State, id: NodeId, job: &Job, number: u64) -> Result<()> {
        let path = &job.location.path;
        let copy = &job.target.conflict_path;
        tracing::warn!(%path, copy, "another client has changed the file; this mount's version is saved as a copy");
        state.counts.conflicts += 1;
        state.tree.disown(id);
        let node = state.tree.node(id)?;
        let entry = node.entry_name();
        node.former_name = Some(entry.clone().into());
        node.place = job.conflict_place();
        node.number = number;
        node.link = Link::Detached;
        let reason = format!("another client has changed the file; this version is saved as {copy}");
        node.file()?.record_conflict(Error::formatted(Errno::STALE, reason));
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
