//! Aborts an open upload, so that it can never be published.

use common::ids::UploadId;
use common::lifecycle::{Session as State, SessionEvent};
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use raft_server::transition::{after, before};

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::uploads::api::status;
use crate::uploads::read::get;

pub(crate) async fn handle(call: Call, request: wire::AbortUploadRequest) -> Result<wire::UploadStatus, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let ours = context.require_leader()?;
    context.sessions.begin_epoch(context, ours).await?;
    let id = UploadId::new(convert::check_number(request.upload_id)?);
    let unrecorded = context.sessions.find(ours, id);
    let opener = unrecorded.as_ref().map(|session| session.opener());
    // Skip the commit if the upload is no longer open.
    let known = context
        .read(move |tables| match (session.holder(tables)?, opener) {
            (holder, Some(_)) => Ok(holder.check_upload(id, opener).map(|()| None)?),
            (holder, None) => get(tables, holder, id).map(Some),
        })
        .await?;
    if let Some(ended) = known.filter(|upload| upload.session.state != State::Open) {
        return status::upload(context, ended).await;
    }
    let command = log::AbortUpload {
        caller: Some(session.to_log_caller()),
        upload_id: request.upload_id,
        opening: unrecorded.map(|session| session.opening.clone()),
    };
    before(SessionEvent::Abort.transition());
    context.propose(Command::AbortUpload(command), None).await?;
    after(SessionEvent::Abort.transition());
    context.sessions.mark_recorded(ours, [id]);
    let upload = context.read_local(move |tables| get(tables, session.holder(tables)?, id)).await?;
    status::upload(context, upload).await
}
