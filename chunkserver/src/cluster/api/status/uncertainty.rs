//! Decides whether the leader's list of unreadable chunks is complete. A report must not claim that all files are
//! readable unless the leader knows that they are.

use std::collections::BTreeMap;

use common::ids::NodeId;
use common::lifecycle::Node;

use crate::cluster::core::data_paths::DataPaths;
use crate::cluster::core::redundancy::ReplicaAvailability;
use crate::cluster::nodes::NodeReport;
use crate::cluster::repair::findings::Findings;
use crate::cluster::store::disk::DiskRow;
use crate::cluster::store::topology::ClusterTopology;

/// Whether `disk` is lost, and the repair scan (survey) has not examined all of its chunks yet.
pub(super) fn is_unexamined(topology: &ClusterTopology, findings: &Findings, disk: &DiskRow) -> bool {
    topology.availability(disk) == ReplicaAvailability::Away && !findings.examined.contains(&disk.disk)
}

/// Returns why there may be more unreadable chunks than `findings` lists, or `None` if the list is complete.
/// `is_recovering` is true while repair is still trying to restore chunks from damaged copies.
pub(super) fn unreadable_unknown_because(
    topology: &ClusterTopology,
    said: &BTreeMap<NodeId, NodeReport>,
    paths: &DataPaths,
    findings: &Findings,
    is_recovering: bool,
) -> Option<String> {
    let of_disk = |disk: &DiskRow| {
        let (node, report) = (topology.nodes.get(&disk.node)?, said.get(&disk.node));
        let name = &node.name;
        if is_unexamined(topology, findings, disk) {
            Some(format!("the chunks of a lost disk of node {name} are being examined"))
        } else if topology.availability(disk) == ReplicaAvailability::Away {
            None
        } else if node.state == Node::Suspect {
            Some(format!("node {name} is silent"))
        } else if paths.unreachable.contains(&disk.node) {
            Some(format!("the data port of node {name} is unreachable"))
        } else if report.and_then(|report| report.disk(disk.id)).is_some_and(|disk| disk.failing) {
            Some(format!("a disk of node {name} is failing"))
        } else if report.is_some_and(|report| report.is_compared) {
            None
        } else {
            Some(format!("node {name} has not reported the contents of its disks yet"))
        }
    };
    let used = || topology.disks.values().filter(|disk| disk.replicas > 0);
    let is_scanning = !findings.has_scanned && used().next().is_some();
    used()
        .find_map(of_disk)
        .or_else(|| is_scanning.then(|| "the under-replicated chunks are being examined".to_owned()))
        .or_else(|| is_recovering.then(|| "some chunks have only damaged copies, and wait for repair".to_owned()))
}
