//! Deletes the rows of replicas on lost disks, if their chunks have enough other replicas.
//!
//! A disk counts as lost after it has been absent for `timings.forget_disk_after`. If it returns earlier, its replicas
//! count again. A row is kept as long as its chunk still needs that replica.

use std::sync::Arc;
use std::time::Duration;

use common::ids::ReplicaId;
use common::lifecycle::Replica;
use proto::cluster_log::v1::{ForgetReplicas, command::Command as C};
use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;

use crate::cluster::leadership::Leadership;
use crate::cluster::store::apply::is_unneeded;
use crate::cluster::store::replica::{self, ReplicaRow};
use crate::cluster::store::safeguard::{self, Target};
use crate::cluster::{Cluster, Leader};
use crate::id_list;

/// Pause between steps.
const PERIOD: Duration = Duration::from_secs(1);
/// Limit on replicas in one command.
const PAGE: u32 = 1000;

pub(super) async fn run(Leader { cluster, leadership }: Leader) {
    // Scan position: the current disk and the last replica examined on it.
    let mut at: (i64, Option<ReplicaId>) = (0, None);
    let mut pace = cluster.periodic_loop("forget_disks", PERIOD);
    loop {
        let outcome = forget_lost_replicas(&cluster, &leadership, &mut at).await;
        pace.pause(outcome.map(|()| Step::Idle), std::future::pending()).await;
    }
}

async fn forget_lost_replicas(
    cluster: &Cluster,
    leadership: &Leadership,
    at: &mut (i64, Option<ReplicaId>),
) -> Result<(), RpcError> {
    let topology = cluster.topology.view().await?;
    let (now, patience) = (cluster.group.now(), cluster.config.timings.forget_disk_after.get());
    let is_lost = |since| now >= since + patience;
    let mut lost = topology.disks.values().filter(|disk| topology.absent_since(disk).is_some_and(is_lost));
    let Some(disk) = lost.find(|disk| disk.disk >= at.0) else {
        *at = (0, None);
        return Ok(());
    };
    if !cluster.scan_local(|tables| safeguard::allows(tables, Target::RedundantForm)).await? {
        return Ok(());
    }
    let after = at.1.filter(|_| at.0 == disk.disk);
    let number = disk.disk;
    let seen = Arc::clone(&topology);
    let page = move |tables: &Connection| {
        let rows = replica::between(tables, number, (after, None), Replica::ALL, PAGE)?;
        let mut useless = Vec::new();
        for row in &rows {
            if is_unneeded(tables, &seen, row)? {
                useless.push(row.id());
            }
        }
        Ok((rows.last().filter(|_| rows.len() == PAGE as usize).map(ReplicaRow::id), rows.is_empty(), useless))
    };
    let (last, is_empty, useless) = cluster.scan_local(page).await?;
    *at = last.map_or((number + 1, None), |last| (number, Some(last)));
    // A command with an empty replica list deletes the row of the disk itself. The deletion requires that the node no
    // longer has the disk, and that no replica is recorded on the disk.
    if useless.is_empty() && (disk.present || !is_empty) {
        return Ok(());
    }
    let command = ForgetReplicas {
        node_id: disk.node.get(),
        replicas_max: PAGE,
        replicas: id_list::encode(useless.into_iter().map(ReplicaId::to_bytes)),
    };
    cluster.commit_reclaim(leadership.epoch, C::ForgetReplicas(command)).await.map(drop)
}
