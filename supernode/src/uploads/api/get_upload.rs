//! Returns the state of an upload, optionally waiting a limited time for its outcome.

use std::time::Duration;

use common::ids::UploadId;
use proto::error::RpcError;
use proto::names::v1 as wire;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::model::error::ApplyError;
use crate::uploads::api::status;
use crate::uploads::read::get;

/// Initial pause between reads of a session while a caller waits for its outcome.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The part of a request's time limit that may not be spent waiting for the outcome.
const TIME_RESERVED: Duration = Duration::from_secs(2);

pub(crate) async fn handle(call: Call, request: wire::GetUploadRequest) -> Result<wire::UploadStatus, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let id = UploadId::new(convert::check_number(request.upload_id)?);
    let longest = context.config.limits.request_time_max.get().saturating_sub(TIME_RESERVED);
    let wanted = Duration::from_millis(request.wait_millis.into()).min(longest);
    let mut upload = read_upload(&call, session, id).await?;
    let permit = if wanted.is_zero() { None } else { context.waits.try_admit() };
    let begun = context.clock.now();
    let mut pause = PAUSE_FIRST;
    while permit.is_some() && upload.state() == wire::UploadState::Open && context.clock.now().since(begun) < wanted {
        context.clock.sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
        upload = read_upload(&call, session, id).await?;
    }
    Ok(upload)
}

async fn read_upload(call: &Call, session: LoginSession, id: UploadId) -> Result<wire::UploadStatus, RpcError> {
    let context = &call.context;
    let found = context
        .read(move |tables| {
            let holder = session.holder(tables)?;
            match get(tables, holder, id) {
                Ok(upload) => Ok(Ok(upload)),
                Err(ApplyError::Refused(refusal)) => Ok(Err((holder, refusal))),
                Err(stop) => Err(stop),
            }
        })
        .await?;
    match found {
        Ok(upload) => status::upload(context, upload).await,
        // The session may exist only in the leader's memory.
        Err((holder, refusal)) => {
            let unrecorded = context.sessions.find(context.require_leader()?, id);
            match holder.check_upload(id, unrecorded.map(|session| session.opener())) {
                Ok(()) => Ok(status::open_upload(id)),
                Err(_) => Err(refusal.into()),
            }
        }
    }
}
