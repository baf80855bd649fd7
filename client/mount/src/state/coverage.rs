//! Decides which nodes a delegation *covers*.
//!
//! A delegation keeps other writers out of a subtree, but the tree may still have entries from before the grant, or
//! entries that have left the subtree. Invariant: a node is covered only if the mount has created it in a covered
//! directory, or the supernodes have reported it there since. The end of a delegation needs no walk of the tree.
//!
//! `linked_coverage.rs` has the rules for a file with several names.

use std::sync::Arc;

use super::node::{Body, Link, Node, NodeId};
use super::policy::{DelegationId, Policy};
use super::tree::Tree;

impl Tree {
    /// Whether no other client can ever recall the nodes.
    pub(crate) const fn is_leased(&self) -> bool {
        self.lease.is_some()
    }

    pub(crate) fn delegation_of(&self, id: NodeId) -> Option<DelegationId> {
        if self.is_leased() {
            return Some(DelegationId::LEASE);
        }
        self.nodes.get(&id)?.delegation.filter(|it| self.delegations.get(*it).is_some())
    }

    pub(crate) fn policy(&self, id: NodeId) -> Policy {
        let of_delegation = || {
            let node = self.nodes.get(&id)?;
            let policy = self.delegations.get(node.delegation?)?.policy;
            Some(if node.is_partly_covered() { Policy::WriteThrough } else { policy })
        };
        match self.lease.or_else(of_delegation).unwrap_or_default() {
            Policy::WriteBack if self.nodes.get(&id).is_some_and(|node| node.bypasses_queue) => Policy::WriteThrough,
            policy => policy,
        }
    }

    /// The policy for a call that involves several nodes. It is `Shared` unless one delegation covers them all.
    pub(crate) fn common_policy(&self, first: NodeId, others: impl IntoIterator<Item = NodeId>) -> Policy {
        let delegation = self.delegation_of(first);
        let policy_of = |id| if self.delegation_of(id) == delegation { self.policy(id) } else { Policy::Shared };
        others.into_iter().map(policy_of).fold(self.policy(first), Policy::min)
    }

    /// Whether a change of the node can alter a file for which the tree has another node.
    pub(crate) fn is_disowned(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|it| it.link == Link::Detached && self.numbers.get(&it.number) != Some(&id))
    }

    /// Puts a node that is known to be current under `new`, with the nodes below it that share its present delegation.
    /// Never lowers a policy.
    pub(crate) fn cover(&mut self, id: NodeId, new: DelegationId) {
        let Some(policy) = self.delegations.get(new).map(|it| it.policy) else { return };
        let old = self.delegation_of(id);
        // Other clients may already have written below a delegation that is being given up.
        if old == Some(new) || policy < self.policy(id) || old.is_some_and(|it| self.delegations.is_recalled(it)) {
            return;
        }
        if old.is_none() && self.directory(id).is_ok() {
            let tick = self.next_tick();
            self.directory(id).map(|directory| directory.distrust_entries(tick)).ok();
        }
        let begins_queue = policy.queues_changes() && !self.policy(id).queues_changes();
        let mut linked = Vec::new();
        for id in self.subtree(id, |node| old.is_some() && (node.delegation == old || node.is_partly_covered())) {
            let has_queue = self.policy(id).queues_changes();
            let Some(node) = self.nodes.get_mut(&id) else { continue };
            if old.is_some() && node.links.is_some() && !has_queue {
                linked.push(id);
            } else if !begins_queue || may_join_queue(node) {
                node.end_partial_coverage();
                node.delegation = Some(new);
            }
        }
        linked.into_iter().for_each(|id| self.follow_first_name(id, old, new));
    }

    /// Makes the node and all nodes below it shared. None of them may have a change that is held back.
    pub(crate) fn uncover(&mut self, id: NodeId) {
        for id in self.subtree(id, |_| true) {
            self.nodes.entry(id).and_modify(|node| node.delegation = None);
        }
    }

    /// `root`, and the nodes that can be reached from it through nodes for which `is_included` holds.
    fn subtree(&self, root: NodeId, is_included: impl Fn(&Node) -> bool) -> Vec<NodeId> {
        let mut found = vec![root];
        let mut visited = 0;
        while let Some(id) = found.get(visited) {
            if let Some(Node { body: Body::Directory(directory), .. }) = self.nodes.get(id) {
                // The moves of other clients can leave a cycle.
                let children = directory.children.values().filter(|child| **child != root);
                found.extend(children.filter(|child| self.nodes.get(child).is_some_and(&is_included)));
            }
            visited += 1;
        }
        found
    }
}

/// Rounds are not ordered with the requests that calls send themselves.
pub(super) fn may_join_queue(node: &Node) -> bool {
    let Body::File(file) = &node.body else { return true };
    !node.needs_saving() && node.changes_in_flight == 0 && Arc::strong_count(&file.turn) == 1
}
