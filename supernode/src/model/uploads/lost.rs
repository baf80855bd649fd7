//! Records the ids of lost upload sessions. A lost session existed only in the memory of a former leader, and never
//! becomes a version.
//!
//! If a cluster has sealed a lost upload, it learns of the loss when it next asks to publish the upload, usually within
//! seconds. If the cluster was cut off for longer than [`KEPT`], the upload stays undecided.

use std::time::Duration;

use common::ids::UploadId;
use common::time::ClusterTime;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::counter;

/// How long the id of a lost session is kept.
pub(crate) const KEPT: Duration = Duration::from_secs(30 * 24 * 3600);

/// Whether the session `id` is lost.
pub(crate) fn contains(connection: &Connection, id: UploadId) -> rusqlite::Result<bool> {
    let query = "SELECT last FROM uploads_lost WHERE first <= ?1 ORDER BY first DESC LIMIT 1";
    let last: Option<UploadId> = row::first(connection, query, [sql(id)])?;
    Ok(last.is_some_and(|last| id <= last))
}

/// Records the sessions from `first` to `last` as lost. These sessions must not have rows.
pub(crate) fn add(connection: &Connection, first: u64, last: u64, now: ClusterTime) -> rusqlite::Result<()> {
    row::execute(
        connection,
        "INSERT INTO uploads_lost (first, last, recorded_millis) VALUES (?1, ?2, ?3)",
        (sql(first), sql(last), sql(now)),
    )
}

/// Deletes the ranges of lost ids that were recorded before `before`. Checks only the lowest `limit` ranges.
pub(crate) fn forget(connection: &Connection, before: ClusterTime, limit: u32) -> rusqlite::Result<()> {
    let query = "SELECT first, recorded_millis FROM uploads_lost WHERE first > 0 ORDER BY first LIMIT ?1";
    let lowest: Vec<(u64, ClusterTime)> = row::all(connection, query, [limit])?;
    for (first, _) in lowest.into_iter().filter(|(_, recorded)| *recorded < before) {
        row::execute(connection, "DELETE FROM uploads_lost WHERE first = ?1", [sql(first)])?;
    }
    Ok(())
}

/// Advances `counter::UPLOADS_CLOSED` over up to `limit` assigned upload ids, and marks those without a row as lost.
/// Returns whether more ids remain.
pub(crate) fn close(connection: &Connection, limit: u64, now: ClusterTime) -> rusqlite::Result<bool> {
    let closed = counter::UPLOADS_CLOSED.get(connection)?;
    let assigned = counter::UPLOAD.get(connection)?;
    let last = assigned.min(closed.saturating_add(limit));
    let mut unseen = closed + 1;
    let recorded: Vec<(u64, u64)> = row::all(
        connection,
        "SELECT upload_id, upload_id FROM uploads WHERE upload_id BETWEEN ?1 AND ?2
         UNION ALL SELECT first, last FROM uploads_lost WHERE first BETWEEN ?1 AND ?2 ORDER BY 1",
        [sql(unseen), sql(last)],
    )?;
    for (first, end) in recorded {
        if unseen < first {
            add(connection, unseen, first - 1, now)?;
        }
        unseen = end + 1;
    }
    if unseen <= last {
        add(connection, unseen, last, now)?;
    }
    counter::UPLOADS_CLOSED.raise(connection, last)?;
    Ok(last < assigned)
}
