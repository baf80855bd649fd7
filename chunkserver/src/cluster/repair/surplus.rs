//! Commits the drops of surplus copies, and exchanges the verifications that drops wait for with the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::{AttemptId, NodeId, ReplicaId};
use common::time::Instant;
use proto::cluster_log::v1::{DropSurplus, command::Command};
use proto::error::RpcError;
use proto::nodes::v1::HeartbeatRequest;
use rusqlite::Connection;

use super::chunk_copies::read_with_copies;
use crate::cluster::Cluster;
use crate::cluster::core::redundancy::{Copy, ReplicaAvailability, has_enough};
use crate::cluster::core::verifications::{PlannedDrop, Purpose};
use crate::cluster::leadership::Leadership;
use crate::cluster::store::remaining;
use crate::cluster::store::topology::ClusterTopology;
use crate::id_list;

/// Limit on the verifications in one heartbeat reply. A node asks for more as soon as a disk has finished its share.
const ORDERS_MAX: usize = 256;

/// The copies that a chunk or a fragment does not need.
pub(super) struct Surplus {
    pub(super) attempt: AttemptId,
    pub(super) copies: Vec<Copy>,
}

/// Commits the drops whose remaining copies are verified. Returns the chunks that wait for their verification, which
/// the caller must offer again.
pub(super) async fn drop_verified(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
    surplus: Vec<Surplus>,
) -> Result<BTreeSet<AttemptId>, RpcError> {
    let topology = Arc::clone(topology);
    let drops = cluster.scan_local(move |tables| plan_drops(tables, &topology, surplus)).await?;
    let mut waiting: BTreeSet<AttemptId> = drops.iter().map(|it| it.item.attempt).collect();
    let verified = leadership.repairs.confirm_drops(Purpose::Commit, drops, cluster.clock.now());
    let mut by_node = BTreeMap::<NodeId, Vec<ReplicaId>>::new();
    for Surplus { attempt, copies } in verified {
        waiting.remove(&attempt);
        for copy in copies {
            by_node.entry(copy.node).or_default().push(ReplicaId::new(attempt, copy.generation));
        }
    }
    for (node, replicas) in by_node {
        let command = DropSurplus {
            node_id: node.get(),
            replicas: id_list::encode(replicas.iter().map(|id| id.to_bytes())),
            drop_delay_millis: cluster.config.timings.drop_delay.as_millis(),
        };
        cluster.commit(leadership.epoch, Command::DropSurplus(command)).await?;
        tracing::info!(%node, replicas = replicas.len(), "ordered the node to drop surplus copies");
    }
    Ok(waiting)
}

/// Skips the chunks that need the listed copies after all.
fn plan_drops(
    tables: &Connection,
    topology: &ClusterTopology,
    surplus: Vec<Surplus>,
) -> rusqlite::Result<Vec<PlannedDrop<Surplus>>> {
    let mut drops = Vec::new();
    for item in surplus.into_iter().filter(|it| !it.copies.is_empty()) {
        let Some((chunk, mut others)) = read_with_copies(tables, topology, item.attempt)? else { continue };
        others.retain(|copy| !item.copies.contains(copy));
        if has_enough(&others, topology.attainable_copies(chunk.copies)) {
            let remaining = remaining::copies(tables, topology, item.attempt, &item.copies)?;
            drops.push(PlannedDrop { item, remaining });
        }
    }
    Ok(drops)
}

/// Returns the replicas that `node` must verify. It would report those on an absent disk as lost.
pub(crate) fn verification_orders(
    leadership: &Leadership,
    topology: &ClusterTopology,
    node: NodeId,
    now: Instant,
) -> Vec<ReplicaId> {
    let Some(report) = leadership.nodes.report(node).filter(|report| report.is_compared) else { return Vec::new() };
    let present = topology.disks_of(node).filter(|row| report.disk(row.id).is_some());
    let disks: Vec<_> = present.filter(|row| topology.availability(row) == ReplicaAvailability::Sound).collect();
    let share = ORDERS_MAX.div_ceil(disks.len().max(1));
    disks.iter().flat_map(|row| leadership.repairs.due_verifications(row.disk, share, now)).collect()
}

pub(crate) fn record_verifications(
    leadership: &Leadership,
    topology: &ClusterTopology,
    request: &HeartbeatRequest,
    now: Instant,
) {
    // A read may have found a replica damaged after its verification.
    let failed: BTreeSet<_> =
        request.failed_verifications.iter().chain(&request.suspect_replicas).map(|id| &id[..]).collect();
    let verified: Vec<ReplicaId> = id_list::decode(&request.verified_replicas);
    let (failed, intact): (Vec<_>, Vec<_>) =
        verified.into_iter().partition(|replica| failed.contains(replica.to_bytes().as_slice()));
    let disks: Vec<i64> = topology.disks_of(NodeId::new(request.node_id)).map(|row| row.disk).collect();
    leadership.repairs.record_verifications(&disks, &intact, &failed, now);
}
