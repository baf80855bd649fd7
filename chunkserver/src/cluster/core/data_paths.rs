//! Decides from the nodes' heartbeats which data links, data ports and disks do not respond.
//!
//! Invariants (P16): one node's report condemns only that node's own links. A failure counts only if both ends were
//! running at the time. A disk is stalled only in comparison with others, so a cluster that is slow as a whole has no
//! stalled disks. Nodes that stop sending heartbeats are left to [`super::presence`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::ids::{DiskId, NodeId};
use common::time::Instant;
use proto::bulk::link::Outage;

/// How many other hosts or nodes must agree before a node is blamed.
const WITNESSES_MIN: usize = 2;
/// A disk may be stalled once an operation has run this long, and [`STALLED_TIMES_USUAL`] times as long as usual.
const STALLED_FROM: Duration = Duration::from_secs(3);
const STALLED_TIMES_USUAL: u32 = 8;
/// A disk is responsive while no operation has run this long.
const RESPONSIVE_BELOW: Duration = Duration::from_secs(1);

/// One node's latest report on its links and disks.
#[derive(Clone, Debug, Default)]
pub(crate) struct PathReport {
    pub(crate) host: String,
    /// Since when this leader has received heartbeats from the node's process without a gap.
    pub(crate) heard_since: Instant,
    pub(crate) heard_at: Instant,
    /// The nodes that it cannot connect to, with times on the leader's clock.
    pub(crate) outages: BTreeMap<NodeId, Outage>,
    pub(crate) disks: BTreeMap<DiskId, DiskWait>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskWait {
    /// The age of the disk's oldest unfinished operation.
    pub(crate) waiting: Duration,
    /// The average time of a write and its sync.
    pub(crate) usual: Duration,
    pub(crate) takes_writes: bool,
}

type Reports<'a> = BTreeMap<NodeId, &'a PathReport>;

/// The parts of a cluster's data plane that do not respond.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct DataPaths {
    /// For each node with broken links, the nodes that it cannot connect to.
    pub(crate) broken: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// The nodes that most others cannot connect to.
    pub(crate) unreachable: BTreeSet<NodeId>,
    /// Whether a further node is unreachable according to probes that have yet to be repeated, as under a new leader.
    pub(crate) awaits_probes: bool,
    pub(crate) stalled_disks: BTreeSet<DiskId>,
    /// The nodes whose writable disks are all stalled.
    pub(crate) stalled_nodes: BTreeSet<NodeId>,
}

impl DataPaths {
    /// Evaluates the reports of the nodes that currently send heartbeats.
    pub(crate) fn evaluate(reports: &Reports<'_>) -> Self {
        let mut paths = Self::default();
        paths.find_broken_links(reports);
        paths.find_stalled_disks(reports);
        paths
    }

    pub(crate) fn is_broken(&self, from: NodeId, to: NodeId) -> bool {
        self.broken.get(&from).is_some_and(|targets| targets.contains(&to))
    }

    /// Whether new chunks should avoid `node` altogether.
    pub(crate) fn is_impaired(&self, node: NodeId) -> bool {
        self.unreachable.contains(&node) || self.stalled_nodes.contains(&node)
    }

    fn find_broken_links(&mut self, reports: &Reports<'_>) {
        let mut reported = BTreeMap::new();
        for (from, source) in reports {
            for (to, outage) in source.outages.iter().filter(|(to, _)| *to != from) {
                let Some(target) = reports.get(to).filter(|target| target.heard_at > outage.since) else { continue };
                reported.insert(*to, target.host.as_str());
                if outage.probed > source.heard_since.max(target.heard_since) {
                    self.broken.entry(*from).or_default().insert(*to);
                }
            }
        }
        for (to, host) in reported {
            let witnesses = witnesses(reports, to, host);
            let has_reported = |from| reports.get(&from).is_some_and(|source| source.outages.contains_key(&to));
            if most_agree(&witnesses, |from| self.is_broken(from, to)) {
                self.unreachable.insert(to);
            } else if most_agree(&witnesses, has_reported) {
                self.awaits_probes = true;
            }
        }
    }

    fn find_stalled_disks(&mut self, reports: &Reports<'_>) {
        let is_stalled = |disk: &DiskWait| disk.waiting >= STALLED_FROM.max(disk.usual * STALLED_TIMES_USUAL);
        let is_responsive = |disk: &DiskWait| disk.takes_writes && disk.waiting < RESPONSIVE_BELOW;
        for (node, report) in reports.iter().filter(|(_, report)| report.disks.values().any(is_stalled)) {
            let others = reports.iter().filter(|(other, _)| *other != node && !self.unreachable.contains(other));
            let responsive = others.filter(|(_, other)| other.disks.values().any(is_responsive)).count();
            if responsive < WITNESSES_MIN {
                continue;
            }
            self.stalled_disks.extend(report.disks.iter().filter(|(_, disk)| is_stalled(disk)).map(|(id, _)| *id));
            if report.disks.values().filter(|disk| disk.takes_writes).all(is_stalled) {
                self.stalled_nodes.insert(*node);
            }
        }
    }
}

/// The groups of nodes that each have one vote on `node`, which runs on `host`. The nodes of a host share its firewall,
/// so each other host has one vote. If there are too few hosts, each other node has one.
fn witnesses(reports: &Reports<'_>, node: NodeId, host: &str) -> Vec<Vec<NodeId>> {
    let mut hosts = BTreeMap::<&str, Vec<NodeId>>::new();
    for (other, report) in reports.iter().filter(|(_, report)| report.host != host) {
        hosts.entry(&report.host).or_default().push(*other);
    }
    if hosts.len() >= WITNESSES_MIN {
        return hosts.into_values().collect();
    }
    reports.keys().filter(|other| **other != node).map(|other| vec![*other]).collect()
}

fn most_agree(witnesses: &[Vec<NodeId>], cannot_connect: impl Fn(NodeId) -> bool) -> bool {
    let votes = witnesses.iter().filter(|nodes| nodes.iter().all(|node| cannot_connect(*node))).count();
    votes >= WITNESSES_MIN && votes * 2 > witnesses.len()
}

#[cfg(test)]
mod tests;
