//! The origins of versions: where the supernodes published each. They matter only after a group is rebuilt.

use common::ids::VersionId;
use prost::Message;
use proto::backup::v1::Origin;
use raft_server::row::{self, sql};
use rusqlite::Connection;

/// Stores the encoded origin of `version`, unless it is empty.
pub(super) fn set(tables: &Connection, version: VersionId, origin: &[u8]) -> rusqlite::Result<()> {
    if origin.is_empty() {
        return Ok(());
    }
    row::execute(tables, "INSERT OR IGNORE INTO origins (version, origin) VALUES (?1, ?2)", (sql(version), origin))
}

/// The encoded origin of `version`; empty if there is none.
pub(super) fn of(tables: &Connection, version: VersionId) -> rusqlite::Result<Vec<u8>> {
    Ok(row::first(tables, "SELECT origin FROM origins WHERE version = ?1", [sql(version)])?.unwrap_or_default())
}

/// The path to which `version` was uploaded; empty if it is not known.
pub(crate) fn path_of(tables: &Connection, version: VersionId) -> rusqlite::Result<String> {
    Ok(Origin::decode(of(tables, version)?.as_slice()).unwrap_or_default().path)
}

/// The last few versions below `before` that were uploaded to `path`, newest first. Scans the table, because an index
/// would slow down every publication.
pub(crate) fn latest_at(tables: &Connection, path: &str, before: VersionId) -> rusqlite::Result<Vec<VersionId>> {
    let field = Origin { path: path.to_owned(), ..Origin::default() }.encode_to_vec();
    let query = "SELECT version FROM origins WHERE version < ?1 AND instr(origin, ?2) ORDER BY version DESC LIMIT 4";
    row::all(tables, query, (sql(before), field))
}
