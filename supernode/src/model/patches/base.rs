//! Rows of the stored versions on which the patches of a chain lie.

use std::ops::Range;

use common::ids::VersionId;
use common::time::ClusterTime;
use raft_server::row::{self, NUMBER_MAX, sql};
use rusqlite::Connection;

use super::chain::{Position, TABLES};

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Base in patch_bases {
        pub(crate) chain: u64 = chain_id,
        pub(crate) sequence: u64,
        /// A blob or a multipart version. It is retained as if an extent referred to it.
        pub(crate) version: VersionId = version_id,
        /// When the base is trimmed. `None` while a version needs the patches after it.
        pub(crate) due: Option<ClusterTime> = due_millis,
    }
}

impl Base {
    pub(crate) const fn position(self) -> Position {
        Position { chain: self.chain, sequence: self.sequence }
    }

    /// The sequence of the next base, or the highest number.
    pub(crate) fn end(self, tables: &Connection) -> rusqlite::Result<u64> {
        let query = "SELECT sequence FROM patch_bases WHERE chain_id = ?1 AND sequence > ?2 ORDER BY sequence LIMIT 1";
        Ok(row::first(tables, query, (sql(self.chain), sql(self.sequence)))?.unwrap_or(NUMBER_MAX))
    }

    pub(crate) fn set_due(self, tables: &Connection, due: Option<ClusterTime>) -> rusqlite::Result<()> {
        if due == self.due {
            return Ok(());
        }
        let statement = "UPDATE patch_bases SET due_millis = ?3 WHERE chain_id = ?1 AND sequence = ?2";
        row::execute(tables, statement, (sql(self.chain), sql(self.sequence), sql(due)))
    }

    pub(super) fn remove(self, tables: &Connection) -> rusqlite::Result<()> {
        let statement = "DELETE FROM patch_bases WHERE chain_id = ?1 AND sequence = ?2";
        row::execute(tables, statement, (sql(self.chain), sql(self.sequence)))
    }
}

/// The base of a member or a fold at `position`.
pub(crate) fn below(tables: &Connection, position: Position) -> rusqlite::Result<Base> {
    let query = "SELECT * FROM patch_bases WHERE chain_id = ?1 AND sequence <= ?2 ORDER BY sequence DESC LIMIT 1";
    row::one(tables, query, (sql(position.chain), sql(position.sequence)))
}

/// The bases of a chain from the sequence of `first` on, newest first.
pub(crate) fn since(tables: &Connection, first: Position) -> rusqlite::Result<Vec<Base>> {
    let query = "SELECT * FROM patch_bases WHERE chain_id = ?1 AND sequence >= ?2 ORDER BY sequence DESC";
    row::all(tables, query, (sql(first.chain), sql(first.sequence)))
}

/// One of the bases that consist of `version`.
pub(crate) fn of_version(tables: &Connection, version: VersionId) -> rusqlite::Result<Option<Base>> {
    TABLES.first(tables, "SELECT * FROM patch_bases WHERE version_id = ?1 LIMIT 1", [sql(version)])
}

/// The base that is trimmed next, if that is due by `time`.
pub(crate) fn next_due(tables: &Connection, time: ClusterTime) -> rusqlite::Result<Option<Base>> {
    row::first(tables, "SELECT * FROM patch_bases WHERE due_millis <= ?1 ORDER BY due_millis LIMIT 1", [sql(time)])
}

/// The bases that are trimmed after `time`.
pub(super) fn due_after(tables: &Connection, time: ClusterTime) -> rusqlite::Result<Vec<Base>> {
    row::all(tables, "SELECT * FROM patch_bases WHERE due_millis > ?1", [sql(time)])
}

pub(crate) fn count_needed(tables: &Connection) -> rusqlite::Result<u64> {
    row::one(tables, "SELECT count(*) FROM patch_bases WHERE due_millis IS NULL", [])
}

/// A page of the bases whose patches a version needs, oldest first. Skips the chains that may begin no fold `now`.
pub(crate) fn needed(tables: &Connection, now: ClusterTime, page: Range<u64>) -> rusqlite::Result<Vec<Base>> {
    let query = "SELECT b.* FROM patch_bases b CROSS JOIN patch_chains USING (chain_id)
                 WHERE due_millis IS NULL AND retry_millis <= ?1 ORDER BY chain_id, sequence LIMIT ?3 - ?2 OFFSET ?2";
    row::all(tables, query, (sql(now), sql(page.start), sql(page.end)))
}
