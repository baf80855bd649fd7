//! Registers, renews and removes mounts.

use proto::error::{ErrorCode, RpcError};
use proto::mounts::CLOSED_REMOVALS_MAX;
use proto::mounts::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_mounts::Change;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;
use crate::model::counter::{LOSS_CHANGES, QUOTA_CHANGES};
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::names::entry;
use crate::mounts::read::{nodes, space};

pub(crate) async fn handle(mut call: Call, request: wire::RegisterRequest) -> Result<wire::RegisterReply, RpcError> {
    let (step, path) = (request.step(), request.mount.as_ref().map(|mount| mount.path.clone()).unwrap_or_default());
    if request.closed_removals.len() > CLOSED_REMOVALS_MAX {
        let message = format!("at most {CLOSED_REMOVALS_MAX} closed removals in one request");
        return Err(Refusal::invalid(ErrorCode::TooMany, message).into());
    }
    // A renewal can be repeated, so its reply is not stored.
    call.key.take_if(|_| step == wire::Step::Renew);
    if request.mount.as_ref().is_some_and(|mount| mount.lock.is_some()) {
        return commit(&call, Change::Register(request)).await.map(|_| wire::RegisterReply::default());
    }
    // The state machine counts grants to everyone, because it does not know that the installation forbids them.
    if step == wire::Step::Begin && !call.context.config.public_read {
        let (session, path) = (LoginSession::authenticate(&call).await?, convert::parse_path(&path)?);
        call.read(move |tables| {
            let caller = session.caller(tables)?;
            check_read(tables, caller, &path, Extent::Lookup)?;
            entry::stat(tables, caller, &path)
        })
        .await?;
    }
    let mount_id = request.mount_id;
    let is_exclusive = request.mount.as_ref().is_some_and(|mount| mount.exclusive);
    let session = commit(&call, Change::Register(request)).await?;
    let mut reply = wire::RegisterReply::default();
    if step == wire::Step::Begin {
        let path = convert::parse_path(&path)?;
        let describe = move |tables: &Connection| {
            let mut reply = nodes::root(tables, session.caller(tables)?, &path)?;
            // A mount of release 0.4.0 would queue a move into such a quota, and fail when that is refused.
            reply.has_only_quotas = is_exclusive && !reply.has_rules && space::has_quotas_below(tables, &path)?;
            reply.has_rules |= reply.has_only_quotas;
            Ok(reply)
        };
        reply = call.context.read_local(describe).await?;
    }
    [reply.loss_changes, reply.quota_changes] =
        call.context.read_local(|tables| Ok([LOSS_CHANGES.get(tables)?, QUOTA_CHANGES.get(tables)?])).await?;
    reply.unix_names_revision = call.context.unix_names.get(session.user_id(), mount_id).map_or(0, |it| it.revision);
    Ok(wire::RegisterReply { lease_millis: call.context.config.timings.mount_lease.as_millis(), ..reply })
}

pub(crate) async fn break_lease(
    call: Call,
    request: wire::BreakLeaseRequest,
) -> Result<wire::BreakLeaseReply, RpcError> {
    commit(&call, Change::BreakLease(request.mount_id)).await.map(|_| wire::BreakLeaseReply {})
}

async fn commit(call: &Call, change: Change) -> Result<LoginSession, RpcError> {
    let session = LoginSession::authenticate(call).await?;
    call.context.require_leader()?;
    let lease_millis = call.context.config.timings.mount_lease.as_millis();
    let may_remove = !matches!(&change, Change::Register(request) if request.step() == wire::Step::Renew);
    let command = log::ChangeMounts { caller: Some(session.to_log_caller()), lease_millis, change: Some(change) };
    session.propose(call, Command::ChangeMounts(command)).await?;
    if may_remove {
        call.context.recalls.changed.notify_one();
    }
    Ok(session)
}
