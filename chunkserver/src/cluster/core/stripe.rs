//! Evaluates a *stripe*, the fragments of one chunk: how many more it may lose, and where they should be.
//!
//! Invariant (P1): two fragments of a chunk are never placed on one node. Fragments spread over hosts first and over
//! zones second. In the opposite order, a zone of one host would get more fragments than the chunk may lose.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use common::ids::NodeId;
use common::lifecycle::Replica;
use proto::erasure::Code;

use super::balance::DiskUse;
use super::copy_sets::{Domain, count_siblings};
use super::redundancy::{self, Copy, ReplicaAvailability};

/// Everything that the nodes store of a chunk that has fragments.
#[derive(Clone, Debug)]
pub(crate) struct StripeCopies {
    pub(crate) code: Code,
    /// Whether the chunk relies on its fragments alone.
    pub(crate) is_coded: bool,
    pub(crate) whole: Vec<Copy>,
    /// The copies of each fragment, by number.
    pub(crate) fragments: Vec<Vec<Copy>>,
}

impl StripeCopies {
    /// The node of each fragment that has a matching copy.
    pub(crate) fn holders(&self, matches: impl Fn(&Copy) -> bool) -> Vec<NodeId> {
        self.fragments.iter().filter_map(|copies| Some(copies.iter().find(|copy| matches(copy))?.node)).collect()
    }

    /// The number of replicas that would survive as many losses as the good fragments and replicas do.
    pub(crate) fn equivalent_copies(&self) -> u32 {
        let margin = (self.holders(Copy::is_good).len() as u32 + 1).saturating_sub(self.code.data());
        margin.max(self.whole.iter().filter(|copy| copy.is_good()).count() as u32)
    }

    /// Whether the chunk is worth trying to read.
    pub(crate) fn has_source(&self) -> bool {
        self.whole.iter().any(Copy::is_source) || self.holders(Copy::is_source).len() >= self.code.data() as usize
    }

    /// Whether `wanted` fragments are stored, each on its own node that is known to be up.
    pub(crate) fn has_enough(&self, wanted: u32) -> bool {
        let nodes = self.holders(|copy| redundancy::has_enough(&[*copy], 1));
        BTreeSet::from_iter(nodes).len() >= wanted as usize
    }

    /// The nodes that fragment `number` must avoid, once per other fragment on them.
    pub(crate) fn siblings(&self, number: u32) -> Vec<NodeId> {
        let own = self.fragments.get(number as usize).map_or(&[][..], Vec::as_slice);
        let mut nodes = Vec::new();
        for (_, copies) in (0..).zip(&self.fragments).filter(|(other, _)| *other != number) {
            // An absent fragment may return, so it keeps its node until it is replaced. Two absent fragments must not
            // block each other.
            let is_awaited =
                |copy: &Copy| !copies.iter().any(Copy::is_good) && own.iter().all(|mine| mine.node != copy.node);
            let placed = copies.iter().filter(|copy| matches!(copy.state, Replica::Stored | Replica::Writing));
            let staying = placed.filter(|copy| copy.availability != ReplicaAvailability::Away || is_awaited(copy));
            nodes.extend(staying.map(|copy| copy.node));
        }
        nodes
    }
}

/// Returns the fewest of `holders` whose loss leaves too few fragments, from as few failure domains as possible. The
/// chunk is as durable as one with a replica on each of these nodes.
pub(crate) fn critical_nodes<D: Ord>(
    code: Code,
    mut holders: Vec<NodeId>,
    domain: impl Fn(NodeId) -> D,
) -> Vec<NodeId> {
    let mut sizes = BTreeMap::<D, usize>::new();
    holders.iter().for_each(|node| *sizes.entry(domain(*node)).or_default() += 1);
    holders.sort_by_key(|node| (Reverse(sizes.get(&domain(*node)).copied()), domain(*node)));
    holders.truncate((holders.len() + 1).saturating_sub(code.data() as usize));
    holders
}

