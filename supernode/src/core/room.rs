//! Computes the size of the new files that fit on the disks of the clusters.
//!
//! Invariant (P8): placement and every report use this computation, so room that is reported can be used.

use std::collections::BTreeMap;
use std::time::Duration;

use common::units::CHUNK_BYTES_MAX;
use proto::names::v1::{ClusterStatus, DiskStatus, NodeState, NodeStatus};

use crate::core::placement::Policy;

/// Sizes of new files, in bytes before replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Room {
    pub(crate) now: u64,
    /// Once the space that is being reclaimed is free.
    pub(crate) later: u64,
    /// What the chunks that are being written may give back, in addition to `later`.
    pub(crate) reserved: u64,
    /// If the disks held no chunks.
    pub(crate) capacity: u64,
}

/// The copies that a new file gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Redundancy {
    /// The replication factor in each cluster.
    pub(crate) copies: u32,
    pub(crate) clusters: u32,
}

impl Redundancy {
    pub(crate) const DEFAULT: Self = Self { copies: proto::COPIES_DEFAULT, clusters: 1 };
}

/// The last report of a cluster.
#[derive(Clone, Copy)]
pub(crate) struct Offer<'a> {
    pub(crate) status: &'a ClusterStatus,
    /// The cluster gets new files, or would if it had room.
    pub(crate) is_open: bool,
}

