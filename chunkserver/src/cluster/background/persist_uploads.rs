//! Records uploads that stay open for a while, so that they survive a change of leader.

use std::time::Duration;

use common::ids::{ClusterUploadSeq, UploadId};
use futures::stream::{self, StreamExt};
use proto::cluster_log::v1::{OpenUpload, command::Command as C, opened_reply::Result as Opened, reply::Reply};
use proto::error::RpcError;
use server::background::Step;

use crate::cluster::leadership::Leadership;
use crate::cluster::uploads;
use crate::cluster::{Cluster, Leader};

/// How long an upload exists only in the leader's memory. If the leader dies during this time, the client sends its
/// chunks again.
const LASTING: Duration = Duration::from_millis(500);
/// Limits on uploads in one round, and on concurrent commits.
const UPLOADS_MAX: usize = 1000;
const AT_ONCE: usize = 64;

pub(super) async fn record_all(Leader { cluster, leadership }: Leader) -> Result<Step, RpcError> {
    let (cluster, leadership) = (&*cluster, &*leadership);
    let lasting = leadership.uploads.long_lived(cluster.clock.now(), LASTING, UPLOADS_MAX);
    let recording = stream::iter(lasting).map(|(upload, open)| async move {
        if let Err(error) = record(cluster, leadership, upload, open).await {
            tracing::debug!(%upload, %error, "cannot record the upload; retrying");
        }
    });
    recording.buffer_unordered(AT_ONCE).collect::<()>().await;
    Ok(Step::Idle)
}

async fn record(
    cluster: &Cluster,
    leadership: &Leadership,
    upload: UploadId,
    open: uploads::OpenUpload,
) -> Result<(), RpcError> {
    let command = C::OpenUpload(OpenUpload {
        upload_id: upload.get(),
        chunk_bytes: open.chunk_bytes,
        open_max: cluster.config.limits.uploads_open_max,
        upload_number: Some(open.number.get()),
    });
    if let Reply::Opened(opened) = cluster.commit(leadership.epoch, command).await? {
        match opened.result() {
            Opened::Open => leadership.uploads.mark_recorded(upload, ClusterUploadSeq::new(opened.upload_number)),
            Opened::Ended | Opened::Forgotten => leadership.uploads.record_end(upload, cluster.clock.now()),
            // The upload has no row yet, but it will get one when it is sealed.
            Opened::TooMany | Opened::Unspecified => {}
        }
    }
    Ok(())
}
