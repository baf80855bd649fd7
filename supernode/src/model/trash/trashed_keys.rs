//! The keys of the files that entered the trash under an alias.

use common::ids::VersionId;
use proto::objects::remainder_of_alias;
use rusqlite::Connection;
use service::row::{self, sql};

/// `rest` is as in the table `aliases`.
const TABLES: &str = "
CREATE TABLE trashed_keys (
    trash_id INTEGER PRIMARY KEY,
    rest     TEXT NOT NULL
) STRICT;
CREATE TRIGGER trashed_key_removed AFTER DELETE ON trash BEGIN
    DELETE FROM trashed_keys WHERE trash_id = old.trash_id;
END;
";

/// Creates the table, and recovers the keys of earlier items from their names.
pub(crate) fn migrate(tables: &Connection) -> rusqlite::Result<()> {
    tables.execute_batch(TABLES)?;
    let query = "SELECT target, name FROM trash WHERE kind = 1 AND instr(name, '~') ORDER BY trash_id";
    for (version, name) in row::all::<(VersionId, String)>(tables, query, [])? {
        remainder_of_alias(&name).map_or(Ok(()), |rest| insert(tables, version, &rest))?;
    }
    Ok(())
}

/// `version` must have a row in the trash.
pub(crate) fn insert(tables: &Connection, version: VersionId, rest: &str) -> rusqlite::Result<()> {
    let statement = "INSERT OR REPLACE INTO trashed_keys SELECT trash_id, ?2 FROM versions WHERE version_id = ?1";
    row::execute(tables, statement, (sql(version), rest))
}

pub(crate) fn rest(tables: &Connection, trash_id: u64) -> rusqlite::Result<Option<String>> {
    row::first(tables, "SELECT rest FROM trashed_keys WHERE trash_id = ?1", [sql(trash_id)])
}
