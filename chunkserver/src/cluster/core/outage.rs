//! Distinguishes the loss of nodes from a correlated outage, such as a failed switch, a power cut or an operator error.
//!
//! Invariant (P6): copying and dropping stop if more than a third of the nodes, or two zones, were lost within minutes
//! of each other. The data is probably intact in that case, and re-replicating it would overload the remaining nodes.
//! One host of three or more is a single failure, however many nodes it runs.

use std::collections::BTreeSet;
use std::time::Duration;

use common::lifecycle::Node;
use common::time::ClusterTime;

use crate::cluster::store::node::NodeRow;

/// Nodes that died within this time of each other may have a common cause.
const TOGETHER: Duration = Duration::from_secs(300);
/// With this many hosts, the others can hold two copies after one is lost.
const HOSTS_MIN: usize = 3;

/// Returns why repair should be suspended, or `None`. Ignores nodes that died at or before the time `accepted`, because
/// the operator has confirmed them as real losses.
pub(crate) fn detect_outage(nodes: &[NodeRow], accepted: ClusterTime) -> Option<String> {
    // A dead node whose address now belongs to a new node is really lost, not part of an outage.
    let is_replaced = |old: &NodeRow| {
        let mut newer = nodes.iter().filter(|node| node.node > old.node && node.control == old.control);
        old.state == Node::Dead && newer.any(|node| node.state != Node::Gone)
    };
    let staying: Vec<&NodeRow> = nodes.iter().filter(|node| node.state != Node::Gone && !is_replaced(node)).collect();
    let mut dead: Vec<&NodeRow> = staying.iter().copied().filter(|node| node.state == Node::Dead).collect();
    dead.retain(|node| node.changed > accepted);
    let zones_of = |nodes: &[&NodeRow]| nodes.iter().map(|node| node.zone.clone()).collect::<BTreeSet<_>>();
    let is_lost = |zone: &str| staying.iter().filter(|node| node.zone == zone).all(|node| node.state == Node::Dead);
    let hosts = BTreeSet::from_iter(staying.iter().map(|node| &node.host));
    dead.iter().find_map(|first| {
        let together: Vec<&NodeRow> = dead
            .iter()
            .copied()
            .filter(|node| node.changed >= first.changed && node.changed <= first.changed + TOGETHER)
            .collect();
        if hosts.len() >= HOSTS_MIN && together.iter().all(|node| node.host == first.host) {
            return None;
        }
        let zones = zones_of(&together).iter().filter(|zone| is_lost(zone)).count();
        // If every zone has a single node, only the number of lost nodes matters, not the number of lost zones.
        let has_large_zones = zones_of(&staying).len() < staying.len();
        let count = together.len();
        (count > 1 && count * 3 > staying.len() || zones > 1 && has_large_zones)
            .then(|| format!("{count} of {} nodes were lost within minutes: look for a common cause", staying.len()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(deaths: &[Option<u64>], zones: u64) -> Vec<NodeRow> {
        let node = |(number, death): (u64, &Option<u64>)| NodeRow {
            state: if death.is_some() { Node::Dead } else { Node::Live },
            changed: ClusterTime::from_millis(death.unwrap_or_default() * 1000),
            zone: format!("z{}", number % zones),
            control: format!("10.0.0.{number}:1"),
            ..NodeRow::sample(number, Node::Live)
        };
        (1..).zip(deaths).map(node).collect()
    }

    #[test]
    fn only_correlated_node_failures_count_as_an_outage() {
        let none = ClusterTime::default();
        let is_outage = |deaths: &[Option<u64>], zones| detect_outage(&nodes(deaths, zones), none).is_some();
        assert!(!is_outage(&[Some(9), None, None], 3));
        assert!(!is_outage(&[Some(9), None], 2), "a single loss is no outage, however small the cluster");
        assert!(is_outage(&[Some(9), Some(20), None, None, None], 5));
        assert!(!is_outage(&[Some(9), Some(900), None, None, None], 5), "the deaths are far apart in time");
        assert!(!is_outage(&[Some(9), Some(20), None, None, None, None], 6));
        let mut two_zones = [None; 12];
        for at in [0, 1, 6, 7] {
            two_zones[at] = Some(9);
        }
        assert!(is_outage(&two_zones, 6), "two lost zones are an outage, even with only 4 of 12 nodes dead");
        assert!(!is_outage(&two_zones, 4), "no zone is lost");
    }

    #[test]
    fn one_host_of_three_is_no_outage() {
        for (hosts, is_outage) in [("aaabc", false), ("aabbc", true), ("aaabb", true)] {
            let mut nodes = nodes(&[Some(9), Some(9), Some(9), None, None], 5);
            nodes.iter_mut().zip(hosts.chars()).for_each(|(node, host)| node.host = host.into());
            assert_eq!(detect_outage(&nodes, ClusterTime::default()).is_some(), is_outage, "{hosts}");
        }
    }

    #[test]
    fn replaced_nodes_do_not_count_towards_an_outage() {
        let mut nodes = nodes(&[Some(9), Some(20), None, None, None], 5);
        nodes[4].control = nodes[0].control.clone();
        assert!(detect_outage(&nodes, ClusterTime::default()).is_none());
        nodes[4].state = Node::Gone;
        assert!(detect_outage(&nodes, ClusterTime::default()).is_some());
    }

    #[test]
    fn accepting_losses_ends_the_outage() {
        let nodes = nodes(&[Some(9), Some(20), None, None, None], 5);
        assert!(detect_outage(&nodes, ClusterTime::from_millis(9_000)).is_none());
        assert!(detect_outage(&nodes, ClusterTime::from_millis(8_999)).is_some());
    }
}
