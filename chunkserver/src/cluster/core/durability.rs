//! The durability of a version or a cluster: copies, hosts, zones.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::NodeId;

use crate::cluster::store::node::NodeRow;

/// Numbers of copies, hosts and zones. For a version, each is the minimum over its chunks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Durability {
    /// Number of copies on different nodes.
    pub(crate) copies: u32,
    /// Number of different machines that hold the copies.
    pub(crate) hosts: u32,
    /// Number of different zones that hold the copies.
    pub(crate) zones: u32,
}

/// For each set of nodes, the number of chunks whose copies are on exactly these nodes.
pub(crate) type Spread = BTreeMap<BTreeSet<NodeId>, u32>;

/// Returns the minimum durability over all chunks, and the number of chunks per node. A version without chunks cannot
/// lose data. Such a version gets the best durability that `target` copies could reach on the existing nodes, hosts and
/// zones.
pub(crate) fn of_chunks(
    spread: &Spread,
    nodes: &BTreeMap<NodeId, NodeRow>,
    target: u32,
) -> (Durability, BTreeMap<NodeId, u32>) {
    let mut places: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut least: Option<Durability> = None;
    for (holders, chunks) in spread {
        for node in holders {
            *places.entry(*node).or_default() += chunks;
        }
        let here = of_nodes(holders.iter().filter_map(|node| nodes.get(node)));
        least = Some(match least {
            None => here,
            Some(so_far) => Durability {
                copies: so_far.copies.min(here.copies),
                hosts: so_far.hosts.min(here.hosts),
                zones: so_far.zones.min(here.zones),
            },
        });
    }
    let nothing = || {
        let all = of_nodes(nodes.values());
        Durability { copies: all.copies.min(target), hosts: all.hosts.min(target), zones: all.zones.min(target) }
    };
    (least.unwrap_or_else(nothing), places)
}

/// The durability of a chunk that has a copy on each of these nodes.
pub(crate) fn of_nodes<'a>(holders: impl Iterator<Item = &'a NodeRow>) -> Durability {
    let (mut nodes, mut hosts, mut zones) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for holder in holders {
        nodes.insert(holder.node);
        hosts.insert(&holder.host);
        zones.insert(&holder.zone);
    }
    let count = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
    Durability { copies: count(nodes.len()), hosts: count(hosts.len()), zones: count(zones.len()) }
}

#[cfg(test)]
mod tests {
    use common::lifecycle::Node;

    use super::*;

    #[test]
    fn durability_is_the_minimum_over_all_chunks() {
        let nodes: BTreeMap<NodeId, NodeRow> = (1..=3_u64)
            .map(|node| {
                let (host, zone) = (format!("h{}", node.min(2)), "z".to_owned());
                (NodeId::new(node), NodeRow { host, zone, ..NodeRow::sample(node, Node::Live) })
            })
            .collect();
        let node = NodeId::new;
        let spread = Spread::from([(BTreeSet::from([node(1), node(2)]), 4), (BTreeSet::from([node(2), node(3)]), 1)]);
        let (least, places) = of_chunks(&spread, &nodes, 2);
        let expected = Durability { copies: 2, hosts: 1, zones: 1 };
        assert_eq!(least, expected);
        assert_eq!(places[&node(2)], 5);
        let of_nothing = Durability { copies: 2, hosts: 2, zones: 1 };
        assert_eq!(of_chunks(&Spread::new(), &nodes, 2).0, of_nothing);
    }
}
