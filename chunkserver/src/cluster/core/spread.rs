//! Finds misplaced chunks, and plans the moves that spread their copies over more zones and hosts.
//!
//! A chunk is misplaced if moving one of its copies to another node would increase its number of zones or hosts and
//! decrease neither. This happens when a failure domain is added or relabelled, or was down or full when the chunk was
//! written. A fragment is misplaced if another node has fewer of its siblings in its failure domains.
//!
//! Invariant (P1): every move spreads its chunk further over zones or hosts, so the moves terminate.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use common::ids::NodeId;
use common::lifecycle::Replica;

use super::balance::{ChunkCopies, DiskUse};
use super::copy_sets::{CopySets, Domain, count_siblings};
use super::redundancy::{ReplicaAvailability, holders};

/// A move may fill a disk up to this share of its capacity, in millionths (90 %). The rest is left for repair and
/// uploads.
const SHARE_MAX: u64 = 900_000;

/// The failure domains of the nodes that may hold copies.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Domains {
    nodes: BTreeMap<NodeId, Domain>,
    /// The number of zones and hosts that all nodes together cover.
    widest: Spread,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct Spread {
    zones: usize,
    hosts: usize,
}

impl Spread {
    fn of<'a>(domains: impl Iterator<Item = &'a Domain>) -> Self {
        let (zones, hosts): (BTreeSet<&str>, BTreeSet<&str>) =
            domains.map(|domain| (domain.zone.as_str(), domain.host.as_str())).unzip();
        Self { zones: zones.len(), hosts: hosts.len() }
    }

    fn at_most(self, copies: u32) -> Self {
        Self { zones: self.zones.min(copies as usize), hosts: self.hosts.min(copies as usize) }
    }
}

/// A move between two nodes, and the spread of the chunk afterwards.
struct Improvement {
    from: NodeId,
    to: NodeId,
    spread: Spread,
}

/// The result of planning the move of one chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Plan {
    /// The chunk is not misplaced, or its set of replicas is changing.
    Stay,
    /// The chunk is misplaced, but no better node has room.
    NoRoom,
    /// A replica moves between these disks.
    Move { from: i64, to: i64 },
}

impl Domains {
    pub(crate) fn new(domains: impl Iterator<Item = Domain>) -> Self {
        let nodes: BTreeMap<NodeId, Domain> = domains.map(|domain| (domain.node, domain)).collect();
        Self { widest: Spread::of(nodes.values()), nodes }
    }

    /// Whether all choices of nodes are equally safe, so that no chunk can be misplaced.
    pub(crate) fn is_uniform(&self) -> bool {
        [self.widest.zones, self.widest.hosts].into_iter().all(|count| count <= 1 || count == self.nodes.len())
    }

    pub(crate) fn is_misplaced(&self, chunk: ChunkCopies<'_>) -> bool {
        !self.improvements(&holders(chunk.copies), chunk).is_empty()
    }

    /// Plans the move that gains the most zones and hosts, and updates the usage of both disks. Among equal moves it
    /// prefers those within the copy sets, then the emptiest target, then the fullest source.
    pub(crate) fn plan(&self, chunk: ChunkCopies<'_>, disks: &mut BTreeMap<i64, DiskUse>, sets: &CopySets) -> Plan {
        let nodes = holders(chunk.copies);
        let staying = || chunk.copies.iter().filter(|copy| copy.state != Replica::Leaving);
        let is_settled = staying().all(|copy| copy.counts() && copy.availability == ReplicaAvailability::Sound)
            && staying().count() == nodes.len()
            && nodes.len() == chunk.wanted as usize;
        let improvements = if is_settled { self.improvements(&nodes, chunk) } else { Vec::new() };
        if improvements.is_empty() {
            return Plan::Stay;
        }
        let mut choices = Vec::new();
        for Improvement { from, to, spread } in improvements {
            let Some(source) = staying().find(|copy| copy.node == from).and_then(|copy| disks.get(&copy.disk)) else {
                continue;
            };
            let outside_sets = nodes.iter().filter(|node| **node != from && !sets.are_partners(**node, to)).count();
            for target in disks.values().filter(|disk| disk.node == to && disk.takes_writes) {
                let given = DiskUse { bytes: source.bytes.saturating_sub(chunk.length), ..*source };
                let taken = DiskUse { bytes: target.bytes.saturating_add(chunk.length), ..*target };
                if taken.used_share() <= SHARE_MAX {
                    choices.push((
                        (Reverse(spread), outside_sets, target.used_share(), Reverse(source.used_share())),
                        given,
                        taken,
                    ));
                }
            }
        }
        let Some((_, given, taken)) = choices.into_iter().min_by_key(|(rank, ..)| *rank) else {
            return Plan::NoRoom;
        };
        disks.extend([given, taken].map(|one| (one.disk, one)));
        Plan::Move { from: given.disk, to: taken.disk }
    }

