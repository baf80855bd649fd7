//! Records which uploads are active, abandons those that were silent for too long, and forgets those that ended long
//! ago.

use std::time::Duration;

use common::ids::UploadId;
use common::time::ClusterTime;
use proto::cluster_log::v1::{AbandonUploads, ForgetUploads, TouchUploads};
use proto::cluster_log::v1::{command::Command as C, reply::Reply};
use proto::error::RpcError;
use server::background::Step;

use crate::cluster::leadership::Leadership;
use crate::cluster::store::upload;
use crate::cluster::{Cluster, Leader};

/// Limit on uploads in one command.
const UPLOADS_PER_COMMAND_MAX: usize = 1000;
const PERIOD_MIN: Duration = Duration::from_millis(50);
const PERIOD_MAX: Duration = Duration::from_secs(30);

/// Returns the check period for the inactivity timeout `silence_max`.
pub(super) fn period(silence_max: Duration) -> Duration {
    (silence_max / 20).clamp(PERIOD_MIN, PERIOD_MAX)
}

pub(super) async fn expire(Leader { cluster, leadership }: Leader) -> Result<Step, RpcError> {
    commit_activity(&cluster, &leadership).await?;
    abandon(&cluster, &leadership).await?;
    forget(&cluster, &leadership).await?;
    Ok(Step::Idle)
}

/// Commits the ids of the uploads whose clients sent a request since the last commit. If the leader dies, the activity
/// records of at most one period (5 % of `upload_silence_max`) are lost.
async fn commit_activity(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    loop {
        let heard = leadership.uploads.take_active(UPLOADS_PER_COMMAND_MAX);
        if heard.is_empty() {
            return Ok(());
        }
        let command = TouchUploads { upload_ids: heard.iter().map(|upload| upload.get()).collect(), hold_millis: 0 };
        cluster.commit(leadership.epoch, C::TouchUploads(command)).await?;
    }
}

async fn abandon(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    let silence = cluster.config.timings.upload_silence_max.as_millis();
    let since = cluster.group.now().as_millis().saturating_sub(silence);
    if since == 0 {
        return Ok(());
    }
    let before = ClusterTime::from_millis(since);
    let mut silent: Vec<UploadId> = cluster
        .scan_local(move |connection| upload::inactive_since(connection, before, UPLOADS_PER_COMMAND_MAX as u32))
        .await?;
    silent.retain(|upload| !leadership.uploads.is_active(*upload));
    if silent.is_empty() {
        return Ok(());
    }
    let command = AbandonUploads {
        upload_ids: silent.iter().map(|upload| upload.get()).collect(),
        silent_since_millis: Some(since),
    };
    let reply = cluster.commit(leadership.epoch, C::AbandonUploads(command)).await?;
    if let Reply::Abandoned(abandoned) = reply {
        for upload in abandoned.upload_ids.into_iter().map(UploadId::new) {
            tracing::info!(%upload, "abandoned the upload: its client was silent for too long");
            leadership.uploads.record_end(upload, cluster.clock.now());
            cluster.metrics.abandoned.inc();
        }
    }
    Ok(())
}

async fn forget(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    let memory = cluster.config.timings.upload_memory.as_millis();
    let before = cluster.group.now().as_millis().saturating_sub(memory);
    let time = ClusterTime::from_millis(before);
    let due = cluster
        .scan_local(move |connection| upload::ended_before(connection, time, UPLOADS_PER_COMMAND_MAX as u32))
        .await?;
    if due.is_empty() {
        return Ok(());
    }
    let command =
        ForgetUploads { ended_before_millis: before, upload_ids: due.iter().map(|upload| upload.get()).collect() };
    cluster.commit(leadership.epoch, C::ForgetUploads(command)).await?;
    let forgotten = cluster.read_local(upload::highest_forgotten_id).await?;
    leadership.uploads.mark_forgotten(forgotten);
    Ok(())
}
