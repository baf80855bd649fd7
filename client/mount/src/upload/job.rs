//! The description of one publication of a file, and of its outcome.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use tokio::sync::Notify;

use crate::attributes::{Edit, pairs_set_by};
use crate::data::base::Base;
use crate::data::content::{Content, Progress};
use crate::error::Error;
use crate::state::file::StoredVersion;
use crate::state::node::{Location, Node};

/// No version has this digest.
pub(crate) const NO_DIGEST: Bytes = Bytes::from_static(&[0; blake3::OUT_LEN]);

#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) location: Location,
    pub(crate) content: Content,
    pub(crate) metadata: Vec<wire::Pair>,
    pub(crate) target: wire::Target,
    /// See [`Submission::is_interim`].
    pub(crate) is_interim: bool,
    /// The version that the job replaces.
    pub(crate) stored: StoredVersion,
    /// The generation that begins with this version, if the content is cut.
    pub(crate) next_generation: u64,
    /// The changes relied on a lock that is lost, so they must become a conflict copy even if they could merge.
    pub(crate) has_lost_lock: bool,
    /// Notified when the publication begins to wait for the cluster of its base.
    pub(crate) stalls: Arc<Notify>,
}

pub(crate) struct Published {
    pub(crate) progress: Progress,
    /// The whole content, if it is small.
    pub(crate) bytes: Option<Bytes>,
    /// The inode number of the conflict copy, if the version became one.
    pub(crate) conflict: Option<u64>,
    /// Why a part of the content was not stored.
    pub(crate) failure: Option<Error>,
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
            stalls: Arc::default(),
        }
    }

    /// Whether other clients may change the file too.
    pub(crate) fn is_shared(&self) -> bool {
        !self.target.conflict_path.is_empty()
    }

    /// Sets the fields of the target that depend on the content's base.
    pub(crate) fn describe_base(&mut self) {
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

    pub(crate) fn metadata_map(&self) -> BTreeMap<String, String> {
        self.metadata.iter().map(|pair| (pair.key.clone(), pair.value.clone())).collect()
    }

    pub(crate) fn time(&self) -> i64 {
        self.target.inode.map_or(0, |inode| inode.changed_nanos)
    }

    pub(crate) fn conflict_place(&self) -> wire::Place {
        let name = self.target.conflict_path.rsplit('/').next().unwrap_or_default().to_owned();
        wire::Place { directory: self.location.place.directory, name }
    }

    /// The outcome of a request that has stored the whole content.
    pub(crate) fn to_published(&self, version: u64, digest: Bytes, conflict: Option<u64>) -> Published {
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
    Action::SetAttributes(wire::SetAttributes {
        place,
        number,
        set: set.collect(),
        remove: remove.collect(),
        incomplete_digest: Default::default(),
    })
}
