//! `ReportUnixUsers` and `GetUnixNames`: the Unix users behind the one login of a mount with `--allow-other`.
//!
//! Invariants: a report is kept only under its caller's own user and registered mount, and changes no total. Only that
//! user and administrators learn of it (P9).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::UserId;
use common::time::ClusterTime;
use proto::error::{ErrorCode, RpcError};
use proto::load::v1 as wire;
use proto::load::{LoadKey, UNIX_LOADS_MAX, UNIX_NAMES_MAX, UnixUser, is_unix_name};
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::error::ApplyError;
use crate::model::mounts::registration;

/// The most recently renewed mounts with names that one reply covers.
const MOUNTS_MAX: usize = 100;
const REPLY_NAMES_MAX: usize = 5000;

pub(crate) async fn report(
    call: Call,
    request: wire::ReportUnixUsersRequest,
) -> Result<wire::ReportUnixUsersReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    context.require_leader()?;
    let mount_id = request.mount_id;
    context.read_local(move |tables| check_mount(tables, session.caller(tables)?, mount_id)).await?;
    check_report(&request)?;
    context.dispatcher.load.count_unix_users(LoadKey { mount_id, ..session.load_key }, request.loads);
    if let Some(names) = request.names {
        context.unix_names.insert(session.user_id(), mount_id, names);
    }
    Ok(wire::ReportUnixUsersReply {})
}

pub(crate) async fn get_names(
    call: Call,
    request: wire::GetUnixNamesRequest,
) -> Result<wire::GetUnixNamesReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    context.require_leader()?;
    let now = context.now();
    let mounts =
        call.read(move |tables| Ok(visible_mounts(tables, session.caller(tables)?, &request.user, now)?)).await?;
    let reported = mounts.iter().filter_map(|(user, mount_id)| context.unix_names.get(*user, *mount_id));
    let reported = Vec::from_iter(reported.take(MOUNTS_MAX));
    Ok(wire::GetUnixNamesReply { users: merge_names(&reported) })
}

/// The mount of another user is refused like one that does not exist.
pub(super) fn check_mount(tables: &Connection, caller: Caller, mount_id: u64) -> Result<(), ApplyError> {
    match registration::by_id(tables, mount_id)? {
        Some(mount) if !mount.is_path_lock() && mount.belongs_to(tables, caller)? => Ok(()),
        _ => Err(registration::lost(mount_id).into()),
    }
}

pub(super) fn check_report(request: &wire::ReportUnixUsersRequest) -> Result<(), Refusal> {
    let named = request.names.as_ref().map(|names| names.users.as_slice()).unwrap_or_default();
    if request.loads.len() > UNIX_LOADS_MAX || named.len() > UNIX_NAMES_MAX {
        let message = format!("a report may have at most {UNIX_LOADS_MAX} loads and {UNIX_NAMES_MAX} names");
        return Err(Refusal::invalid(ErrorCode::TooMany, message));
    }
    let busy = request.loads.iter().filter_map(|load| load.user.as_ref()).filter(|user| !user.name.is_empty());
    match busy.chain(named).find(|user| !is_unix_name(&user.name)) {
        Some(user) => Err(Refusal::invalid(ErrorCode::Invalid, format!("Unix user {} has an invalid name", user.uid))),
        None => Ok(()),
    }
}

/// The user and the id of each live mount of the user `name` that `caller` may see.
pub(super) fn visible_mounts(
    tables: &Connection,
    caller: Caller,
    name: &str,
    now: ClusterTime,
) -> rusqlite::Result<Vec<(UserId, u64)>> {
    let sees_all = check(caller, Action::Administer("see all mounts")).is_ok();
    let Some(user) = user::by_name(tables, name)?.filter(|user| sees_all || user.id == caller.id) else {
        return Ok(Vec::new());
    };
    let mut visible = Vec::new();
    for mount in registration::of_user(tables, user.id)? {
        if mount.is_live(now) && (sees_all || mount.belongs_to(tables, caller)?) {
            visible.push((user.id, mount.id));
        }
    }
    Ok(visible)
}

/// The users on whose id and name all mounts agree.
pub(super) fn merge_names(reported: &[Arc<wire::UnixNames>]) -> Vec<UnixUser> {
    let all = reported.iter().flat_map(|names| &names.users);
    let distinct = BTreeSet::from_iter(all.map(|user| (user.uid, user.name.as_str())));
    let mut names_per_id = BTreeMap::<u32, usize>::new();
    let mut ids_per_name = BTreeMap::<&str, usize>::new();
    for &(uid, name) in &distinct {
        *names_per_id.entry(uid).or_default() += 1;
        *ids_per_name.entry(name).or_default() += 1;
    }
    let agreed = distinct
        .into_iter()
        .filter(|(uid, name)| names_per_id.get(uid) == Some(&1) && ids_per_name.get(name) == Some(&1));
    agreed.take(REPLY_NAMES_MAX).map(|(uid, name)| UnixUser { uid, name: name.to_owned() }).collect()
}
