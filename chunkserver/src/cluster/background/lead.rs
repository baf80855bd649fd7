//! Starts the leader's loops when this member becomes the leader, and stops them when it no longer leads.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::Epoch;
use common::shutdown::Shutdown;
use consensus::GroupStatus;
use proto::error::{ErrorCode, RpcError};
use server::background::Step;
use tokio::sync::watch;

use super::keys;
use crate::cluster::Cluster;
use crate::cluster::core::write_quota::QuotaLimits;
use crate::cluster::leadership::Leadership;
use crate::cluster::store;

/// Longest wait before a failed leader startup is retried.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Time that reclamation needs in addition to its configured delays, in heartbeat periods. Three messages each wait for
/// a heartbeat: the release, the drop order and the node's report of the drop. Each configured delay is also rounded up
/// to the next tick of the cluster time.
const HEARTBEATS_UNTIL_DROPPED: u32 = 10;

pub(crate) async fn run(cluster: Arc<Cluster>, shutdown: Shutdown) {
    let mut status = cluster.group.watch();
    let mut last = Epoch::default();
    let mut pace = cluster.periodic_loop("lead", RETRY_PAUSE_MAX);
    while let Some(Some(epoch)) = shutdown.guard(next_epoch(&cluster, &mut status, last)).await {
        let outcome = match start_leadership(&cluster, epoch).await {
            Ok(leadership) => {
                let held = shutdown.guard(run_leader_loops(&cluster, &leadership, &mut status)).await;
                last = epoch;
                cluster.set_leadership(None);
                tracing::info!(%epoch, "no longer leading the cluster");
                held.unwrap_or(Ok(Step::More))
            }
            Err(error) => Err(error),
        };
        shutdown.guard(pace.pause(outcome, pending())).await;
    }
}

/// Waits until this member leads in an epoch above `last` and returns that epoch. Returns `None` when the group has
/// shut down.
///
/// The ids that a leader assigns are unique only within its epoch, so the leader must not start twice in one epoch.
/// `last` may still be the current epoch, for example after a temporary loss of quorum. In that case, this function
/// ends that epoch and waits for the next one.
async fn next_epoch(cluster: &Cluster, status: &mut watch::Receiver<GroupStatus>, last: Epoch) -> Option<Epoch> {
    loop {
        let epoch = status.borrow_and_update().epoch;
        match epoch {
            Some(epoch) if epoch > last => return Some(epoch),
            Some(_) => cluster.group.restart_epoch(),
            None => {}
        }
        status.changed().await.ok()?;
    }
}

async fn start_leadership(cluster: &Arc<Cluster>, epoch: Epoch) -> Result<Arc<Leadership>, RpcError> {
    let (rows, rows_up_to) = cluster
        .read_local(|connection| Ok((store::key::all(connection)?, store::upload::highest_id(connection)?)))
        .await?;
    let usable = store::key::to_data_plane_keys(&rows);
    let timings = &cluster.config.timings;
    let drop_delay = timings.drop_delay.get();
    let write_terms = QuotaLimits {
        spare_bytes: cluster.config.limits.quota_spare_bytes.get(),
        drop_delay,
        held_drop_delay: timings.mark_undo_window.get(),
        settled_after: timings.mark_undo_window.get()
            + drop_delay
            + 2 * timings.reclaim_period.get()
            + HEARTBEATS_UNTIL_DROPPED * timings.heartbeat_period.get(),
    };
    let leadership = Leadership::new(epoch, cluster.clock.now(), usable, rows_up_to, write_terms);
    let leadership = Arc::new(leadership);
    if rows.is_empty() {
        keys::rotate(cluster, &leadership).await?;
    }
    cluster.topology.invalidate();
    cluster.set_leadership(Some(Arc::clone(&leadership)));
    tracing::info!(%epoch, "leading the cluster");
    Ok(leadership)
}

/// Runs the leader's loops until the epoch ends. The next epoch starts them again.
/// Errors: one of the loops panicked. Repeated panics increase the wait before the next epoch.
async fn run_leader_loops(
    cluster: &Arc<Cluster>,
    leadership: &Arc<Leadership>,
    status: &mut watch::Receiver<GroupStatus>,
) -> Result<Step, RpcError> {
    let mut loops = super::start(cluster, leadership);
    loop {
        let epoch = status.borrow_and_update().epoch;
        if epoch != Some(leadership.epoch) {
            return Ok(Step::More);
        }
        tokio::select! {
            changed = status.changed() => if changed.is_err() { return Ok(Step::More) },
            () = loops.panicked() => {
                return Err(RpcError::new(Kind::Fatal, ErrorCode::Panic, "a loop of the leader panicked"));
            }
        }
    }
}
