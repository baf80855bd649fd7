//! The requests that only read, with a linearizable query. Those that show change times to a mount need the leader.

use proto::error::RpcError;
use proto::mounts::v1 as wire;
use proto::names::v1::ResolveReply;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::files::api::resolve;
use crate::model::apply_context::ApplyContext;
use crate::model::counter::QUOTA_CHANGES;
use crate::model::mounts::registration::is_share_link;
use crate::model::names::change_time::OTHER_MOUNT;
use crate::model::names::walk::Budget;
use crate::mounts::read::{list, nodes, space};
use crate::uploads::apply::mount_upload;

const PAGE_NODES_MAX: u32 = 1000;

pub(crate) async fn lookup(call: Call, request: wire::LookupRequest) -> Result<wire::LookupReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    // A reply with limits has no change time.
    let viewer = if request.write.is_some() { OTHER_MOUNT } else { request.mount_id };
    call.context.read_for_mount(viewer, Box::pin(run_lookup(&call, session, request))).await
}

async fn run_lookup(
    call: &Call,
    session: LoginSession,
    request: wire::LookupRequest,
) -> Result<wire::LookupReply, RpcError> {
    let _permit = call.acquire_permit(&call.context.lookups).await?;
    let now = call.context.now();
    if let Some(write) = request.write.clone() {
        let limits = call
            .read(move |tables| {
                let at = ApplyContext::new(tables, now, u64::MAX);
                mount_upload::size_limits(at, session.caller(tables)?, &request, &write)
            })
            .await?;
        return Ok(wire::LookupReply { limits: Some(limits), ..Default::default() });
    }
    let known_digest = request.known_digest.clone();
    let look_up = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        let (mut reply, found) = nodes::lookup(tables, caller, &request, now)?;
        if request.mount_id != 0 && !is_share_link(tables, caller)? {
            reply.quota_changes = QUOTA_CHANGES.get(tables)?;
        }
        Ok((reply, found))
    };
    let (reply, found) = call.read(look_up).await?;
    charge_bucket(call, reply.node.as_ref());
    let mut content = match found {
        Some(found) => Some(resolve::reply(call, session, found, true).await?),
        None => None,
    };
    let omits_known_content = content.as_mut().is_some_and(|content| omit_known_content(content, &known_digest));
    Ok(wire::LookupReply { content, omits_known_content, ..reply })
}

/// Returns whether `reply` had the whole content of a file with `digest`.
fn omit_known_content(reply: &mut ResolveReply, digest: &[u8]) -> bool {
    let is_known = reply.part.is_none() && reply.entry.as_ref().is_some_and(|entry| *entry.digest == *digest);
    reply.content.take_if(|_| is_known).is_some()
}

pub(crate) async fn directory(
    call: Call,
    request: wire::ReadDirectoryRequest,
) -> Result<wire::ReadDirectoryReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let limits = &call.context.config.limits;
    let rows_max = limits.page_rows_max;
    let clock = call.context.clock.clone();
    let nodes_max = limits.page_entries_max.min(PAGE_NODES_MAX) as usize;
    let viewer = request.mount_id;
    let is_root = request.directory == proto::mounts::ROOT_NUMBER;
    let read = call.read_directory(move |tables| {
        let budget = Budget::from_now(rows_max, &clock);
        nodes::read_directory(tables, session.caller(tables)?, &request, nodes_max, budget)
    });
    let reply = call.context.read_for_mount(viewer, Box::pin(read)).await?;
    if !is_root {
        charge_bucket(&call, reply.nodes.first());
    }
    Ok(reply)
}

/// Charges the load to the bucket of `node`. The number of each directory would otherwise take a key of its own.
fn charge_bucket(call: &Call, node: Option<&wire::Node>) {
    if let Some(entry) = node.and_then(|node| node.entry.as_ref()) {
        call.trail.charge_bucket(&entry.path);
    }
}

pub(crate) async fn space(call: Call, request: wire::GetSpaceRequest) -> Result<wire::Space, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    let now = context.now();
    let entries_max = context.entries_per_user_max;
    let allowance = call
        .read(move |tables| {
            let at = ApplyContext::new(tables, now, entries_max);
            space::of_directory(at, session.caller(tables)?, request)
        })
        .await?;
    let Some(redundancy) = allowance.redundancy else { return Ok(allowance.space) };
    // Only the leader has the reports of the clusters.
    context.require_leader()?;
    Ok(match context.room(&allowance.clusters, redundancy) {
        Some(room) => allowance.within(room),
        None => allowance.space,
    })
}

pub(crate) async fn mounts(call: Call, request: wire::ListMountsRequest) -> Result<wire::ListMountsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let now = call.context.now();
    if request.locks_at.is_empty() {
        return call.scan(move |tables| list::mounts(tables, session.caller(tables)?, &request.page_token, now)).await;
    }
    let path = convert::parse_path(&request.locks_at)?;
    let below = request.below;
    let mounts =
        call.read(move |tables| Ok(list::path_locks(tables, session.caller(tables)?, &path, below, now)?)).await?;
    Ok(wire::ListMountsReply { mounts, ..Default::default() })
}
