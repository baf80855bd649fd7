//! Recent changes to names, which the search index reads to catch up. Triggers write these rows
//! (`upgrade/migrations.rs`).

use common::ids::DirectoryId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

raft_server::row! {
    /// An entry of this name was added to the directory, or removed from it. A subdirectory's name ends in a slash.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct NameChange in name_changes {
        /// Sequence numbers are consecutive, and the same on all members.
        pub(crate) sequence: u64,
        pub(crate) directory: DirectoryId = directory_id,
        pub(crate) name: String,
    }
}

/// The latest change. The table is never empty.
pub(crate) fn last(connection: &Connection) -> rusqlite::Result<NameChange> {
    row::one(connection, "SELECT * FROM name_changes ORDER BY sequence DESC LIMIT 1", [])
}

/// Whether `change` is part of the history of these tables, and all later changes are still kept.
pub(crate) fn is_kept(connection: &Connection, change: &NameChange) -> rusqlite::Result<bool> {
    let found = row::first(connection, "SELECT * FROM name_changes WHERE sequence = ?1", [sql(change.sequence)])?;
    Ok(found.as_ref() == Some(change))
}

/// The first `limit` changes after `sequence`.
pub(crate) fn after(connection: &Connection, sequence: u64, limit: u32) -> rusqlite::Result<Vec<NameChange>> {
    let query = "SELECT * FROM name_changes WHERE sequence > ?1 ORDER BY sequence LIMIT ?2";
    row::all(connection, query, (sql(sequence), limit))
}
