//! Read locks below the lease of another mount.
//!
//! An exclusive mount leaves its locks to its kernel, so these locks cannot exclude its writes. Instead, the reader's
//! mount keeps the version that it has locked (P3). Only clients that send `in_place` do that.
//!
//! Such a lock never ends or prevents a lease. It excludes write locks like any other read lock.

use common::ids::BucketId;
use common::path::RemotePath;
use raft_server::row::sql;
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::mounts::lease;
use crate::model::mounts::lock::{self, Lock};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const COLUMN: AddedAt = AddedAt(old_levels::SAFEGUARDS);

/// Whether leases admit the read locks of a client.
pub(crate) fn is_admitted(tables: &Connection, in_place: bool) -> rusqlite::Result<bool> {
    Ok(in_place && COLUMN.exist(tables)?)
}

/// Whether another mount has a lease above one of `paths` that admits the caller's read lock.
pub(crate) fn is_below_lease<'a>(
    at: ApplyContext<'_>,
    paths: impl Iterator<Item = &'a RemotePath>,
) -> rusqlite::Result<bool> {
    for path in paths {
        if lease::of_another(at, path.as_str())?.is_some() {
            return is_admitted(at.tables, at.mount.in_place);
        }
    }
    Ok(false)
}

pub(crate) fn mark_below_lease(tables: &Connection, lock: &Lock) -> rusqlite::Result<()> {
    let statement = "UPDATE locks SET is_below_lease = 1 WHERE mount_id = ?1 AND number = ?2";
    COLUMN.execute(tables, statement, (sql(lock.mount), sql(lock.number)))
}

/// Whether a mount has such a lock on the file `number`, and may therefore still read a version that is replaced.
pub(crate) fn exists(tables: &Connection, bucket: BucketId, number: u64) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM locks WHERE bucket_id = ?1 AND number = ?2 AND is_below_lease)";
    COLUMN.one(tables, query, (sql(bucket), sql(number)))
}

/// The locks that conflict with a new lease on `path`.
pub(crate) fn conflicting_with_lease(
    tables: &Connection,
    bucket: BucketId,
    path: &RemotePath,
) -> rusqlite::Result<Vec<Lock>> {
    let query = "SELECT is_below_lease FROM locks WHERE mount_id = ?1 AND number = ?2";
    let mut conflicting = Vec::new();
    for lock in lock::below(tables, bucket, path)? {
        if !COLUMN.one::<bool>(tables, query, (sql(lock.mount), sql(lock.number)))? {
            conflicting.push(lock);
        }
    }
    Ok(conflicting)
}
