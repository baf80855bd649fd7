//! Plans how to move replicas from full disks to empty ones, based on the used share of each disk's capacity.
//!
//! Invariants (P1, P6): a move preserves a chunk's number of replicas, nodes, hosts and zones. A move never increases
//! the number of node pairs that hold the chunk but share no copy set. Each move reduces the difference between two
//! disks and never reverses which of them is fuller, so rebalancing terminates. Under-replicated and over-replicated
//! chunks are left to repair.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{Generation, NodeId};
use common::lifecycle::Replica;

use super::copy_sets::{CopySets, Domain, count_siblings};
use super::redundancy::{Copy, ReplicaAvailability, holders, may_hold, surplus};

/// Two disks are balanced if their used shares differ by at most this many millionths (5 %).
const TOLERANCE: u64 = 50_000;

/// A disk that takes part in rebalancing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DiskUse {
    /// The disk's number in the log.
    pub(crate) disk: i64,
    pub(crate) node: NodeId,
    /// Bytes of the replicas that will stay on the disk.
    pub(crate) bytes: u64,
    /// The bytes of replicas that the disk can hold ([`allow_for_holes`]).
    pub(crate) room: u64,
    /// Whether it accepts new data.
    pub(crate) takes_writes: bool,
}

impl DiskUse {
    /// The used share of the capacity, in millionths.
    pub(crate) fn used_share(&self) -> u64 {
        let share = u128::from(self.bytes) * 1_000_000 / u128::from(self.room.max(1));
        u64::try_from(share).unwrap_or(u64::MAX)
    }

    const fn with_bytes(self, bytes: u64) -> Self {
        Self { bytes, ..self }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkCopies<'a> {
    pub(crate) copies: &'a [Copy],
    /// The replication factor.
    pub(crate) wanted: u32,
    /// Bytes per replica.
    pub(crate) length: u64,
    /// For a fragment, where the other fragments of its chunk are.
    pub(crate) siblings: &'a [Domain],
}

/// The disks as they will be once all planned moves are made.
#[derive(Clone, Debug)]
pub(crate) struct Balance<'a> {
    pub(crate) disks: BTreeMap<i64, DiskUse>,
    pub(crate) sets: &'a CopySets,
    pub(crate) domains: &'a BTreeMap<NodeId, Domain>,
}

