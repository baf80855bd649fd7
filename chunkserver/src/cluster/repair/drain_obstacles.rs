//! Finds out why drains do not finish, for `dbfs status` and `dbfs node drain --wait`. Changes nothing.
//!
//! The check examines one page of the chunks on each draining disk. One page is enough: movable chunks leave the disk,
//! so the page eventually holds only blocked chunks. The check also examines one page of the repair queue, because no
//! copy is dropped while any chunk waits for repair.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::AttemptId;
use common::lifecycle::Replica;
use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;

use super::findings::Findings;
use super::queue::ReplicaDeficit;
use super::survey::{PAGE, read_page};
use crate::cluster::core::drain::Obstacle;
use crate::cluster::core::placement::Candidate;
use crate::cluster::core::redundancy::{self, Copy, ReplicaAvailability};
use crate::cluster::leadership::Leadership;
use crate::cluster::store::disk::DiskRow;
use crate::cluster::store::replica;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::{Cluster, Leader};

/// Number of consecutive failures to copy a chunk before the failure is reported as an obstacle.
const FAILURES_REPORTED: u32 = 3;
/// The states of the replicas that a drain must still move.
const STAYING: &[Replica] = &[Replica::Writing, Replica::Stored, Replica::Suspect];

/// Describes why the drain of `disks` is blocked, or returns `None` if it is not.
pub(crate) fn describe<'a>(findings: &Findings, disks: impl Iterator<Item = &'a DiskRow>) -> Option<String> {
    let disks: Vec<i64> = disks.filter(|disk| disk.replicas > 0).map(|disk| disk.disk).collect();
    let obstacles: BTreeSet<&Obstacle> =
        disks.iter().filter_map(|disk| findings.drain_obstacles.get(disk)).flatten().collect();
    let held = findings.held_because.iter().map(|reason| format!("repair is suspended ({reason})"));
    let reasons: Vec<String> = held.chain(obstacles.into_iter().map(ToString::to_string)).collect();
    (!disks.is_empty() && !reasons.is_empty()).then(|| reasons.join("; "))
}

pub(crate) async fn find(Leader { cluster, leadership }: Leader) -> Result<Step, RpcError> {
    let topology = leadership.nodes.with_doubtful_disks(cluster.topology.view().await?);
    let mut draining: Vec<DiskRow> = topology.disks.values().copied().collect();
    draining.retain(|disk| {
        let is_ordered = disk.drain_ordered || topology.nodes.get(&disk.node).is_some_and(|node| node.drain_ordered);
        is_ordered && disk.replicas > 0
    });
    let mut found = BTreeMap::new();
    if !draining.is_empty() {
        let shared = global_obstacles(&cluster, &leadership, &topology).await?;
        for disk in draining {
            let mut obstacles = disk_obstacles(&cluster, &leadership, &topology, disk).await?;
            obstacles.extend(shared.iter().copied());
            found.insert(disk.disk, obstacles);
        }
    }
    leadership.repairs.record_drain_obstacles(found);
    Ok(Step::Idle)
}

/// Returns the obstacles that stop all drains.
async fn global_obstacles(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
) -> Result<BTreeSet<Obstacle>, RpcError> {
    let first = leadership.repairs.queued_with_target(PAGE as usize);
    let mut obstacles = page_obstacles(cluster, leadership, topology, move |_| Ok(first)).await?;
    // Drains wait for the repair queue to empty, and only these two obstacles keep a chunk waiting in that queue.
    obstacles.retain(|obstacle| matches!(obstacle, Obstacle::NoSpace | Obstacle::CopiesFail));
    // Every new leader waits briefly for the inventories, which is not worth reporting.
    let is_overdue = cluster.clock.now().since(leadership.since) >= cluster.config.timings.dead_after.get();
    if is_overdue && !leadership.nodes.is_all_compared(topology) {
        obstacles.insert(Obstacle::NoInventory);
    }
    Ok(obstacles)
}

async fn disk_obstacles(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
    disk: DiskRow,
) -> Result<BTreeSet<Obstacle>, RpcError> {
    let first = move |tables: &Connection| -> rusqlite::Result<Vec<AttemptId>> {
        let rows = replica::between(tables, disk.disk, (None, None), STAYING, PAGE)?;
        Ok(rows.into_iter().map(|row| row.attempt).collect())
    };
    let mut obstacles = page_obstacles(cluster, leadership, topology, first).await?;
    if topology.availability(&disk) == ReplicaAvailability::Away {
        obstacles.insert(Obstacle::DiskOffline);
    }
    let reporting: Vec<_> = topology.nodes.values().filter(|row| row.holds_reclaim()).map(|row| row.node).collect();
    if reporting.len() > 1 || reporting.contains(&disk.node) {
        obstacles.insert(Obstacle::ReclaimHeld);
    }
    Ok(obstacles)
}

