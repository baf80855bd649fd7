//! The *stalled* edits: queued changes that have left their round, because they wait for the cluster of their base.
//!
//! Such a file has the policy `WriteThrough` from then on, so no later round depends on its edit. Invariant (P2): the
//! mount keeps the file's delegation until the edit has ended, unless other clients proceed without the mount anyway.

use common::time::Instant;
use proto::mounts::v1 as wire;

use super::node::{Link, NodeId};
use super::policy::DelegationId;
use super::tree::{DEPTH_MAX, Tree};

/// Further edits wait in their round (P10).
const STALLED_MAX: usize = 256;

impl Tree {
    /// Takes the file, whose edit is being sent to `place`, out of the queue. Returns false if a queued change of its
    /// names may have to follow that edit.
    pub(crate) fn try_stall(&mut self, id: NodeId, place: &wire::Place) -> bool {
        let Some(node) = self.nodes.get_mut(&id) else { return false };
        let is_in_place = node.link == Link::Linked && node.place == *place && node.links.is_none();
        if !is_in_place || self.stalled.len() >= STALLED_MAX {
            return false;
        }
        node.bypasses_queue = true;
        self.stalled.insert(id);
        true
    }

    /// Whether the file `root`, or a file below the directory `root`, has a stalled edit.
    pub(crate) fn has_stalled_edit(&self, root: NodeId) -> bool {
        let parent_of = |id: &NodeId| self.nodes.get(id).filter(|_| *id != NodeId::ROOT).map(|node| node.parent);
        let is_within = |id: NodeId| std::iter::successors(Some(id), parent_of).take(DEPTH_MAX).any(|it| it == root);
        self.stalled.iter().any(|id| root == NodeId::ROOT || is_within(*id))
    }

    /// Whether a stalled edit relies on a lock.
    pub(crate) fn has_stalled_edit_under_lock(&mut self) -> bool {
        self.stalled.clone().into_iter().any(|id| self.file(id).is_ok_and(|file| file.lock_epoch() != 0))
    }

    pub(crate) fn delegations_with_stalled_edits(&self) -> Vec<DelegationId> {
        self.stalled.iter().filter_map(|id| self.delegation_of(*id)).collect()
    }

    /// Keeps those delegations from becoming idle. Calls would wait for their return.
    pub(crate) fn record_stalled_use(&mut self, now: Instant) {
        for id in self.delegations_with_stalled_edits() {
            self.delegations.record_use(id, now);
        }
    }
}
