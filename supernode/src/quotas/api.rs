//! The RPCs on the quotas of paths.

use proto::buckets::v1 as wire;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;

use super::{apply, read, room};
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::directory_quota::Amount;
use crate::model::apply_context::ApplyContext;
use crate::model::delegations::queries::{Extent, check_read};

pub(crate) async fn set(call: Call, request: wire::SetPathQuotaRequest) -> Result<wire::PathQuota, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    context.require_leader()?;
    let wire::SetPathQuotaRequest { path, bytes, files, dry_run } = request;
    let path = convert::parse_path(&path)?;
    let command = log::SetPathQuota { caller: Some(session.to_log_caller()), path: path.to_string(), bytes, files };
    let now = context.now();
    if dry_run {
        let preview = move |tables: &Connection| {
            let caller = session.caller(tables)?;
            check_read(tables, caller, &path, Extent::Tree)?;
            apply::preview(ApplyContext::new(tables, now, u64::MAX), caller, &command)
        };
        return call.read(preview).await;
    }
    session.propose(&call, Command::SetPathQuota(command.clone())).await?;
    // This read also makes the change visible to `read_lagging`, which opening an upload uses.
    let describe = move |tables: &Connection| {
        apply::preview(ApplyContext::new(tables, now, u64::MAX), session.caller(tables)?, &command)
    };
    context.read_local(describe).await
}

pub(crate) async fn list(
    call: Call,
    request: wire::ListPathQuotasRequest,
) -> Result<wire::ListPathQuotasReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let now = call.context.now();
    let list = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        check_read(tables, caller, &path, Extent::Tree)?;
        read::list(ApplyContext::new(tables, now, u64::MAX), caller, &path, &request.page_token)
    };
    call.scan(list).await
}

pub(crate) async fn room(call: Call, request: wire::GetRoomRequest) -> Result<wire::Room, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    let path = convert::parse_path(&request.path)?;
    let added = Amount { bytes: request.added_bytes, files: request.added_files };
    // Only the leader has the reports of the clusters.
    context.require_leader()?;
    let now = context.now();
    let inquire = move |tables: &Connection| {
        room::inquire(ApplyContext::new(tables, now, u64::MAX), session.caller(tables)?, &path, added)
    };
    let Some(inquiry) = call.read(inquire).await? else { return Ok(wire::Room::default()) };
    let disks = context.room(&inquiry.clusters, inquiry.redundancy);
    Ok(inquiry.into_reply(disks))
}