/// How many failure domains may be lost while the fragments on `holders` stay readable.
pub(crate) fn tolerated_failures<D: Ord>(code: Code, holders: &[NodeId], domain: impl Fn(NodeId) -> D) -> u32 {
    let critical: BTreeSet<D> = critical_nodes(code, holders.to_vec(), &domain).into_iter().map(&domain).collect();
    (critical.len() as u32).saturating_sub(1)
}

/// A disk that conversion may write to.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) domain: Domain,
    pub(crate) usage: DiskUse,
    /// The bytes that the disk can take before it is nearly full.
    pub(crate) spare_bytes: u64,
    /// Whether the node has recently failed to write a fragment.
    pub(crate) has_failed: bool,
}

/// Chooses a disk for a fragment of `length` bytes. Prefers the fewest siblings in its failure domains, then a node
/// that has not failed, then the emptiest disk. Updates that disk's usage, and adds its node to `siblings`.
pub(crate) fn place(targets: &mut [Target], siblings: &mut Vec<Domain>, length: u64) -> Option<(NodeId, i64)> {
    let is_free = |node| siblings.iter().all(|sibling| sibling.node != node);
    let possible = targets.iter_mut().filter(|target| target.spare_bytes >= length && is_free(target.domain.node));
    let best = possible.min_by_key(|it| {
        (count_siblings(&it.domain, siblings), it.has_failed, it.usage.used_share(), it.usage.bytes)
    })?;
    best.spare_bytes -= length;
    best.usage.bytes += length;
    siblings.push(best.domain.clone());
    Some((best.domain.node, best.usage.disk))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node N is on the host and in the zone that the Nth letters name.
    fn targets(hosts: &str, zones: &str) -> Vec<Target> {
        let target = |(disk, (host, zone)): (i64, (char, char))| {
            let node = NodeId::new(disk as u64);
            let usage = DiskUse { disk, node, bytes: 0, room: 1000, takes_writes: true };
            let domain = Domain { node, host: host.into(), zone: zone.into() };
            Target { domain, usage, spare_bytes: 10, has_failed: false }
        };
        (0..).zip(hosts.chars().zip(zones.chars())).map(target).collect()
    }

    #[test]
    fn placement_survives_as_many_hosts_and_zones_as_possible() {
        let code = Code::new(4, 2).unwrap();
        for (hosts, zones, expected) in [
            ("aaaaaaa", "xxxxxxx", [2, 0, 0]),
            ("aaaabbcc", "xxxxxxxx", [2, 1, 0]),
            ("abcdefgh", "xxxxyyzz", [2, 2, 1]),
            ("aaabcdef", "xxxyyyyy", [2, 2, 0]),
        ] {
            let (mut targets, mut siblings) = (targets(hosts, zones), Vec::new());
            let nodes: Vec<NodeId> = (0..6).map(|_| place(&mut targets, &mut siblings, 1).unwrap().0).collect();
            let tolerated =
                |names: &str| tolerated_failures(code, &nodes, |node| names.as_bytes()[node.get() as usize]);
            assert_eq!(["01234567", hosts, zones].map(tolerated), expected, "{hosts} {zones}");
        }
    }

    #[test]
    fn node_that_has_failed_is_the_last_choice_even_if_it_is_the_emptiest() {
        let (mut targets, mut siblings) = (targets("ab", "xx"), Vec::new());
        (targets[0].has_failed, targets[1].usage.bytes) = (true, 500);
        assert_eq!([1, 1].map(|length| place(&mut targets, &mut siblings, length).unwrap().1), [1, 0]);
    }

    #[test]
    fn fragment_goes_neither_to_a_sibling_nor_to_a_nearly_full_disk() {
        let (mut targets, mut siblings) = (targets("ab", "xy"), Vec::new());
        targets[1].spare_bytes = 3;
        assert_eq!(place(&mut targets, &mut siblings, 4), Some((NodeId::new(0), 0)));
        assert_eq!(place(&mut targets, &mut siblings, 4), None);
    }
}
