//! Decides which pairs of nodes may share chunks. The number of pairs is bounded, so that the simultaneous loss of two
//! nodes rarely destroys both copies of a chunk (Cidon et al., "Copysets", USENIX ATC 2013).
//!
//! Invariant: the pairs depend only on the cluster's membership, not on which nodes are up, so they stay the same while
//! nodes fail and return. Every node has a partner in another zone if possible, otherwise on another host if possible
//! (P1).

use std::collections::{BTreeMap, BTreeSet};

use common::ids::NodeId;

/// Number of rings. A ring is a pseudo-random circular order of all nodes, and adds at most one pair per node.
pub(crate) const RINGS: u64 = 4;

/// A node and its failure domains.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Domain {
    pub(crate) node: NodeId,
    pub(crate) zone: String,
    pub(crate) host: String,
}

/// The partners of every node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct CopySets {
    partners: BTreeMap<NodeId, BTreeSet<NodeId>>,
}

impl CopySets {
    /// Computes the pairs for these nodes: all possible pairs if the nodes are few, otherwise at most [`RINGS`] per
    /// node.
    pub(crate) fn new(nodes: &[Domain]) -> Self {
        let mut sets = Self::default();
        if nodes.len() as u64 <= 2 * RINGS + 1 {
            for (at, one) in nodes.iter().enumerate() {
                for other in nodes.iter().skip(at + 1) {
                    sets.add_pair(one.node, other.node);
                }
            }
            return sets;
        }
        for ring in 0..RINGS {
            let mut order: Vec<&Domain> = nodes.iter().collect();
            order.sort_by_key(|domain| (mix(domain.node.get(), ring), domain.node));
            for (at, one) in order.iter().enumerate() {
                let others = order.iter().cycle().skip(at + 1).take(order.len() - 1);
                if let Some(partner) = others.min_by_key(|other| closeness(one, other)) {
                    sets.add_pair(one.node, partner.node);
                }
            }
        }
        sets
    }

    /// Whether `one` and `other` may hold copies of the same chunk.
    pub(crate) fn are_partners(&self, one: NodeId, other: NodeId) -> bool {
        self.partners.get(&one).is_some_and(|all| all.contains(&other))
    }

    #[cfg(test)]
    pub(crate) fn pairs(&self) -> usize {
        self.partners.values().map(BTreeSet::len).sum::<usize>() / 2
    }

    fn add_pair(&mut self, one: NodeId, other: NodeId) {
        self.partners.entry(one).or_default().insert(other);
        self.partners.entry(other).or_default().insert(one);
    }
}

/// How close two nodes are: 0 in different zones, 1 in one zone, 2 on one host.
pub(crate) fn closeness(one: &Domain, other: &Domain) -> u8 {
    if one.host == other.host { 2 } else { u8::from(one.zone == other.zone) }
}

/// How many `siblings`, the other fragments of a chunk, share the node, the host and the zone of `one`.
pub(crate) fn count_siblings(one: &Domain, siblings: &[Domain]) -> [usize; 3] {
    let count = |shares: &dyn Fn(&Domain) -> bool| siblings.iter().filter(|other| shares(other)).count();
    [count(&|it| it.node == one.node), count(&|it| it.host == one.host), count(&|it| it.zone == one.zone)]
}

/// Returns a pseudo-random number that is the same on every member (the finaliser of SplitMix64).
fn mix(node: u64, ring: u64) -> u64 {
    let mut z = node.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(ring.wrapping_mul(0xd1b5_4a32_d192_ed03));
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn domains(count: u64, zones: u64) -> Vec<Domain> {
        (1..=count)
            .map(|node| Domain {
                node: NodeId::new(node),
                zone: format!("z{}", node % zones),
                host: format!("h{node}"),
            })
            .collect()
    }

    #[test]
    fn pairs_are_bounded_and_each_node_has_a_partner_in_another_zone() {
        for count in [10, 17, 30, 64] {
            let nodes = domains(count, 3);
            let sets = CopySets::new(&nodes);
            assert!(sets.pairs() <= (count * RINGS) as usize);
            for one in &nodes {
                let far =
                    nodes.iter().any(|other| sets.are_partners(one.node, other.node) && closeness(one, other) == 0);
                assert!(far, "{one:?} has no partner in another zone");
            }
        }
    }

    #[test]
    fn closeness_ranks_nodes_by_zone_and_then_by_host() {
        let domain = |node, zone: &str, host: &str| Domain {
            node: NodeId::new(node),
            zone: zone.to_owned(),
            host: host.to_owned(),
        };
        let others = [domain(2, "b", "y"), domain(3, "a", "y"), domain(4, "a", "x")];
        assert_eq!(others.map(|other| closeness(&domain(1, "a", "x"), &other)), [0, 1, 2]);
    }

    #[test]
    fn all_nodes_of_a_small_cluster_are_partners() {
        let sets = CopySets::new(&domains(5, 1));
        assert_eq!(sets.pairs(), 10);
    }
}
