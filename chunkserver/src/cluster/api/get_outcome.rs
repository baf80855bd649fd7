//! `GetOutcome`: whether an upload that was sealed here was published or refused.

use std::sync::Arc;

use common::error::Kind;
use common::ids::UploadId;
use common::lifecycle::Upload;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;
use proto::files::v1::seal_reply::Outcome;
use proto::ticket::Body;

use crate::cluster::Cluster;
use crate::cluster::publish::outcome;
use crate::cluster::store::upload;

/// An outcome never changes, so any member that knows it can return it. Only the leader can report that there is no
/// outcome yet.
pub(super) async fn get_outcome(
    cluster: Arc<Cluster>,
    request: wire::GetOutcomeRequest,
    ticket: Body,
) -> Result<wire::SealReply, RpcError> {
    cluster.upload_ticket(ticket, request.upload_id)?;
    let upload = UploadId::new(request.upload_id);
    if let Some(reply) = outcome::find(&cluster, upload.version()).await? {
        return Ok(reply);
    }
    let leadership = cluster.require_leadership()?;
    let row = cluster.read_local(move |connection| upload::find(connection, upload)).await?;
    let open_here = || leadership.uploads.find(upload).map(|_| Upload::Open);
    match row.map(|row| row.state).or_else(open_here) {
        Some(Upload::Sealed) => {
            let decided = cluster.outcomes.wait(upload.version());
            outcome::wait(&cluster, decided, upload.version(), None, request.wait_millis).await
        }
        Some(Upload::Abandoned) => Ok(outcome::reply(Outcome::Abandoned(wire::Abandoned {}))),
        Some(Upload::Open) => {
            let message = format!("upload {upload} is not sealed yet");
            Err(RpcError::new(Kind::Conflict, ErrorCode::NotSealed, message).hint("seal it"))
        }
        None => {
            let message = format!("upload {upload} is not known at this cluster");
            Err(RpcError::new(Kind::NotFound, ErrorCode::UploadUnknown, message))
        }
    }
}
