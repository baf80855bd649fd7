//! Compares erasure codes with the nodes, voters and hosts of the clusters.

use std::collections::{BTreeMap, BTreeSet};

use common::human::count;
use proto::COPIES_DEFAULT;
use proto::erasure::{Code, v1 as wire};

use super::voters::growth_obstacle;
use crate::buckets::BucketConfig;
use crate::erasure::ErasureStatus;
use crate::names::{ClusterState, NodeState, Report, Safety};

impl Report {
    /// The state of the cluster `name`. All figures are 0 if it does not use erasure coding.
    pub fn erasure_of(&self, name: &str) -> ErasureStatus {
        let found = self.erasure.iter().find(|status| status.name == name);
        found.cloned().unwrap_or_else(|| ErasureStatus::new(name, &wire::ClusterReport::default()))
    }

    /// One sentence for each way in which a cluster survives fewer failures than one of `codes` suggests.
    pub fn erasure_warnings(&self, codes: impl IntoIterator<Item = Code>) -> Vec<String> {
        let codes = BTreeSet::from_iter(codes);
        let reporting = self.clusters.iter().filter(|cluster| cluster.report_age.is_some());
        let warn = |cluster: &ClusterState, code: Code| warnings(cluster, &self.safety_of(&cluster.name), code);
        reporting.flat_map(|cluster| codes.iter().flat_map(|code| warn(cluster, *code))).collect()
    }

    /// One sentence for each cluster in which `change` to the `current` settings of `bucket` lowers the tolerance.
    /// This is an estimate: the clusters decide by the placement of each chunk.
    pub fn predict_erasure_holds(&self, bucket: &str, current: &BucketConfig, change: &BucketConfig) -> Vec<String> {
        let from = current.erasure.and_then(|code| Code::try_from(code).ok());
        let to = change.erasure.map_or(from, |code| Code::try_from(code).ok());
        if change.accept_lower_tolerance.or(current.accept_lower_tolerance.filter(|_| from == to)) == Some(true) {
            return Vec::new();
        }
        let copies = change.copies.or(current.copies).unwrap_or(COPIES_DEFAULT);
        let predict = |cluster: &ClusterState| {
            let coded = |code: Option<Code>| best_tolerance(cluster, code?.data(), code?.width());
            let replicated = best_tolerance(cluster, 1, copies)?;
            // A change of the code goes through replicas.
            let reverts = from != to && self.erasure_of(&cluster.name).coded_chunks > 0;
            let reverting = coded(from).filter(|_| reverts).and_then(|it| it.describe_reduction(replicated));
            if to.is_none() {
                return Some(format!(
                    "as replicas, the files in cluster {} survive the loss of {}",
                    cluster.name, reverting?
                ));
            }
            let (goal, reduction) = match reverting {
                Some(reduction) => ("replicas".to_owned(), reduction),
                None => (to?.to_string(), replicated.describe_reduction(coded(to)?)?),
            };
            Some(format!(
                "conversion in cluster {} is on hold: converted to {goal}, the files would survive the loss of \
                 {reduction}; to accept that, run `dbfs bucket set {bucket} --accept-lower-tolerance on`",
                cluster.name
            ))
        };
        self.clusters.iter().filter_map(predict).collect()
    }
}

/// The tolerance of `width` evenly spread pieces, of which a reader needs `needed`. `None` if there are too few nodes.
fn best_tolerance(cluster: &ClusterState, needed: u32, width: u32) -> Option<wire::Tolerance> {
    let staying = || cluster.nodes.iter().filter(|node| !matches!(node.state, NodeState::Drained | NodeState::Gone));
    let spare = width.checked_sub(needed).filter(|_| staying().count() >= width as usize)?;
    let tolerated = |domains: Vec<&String>| {
        let mut pieces = BTreeMap::<&String, u32>::new();
        domains.iter().for_each(|domain| *pieces.entry(domain).or_default() += 1);
        // Start with one piece per node, and take the excess from the largest domains.
        for _ in width as usize..domains.len() {
            *pieces.values_mut().max()? -= 1;
        }
        let mut sizes: Vec<u32> = pieces.into_values().collect();
        sizes.sort_unstable();
        let lost = |failures: &u32| sizes.iter().rev().take(*failures as usize).sum::<u32>();
        (0..=spare).rfind(|failures| lost(failures) <= spare)
    };
    Some(wire::Tolerance {
        nodes: spare,
        hosts: tolerated(staying().map(|node| &node.member.host).collect())?,
        zones: tolerated(staying().map(|node| &node.member.zone).collect())?,
    })
}

