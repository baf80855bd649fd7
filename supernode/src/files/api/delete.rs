//! Moves a file, or a directory with its content, to the trash. With `permanent` the trash item expires immediately,
//! and the trash expiry loop releases it.

use common::error::Kind;
use common::lifecycle::VersionEvent;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use raft_server::transition::{after, before};
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::permission::Caller;
use crate::model::error::ApplyError;
use crate::model::snapshots::visible;
use crate::model::totals::{Total, below};

pub(crate) async fn handle(call: Call, request: wire::DeleteRequest) -> Result<wire::DeleteReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    context.require_leader()?;
    let counted = request.clone();
    let total = context.read_local(move |tables| count(tables, session.caller(tables)?, &counted)).await;
    commit(call, session, request, total).await
}

/// Counts the files and bytes that `request` would delete, and finds a snapshot that keeps them.
pub(super) fn count(
    tables: &Connection,
    caller: Caller,
    request: &wire::DeleteRequest,
) -> Result<wire::DeleteReply, ApplyError> {
    let path = convert::parse_path(&request.path)?;
    let Total { files, bytes } = below(tables, caller, &path)?;
    let snapshot = if request.permanent { visible::holder(tables, caller, &path)? } else { String::new() };
    Ok(wire::DeleteReply { files, bytes, snapshot })
}

/// Commits a deletion. `total` is the result of [`count`]; the login was checked in the same read.
pub(super) async fn commit(
    call: Call,
    session: LoginSession,
    request: wire::DeleteRequest,
    total: Result<wire::DeleteReply, RpcError>,
) -> Result<wire::DeleteReply, RpcError> {
    let total = match total {
        Ok(total) => total,
        // The path may be missing because this request is a retry of a deletion that was already applied. Propose the
        // command anyway, and let the state machine decide.
        Err(error) if error.kind == Kind::NotFound || error.code == ErrorCode::Denied => wire::DeleteReply::default(),
        Err(error) => return Err(error),
    };
    let call = call.with_reply(&total);
    let context = &call.context;
    let keep = context.config.timings.trash_keep.as_millis();
    let command = Command::Delete(log::Delete {
        wall_millis: context.clock.wall().as_millis(),
        permanent: request.permanent,
        caller: Some(session.to_log_caller()),
        path: convert::parse_path(&request.path)?.as_str().to_owned(),
        recursive: request.recursive,
        if_version: request.if_version,
        trash_keep_millis: if request.permanent { 0 } else { keep },
        part_of: convert::parse_path(&request.part_of).map(|path| path.to_string()).unwrap_or_default(),
    });
    let dedupe = call.key.map(|key| key.dedupe(session.principal, &command));
    before(VersionEvent::Trash.transition());
    call.propose(command, dedupe).await?;
    after(VersionEvent::Trash.transition());
    // The item has already expired if the deletion is permanent, or if the bucket's trash is off.
    context.trash_due.notify_one();
    Ok(total)
}
