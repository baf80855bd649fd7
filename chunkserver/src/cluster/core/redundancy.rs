//! Evaluates the copies of one chunk: how many are missing, which node may make the next one, and which may be dropped.
//!
//! Invariants (P1, P6): two copies on one node count as one. A copy may be dropped only while enough other copies count
//! towards the replication factor, so the last good copy is never dropped. Whether a copy counts depends only on the
//! replicated state of replicas, disks and nodes. The same functions can therefore check the leader's plan again when
//! the plan is applied.

use std::collections::BTreeSet;

use common::ids::{Generation, NodeId};
use common::lifecycle::{Node, Replica};
use proto::COPIES_DEFAULT;

use super::copy_sets::{CopySets, Domain, closeness};
use super::placement::Candidate;

/// The availability of a replica, derived from the state of its disk and its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReplicaAvailability {
    /// The copy counts towards the replication factor.
    Sound,
    /// The node has missed heartbeats. The copy counts, but does not justify dropping another copy.
    Silent,
    /// The copy is readable but must be replaced, because its node or disk is draining.
    Draining,
    /// The copy may be readable but does not count: the disk is failing, most nodes cannot reach it, or it has returned
    /// and has not been compared with the log yet.
    Doubtful,
    /// The node is dead, or does not currently report the disk. The copy may return.
    Away,
}

impl ReplicaAvailability {
    /// The availability of a disk whose node is in `state`. `is_present` is true if the node reports the disk.
    pub(crate) const fn of(state: Node, is_present: bool) -> Self {
        match state {
            Node::Live if is_present => Self::Sound,
            Node::Suspect if is_present => Self::Silent,
            Node::Draining if is_present => Self::Draining,
            Node::Joining if is_present => Self::Doubtful,
            Node::Joining | Node::Live | Node::Suspect | Node::Dead => Self::Away,
            Node::Draining | Node::Drained | Node::Gone => Self::Away,
        }
    }

