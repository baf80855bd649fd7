//! Commits a batch of a mount's changes as one command.

use common::error::Kind;
use common::ids::UploadId;
use proto::error::{ErrorCode, RpcError};
use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use server::admission::RequestPermit;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;
use crate::context::{Context, PATCH_KIB_IN_FLIGHT_MAX, batch};
use crate::core::refusal::Refusal;
use crate::uploads::background::persist_sessions;

/// A request with less content in its patches never waits for a turn.
const SMALL_PATCH_KIB: u64 = 32;

pub(crate) async fn handle(call: Call, request: wire::ChangeFilesRequest) -> Result<wire::ChangeFilesReply, RpcError> {
    let (session, context) = (LoginSession::authenticate(&call).await?, &call.context);
    batch::check_count(&request.changes)?;
    let (epoch, mut unrecorded) = (context.require_leader()?, Vec::new());
    for action in request.changes.iter().filter_map(|change| change.action.as_ref()) {
        match action {
            Action::Put(put) if blake3::hash(&put.content).as_bytes() != put.digest.as_ref() => {
                let message = "the content does not match the digest in the request";
                return Err(Refusal::invalid(ErrorCode::Digest, message).into());
            }
            Action::SetTarget(new) => unrecorded.extend(context.sessions.find(epoch, UploadId::new(new.upload_id))),
            _ => {}
        }
    }
    // `SetTarget` changes the row of its session.
    if !unrecorded.is_empty() {
        persist_sessions::persist(context, epoch, &unrecorded).await?;
    }
    let _turn = admit_patches(context, &request).await?;
    let command = log::ChangeFiles {
        caller: Some(session.to_log_caller()),
        request: Some(request),
        wall_millis: context.clock.wall().as_millis(),
        trash_keep_millis: context.config.timings.trash_keep.as_millis(),
        source: Some(call.trail.source()),
        copies: u32::try_from(context.group.copies()).unwrap_or(u32::MAX),
        inline_bytes_max: context.config.limits.inline_total_bytes_max.get(),
        inline_file_bytes_max: context.inline_file_bytes_max().get(),
        patch_bytes_max: context.patch_bytes_max(),
    };
    let Reply::FilesChanged(reply) = session.propose(&call, Command::ChangeFiles(command)).await? else {
        return Err(unexpected_reply());
    };
    let refusals = reply.outcomes.iter().filter_map(|outcome| outcome.refusal.as_ref());
    refusals.filter(|refusal| refusal.kind == Kind::Denied.code()).for_each(|_| call.trail.count_denial());
    Ok(reply)
}

/// Lets large patches take turns, so that other commands do not wait behind all of them on a slow link.
async fn admit_patches(
    context: &Context,
    request: &wire::ChangeFilesRequest,
) -> Result<Option<RequestPermit>, RpcError> {
    let bytes_of = |change: &wire::Change| match &change.action {
        Some(Action::Patch(patch)) => {
            patch.appended.len() + patch.ranges.iter().map(|range| range.content.len()).sum::<usize>()
        }
        _ => 0,
    };
    let kib = request.changes.iter().map(bytes_of).sum::<usize>() as u64 >> 10;
    if kib < SMALL_PATCH_KIB {
        return Ok(None);
    }
    context.patches.weighted(kib.min(PATCH_KIB_IN_FLIGHT_MAX.into())).admit().await.map(Some)
}