fn warnings(cluster: &ClusterState, safety: &Safety, code: Code) -> Vec<String> {
    let (name, width, parity) = (&cluster.name, u64::from(code.width()), u64::from(code.parity()));
    let mut hosts = BTreeMap::<&str, u64>::new();
    for node in cluster.nodes.iter().filter(|node| !safety.arbiters.contains(&node.member.node)) {
        if !matches!(node.state, NodeState::Draining | NodeState::Drained | NodeState::Gone) {
            *hosts.entry(&node.member.host).or_default() += 1;
        }
    }
    let nodes: u64 = hosts.values().sum();
    if nodes < width {
        return vec![format!("{code} needs {width} nodes, but cluster {name} has {nodes}, so it keeps replicas")];
    }
    let mut found = Vec::new();
    let (voters, wanted) = (cluster.nodes.iter().filter(|node| node.member.voter).count() as u64, 2 * parity + 1);
    let obstacle = match parity {
        1 => Some("see `chunkserver.voters`"),
        2 => growth_obstacle(cluster, safety),
        _ => Some("a cluster has at most 5"),
    };
    if let Some(obstacle) = obstacle.filter(|_| voters < wanted) {
        found.push(format!(
            "{code} survives the loss of {}, but cluster {name} needs {wanted} voters to accept uploads then, and has \
             {voters}: {obstacle}",
            count(parity, "node")
        ));
    }
    if hosts.len() > 1 && hosts.values().map(|nodes| parity.min(*nodes)).sum::<u64>() < width {
        found.push(format!(
            "{code} does not survive the loss of a host in cluster {name}: one of its {} hosts must hold more than {} \
             of each chunk; add hosts",
            hosts.len(),
            count(parity, "fragment")
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Health;
    use crate::health::fixture::installation;

    /// Each letter of `hosts` is the host of one node.
    fn warn(hosts: &str, voters: usize) -> String {
        let mut installation = installation();
        let node = |(at, host): (usize, char)| {
            let mut node = installation.clusters[0].nodes[0].clone();
            (node.member.host, node.member.voter) = (host.into(), at < voters);
            node
        };
        installation.clusters[0].nodes = hosts.char_indices().map(node).collect();
        installation.erasure_warnings([Code::new(4, 2).unwrap(); 2]).join("\n")
    }

    #[test]
    fn too_few_nodes_voters_or_hosts_cause_a_warning() {
        assert_eq!([warn("aabbcc", 5), warn("aaaaaa", 5), warn("aaaabbcd", 5)], [""; 3]);
        assert_eq!(warn("abcde", 3), "4+2 needs 6 nodes, but cluster alpha has 5, so it keeps replicas");
        assert!(warn("abcdef", 3).contains("needs 5 voters"));
        assert!(warn("aaabbbc", 5).contains("loss of a host"));
    }

    #[test]
    fn held_conversion_is_a_problem_that_keeps_the_installation_healthy() {
        let held = wire::ClusterReport { held_because: "a disk\nis full".into(), ..wire::ClusterReport::default() };
        let report = Report { erasure: vec![ErasureStatus::new("alpha", &held)], ..installation() };
        let expected = "erasure coding in cluster alpha is on hold: a disk is full";
        assert_eq!(report.assess(), (Health::Healthy, vec![expected.to_owned()]));
    }
}
