//! The keys of the files that entered the trash under an alias.

use common::ids::VersionId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

/// `version` must have a row in the trash.
pub(crate) fn insert(tables: &Connection, version: VersionId, rest: &str) -> rusqlite::Result<()> {
    let statement = "INSERT OR REPLACE INTO trashed_keys SELECT trash_id, ?2 FROM versions WHERE version_id = ?1";
    row::execute(tables, statement, (sql(version), rest))
}

pub(crate) fn rest(tables: &Connection, trash_id: u64) -> rusqlite::Result<Option<String>> {
    row::first(tables, "SELECT rest FROM trashed_keys WHERE trash_id = ?1", [sql(trash_id)])
}
