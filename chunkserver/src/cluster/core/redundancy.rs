//! Judges the copies of one chunk: how many it lacks, who may make the next one, and which may go.
//!
//! Invariants (P1, P6): two copies on one node count as one. A copy may go only while enough others count, so that the
//! last good copy never goes. What counts depends on the log alone (the states of replicas, disks and nodes), so the
//! leader's plan is judged by the same functions when it is applied.

use std::collections::BTreeSet;

use common::ids::{Generation, NodeId};
use common::lifecycle::{Node, Replica};
use proto::COPIES_DEFAULT;

use super::copy_sets::{CopySets, Domain, closeness};
use super::placement::Candidate;

/// What the place of a replica is worth, by its disk and its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Standing {
    /// A copy here counts.
    Sound,
    /// The node has been silent for a moment. A copy here counts, but no other goes because of it.
    Silent,
    /// A copy here can be read, but is to be replaced: the node or the disk is being emptied.
    Draining,
    /// A copy here can be read, but does not count: the disk fails, or it has returned and was not compared with the log yet.
    Doubtful,
    /// The node is dead, or it does not have the disk at present. It may return.
    Away,
}

impl Standing {
    /// The standing of a disk of a node in `state`. `is_present`: the node reports the disk.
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
    pub(crate) standing: Standing,
}

impl Copy {
    /// Whether it is one of the copies that the chunk should have.
    pub(crate) fn counts(&self) -> bool {
        self.state.counts() && self.standing.counts()
    }

    /// Whether the copy is good, as far as the log knows, and its disk is there.
    pub(crate) fn is_good(&self) -> bool {
        self.state.counts() && self.standing != Standing::Away
    }

    /// Whether another node may copy the chunk from here. What was read is compared with the chunk's digest, so that a
    /// damaged or leaving copy is worth a try when nothing better is left.
    pub(crate) fn is_source(&self) -> bool {
        let may_be_whole = matches!(self.state, Replica::Stored | Replica::Suspect | Replica::Leaving);
        may_be_whole && self.standing != Standing::Away
    }
}

/// The nodes with a copy that counts.
pub(crate) fn holders(copies: &[Copy]) -> BTreeSet<NodeId> {
    copies.iter().filter(|copy| copy.counts()).map(|copy| copy.node).collect()
}

fn count(nodes: &BTreeSet<NodeId>) -> u32 {
    u32::try_from(nodes.len()).unwrap_or(u32::MAX)
}

/// How many copies have to be made for the chunk to have `wanted`, beyond those that are being made.
pub(crate) fn missing(copies: &[Copy], wanted: u32) -> u32 {
    let mut nodes = holders(copies);
    let is_coming = |copy: &&Copy| copy.state == Replica::Writing && copy.standing.counts();
    nodes.extend(copies.iter().filter(is_coming).map(|copy| copy.node));
    wanted.saturating_sub(count(&nodes))
}

/// Whether `copy`, one of `copies`, may be dropped: enough others count without it.
pub(crate) fn may_go(copies: &[Copy], copy: &Copy, wanted: u32) -> bool {
    let others: Vec<Copy> = copies.iter().filter(|other| *other != copy).copied().collect();
    // A copy that is being written is no surplus: its node reports how it ends.
    copy.state.may_be_read() && has_enough(&others, wanted)
}

/// Whether the chunk has `wanted` copies on nodes that are certainly there.
pub(crate) fn has_enough(copies: &[Copy], wanted: u32) -> bool {
    let sure: Vec<Copy> = copies.iter().filter(|copy| copy.standing == Standing::Sound).copied().collect();
    count(&holders(&sure)) >= wanted.max(1)
}

/// Returns the copies to drop, once the chunk has `wanted` without them. `domain` tells where a node is, `free_share` how
/// empty a disk is: what stays is spread over as many zones and hosts as possible, then the fullest disks are relieved.
pub(crate) fn surplus(
    copies: &[Copy],
    wanted: u32,
    domain: impl Fn(NodeId) -> Option<Domain>,
    free_share: impl Fn(i64) -> u64,
) -> Vec<Copy> {
    let mut left = copies.to_vec();
    let mut surplus = Vec::new();
    loop {
        // Copies at a place that is away may be needed again; they are judged when it returns.
        let is_free = |copy: &&Copy| copy.standing != Standing::Away && may_go(&left, copy, wanted);
        let spread_without = |copy: &Copy| {
            let nodes = holders(&left.iter().filter(|other| *other != copy).copied().collect::<Vec<_>>());
            let domains: Vec<Domain> = nodes.into_iter().filter_map(&domain).collect();
            let zones: BTreeSet<&str> = domains.iter().map(|domain| domain.zone.as_str()).collect();
            let hosts: BTreeSet<&str> = domains.iter().map(|domain| domain.host.as_str()).collect();
            (zones.len(), hosts.len())
        };
        // Damaged copies, and those on draining nodes, do not count and go first.
        let worth = |copy: &&Copy| {
            let spread = spread_without(copy);
            (copy.counts(), std::cmp::Reverse(spread), free_share(copy.disk), copy.disk, copy.generation)
        };
        let Some(worst) = left.iter().filter(is_free).min_by_key(worth).copied() else {
            return surplus;
        };
        left.retain(|copy| *copy != worst);
        surplus.push(worst);
    }
}

/// Whether `node` is among the best places for the next copy: in another zone than the copies that count if there is
/// one with room, else on another host, and within the bound on pairs if possible.
pub(crate) fn suits(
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
        let strangers = holders.iter().filter(|holder| !sets.are_partners(holder.node, candidate.domain.node)).count();
        (closest, strangers)
    };
    let may_take = |candidate: &&Candidate| candidate.free_bytes >= length && may_hold(copies, candidate.domain.node);
    let best = candidates.iter().filter(may_take).map(rank).min();
    let own = candidates.iter().filter(may_take).find(|candidate| candidate.domain.node == node).map(rank);
    own.is_some() && own == best
}

/// Whether a copy may be made on `node`: it has none that is good, and none is being made there. One on a disk that is being
/// emptied may be replaced on another disk of the same node.
pub(crate) fn may_hold(copies: &[Copy], node: NodeId) -> bool {
    let stays = |copy: &&Copy| !matches!(copy.standing, Standing::Away | Standing::Draining);
    let there = copies.iter().filter(|copy| copy.node == node).filter(stays);
    there.filter(|copy| matches!(copy.state, Replica::Stored | Replica::Writing)).count() == 0
}

/// How many copies have to count before one that is damaged, or on a draining place, may go: `wanted`, or as many as there are
/// `places` for them, but two where two are wanted (P1). So a drain ends in a cluster with fewer nodes than copies are wanted.
pub(crate) fn attainable(wanted: u32, places: usize) -> u32 {
    wanted.min(u32::try_from(places).unwrap_or(u32::MAX).max(COPIES_DEFAULT))
}

#[cfg(test)]
mod tests;
