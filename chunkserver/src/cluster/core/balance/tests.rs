//! Tests of rebalancing. They generate random clusters, and move replicas within each until nothing is left to move.

use proptest::prelude::Strategy;
use proptest::{prop_assert, proptest};

use super::*;

fn disk(disk: i64, node: u64, room: u64) -> DiskUse {
    DiskUse { disk, node: NodeId::new(node), bytes: 0, room, takes_writes: true }
}

fn domains(nodes: &[(u64, u64)]) -> BTreeMap<NodeId, Domain> {
    let domain = |(at, (zone, host)): (u64, &(u64, u64))| {
        let node = NodeId::new(at);
        (node, Domain { node, zone: format!("z{zone}"), host: format!("h{zone}-{host}") })
    };
    (1..).zip(nodes).map(domain).collect()
}

fn healthy_copy(disk: &DiskUse) -> Copy {
    Copy::sound(disk.disk, disk.node)
}

#[derive(Clone, Debug)]
struct Chunk {
    copies: Vec<Copy>,
    length: u64,
}

/// Puts a chunk on these disks.
fn put(balance: &mut Balance<'_>, disks: &[i64], length: u64) -> Chunk {
    let mut place = |disk: &i64| {
        let used = balance.disks.get_mut(disk).unwrap();
        used.bytes += length;
        healthy_copy(used)
    };
    Chunk { copies: disks.iter().map(&mut place).collect(), length }
}

/// Moves one copy at a time, as the leader does. Returns the number of moves; panics if they do not terminate.
fn settle(balance: &mut Balance<'_>, chunks: &mut [Chunk], mut check: impl FnMut(&Chunk, &Chunk)) -> usize {
    let mut moves = 0;
    loop {
        let before = moves;
        for from in balance.sources() {
            for chunk in chunks.iter_mut() {
                if !chunk.copies.iter().any(|copy| copy.disk == from) {
                    continue;
                }
                let copies = ChunkCopies {
                    copies: &chunk.copies,
                    wanted: chunk.copies.len() as u32,
                    length: chunk.length,
                    siblings: &[],
                };
                if let Some((gone, to)) = balance.place(copies) {
                    let old = chunk.clone();
                    let at = chunk.copies.iter().position(|copy| copy.disk == gone).unwrap();
                    chunk.copies[at] = healthy_copy(&balance.disks[&to]);
                    check(&old, chunk);
                    moves += 1;
                    assert!(moves < 100_000, "rebalancing does not terminate");
                }
            }
        }
        if moves == before {
            return moves;
        }
    }
}

fn spread(chunk: &Chunk, domains: &BTreeMap<NodeId, Domain>) -> (usize, usize, usize) {
    let nodes: BTreeSet<NodeId> = chunk.copies.iter().map(|copy| copy.node).collect();
    let of: Vec<&Domain> = nodes.iter().map(|node| &domains[node]).collect();
    let zones: BTreeSet<&str> = of.iter().map(|domain| domain.zone.as_str()).collect();
    let hosts: BTreeSet<&str> = of.iter().map(|domain| domain.host.as_str()).collect();
    (zones.len(), hosts.len(), nodes.len())
}

#[test]
fn rebalancing_onto_a_new_node_converges() {
    let domains = domains(&[(1, 1), (2, 1), (3, 1), (4, 1)]);
    let sets = CopySets::new(&domains.values().cloned().collect::<Vec<_>>());
    let disks = [(1, 1_000), (2, 1_000), (3, 1_000), (4, 1_000)];
    let disks = disks.into_iter().map(|(at, room)| (at, disk(at, at.unsigned_abs(), room))).collect();
    let mut balance = Balance { disks, sets: &sets, domains: &domains };
    let mut chunks: Vec<Chunk> = (0..240).map(|at| put(&mut balance, &[1 + at % 3, 1 + (at + 1) % 3], 5)).collect();
    assert!(uneven_bytes(&balance.disks) > 500);
    assert!(settle(&mut balance, &mut chunks, |_, _| {}) > 100);
    let shares: Vec<u64> = balance.disks.values().map(DiskUse::used_share).collect();
    let (least, most) = (shares.iter().min().unwrap(), shares.iter().max().unwrap());
    assert!(most - least <= TOLERANCE, "{shares:?}");
    assert_eq!(settle(&mut balance, &mut chunks, |_, _| {}), 0);
}

