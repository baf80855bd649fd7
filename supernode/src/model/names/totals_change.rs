//! A change of the totals in the row of one directory (`subtree_totals.rs`).

use common::ids::DirectoryId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

/// Amounts to add to a directory's totals, and the least values of its bounds.
#[derive(Clone, Copy, Default)]
pub(in crate::model) struct Change {
    pub(super) files: i64,
    pub(super) bytes: i64,
    pub(super) longest: u64,
    pub(super) deepest: u64,
}

impl Change {
    pub(super) fn merge(&mut self, other: Self) {
        self.files += other.files;
        self.bytes += other.bytes;
        self.longest = self.longest.max(other.longest);
        self.deepest = self.deepest.max(other.deepest);
    }

    pub(in crate::model) fn write(self, connection: &Connection, directory: DirectoryId) -> rusqlite::Result<()> {
        row::execute(
            connection,
            "UPDATE directories SET files_below = files_below + ?2, bytes_below = bytes_below + ?3,
                 longest_below = max(longest_below, ?4), deepest_below = max(deepest_below, ?5)
             WHERE directory_id = ?1",
            (sql(directory), self.files, self.bytes, sql(self.longest), sql(self.deepest)),
        )
    }

    pub(super) fn has_effect_on(self, connection: &Connection, directory: DirectoryId) -> rusqlite::Result<bool> {
        if self.files != 0 || self.bytes != 0 {
            return Ok(true);
        }
        let query = "SELECT longest_below < ?2 OR deepest_below < ?3 FROM directories WHERE directory_id = ?1";
        Ok(row::first(connection, query, (sql(directory), sql(self.longest), sql(self.deepest)))?.unwrap_or(false))
    }
}