    /// Returns the moves that would spread a chunk over more zones or hosts. The chunk is now on `nodes`.
    fn improvements(&self, nodes: &BTreeSet<NodeId>, chunk: ChunkCopies<'_>) -> Vec<Improvement> {
        let ChunkCopies { wanted, siblings, .. } = chunk;
        if let Some(from) = nodes.first().and_then(|node| self.nodes.get(node)).filter(|_| !siblings.is_empty()) {
            let better = self.nodes.values().filter(|to| count_siblings(to, siblings) < count_siblings(from, siblings));
            let spread = |to| Spread::of(siblings.iter().chain([to]));
            return better.map(|to| Improvement { from: from.node, to: to.node, spread: spread(to) }).collect();
        }
        let now = Spread::of(nodes.iter().filter_map(|node| self.nodes.get(node))).at_most(wanted);
        let mut found = Vec::new();
        if now == self.widest.at_most(wanted) {
            return found;
        }
        for from in nodes {
            for target in self.nodes.values().filter(|target| !nodes.contains(&target.node)) {
                let others = nodes.iter().filter(|node| *node != from).filter_map(|node| self.nodes.get(node));
                let spread = Spread::of(others.chain([target])).at_most(wanted);
                if spread != now && spread.zones >= now.zones && spread.hosts >= now.hosts {
                    found.push(Improvement { from: *from, to: target.node, spread });
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::super::redundancy::Copy;
    use super::*;

    /// Nodes 1, 2 and so on, each given as its zone and its host.
    fn domains(labels: &[(&str, &str)]) -> Domains {
        Domains::new((1..).zip(labels).map(|(node, (zone, host))| Domain {
            node: NodeId::new(node),
            zone: (*zone).to_owned(),
            host: (*host).to_owned(),
        }))
    }

    /// Each node has one disk with the node's number.
    fn copies(nodes: &[u8]) -> Vec<Copy> {
        nodes.iter().map(|node| Copy::sound(i64::from(*node), NodeId::new(u64::from(*node)))).collect()
    }

    /// Plans the move of a 10-byte chunk. Each disk has room for 100 bytes, and `used` gives the bytes already in use.
    fn plan(domains: &Domains, copies: &[Copy], wanted: u32, used: &[u64]) -> Plan {
        let disk = |(node, bytes): (u8, &u64)| {
            let (disk, node) = (i64::from(node), NodeId::new(u64::from(node)));
            (disk, DiskUse { disk, node, bytes: *bytes, room: 100, takes_writes: true })
        };
        let mut disks: BTreeMap<i64, DiskUse> = (1_u8..).zip(used).map(disk).collect();
        domains.plan(ChunkCopies { copies, wanted, length: 10, siblings: &[] }, &mut disks, &CopySets::default())
    }

    #[test]
    fn chunk_is_misplaced_if_a_move_adds_a_zone_or_a_host() {
        let racks = domains(&[("a", "h1"), ("a", "h1"), ("a", "h2"), ("b", "h3"), ("b", "h3")]);
        let is_misplaced = |nodes: &[u8], wanted| {
            racks.is_misplaced(ChunkCopies { copies: &copies(nodes), wanted, length: 1, siblings: &[] })
        };
        assert!(is_misplaced(&[1, 2], 2) && is_misplaced(&[1, 3], 2) && !is_misplaced(&[1, 4], 2));
        assert!(is_misplaced(&[1, 2, 4], 3), "the zones are fine, but a third host is unused");
        assert!(!is_misplaced(&[1, 3, 4], 3) && !is_misplaced(&[1], 1));
        assert!(!is_misplaced(&[1, 2, 4], 2), "the extra copy is already in another zone");
        assert!(!is_misplaced(&[1], 2) && !is_misplaced(&[], 2), "missing copies are left to repair");
    }

    #[test]
    fn nothing_is_misplaced_if_all_nodes_are_equally_far_apart() {
        assert!(domains(&[("a", "h1"), ("a", "h1"), ("a", "h1")]).is_uniform());
        assert!(domains(&[("a", "h1"), ("a", "h2"), ("a", "h3")]).is_uniform());
        assert!(domains(&[("a", "h1"), ("b", "h2"), ("c", "h3")]).is_uniform());
        assert!(!domains(&[("a", "h1"), ("a", "h1"), ("a", "h2")]).is_uniform());
        assert!(!domains(&[("a", "h1"), ("a", "h2"), ("b", "h3")]).is_uniform());
    }

    #[test]
    fn copy_moves_to_the_farthest_node_with_room() {
        let racks = domains(&[("a", "h1"), ("a", "h1"), ("a", "h2"), ("b", "h3")]);
        let together = copies(&[1, 2]);
        assert_eq!(plan(&racks, &together, 2, &[10, 20, 0, 80]), Plan::Move { from: 2, to: 4 });
        assert_eq!(plan(&racks, &together, 2, &[20, 10, 0, 81]), Plan::Move { from: 1, to: 3 });
        assert_eq!(plan(&racks, &together, 2, &[20, 10, 81, 81]), Plan::NoRoom);
        assert_eq!(plan(&racks, &together, 3, &[20, 10, 0, 0]), Plan::Stay, "repair comes first");
        assert_eq!(plan(&racks, &copies(&[1, 4]), 2, &[90, 0, 0, 90]), Plan::Stay);
    }

    #[test]
    fn move_never_gives_up_a_host_for_a_zone() {
        let mislabelled = domains(&[("a", "h1"), ("b", "h1"), ("a", "h2")]);
        assert_eq!(plan(&mislabelled, &copies(&[1, 3]), 2, &[10, 0, 50]), Plan::Move { from: 1, to: 2 });
    }
}