async fn page_obstacles(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
    page: impl FnOnce(&Connection) -> rusqlite::Result<Vec<AttemptId>> + Send + 'static,
) -> Result<BTreeSet<Obstacle>, RpcError> {
    let page = read_page(cluster, topology, page).await?;
    let candidates = leadership.nodes.candidates(topology);
    let mut obstacles = BTreeSet::new();
    // A chunk that is in a tier needs no readable replica.
    for (chunk, copies) in page.chunks.iter().filter(|(it, all)| it.record.is_none() || all.iter().any(Copy::is_good)) {
        let failures = leadership.repairs.count_failures(chunk.attempt);
        let free = Vec::from_iter(candidates.iter().filter(|it| chunk.may_hold(copies, it.domain.node)).cloned());
        let deficit = ReplicaDeficit { wanted: chunk.copies, ..chunk.deficit(topology, copies) };
        obstacles.extend(chunk_obstacle(topology, &free, copies, deficit, failures));
    }
    Ok(obstacles)
}

/// Returns why a chunk cannot get enough copies on disks that are not draining. `failures` counts the failed attempts
/// to copy the chunk.
fn chunk_obstacle(
    topology: &ClusterTopology,
    candidates: &[Candidate],
    copies: &[Copy],
    deficit: ReplicaDeficit,
    failures: u32,
) -> Option<Obstacle> {
    let ReplicaDeficit { wanted, length, .. } = deficit;
    let may_take = |node: &Candidate| node.free_bytes >= length && redundancy::may_hold(copies, node.domain.node);
    let has_enough = redundancy::has_enough(copies, topology.attainable_copies(wanted));
    if deficit.copies == 0 {
        Some(Obstacle::Unreadable)
    } else if copies.iter().any(|copy| copy.state == Replica::Writing) {
        (failures >= FAILURES_REPORTED).then_some(Obstacle::CopiesFail)
    } else if deficit.missing == 0 {
        (!has_enough).then_some(Obstacle::SilentHolder)
    } else if deficit.places == 0 {
        (!has_enough).then_some(Obstacle::TooFewNodes)
    } else if candidates.iter().any(may_take) {
        (failures >= FAILURES_REPORTED).then_some(Obstacle::CopiesFail)
    } else {
        Some(Obstacle::NoSpace)
    }
}

#[cfg(test)]
mod tests {
    use common::ids::{DiskId, NodeId};
    use common::lifecycle::Node;

    use super::*;
    use crate::cluster::repair::chunk_copies::deficit;
    use crate::cluster::store::node::NodeRow;
    use crate::cluster::store::topology::domain;

    /// A chunk of 10 bytes is on node 1, which is draining, and on node 2. Each live node has `free_bytes`.
    fn obstacle(others: [Node; 2], state: Replica, free_bytes: u64, failures: u32) -> Option<Obstacle> {
        let states = [Node::Draining, others[0], others[1]];
        let nodes: Vec<NodeRow> = (1..).zip(states).map(|(node, state)| NodeRow::sample(node, state)).collect();
        let disk = |at: u8| DiskRow {
            present: true,
            ..DiskRow::absent(i64::from(at), NodeId::new(u64::from(at)), DiskId::new([at; 16]))
        };
        let candidate = |row: &NodeRow| Candidate { domain: domain(row), free_bytes, ..Candidate::default() };
        let candidates: Vec<Candidate> = nodes.iter().filter(|row| row.state == Node::Live).map(candidate).collect();
        let topology = ClusterTopology::new(nodes, (1..=3).map(disk).collect());
        let copies = [disk(1), disk(2)].map(|row| Copy {
            state,
            availability: topology.availability(&row),
            ..Copy::sound(row.disk, row.node)
        });
        chunk_obstacle(&topology, &candidates, &copies, deficit(&topology, &copies, 2, 10), failures)
    }

    #[test]
    fn chunk_that_cannot_move_has_a_reason() {
        let live = [Node::Live; 2];
        assert_eq!(obstacle(live, Replica::Stored, 10, 0), None);
        assert_eq!(obstacle(live, Replica::Suspect, 10, 0), Some(Obstacle::Unreadable));
        assert_eq!(obstacle(live, Replica::Stored, 9, 0), Some(Obstacle::NoSpace));
        assert_eq!(obstacle(live, Replica::Stored, 10, 3), Some(Obstacle::CopiesFail));
        assert_eq!(obstacle([Node::Live, Node::Dead], Replica::Stored, 10, 0), Some(Obstacle::TooFewNodes));
    }
}
