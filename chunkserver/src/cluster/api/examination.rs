//! Tracks which disks a recovery has examined.
//!
//! Invariant (P6): a confirmation covers only the disks whose stray chunks were listed for it. Any other disk keeps its
//! strays, and reopens the recovery when it reports them. That includes the disks that the rebuilt tables do not know.

use std::collections::BTreeSet;

use common::human::count;
use common::ids::DiskId;
use common::lifecycle::Node;
use proto::cluster_log::v1::{ConfirmRecovery, ReopenRecovery, command::Command as C};
use proto::error::RpcError;

use crate::cluster::store::disk::DiskRow;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::{Cluster, Leadership};
use crate::id_list;

/// The disks that have reported and described all their chunks to this leader, and are still there.
pub(super) fn examined_disks(leadership: &Leadership, topology: &ClusterTopology) -> BTreeSet<DiskId> {
    let reports = leadership.nodes.reports();
    let is_examined = |disk: &&DiskRow| {
        let report = reports.get(&disk.node).filter(|report| report.is_compared);
        report.and_then(|report| report.disk(disk.id)).is_some_and(|reported| !reported.failing)
            && topology.absent_since(disk).is_none()
            && !leadership.strays.lock().waits_for(disk.node)
    };
    topology.disks.values().filter(is_examined).map(|disk| disk.id).collect()
}

/// Describes the disks that may hold chunks and are not among `examined`, node by node.
pub(super) fn describe_absent(topology: &ClusterTopology, examined: &BTreeSet<DiskId>) -> Vec<String> {
    let nodes = topology.nodes.values().filter(|row| !matches!(row.state, Node::Drained | Node::Gone));
    let absent = nodes.filter_map(|row| {
        let disks = topology.disks_of(row.node).filter(|disk| !disk.is_drained() && !examined.contains(&disk.id));
        let number = disks.count() as u64;
        (number > 0).then(|| format!("{} of node {}", count(number, "disk"), row.name))
    });
    absent.collect()
}

pub(super) async fn confirm(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    let examined_disks = id_list::encode(leadership.strays.lock().listed_disks.iter().map(|id| *id.bytes()));
    cluster.commit(leadership.epoch, C::ConfirmRecovery(ConfirmRecovery { examined_disks })).await?;
    std::mem::take(&mut *leadership.strays.lock());
    leadership.reclaimable.notify_one();
    Ok(())
}

/// Asks for another confirmation, after a disk that the last one did not cover has reported stray chunks.
pub(super) async fn reopen(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    cluster.commit(leadership.epoch, C::ReopenRecovery(ReopenRecovery {})).await?;
    // The other disks and the tiers may still have chunks of the same files.
    leadership.tiers.lock().audited.clear();
    leadership.nodes.forget_comparisons();
    tracing::warn!("a disk has chunks that the confirmed recovery did not examine; run `dbfs backup report`");
    Ok(())
}
