//! Tells the supernodes which versions the cluster cannot deliver, and why (P14).

use common::ids::VersionId;
use common::lifecycle::Node;
use proto::backup::v1::ClusterReply;
use proto::error::RpcError;
use rusqlite::Connection;

use crate::cluster::Cluster;
use crate::cluster::core::readability::{DiskReach, Readability};
use crate::cluster::core::redundancy::ReplicaAvailability;
use crate::cluster::leadership::Leadership;
use crate::cluster::store::disk::DiskRow;
use crate::cluster::store::readability::{self, Evidence};

pub(super) async fn answer(
    cluster: &Cluster,
    leadership: &Leadership,
    ids: Vec<u64>,
) -> Result<ClusterReply, RpcError> {
    // The empty read confirms the leadership, so the scan sees every sealed version.
    cluster.read(|_| Ok(())).await?;
    let evidence = gather_evidence(cluster, leadership).await?;
    let examine = move |tables: &Connection| {
        let mut reply = ClusterReply::default();
        for id in ids {
            match readability::of_version(tables, &evidence, VersionId::new(id))? {
                Readability::Readable => {}
                Readability::Undecided => reply.undecided.push(id),
                Readability::Offline => reply.offline.push(id),
                Readability::Damaged => reply.unreadable.push(id),
                Readability::Missing => {
                    reply.unreadable.push(id);
                    reply.missing.push(id);
                }
            }
        }
        Ok(reply)
    };
    cluster.scan_local(examine).await
}

async fn gather_evidence(cluster: &Cluster, leadership: &Leadership) -> Result<Evidence, RpcError> {
    let (topology, overview) = (cluster.topology.view().await?, cluster.overview.current().await?);
    let (said, now) = (leadership.nodes.reports(), cluster.group.now());
    let patience = cluster.config.timings.forget_disk_after.get();
    let reach = |disk: &DiskRow| {
        // A backup lists disks that may no longer exist, so only those count that have reported since the rebuild.
        let has_reported = said.get(&disk.node).is_some_and(|said| said.is_compared && said.disk(disk.id).is_some());
        if overview.recovery_unconfirmed && !has_reported {
            let is_starting = topology.nodes.get(&disk.node).is_some_and(|node| node.state == Node::Joining);
            return if is_starting && disk.present { DiskReach::Starting } else { DiskReach::Lost };
        }
        match (topology.availability(disk), topology.absent_since(disk)) {
            (ReplicaAvailability::Away, Some(since)) if since > overview.losses_accepted && now < since + patience => {
                DiskReach::Offline
            }
            (ReplicaAvailability::Away, _) => DiskReach::Lost,
            _ => DiskReach::Online,
        }
    };
    let disks = topology.disks.values().filter(|disk| disk.replicas > 0).map(|disk| (disk.disk, reach(disk)));
    let given_up = leadership.repairs.unreadable();
    Ok(Evidence {
        disks: disks.filter(|(_, reach)| *reach != DiskReach::Online).collect(),
        given_up,
        is_rebuilt: overview.recovery_unconfirmed,
    })
}