#[test]
fn rebalancing_keeps_the_only_copy_in_a_zone() {
    let domains = domains(&[(1, 1), (2, 1), (1, 2)]);
    let sets = CopySets::new(&domains.values().cloned().collect::<Vec<_>>());
    let disks = (1..=3).map(|at| (at, disk(at, at.unsigned_abs(), 100))).collect();
    let mut balance = Balance { disks, sets: &sets, domains: &domains };
    put(&mut balance, &[1, 2], 30);
    put(&mut balance, &[2], 30);
    let chunk = put(&mut balance, &[1, 2], 20);
    let copies = ChunkCopies { copies: &chunk.copies, wanted: 2, length: 20, siblings: &[] };
    let moved = balance.clone().place(copies);
    assert_eq!(moved, Some((1, 3)), "disk 2 is fuller, but has the only copy in its zone");
    assert_eq!(balance.clone().place(ChunkCopies { wanted: 3, ..copies }), None, "repair comes first");
    assert_eq!(balance.place(ChunkCopies { wanted: 1, ..copies }), None, "a surplus copy is not moved");
}

#[derive(Clone, Debug)]
struct Cluster {
    /// Zone and host of each node.
    nodes: Vec<(u64, u64)>,
    /// Node and capacity of each disk.
    disks: Vec<(usize, u64)>,
    /// For each chunk: its length, its number of copies, and the index of its first disk.
    chunks: Vec<(u64, usize, usize)>,
}

fn cluster() -> impl Strategy<Value = Cluster> {
    let nodes = proptest::collection::vec((0..3_u64, 0..3_u64), 2..14);
    let disks = proptest::collection::vec((0..14_usize, 500..5_000_u64), 2..20);
    let chunks = proptest::collection::vec((1..60_u64, 1..5_usize, 0..20_usize), 1..150);
    (nodes, disks, chunks).prop_map(|(nodes, disks, chunks)| Cluster { nodes, disks, chunks })
}

proptest! {
    #[test]
    fn rebalancing_terminates_and_never_reduces_durability(cluster in cluster()) {
        let domains = domains(&cluster.nodes);
        let sets = CopySets::new(&domains.values().cloned().collect::<Vec<_>>());
        let count = cluster.nodes.len();
        let disks = (1..).zip(&cluster.disks).map(|(at, (node, room))| (at, disk(at, 1 + (node % count) as u64, *room)));
        let mut balance = Balance { disks: disks.collect(), sets: &sets, domains: &domains };
        let all: Vec<DiskUse> = balance.disks.values().copied().collect();
        let mut chunks = Vec::new();
        for (length, copies, first) in &cluster.chunks {
            let (mut nodes, mut on) = (BTreeSet::new(), Vec::new());
            for one in all.iter().cycle().skip(*first).take(all.len()) {
                if on.len() < *copies && nodes.insert(one.node) {
                    on.push(one.disk);
                }
            }
            chunks.push(put(&mut balance, &on, *length));
        }
        let mut worse = Vec::new();
        settle(&mut balance, &mut chunks, |old, new| {
            let (old, new) = (spread(old, &domains), spread(new, &domains));
            // Comparing the tuples suffices: zones take priority over hosts, and no host is in two zones.
            if new.2 != old.2 || new < old {
                worse.push((old, new));
            }
        });
        prop_assert!(worse.is_empty(), "{worse:?}");
        for one in balance.disks.values() {
            let there = chunks.iter().flat_map(|chunk| chunk.copies.iter().map(move |copy| (copy.disk, chunk.length)));
            let bytes: u64 = there.filter(|(disk, _)| *disk == one.disk).map(|(_, length)| length).sum();
            prop_assert!(bytes == one.bytes, "planned usage must equal actual usage");
        }
    }
}

#[test]
fn holes_do_not_count_toward_the_used_share() {
    for (used_bytes, shares) in [(4_100, [3_000_000, 1_000_000]), (400, [300_000, 100_000])] {
        let mut disks =
            BTreeMap::from([(1, disk(1, 1, 1_000).with_bytes(3_000)), (2, disk(2, 2, 1_000).with_bytes(1_000))]);
        allow_for_holes(&mut disks, used_bytes);
        assert_eq!([1, 2].map(|disk| disks[&disk].used_share()), shares);
    }
}
