//! Finds WebDAV locks, which are registrations that hold a path instead of a mount. Works at every feature level.
//!
//! Unlike the lock of a mount, a path lock ends when it expires, and stays at its path when the file moves.

use std::iter::successors;

use common::error::Kind;
use common::path::RemotePath;
use common::time::ClusterTime;
use proto::error::ErrorCode;
use raft_server::row::sql;
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::mounts::lease::{self, Expired, Leases};
use crate::model::mounts::lock::{self, Lock};
use crate::model::mounts::read_lock;
use crate::model::mounts::registration::Mount;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::PATH_LOCKS);

/// The extent and the mode of a lock or lease.
#[derive(Clone, Copy)]
pub(crate) struct Claim<'a> {
    pub(crate) path: &'a RemotePath,
    pub(crate) is_deep: bool,
    pub(crate) is_shared: bool,
}

/// Up to `limit` unexpired path locks that conflict with `claim`, those that cover its path first.
pub(crate) fn conflicting(
    tables: &Connection,
    claim: Claim<'_>,
    now: ClusterTime,
    limit: usize,
) -> rusqlite::Result<Vec<Mount>> {
    let mut found: Vec<Mount> = Vec::new();
    if TABLES.first::<bool>(tables, "SELECT 1 FROM path_locks LIMIT 1", [])?.is_none() {
        return Ok(found);
    }
    let mut add = |reach: &str, path: &str| {
        let query = format!(
            "SELECT mounts.* FROM path_locks CROSS JOIN mounts USING (mount_id)
             WHERE {reach} AND expires_millis > ?2 AND NOT (is_shared AND ?3)
             ORDER BY path, path_locks.mount_id LIMIT ?4"
        );
        let room = sql((limit - found.len()) as u64);
        TABLES.all::<Mount>(tables, &query, (path, sql(now), claim.is_shared, room)).map(|more| found.extend(more))
    };
    add("path = ?1", claim.path.as_str())?;
    for above in successors(claim.path.parent(), RemotePath::parent) {
        add("path = ?1 AND is_deep", above.as_str())?;
    }
    if claim.is_deep {
        add("path > ?1 || '/' AND path < ?1 || '0'", claim.path.as_str().trim_end_matches('/'))?;
    }
    Ok(found)
}

/// Refuses `claim` if a path lock conflicts with it. Writes nothing.
pub(crate) fn check(at: ApplyContext<'_>, claim: Claim<'_>) -> Result<(), ApplyError> {
    match conflicting(at.tables, claim, at.now, 1)?.first() {
        Some(holder) => Err(holder.refuse(at.tables, &holder.description.0.path, "locked")?.into()),
        None => Ok(()),
    }
}

/// Checks a lock on a file against the leases and path locks at its `other` names. The refusal does not reveal those
/// names (P9). Writes nothing.
pub(crate) fn check_other_names(
    at: ApplyContext<'_>,
    claim: Claim<'_>,
    other: &[RemotePath],
) -> Result<Vec<Expired>, ApplyError> {
    let check_name = |path: &RemotePath| {
        check(at, Claim { path, ..claim })?;
        let is_admitted = claim.is_shared && read_lock::is_admitted(at.tables, at.mount.in_place)?;
        lease::check(at, if is_admitted { Leases::Exempt } else { Leases::Entry(path.as_str()) })
    };
    split_refusal(other.iter().map(check_name).collect())?.map_err(|_| {
        let message = format!("a hard link of {} is locked or leased", claim.path);
        Refusal::new(Kind::Conflict, ErrorCode::Leased, message).into()
    })
}

/// Makes way for a new lock or lease: ends the expired leases and `locks` that conflict with `claim`, or none of them
/// if one is live. `subject` names the locked file in a refusal.
pub(crate) fn take_over(
    at: ApplyContext<'_>,
    claim: Claim<'_>,
    subject: &str,
    locks: &[Lock],
) -> Result<(), ApplyError> {
    let path = claim.path.as_str();
    let expired = lease::check(at, if claim.is_deep { Leases::Tree(path) } else { Leases::Entry(path) })?;
    check(at, claim)?;
    lock::take_over(at, subject, locks)?;
    Ok(expired.end(at.tables)?)
}
