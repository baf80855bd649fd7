//! `Abandon`: ends an open upload, so that it can never be sealed.

use std::sync::Arc;

use common::error::Kind;
use common::ids::UploadId;
use proto::cluster_log::v1::{AbandonUploads, command::Command, reply::Reply};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;
use proto::ticket::Body;

use crate::cluster::Cluster;

pub(crate) async fn abandon(
    cluster: Arc<Cluster>,
    request: wire::AbandonRequest,
    ticket: Body,
) -> Result<wire::AbandonReply, RpcError> {
    cluster.upload_ticket(ticket, request.upload_id)?;
    let leadership = cluster.require_leadership()?;
    let upload = UploadId::new(request.upload_id);
    let command = AbandonUploads { upload_ids: vec![upload.get()], silent_since_millis: None };
    let reply = cluster.commit(leadership.epoch, Command::AbandonUploads(command)).await?;
    leadership.uploads.record_end(upload, cluster.clock.now());
    match reply {
        Reply::Abandoned(abandoned) if !abandoned.upload_ids.is_empty() => {
            cluster.metrics.abandoned.inc();
            Ok(wire::AbandonReply {})
        }
        _ => {
            let message = format!("upload {upload} is sealed and can no longer be abandoned");
            Err(RpcError::new(Kind::Conflict, ErrorCode::UploadSealed, message).hint("ask for its outcome"))
        }
    }
}
