//! The requests about snapshots.

use proto::buckets::v1 as wire;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;

use super::{diff, read};
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;

pub(crate) async fn list(
    call: Call,
    request: wire::ListSnapshotsRequest,
) -> Result<wire::ListSnapshotsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    let time = (context.now(), context.clock.wall().as_millis());
    call.scan(move |tables| read::list(tables, session.caller(tables)?, &request.bucket, time)).await
}

pub(crate) async fn diff(
    call: Call,
    request: wire::DiffSnapshotsRequest,
) -> Result<wire::DiffSnapshotsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    call.scan(move |tables| diff::page(tables, session.caller(tables)?, &request)).await
}

pub(crate) async fn change(
    call: Call,
    request: wire::ChangeSnapshotRequest,
) -> Result<wire::ChangeSnapshotReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    let command = log::ChangeSnapshot {
        caller: Some(session.to_log_caller()),
        wall_millis: context.clock.wall().as_millis(),
        trash_keep_millis: context.config.timings.trash_keep.as_millis(),
        request: Some(request),
    };
    let Reply::SnapshotChanged(reply) = session.propose(&call, Command::ChangeSnapshot(command)).await? else {
        return Err(unexpected_reply());
    };
    if reply.snapshot.is_none() {
        context.snapshots_due.notify_one();
    }
    Ok(reply)
}
