//! The RPCs on the quotas of paths.

use std::time::Duration;

use common::path::RemotePath;
use proto::buckets::v1 as wire;
use proto::error::RpcError;
use proto::mounts::RENEWALS_PER_LEASE;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::quota_room::Amount;
use rusqlite::Connection;

use super::{apply, read, room};
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::model::apply_context::ApplyContext;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::mounts::lease;

/// How late a renewal may be.
const RENEWAL_MARGIN: Duration = Duration::from_secs(1);
const RENEWAL_POLL_PERIOD: Duration = Duration::from_millis(250);
/// Well below the timeout of a client's call.
const MOUNT_WAIT_MAX: Duration = Duration::from_secs(6);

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
    if [bytes, files].into_iter().flatten().any(|limit| limit.max.is_some()) {
        wait_for_exclusive_mounts(&call, &path).await?;
    }
    // This read also makes the change visible to `read_lagging`, which opening an upload uses.
    let describe = move |tables: &Connection| {
        apply::preview(ApplyContext::new(tables, now, u64::MAX), session.caller(tables)?, &command)
    };
    context.read_local(describe).await
}

/// Waits until the exclusive mounts of the tree at `path` know its new quota. They cannot be recalled, and learn of it
/// from the reply to their next renewal.
async fn wait_for_exclusive_mounts(call: &Call, path: &RemotePath) -> Result<(), RpcError> {
    let context = &call.context;
    let set_at = context.now();
    let lease_period = Duration::from_millis(context.config.timings.mount_lease.as_millis());
    let deadline = context.clock.now() + (lease_period / RENEWALS_PER_LEASE + RENEWAL_MARGIN).min(MOUNT_WAIT_MAX);
    let has_unrenewed = || {
        let path = path.clone();
        context.read_local(move |tables| {
            Ok(lease::has_unrenewed(ApplyContext::new(tables, set_at, u64::MAX), path.as_str())?)
        })
    };
    if !has_unrenewed().await? {
        return Ok(());
    }
    while context.clock.now() < deadline && has_unrenewed().await? {
        context.clock.sleep(RENEWAL_POLL_PERIOD).await;
    }
    // The reply to the last renewal may still be on its way.
    context.clock.sleep(RENEWAL_POLL_PERIOD).await;
    Ok(())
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
