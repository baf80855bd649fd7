//! Rows for inline files whose content is moving, or has moved, to a cluster.
//!
//! Invariant: a version has at most one row, which refers to the upload of its latest move. The cluster stores the
//! content under the id of that upload, not under the version id. The table exists from level `INLINE_MOVES` on. A
//! version has no row until `counter::MOVED_UP_TO` has reached its id.

use common::ids::{UploadId, VersionId};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::counter;

/// A move that is not published yet. Its upload is open, has failed, or has no session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnfinishedMove {
    pub(crate) version: VersionId,
    pub(crate) upload: UploadId,
    pub(crate) size_bytes: u64,
}

/// Records that `upload` moves the content of `version` to a cluster. Replaces any earlier move.
pub(crate) fn begin(connection: &Connection, version: VersionId, upload: UploadId) -> rusqlite::Result<()> {
    let statement = "INSERT INTO moves (version_id, upload_id, finished) VALUES (?1, ?2, 0)
                     ON CONFLICT (version_id) DO UPDATE SET upload_id = excluded.upload_id";
    row::execute(connection, statement, (sql(version), sql(upload)))
}

pub(crate) fn finish(connection: &Connection, version: VersionId) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE moves SET finished = 1 WHERE version_id = ?1", [sql(version)])
}

/// Returns up to `limit` unfinished moves, oldest file first.
pub(crate) fn unfinished(connection: &Connection, limit: usize) -> rusqlite::Result<Vec<UnfinishedMove>> {
    let query = "SELECT version_id, upload_id, size_bytes FROM moves CROSS JOIN versions USING (version_id)
                 WHERE finished = 0 ORDER BY version_id LIMIT ?1";
    let rows: Vec<(VersionId, UploadId, u64)> = row::all(connection, query, [sql(limit as u64)])?;
    Ok(rows.into_iter().map(|(version, upload, size_bytes)| UnfinishedMove { version, upload, size_bytes }).collect())
}

/// The version whose latest move is `upload`.
pub(crate) fn version_of(connection: &Connection, upload: UploadId) -> rusqlite::Result<Option<VersionId>> {
    if counter::MOVED_UP_TO.get(connection)? == 0 {
        return Ok(None);
    }
    row::first(connection, "SELECT version_id FROM moves WHERE upload_id = ?1", [sql(upload)])
}

/// Returns the id under which a cluster stores `version`, if the version was moved to a cluster.
pub(crate) fn stored_as(connection: &Connection, version: VersionId) -> rusqlite::Result<Option<VersionId>> {
    if !may_have_row(connection, version)? {
        return Ok(None);
    }
    let query = "SELECT upload_id, finished FROM moves WHERE version_id = ?1";
    let found: Option<(UploadId, bool)> = row::first(connection, query, [sql(version)])?;
    Ok(found.filter(|(_, finished)| *finished).map(|(upload, _)| upload.version()))
}

/// Deletes the row of a released version. A move in progress will be refused.
pub(crate) fn remove(connection: &Connection, version: VersionId) -> rusqlite::Result<()> {
    if !may_have_row(connection, version)? {
        return Ok(());
    }
    row::execute(connection, "DELETE FROM moves WHERE version_id = ?1", [sql(version)])
}

fn may_have_row(connection: &Connection, version: VersionId) -> rusqlite::Result<bool> {
    Ok(version.get() <= counter::MOVED_UP_TO.get(connection)?)
}
