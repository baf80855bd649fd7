//! The steps that the calls of `access.proto` share. The state machine validates each change when it applies the
//! command, so most handlers only convert the request.

use proto::access::v1 as wire;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;

pub(crate) async fn commit(call: &Call, session: LoginSession, change: Change) -> Result<log::AccessChanged, RpcError> {
    commit_as(call, session, change.clone(), change).await
}

/// Like [`commit`], for a `change` that may differ between attempts. Retries are recognized by `asked`.
pub(crate) async fn commit_as(
    call: &Call,
    session: LoginSession,
    change: Change,
    asked: Change,
) -> Result<log::AccessChanged, RpcError> {
    let context = &call.context;
    context.require_leader()?;
    let (caller, wall_millis) = (Some(session.to_log_caller()), context.clock.wall().as_millis());
    let command = |change| Command::ChangeAccess(log::ChangeAccess { caller, wall_millis, change: Some(change) });
    let dedupe = call.key.map(|key| key.dedupe(session.principal, &command(asked)));
    let Reply::AccessChanged(reply) = session.propose_once(call, command(change), dedupe).await? else {
        return Err(unexpected_reply());
    };
    // This empty read forces a SQLite commit, which makes the change visible to `read_lagging`. Opening an upload uses
    // `read_lagging`, and must see the change.
    context.read_local(|_| Ok(())).await?;
    Ok(reply)
}

/// Handles a call that only commits `change`.
pub(crate) async fn authenticate_and_commit(call: Call, change: Change) -> Result<wire::Changed, RpcError> {
    Ok(wire::Changed { changed: commit(&call, LoginSession::authenticate(&call).await?, change).await?.changed })
}
