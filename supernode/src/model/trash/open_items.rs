//! The trash items whose files are still open on the mount that removed them. No write purges these (P6).
//!
//! A mount identifies such a removal by the time of its change. Like a lock, its claim counts only while the mount
//! renews its registration, so that a mount that was killed holds no space.

use std::collections::BTreeSet;

use common::ids::{BucketId, VersionId};
use common::time::ClusterTime;
use raft_server::row::sql;
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

const TABLES: AddedAt = AddedAt(levels::PURGE_RULES);

/// Call this when a mount has moved the open version `id` to the trash.
pub(in crate::model) fn record(at: ApplyContext<'_>, id: VersionId) -> rusqlite::Result<()> {
    let Some((mount, time_nanos)) = at.mount.id.zip(at.mount.time_nanos) else { return Ok(()) };
    let statement = "INSERT INTO open_trash (trash_id, bucket_id, mount_id, removed_nanos)
                     SELECT trash_id, bucket_id, ?2, ?3 FROM versions WHERE version_id = ?1";
    TABLES.execute(at.tables, statement, (sql(id), sql(mount), time_nanos))
}

/// Ends the claims of the changes that `mount` made at `times`.
pub(crate) fn close(tables: &Connection, mount: u64, times: &[i64]) -> rusqlite::Result<()> {
    let statement = "DELETE FROM open_trash WHERE mount_id = ?1 AND removed_nanos = ?2";
    times.iter().try_for_each(|time| TABLES.execute(tables, statement, (sql(mount), time)))
}

/// The ids of the items of `bucket` that are open at `now`.
pub(super) fn of_bucket(tables: &Connection, bucket: BucketId, now: ClusterTime) -> rusqlite::Result<BTreeSet<u64>> {
    let query = "SELECT trash_id FROM open_trash CROSS JOIN mounts USING (mount_id)
                 WHERE bucket_id = ?1 AND expires_millis > ?2";
    Ok(TABLES.all(tables, query, (sql(bucket), sql(now)))?.into_iter().collect())
}
