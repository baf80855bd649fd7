//! The queue of versions whose tier policy and erasure policy must be requested from the supernodes.
//!
//! Invariant: if a version's current policy may not have been applied to its chunks, the version is in the queue, or a
//! scan in progress will add it. An SQL trigger adds each new version.

use common::ids::VersionId;
use raft_server::row::{self, NUMBER_MAX, sql};
use rusqlite::Connection;

use crate::cluster::store::counter::TIER_SCAN;
use crate::cluster::store::version::VersionRow;

/// The first queued versions whose outcome is decided. The supernodes do not know the others yet.
pub(crate) fn decided(tables: &Connection, limit: u32) -> rusqlite::Result<Vec<VersionRow>> {
    let query = "SELECT * FROM tier_queue CROSS JOIN versions USING (version)
                 WHERE tier_queue.version > 0 AND state != 1 ORDER BY tier_queue.version LIMIT ?1";
    row::all(tables, query, [limit])
}

pub(super) fn has_work(tables: &Connection) -> rusqlite::Result<bool> {
    let any = "SELECT version FROM tier_queue WHERE version > 0 LIMIT 1";
    Ok(TIER_SCAN.get(tables)? > 0 || row::first::<VersionId>(tables, any, [])?.is_some())
}

pub(in crate::cluster::store) fn add(tables: &Connection, version: VersionId) -> rusqlite::Result<()> {
    row::execute(tables, "INSERT OR IGNORE INTO tier_queue (version) VALUES (?1)", [sql(version)])
}

pub(in crate::cluster::store) fn remove(tables: &Connection, version: VersionId) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM tier_queue WHERE version = ?1", [sql(version)])
}

pub(in crate::cluster::store) fn restart_scan(tables: &Connection) -> rusqlite::Result<()> {
    TIER_SCAN.set(tables, NUMBER_MAX)
}

/// Queues the next `limit` versions of the scan, the newest first.
pub(in crate::cluster::store) fn scan(tables: &Connection, limit: u32) -> rusqlite::Result<()> {
    let query = "SELECT version FROM versions WHERE version < ?1 ORDER BY version DESC LIMIT ?2";
    let page: Vec<VersionId> = row::all(tables, query, (sql(TIER_SCAN.get(tables)?), limit.max(1)))?;
    page.iter().try_for_each(|version| add(tables, *version))?;
    TIER_SCAN.set(tables, page.last().filter(|_| page.len() >= limit as usize).map_or(0, |last| last.get()))
}