impl Room {
    pub(crate) fn of(offers: &[Offer<'_>], redundancy: Redundancy, policy: Policy) -> Self {
        let open = Vec::from_iter(offers.iter().filter(|offer| offer.is_open).map(|offer| offer.status));
        let all = Vec::from_iter(offers.iter().map(|offer| offer.status));
        let copies = u64::from(redundancy.copies * redundancy.clusters).max(1);
        Self {
            now: fitting(&open, redundancy, policy, |_| 0),
            later: fitting(&open, redundancy, policy, reclaiming_bytes),
            reserved: open.iter().map(|status| reserved_bytes(status)).fold(0, u64::saturating_add) / copies,
            capacity: fitting(&all, redundancy, policy, used_bytes),
        }
    }

    /// The room for a single file, which is stored in one cluster.
    pub(crate) fn for_one_file(offers: &[Offer<'_>], policy: Policy) -> Self {
        let rooms = offers.iter().map(|offer| Self::of(&[*offer], Redundancy::DEFAULT, policy));
        rooms.fold(Self::default(), |most, room| Self {
            now: most.now.max(room.now),
            later: most.later.max(room.later),
            reserved: most.reserved.max(room.reserved),
            capacity: most.capacity.max(room.capacity),
        })
    }

    /// Keeps five significant bits, so that the figures do not reveal the uploads of other users (P9).
    pub(crate) fn coarse(self) -> Self {
        let round = |bytes: u64| {
            let dropped = (u64::BITS - bytes.leading_zeros()).saturating_sub(5);
            bytes >> dropped << dropped
        };
        Self { now: round(self.now), later: round(self.later), reserved: 0, capacity: round(self.capacity) }
    }
}

/// The bytes of files that must be released until a file of `size_bytes` fits in one cluster. `None` if it never fits.
/// The room cannot tell, because it is 0 however far the disks are above their high-water mark.
pub(crate) fn shortfall(offers: &[Offer<'_>], size_bytes: u64, policy: Policy) -> Option<u64> {
    let copies = u64::from(Redundancy::DEFAULT.copies);
    let in_one_cluster = |status: &ClusterStatus| {
        let fits = |released: u64| {
            let freed = reclaiming_bytes(status).saturating_add(released * copies).min(used_bytes(status));
            let room = fitting(&[status], Redundancy::DEFAULT, policy, |_| freed);
            room.saturating_add(reserved_bytes(status) / copies) > size_bytes
        };
        let (mut too_few, mut enough) = (0, used_bytes(status).div_ceil(copies));
        if fits(too_few) || !fits(enough) {
            return fits(0).then_some(0);
        }
        while enough - too_few > 1 {
            let middle = too_few.midpoint(enough);
            if fits(middle) { enough = middle } else { too_few = middle }
        }
        Some(enough)
    };
    offers.iter().filter(|offer| offer.is_open).filter_map(|offer| in_one_cluster(offer.status)).min()
}

/// The room in `clusters`, if `freed` of each one's used bytes were free.
fn fitting(
    clusters: &[&ClusterStatus],
    redundancy: Redundancy,
    policy: Policy,
    freed: impl Fn(&ClusterStatus) -> u64,
) -> u64 {
    let rooms = clusters.iter().map(|status| in_cluster(status, redundancy.copies, freed(status), policy));
    let count = redundancy.clusters.clamp(1, clusters.len().max(1) as u32);
    let copies = clusters.iter().map(|status| copies_in(status, redundancy.copies)).min().unwrap_or(1);
    let free = free_on_file_systems(clusters).saturating_add(clusters.iter().map(|it| freed(it)).sum());
    spread(rooms.collect(), count).min(free / u64::from(copies * count))
}

fn reserved_bytes(status: &ClusterStatus) -> u64 {
    status.load.map_or(0, |load| load.reserved_bytes)
}

pub(crate) fn used_bytes(status: &ClusterStatus) -> u64 {
    status.load.map_or(0, |load| load.used_bytes)
}

/// Chunks with holes take less than their size, so the reported figure may exceed the used space.
pub(crate) fn reclaiming_bytes(status: &ClusterStatus) -> u64 {
    status.space.map_or(0, |space| space.reclaiming_bytes).min(used_bytes(status))
}

/// The room in one cluster, if `freed` of its used bytes were free.
pub(crate) fn in_cluster(status: &ClusterStatus, copies: u32, freed: u64, policy: Policy) -> u64 {
    let load = status.load.unwrap_or_default();
    let copies = copies_in(status, copies);
    let below_mark = load.free_bytes.saturating_add(freed).saturating_sub(policy.reserve_bytes(&load));
    let freed_on = |disk: &DiskStatus| {
        (u128::from(disk.used_bytes) * u128::from(freed) / u128::from(load.used_bytes.max(1))) as u64
    };
    let usable = |node: &NodeStatus| {
        let freed = node.disks.iter().map(freed_on).fold(0, u64::saturating_add);
        // A disk takes no new files once it lacks room for a chunk of the largest size.
        let unusable = node.disks.iter().map(|disk| free_on(disk).saturating_add(freed_on(disk)).min(CHUNK_BYTES_MAX));
        node.load.unwrap_or_default().free_bytes.saturating_add(freed).saturating_sub(unusable.sum())
    };
    let nodes = Vec::from_iter(storage_nodes(status).map(usable));
    let required = if status.plans_single_replicas { 1 } else { copies };
    let on_nodes = if nodes.is_empty() { u64::MAX } else { spread(nodes, required) };
    on_nodes.min(below_mark / u64::from(copies))
}

/// The nodes that take new chunks.
pub(crate) fn storage_nodes(status: &ClusterStatus) -> impl Iterator<Item = &NodeStatus> {
    status.nodes.iter().filter(|node| node.state() == NodeState::Live && !node.disks.is_empty())
}

/// Whether a report of this `age` shows the whole room of its cluster. It leaves out a node that may be back in a
/// moment: one that has missed a few heartbeats, or has yet to report to a new leader.
pub(crate) fn is_complete(status: &ClusterStatus, age: Duration, policy: Policy) -> bool {
    let is_awaited = |node: &NodeStatus| match node.state() {
        NodeState::Suspect => true,
        NodeState::Live => node.load.is_none(),
        _ => false,
    };
    age <= policy.silence_max && !status.nodes.iter().any(|node| !node.arbiter && is_awaited(node))
}

pub(crate) fn free_on(disk: &DiskStatus) -> u64 {
    if disk.refuses_because.is_empty() { disk.free_bytes } else { 0 }
}

/// A node holds at most one replica of a chunk.
fn copies_in(status: &ClusterStatus, copies: u32) -> u32 {
    match storage_nodes(status).count() {
        0 => copies.max(1),
        nodes => copies.clamp(1, nodes as u32),
    }
}

/// The most bytes that fit if each has `copies` copies, in different `places`. The largest places may hold one copy of
/// everything, and then the rest must hold the other copies.
fn spread(mut places: Vec<u64>, copies: u32) -> u64 {
    places.sort_unstable();
    let without_largest = |count: u32| {
        let rest = places.iter().rev().skip(count as usize).copied().fold(0, u64::saturating_add);
        rest / u64::from(copies - count)
    };
    let best = (0..copies).map(without_largest).min().unwrap_or(0);
    // Where placement has a choice, it is random, and may leave the last free space in too few places.
    if copies > 1 && places.len() > copies as usize { best - best / 20 } else { best }
}

/// Counts each file system once, because several clusters may share it.
fn free_on_file_systems(clusters: &[&ClusterStatus]) -> u64 {
    let mut free = BTreeMap::new();
    for disk in clusters.iter().flat_map(|status| storage_nodes(status)).flat_map(|node| &node.disks) {
        match disk.file_system {
            Some(space) => drop(free.insert(space.id, space.free_bytes)),
            None if free_on(disk) > 0 => return u64::MAX,
            None => {}
        }
    }
    if free.is_empty() { u64::MAX } else { free.into_values().fold(0, u64::saturating_add) }
}

#[cfg(test)]
pub(crate) mod tests;
