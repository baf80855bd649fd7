//! Opens several uploads, each with its own idempotency key and outcome.

use futures::future::join_all;
use proto::error::RpcError;
use proto::names::v1 as wire;

use super::open_upload;
use crate::context::batch;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(
    call: Call,
    request: wire::BatchOpenUploadRequest,
) -> Result<wire::BatchOpenUploadReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    call.context.require_leader()?;
    batch::check_count(&request.items)?;
    let (call, mut outcomes) = (&call, Vec::new());
    let open = |item: wire::OpenUploadRequest| async move {
        let call = call.of_item(&item.request_id);
        open_upload::open(&call, session, item).await.inspect_err(|error| call.trail.record_if_denied(error))
    };
    for opened in join_all(request.items.into_iter().map(open)).await {
        let (reply, refusal) = batch::split_upload_outcome(opened, request.repeats_singly)?;
        outcomes.push(wire::OpenUploadOutcome { reply, refusal });
    }
    Ok(wire::BatchOpenUploadReply { outcomes })
}
