//! Rows of versions: the outcome that the names group decided for each, and the progress of its release.
//!
//! Invariant: a version's state in the cluster never runs ahead of its state in the names log
//! ([`common::lifecycle::Version::next_in_cluster`]). If the two logs contradict each other, the contradiction is
//! counted, but no state changes and nothing is freed.

use std::collections::BTreeSet;

use common::ids::{ClusterUploadSeq, Digest, VersionId};
use common::lifecycle::{ClusterMove, IllegalMove, Upload, Version, VersionEvent};
use common::time::{ClusterTime, WallTime};
use raft_server::row::{self, FromRow, sql};
use rusqlite::{Connection, params};

use super::chunk::Layout;
use super::upload;

raft_server::row! {
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub(crate) struct VersionRow in versions {
        pub(crate) version: VersionId,
        /// The cluster's sequence number of the upload that created this version.
        pub(crate) number: ClusterUploadSeq,
        pub(crate) state: Version,
        /// Bytes of content.
        pub(crate) size: u64,
        /// BLAKE3 of the content.
        pub(crate) digest: Digest,
        /// Length of every chunk but the last.
        pub(crate) chunk_bytes: u64,
        pub(crate) chunk_count: u32,
        /// Wall clock of the leader that sealed it.
        pub(crate) modified: WallTime = modified_wall_millis,
        /// Why it was refused; empty if it was not.
        pub(crate) refused_code: String,
        /// One sentence about the refusal.
        pub(crate) refused_message: String,
        /// Whether it was refused or released and has chunks that are not marked yet.
        pub(crate) marking: bool,
        /// The index of the first chunk that is not marked yet.
        pub(crate) marked_to: u32,
        /// The replication factor.
        pub(crate) copies: u32,
        /// The layout of the chunks written for it.
        pub(crate) layout: Layout,
    }
}

impl VersionRow {
    /// Whether it was refused, and none of its chunks is marked yet.
    pub(crate) fn is_refused_but_whole(&self) -> bool {
        self.state == Version::Refused && self.marking && self.marked_to == 0
    }

    /// Whether it has this size and digest.
    pub(crate) fn matches_content(&self, size: u64, digest: &[u8]) -> bool {
        self.size == size && self.digest.bytes().as_slice() == digest
    }
}

pub(crate) fn find(tables: &Connection, version: VersionId) -> rusqlite::Result<Option<VersionRow>> {
    row::first(tables, "SELECT * FROM versions WHERE version = ?1", [sql(version)])
}

/// Whether `version` still holds its chunks: it is sealed, published or trashed.
pub(super) fn holds_chunks(tables: &Connection, version: VersionId) -> rusqlite::Result<bool> {
    let state = row::first(tables, "SELECT state FROM versions WHERE version = ?1", [sql(version)])?;
    Ok(state.is_some_and(Version::holds_chunks))
}

/// The `count` versions below `before` that have a full chunk, and whose sizes are nearest to `size`. Scans the table.
pub(crate) fn nearest_in_size(
    tables: &Connection,
    before: VersionId,
    size: u64,
    count: usize,
) -> rusqlite::Result<Vec<VersionId>> {
    let query = "SELECT version, size FROM versions WHERE version < ?1 AND size >= chunk_bytes AND state IN (1, 2, 4)";
    let mut nearest = BTreeSet::new();
    for found in tables.prepare_cached(query)?.query_map([sql(before)], <(VersionId, u64)>::from_row)? {
        let (version, other) = found?;
        nearest.insert((other.abs_diff(size), version));
        if nearest.len() > count {
            nearest.pop_last();
        }
    }
    Ok(nearest.into_iter().map(|(_, version)| version).collect())
}

/// Returns sealed versions whose outcome is not recorded yet, in order.
pub(crate) fn undecided(tables: &Connection, limit: u32) -> rusqlite::Result<Vec<VersionRow>> {
    row::all(tables, "SELECT * FROM versions WHERE state = 1 ORDER BY version LIMIT ?1", [limit])
}

/// Returns, in order, the versions whose outcome is recorded here but may not have been acknowledged to the names group
/// yet.
pub(crate) fn outcomes_unreported(tables: &Connection, limit: u32) -> rusqlite::Result<Vec<VersionId>> {
    row::all(tables, "SELECT version FROM outcomes_unreported ORDER BY version LIMIT ?1", [limit])
}

/// Returns refused or released versions whose chunks are not all marked yet, in order.
pub(crate) fn to_mark(tables: &Connection, limit: u32) -> rusqlite::Result<Vec<VersionId>> {
    row::all(tables, "SELECT version FROM versions WHERE marking = 1 ORDER BY version LIMIT ?1", [limit])
}

/// Applies a decision of the names group to the version's row. Returns `None` if there is no row.
pub(super) fn apply_event(
    tables: &Connection,
    version: VersionId,
    event: VersionEvent,
) -> rusqlite::Result<Option<Result<ClusterMove, IllegalMove>>> {
    let Some(row) = find(tables, version)? else {
        return Ok(None);
    };
    let moved = row.state.next_in_cluster(event);
    if let Ok(ClusterMove::To(next)) = moved {
        let statement = "UPDATE versions SET state = ?1, marking = ?2 WHERE version = ?3";
        row::execute(tables, statement, params![sql(next), !next.holds_chunks(), sql(version)])?;
    }
    Ok(Some(moved))
}

/// Moves `version` to the state `Gone` once marking is complete and its manifest is empty. Returns 1 if the state
/// changed, otherwise 0.
pub(super) fn end_if_empty(tables: &Connection, version: VersionId, now: ClusterTime) -> rusqlite::Result<u32> {
    let row = find(tables, version)?.filter(|row| !row.marking);
    let Some(Ok(ClusterMove::To(next))) = row.map(|row| row.state.next_in_cluster(VersionEvent::Reclaim)) else {
        return Ok(0);
    };
    let end = "UPDATE versions SET state = ?1 WHERE version = ?2
               AND NOT EXISTS (SELECT 1 FROM manifest WHERE version = ?2) RETURNING number";
    let Some(number) = row::first(tables, end, params![sql(next), sql(version)])? else {
        return Ok(0);
    };
    upload::set_state(tables, number, Upload::Sealed, Some(now))?;
    Ok(1)
}
