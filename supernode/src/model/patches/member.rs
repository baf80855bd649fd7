//! Rows of the versions whose content is a position in a chain.

use std::ops::Range;

use common::ids::{Digest, VersionId};
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use super::base::{self, Base};
use super::chain::{Chain, Position, TABLES};
use crate::model::versions::version::{self, Version};

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Member in patched_versions {
        pub(crate) version: VersionId = version_id,
        pub(crate) chain: u64 = chain_id,
        pub(crate) sequence: u64,
        pub(crate) size_bytes: u64,
        /// The digest with which the version was created.
        pub(crate) digest: Digest,
        pub(crate) lineage: u64,
        /// The version was superseded, and has no other row (`superseded.rs`).
        pub(crate) is_released: bool,
    }
}

impl Member {
    pub(crate) const fn position(self) -> Position {
        Position { chain: self.chain, sequence: self.sequence }
    }

    /// Inserts the row, and keeps the patches that it needs. Returns the member's base.
    pub(crate) fn add(self, tables: &Connection) -> rusqlite::Result<Base> {
        self.insert(tables)?;
        let base = base::below(tables, self.position())?;
        if base.sequence < self.sequence {
            base.set_due(tables, None)?;
        }
        Ok(base)
    }
}

pub(crate) fn by_id(tables: &Connection, version: VersionId) -> rusqlite::Result<Option<Member>> {
    TABLES.first(tables, "SELECT * FROM patched_versions WHERE version_id = ?1", [sql(version)])
}

pub(crate) fn of_version(tables: &Connection, row: &Version) -> rusqlite::Result<Option<Member>> {
    if row.extent_count() == 0 { Ok(None) } else { by_id(tables, row.id) }
}

/// One of the members at `position`, which may be released.
pub(crate) fn at(tables: &Connection, position: Position) -> rusqlite::Result<Option<Member>> {
    let query = "SELECT * FROM patched_versions WHERE chain_id = ?1 AND is_released IN (0, 1) AND sequence = ?2
                 ORDER BY is_released, version_id LIMIT 1";
    row::first(tables, query, (sql(position.chain), sql(position.sequence)))
}

/// Up to `limit` members that are not released, oldest first.
pub(crate) fn live(
    tables: &Connection,
    chain: u64,
    sequences: Range<u64>,
    limit: u32,
) -> rusqlite::Result<Vec<Member>> {
    let query =
        "SELECT * FROM patched_versions WHERE chain_id = ?1 AND is_released = 0 AND sequence >= ?2 AND sequence < ?3
                 ORDER BY sequence, version_id LIMIT ?4";
    row::all(tables, query, (sql(chain), sql(sequences.start), sql(sequences.end), limit))
}

/// The oldest version that needs the patches after `base`.
pub(crate) fn first_unfolded(tables: &Connection, base: Base) -> rusqlite::Result<Option<Member>> {
    Ok(live(tables, base.chain, base.sequence + 1..base.end(tables)?, 1)?.pop())
}

/// Whether every version with the latest content of `chain` is in the trash.
pub(crate) fn is_head_in_trash(tables: &Connection, chain: &Chain) -> rusqlite::Result<bool> {
    for member in live(tables, chain.id, chain.head..chain.head + 1, u32::MAX)? {
        if version::referenced(tables, member.version)?.trash_id == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The highest sequence below `end` of a member that is not released.
pub(super) fn last_live_sequence(tables: &Connection, chain: u64, end: u64) -> rusqlite::Result<Option<u64>> {
    let query = "SELECT max(sequence) FROM patched_versions WHERE chain_id = ?1 AND is_released = 0 AND sequence < ?2";
    row::one(tables, query, (sql(chain), sql(end)))
}

pub(super) fn mark_released(tables: &Connection, version: VersionId) -> rusqlite::Result<()> {
    row::execute(tables, "UPDATE patched_versions SET is_released = 1 WHERE version_id = ?1", [sql(version)])
}

pub(super) fn remove(tables: &Connection, version: VersionId) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM patched_versions WHERE version_id = ?1", [sql(version)])
}

pub(super) fn remove_range(tables: &Connection, chain: u64, sequences: Range<u64>) -> rusqlite::Result<()> {
    let statement = "DELETE FROM patched_versions WHERE chain_id = ?1 AND is_released IN (0, 1) AND sequence >= ?2 AND sequence < ?3";
    row::execute(tables, statement, (sql(chain), sql(sequences.start), sql(sequences.end)))
}