    const fn counts(self) -> bool {
        matches!(self, Self::Sound | Self::Silent)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Copy {
    /// The disk's number in the log.
    pub(crate) disk: i64,
    pub(crate) node: NodeId,
    pub(crate) generation: Generation,
    pub(crate) state: Replica,
    pub(crate) availability: ReplicaAvailability,
}

impl Copy {
    /// An intact copy of the first generation on a sound disk.
    pub(crate) const fn sound(disk: i64, node: NodeId) -> Self {
        Self {
            disk,
            node,
            generation: Generation::FIRST,
            state: Replica::Stored,
            availability: ReplicaAvailability::Sound,
        }
    }

    /// Whether this copy counts towards the replication factor.
    pub(crate) fn counts(&self) -> bool {
        self.state.counts() && self.availability.counts()
    }

    /// Whether the copy is intact, as far as the log knows, and its disk is present.
    pub(crate) fn is_good(&self) -> bool {
        self.state.counts() && self.availability != ReplicaAvailability::Away
    }

    /// Whether another node may use this copy as a source. The data is verified against the chunk's digest, so a
    /// damaged or leaving copy is worth trying as a last resort.
    pub(crate) fn is_source(&self) -> bool {
        let may_be_whole = matches!(self.state, Replica::Stored | Replica::Suspect | Replica::Leaving);
        may_be_whole && self.availability != ReplicaAvailability::Away
    }
}

/// The nodes with a copy that counts towards the replication factor.
pub(crate) fn holders(copies: &[Copy]) -> BTreeSet<NodeId> {
    copies.iter().filter(|copy| copy.counts()).map(|copy| copy.node).collect()
}

fn count(nodes: &BTreeSet<NodeId>) -> u32 {
    u32::try_from(nodes.len()).unwrap_or(u32::MAX)
}

/// Returns how many more copies are needed to reach `wanted`, in addition to those in progress.
pub(crate) fn missing_copies(copies: &[Copy], wanted: u32) -> u32 {
    let mut nodes = holders(copies);
    let is_coming = |copy: &&Copy| copy.state == Replica::Writing && copy.availability.counts();
    nodes.extend(copies.iter().filter(is_coming).map(|copy| copy.node));
    wanted.saturating_sub(count(&nodes))
}

/// Whether `copy`, one of `copies`, may be dropped: enough other copies count towards the replication factor.
pub(crate) fn may_drop(copies: &[Copy], copy: &Copy, wanted: u32) -> bool {
    let others: Vec<Copy> = copies.iter().filter(|other| *other != copy).copied().collect();
    // A copy in progress is never surplus: its node will report whether it succeeded.
    copy.state.may_be_read() && has_enough(&others, wanted)
}

/// Whether the chunk has `wanted` copies on nodes that are known to be up. `wanted` is 0 only for a chunk that is
/// coded or was moved to a tier.
pub(crate) fn has_enough(copies: &[Copy], wanted: u32) -> bool {
    let sure: Vec<Copy> =
        copies.iter().filter(|copy| copy.availability == ReplicaAvailability::Sound).copied().collect();
    count(&holders(&sure)) >= wanted
}

/// Returns the copies that can be dropped while the chunk keeps `wanted` copies. `domain` returns a node's failure
/// domains, and `merit` ranks the disks, usually by their free share. The remaining copies span as many zones and
/// hosts as possible. Among equal choices, the copy on the disk with the least merit is dropped.
pub(crate) fn surplus<R: Ord>(
    copies: &[Copy],
    wanted: u32,
    domain: impl Fn(NodeId) -> Option<Domain>,
    merit: impl Fn(i64) -> R,
) -> Vec<Copy> {
    let mut left = copies.to_vec();
    let mut surplus = Vec::new();
    loop {
        // Copies on absent disks may be needed again. They are evaluated when the disk returns.
        let is_free = |copy: &&Copy| copy.availability != ReplicaAvailability::Away && may_drop(&left, copy, wanted);
        let spread_without = |copy: &Copy| {
            let nodes = holders(&left.iter().filter(|other| *other != copy).copied().collect::<Vec<_>>());
            let domains: Vec<Domain> = nodes.into_iter().filter_map(&domain).collect();
            let zones: BTreeSet<&str> = domains.iter().map(|domain| domain.zone.as_str()).collect();
            let hosts: BTreeSet<&str> = domains.iter().map(|domain| domain.host.as_str()).collect();
            (zones.len(), hosts.len())
        };
        // Damaged copies and copies on draining nodes do not count, and are dropped first.
        let worth = |copy: &&Copy| {
            let spread = spread_without(copy);
            (copy.counts(), std::cmp::Reverse(spread), merit(copy.disk), copy.disk, copy.generation)
        };
        let Some(worst) = left.iter().filter(is_free).min_by_key(worth).copied() else {
            return surplus;
        };
        left.retain(|copy| *copy != worst);
        surplus.push(worst);
    }
}

/// Whether `node` is one of the best targets for the next copy. Only nodes with free space are considered. The best are
/// in a different zone from the counted copies or, failing that, on a different host. Among those, nodes within the
/// copy sets are preferred.
pub(crate) fn is_best_target(
    node: NodeId,
    copies: &[Copy],
    length: u64,
    candidates: &[Candidate],
    sets: &CopySets,
    domain: impl Fn(NodeId) -> Option<Domain>,
) -> bool {
    let holders: Vec<Domain> = holders(copies).into_iter().filter_map(domain).collect();
    let rank = |candidate: &Candidate| {
        let closest = holders.iter().map(|holder| closeness(holder, &candidate.domain)).max();
        let non_partners =
            holders.iter().filter(|holder| !sets.are_partners(holder.node, candidate.domain.node)).count();
        (closest, non_partners)
    };
    let may_take = |candidate: &&Candidate| candidate.free_bytes >= length && may_hold(copies, candidate.domain.node);
    let best = candidates.iter().filter(may_take).map(rank).min();
    let own = candidates.iter().filter(may_take).find(|candidate| candidate.domain.node == node).map(rank);
    own.is_some() && own == best
}

/// Whether a copy may be made on `node`. The node must have neither a good copy nor a copy in progress. However, a copy
/// on a draining disk may be replaced on another disk of the same node.
pub(crate) fn may_hold(copies: &[Copy], node: NodeId) -> bool {
    let stays = |copy: &&Copy| !matches!(copy.availability, ReplicaAvailability::Away | ReplicaAvailability::Draining);
    let there = copies.iter().filter(|copy| copy.node == node).filter(stays);
    there.filter(|copy| matches!(copy.state, Replica::Stored | Replica::Writing)).count() == 0
}

/// Returns how many copies must count towards the replication factor before a damaged or draining copy may be dropped.
/// The result is `wanted`, capped by the number of eligible nodes (`places`). The cap lets a drain finish in a cluster
/// with fewer nodes than the replication factor. The cap is never below two (P1).
pub(crate) fn attainable_copies(wanted: u32, places: usize) -> u32 {
    wanted.min(u32::try_from(places).unwrap_or(u32::MAX).max(COPIES_DEFAULT))
}

#[cfg(test)]
mod tests;