impl Balance<'_> {
    /// Returns the overfull disks, fullest first. A disk is overfull if its used share exceeds that of a writable disk
    /// on another node by more than the tolerance.
    pub(crate) fn sources(&self) -> Vec<i64> {
        let is_emptier = |source: &DiskUse, one: &DiskUse| {
            one.takes_writes && one.node != source.node && one.used_share() + TOLERANCE < source.used_share()
        };
        let is_full = |source: &&DiskUse| self.disks.values().any(|one| is_emptier(source, one));
        let mut sources: Vec<&DiskUse> = self.disks.values().filter(is_full).collect();
        sources.sort_by_key(|one| (std::cmp::Reverse(one.used_share()), one.disk));
        sources.into_iter().map(|one| one.disk).collect()
    }

    /// Chooses a replica of the chunk to move and the emptiest eligible target disk, and updates the usage of both
    /// disks. Returns the source and the target.
    pub(crate) fn place(&mut self, chunk: ChunkCopies<'_>) -> Option<(i64, i64)> {
        let nodes = holders(chunk.copies);
        let is_settled = chunk.copies.iter().all(|copy| {
            copy.state == Replica::Leaving || copy.state.counts() && copy.availability == ReplicaAvailability::Sound
        });
        if !is_settled || nodes.len() != chunk.wanted as usize {
            return None;
        }
        let mut targets: BTreeMap<NodeId, &DiskUse> = BTreeMap::new();
        for one in self.disks.values().filter(|one| one.takes_writes && may_hold(chunk.copies, one.node)) {
            let emptiest = targets.entry(one.node).or_insert(one);
            if one.used_share() < emptiest.used_share() {
                *emptiest = one;
            }
        }
        let mut targets: Vec<&DiskUse> = targets.into_values().collect();
        targets.sort_by_key(|one| (one.used_share(), one.disk));
        let found = targets.into_iter().find_map(|target| self.plan_move_to(target, &nodes, chunk));
        let (given, taken) = found?;
        self.disks.extend([given, taken].map(|one| (one.disk, one)));
        Some((given.disk, taken.disk))
    }

    /// Checks that moving a replica to `target` keeps the chunk equally safe and improves the balance of the disks.
    /// `nodes` are the nodes that hold the chunk now. [`surplus`] decides which old replica is dropped. Returns the
    /// usage that the dropped replica's disk and `target` will have after the move.
    fn plan_move_to(
        &self,
        target: &DiskUse,
        nodes: &BTreeSet<NodeId>,
        chunk: ChunkCopies<'_>,
    ) -> Option<(DiskUse, DiskUse)> {
        let made = Copy { generation: Generation::new(u64::MAX), ..Copy::sound(target.disk, target.node) };
        let copies: Vec<Copy> = chunk.copies.iter().copied().chain([made]).collect();
        let domain = |node| self.domains.get(&node).cloned();
        let free_share = |disk| self.disks.get(&disk).map_or(0, free_share);
        let goes = surplus(&copies, chunk.wanted, domain, free_share);
        let [gone] = goes[..] else { return None };
        let source =
            self.disks.get(&gone.disk).filter(|source| target.used_share() + TOLERANCE < source.used_share())?;
        let given = source.with_bytes(source.bytes.saturating_sub(chunk.length));
        let taken = target.with_bytes(target.bytes.saturating_add(chunk.length));
        let mut after = nodes.clone();
        after.remove(&source.node);
        after.insert(target.node);
        let siblings_near = |node| self.domains.get(&node).map(|it| count_siblings(it, chunk.siblings));
        let is_better = taken.bytes <= taken.room
            && siblings_near(target.node) <= siblings_near(source.node)
            && taken.used_share() <= given.used_share();
        (is_better && self.pairs_outside_copy_sets(&after) <= self.pairs_outside_copy_sets(nodes))
            .then_some((given, taken))
    }

    /// Counts the pairs of `nodes` that are not in a common copy set.
    fn pairs_outside_copy_sets(&self, nodes: &BTreeSet<NodeId>) -> usize {
        let pairs = nodes.iter().flat_map(|one| nodes.range(..one).map(move |other| (*one, *other)));
        pairs.filter(|(one, other)| !self.sets.are_partners(*one, *other)).count()
    }
}

/// Enlarges the disks if their replicas take only `used_bytes` in all, because of holes. The log does not know which
/// chunks have holes. One factor for all disks keeps their order, so that rebalancing still terminates.
pub(crate) fn allow_for_holes(disks: &mut BTreeMap<i64, DiskUse>, used_bytes: u128) {
    let bytes: u128 = disks.values().map(|one| u128::from(one.bytes)).sum();
    if (1..bytes).contains(&used_bytes) {
        for one in disks.values_mut() {
            one.room = u64::try_from(bytes.saturating_mul(one.room.into()) / used_bytes).unwrap_or(u64::MAX);
        }
    }
}

/// The free share of a disk's capacity, in millionths.
pub(crate) fn free_share(disk: &DiskUse) -> u64 {
    1_000_000_u64.saturating_sub(disk.used_share())
}

/// Returns the bytes above the mean used share: roughly the amount that must move to balance all disks.
pub(crate) fn uneven_bytes(disks: &BTreeMap<i64, DiskUse>) -> u64 {
    let sum = |field: fn(&DiskUse) -> u64| disks.values().map(|one| u128::from(field(one))).sum::<u128>();
    let (bytes, room) = (sum(|one| one.bytes), sum(|one| one.room).max(1));
    let above = |one: &DiskUse| u128::from(one.bytes).saturating_sub(u128::from(one.room) * bytes / room);
    u64::try_from(disks.values().map(above).sum::<u128>()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
