//! Places extra copies of hot chunks, which are read far more often than others.

use std::collections::BTreeMap;

use super::balance::DiskUse;
use super::placement::Candidate;
use super::redundancy::{Copy, missing_copies};

/// Extra copies that a hot chunk gets beyond its replication factor.
const FURTHER_COPIES: u32 = 2;
/// Disks fuller than this, in millionths, get no extra copies.
const SHARE_MAX: u64 = 800_000;

/// Returns the disk for the next copy of a hot chunk with replication factor `wanted`. Skips nodes that already have a
/// copy, whatever its state, and chooses the emptiest disk of the least loaded remaining node. Returns `None` if the
/// chunk has enough copies or no disk is eligible.
pub(crate) fn place_hot_copy<'a>(
    copies: &[Copy],
    wanted: u32,
    nodes: &[Candidate],
    disks: &'a BTreeMap<i64, DiskUse>,
) -> Option<&'a DiskUse> {
    if missing_copies(copies, wanted + FURTHER_COPIES) == 0 {
        return None;
    }
    let ranked = disks.values().filter(|disk| disk.takes_writes && disk.used_share() < SHARE_MAX).filter_map(|disk| {
        let node = nodes.iter().find(|node| node.domain.node == disk.node)?;
        let is_free = copies.iter().all(|copy| copy.node != disk.node);
        // Load is compared in steps of 10 %, so that the choice does not change with every sample.
        is_free.then_some(((node.cpu_permille / 100, disk.used_share()), disk))
    });
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, disk)| disk)
}

#[cfg(test)]
mod tests {
    use common::ids::NodeId;

    use super::*;
    use crate::cluster::core::copy_sets::Domain;

    #[test]
    fn two_further_copies_go_to_the_nodes_with_room_and_the_least_load() {
        // The load of each node, and the used percent of its disk.
        let all = [(0, 1), (0, 1), (900, 1), (0, 90), (500, 1), (100, 1)];
        let (mut nodes, mut disks) = (Vec::new(), BTreeMap::new());
        for (disk, (cpu_permille, bytes)) in (1..).zip(all) {
            let node = NodeId::new(disk as u64);
            let domain = Domain { node, ..Domain::default() };
            nodes.push(Candidate { domain, cpu_permille, free_bytes: 9, ..Candidate::default() });
            disks.insert(disk, DiskUse { disk, node, bytes, room: 100, takes_writes: true });
        }
        let copy = |disk: i64| Copy::sound(disk, NodeId::new(disk as u64));
        let mut copies = vec![copy(1), copy(2)];
        while let Some(disk) = place_hot_copy(&copies, 2, &nodes, &disks) {
            copies.push(copy(disk.disk));
        }
        assert_eq!(copies.iter().map(|copy| copy.disk).collect::<Vec<_>>(), [1, 2, 6, 5]);
    }
}
