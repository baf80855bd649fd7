//! Lists the registered mounts and WebDAV locks.

use common::path::RemotePath;
use common::time::ClusterTime;
use prost::Message;
use proto::mounts::v1::{DelegationStatus, ListMountsReply, MountStatus};
use proto::rights::Rights;
use raft_server::row::{self, NUMBER_MAX, sql, unreadable};
use rusqlite::Connection;

use crate::core::page;
use crate::core::permission::Caller;
use crate::model::access::rules;
use crate::model::delegations;
use crate::model::error::ApplyError;
use crate::model::mounts::lock;
use crate::model::mounts::path_lock::{self, Claim};
use crate::model::mounts::registration::{self, Mount};

const PAGE_MOUNTS: u32 = if cfg!(test) { 4 } else { 10_000 };
/// More than one user may hold, so a writer always learns of a lock of another user.
const PATH_LOCKS_MAX: usize = 2000;
const LOCKED_PATHS_MAX: u32 = 100;
/// A page ends once it exceeds this size.
const PAGE_BYTES: usize = 4 << 20;

/// One page of the mounts that `caller` may break. Pages follow the mounts' ids, and each page is in order of path.
pub(crate) fn mounts(
    tables: &Connection,
    caller: Caller,
    page_token: &str,
    now: ClusterTime,
) -> Result<ListMountsReply, ApplyError> {
    let position = page::position(page_token)?;
    let first_id = position.map_or(Ok(0), |text| text.parse::<u64>()).map_err(|_| page::invalid_token())?;
    let (scope, rights) = rules::key_scope(tables, caller)?;
    // The figures of a refusal may reveal the usage of all of a user's buckets (P9).
    let sees_refusals = scope.is_root() && rights.contains(Rights::LIST);
    let mut reply = ListMountsReply::default();
    let mut bytes = 0;
    for (index, mount) in candidates(tables, caller, first_id.min(NUMBER_MAX))?.into_iter().enumerate() {
        if index == PAGE_MOUNTS as usize || bytes > PAGE_BYTES {
            reply.next_page_token = page::token(&mount.id.to_string());
            break;
        }
        let has_ended = mount.is_path_lock() && !mount.is_live(now);
        if has_ended || !(caller.controls(mount.user) || mount.belongs_to(tables, caller)?) {
            continue;
        }
        let locks = lock::of_mount(tables, mount.id, LOCKED_PATHS_MAX)?;
        let (paths, mut status) = (locks.into_iter().map(|lock| lock.path), describe(tables, mount, now)?);
        status.locked_paths.extend(paths.filter(|path| path.parse().is_ok_and(|path| scope.contains(&path))));
        if let Some(unsaved) = status.mount.as_mut().and_then(|mount| mount.unsaved.as_mut()) {
            unsaved.paths.retain(|path| path.parse().is_ok_and(|path| scope.contains(&path)));
        }
        if let Some(mount) = status.mount.as_mut().filter(|_| !sees_refusals) {
            mount.quota_refusal.clear();
        }
        status.delegations = delegations_within(tables, status.mount_id, &scope)?;
        bytes += status.encoded_len();
        reply.mounts.push(status);
    }
    reply.mounts.sort_by_cached_key(|status| (status.mount.as_ref().map(|mount| mount.path.clone()), status.mount_id));
    Ok(reply)
}

/// The mounts from `first_id` on, in order of id: enough for one page, and the first of the next.
fn candidates(tables: &Connection, caller: Caller, first_id: u64) -> rusqlite::Result<Vec<Mount>> {
    if caller.is_unrestricted_admin() {
        let query = "SELECT * FROM mounts WHERE mount_id >= ?1 ORDER BY mount_id LIMIT ?2";
        return row::all(tables, query, (sql(first_id), PAGE_MOUNTS + 1));
    }
    let mut own = registration::of_user(tables, caller.id)?;
    own.retain(|mount| mount.id >= first_id);
    own.sort_by_key(|mount| mount.id);
    Ok(own)
}

fn delegations_within(tables: &Connection, mount: u64, scope: &RemotePath) -> rusqlite::Result<Vec<DelegationStatus>> {
    let mut listed = Vec::new();
    for row in delegations::table::of_mount(tables, mount)? {
        let path = row.path()?;
        if scope.contains(&path) {
            let kind = row.kind.0.into();
            listed.push(DelegationStatus { path: path.to_string(), kind, is_recalled: row.is_recalled() });
        }
    }
    Ok(listed)
}

/// The path locks that cover `path`, if `caller` has a right there, and with `below` those below it. A lock below
/// reveals a name, so `caller` must be able to list it, or to delete it, which the lock has to prevent (P9).
pub(crate) fn path_locks(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    below: bool,
    now: ClusterTime,
) -> rusqlite::Result<Vec<MountStatus>> {
    let (claim, mut listed) = (Claim { path, is_deep: below, is_shared: false }, Vec::new());
    for mount in path_lock::conflicting(tables, claim, now, PATH_LOCKS_MAX)? {
        let locked: RemotePath = mount.description.0.path.parse().map_err(unreadable)?;
        let rights = if locked.contains(path) {
            rules::rights(tables, caller, path)?
        } else {
            rules::rights(tables, caller, &locked)?.intersection(Rights::LIST.union(Rights::DELETE))
        };
        if !rights.is_empty() {
            listed.push(describe(tables, mount, now)?);
        }
    }
    Ok(listed)
}

fn describe(tables: &Connection, mount: Mount, now: ClusterTime) -> rusqlite::Result<MountStatus> {
    Ok(MountStatus {
        mount_id: mount.id,
        user: mount.user_name(tables)?,
        silent_millis: now.as_millis().saturating_sub(mount.renewed.as_millis()),
        live: mount.is_live(now),
        lock_count: mount.lock_count + u64::from(mount.is_path_lock()),
        locked_paths: mount.is_path_lock().then(|| mount.description.0.path.clone()).into_iter().collect(),
        delegations: Vec::new(),
        mount: Some(mount.description.0),
    })
}
