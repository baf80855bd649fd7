//! Rows of the chains of patches.

use std::ops::Range;

use common::ids::BucketId;
use common::time::ClusterTime;
use proto::names::v1::PatchStatus;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::model::counter;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

pub(super) const TABLES: AddedAt = AddedAt(old_levels::SAFEGUARDS);

/// The space that a row of a patch or a member counts, without content. It bounds the rows that a read examines.
pub(crate) const ROW_BYTES: u64 = 512;
/// The limit on [`Chain::pending_bytes`]. A fold is due at half of it.
pub(crate) const PENDING_BYTES_MAX: u64 = if cfg!(test) { 1 << 20 } else { 16 << 20 };

/// The content of a file after one patch of a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) chain: u64,
    pub(crate) sequence: u64,
}

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Chain in patch_chains {
        pub(crate) id: u64 = chain_id,
        pub(crate) bucket: BucketId = bucket_id,
        /// The sequence of the latest patch.
        pub(crate) head: u64,
        /// The path of the latest patch.
        pub(crate) path: String,
        /// The content of every sequence from this one on has been at `path`.
        pub(crate) path_since: u64,
        /// No patch after this sequence has been trimmed.
        pub(crate) complete_since: u64,
        /// The space of the patches after the latest base.
        pub(crate) pending_bytes: u64,
        /// The time from which the head waits for its fold: 0 if the fold is due, and `None` if it needs none.
        pub(crate) idle_since: Option<ClusterTime> = idle_millis,
        /// The number of folds that have failed in a row.
        pub(crate) failures: u32,
        /// No fold begins before this time.
        pub(crate) retry_at: ClusterTime = retry_millis,
    }
}

impl Chain {
    pub(crate) const fn position(&self) -> Position {
        Position { chain: self.id, sequence: self.head }
    }

    /// Whether the file has so many patches that its fold cannot wait.
    pub(crate) const fn is_due(&self) -> bool {
        self.pending_bytes >= PENDING_BYTES_MAX / 2
    }

    /// Ends the wait for a fold, until the next patch.
    pub(crate) fn postpone(self, tables: &Connection) -> rusqlite::Result<()> {
        Self { idle_since: None, failures: 0, ..self }.store(tables)
    }

    pub(crate) fn set_pending(&mut self, bytes: u64, now: ClusterTime) {
        self.pending_bytes = bytes;
        self.idle_since = match bytes {
            0 => None,
            _ if self.is_due() => Some(ClusterTime::default()),
            _ => Some(now),
        };
    }

    pub(crate) fn store(&self, tables: &Connection) -> rusqlite::Result<()> {
        remove(tables, self.id)?;
        self.insert(tables)
    }
}

/// Returns a chain that another row refers to.
pub(crate) fn referenced(tables: &Connection, id: u64) -> rusqlite::Result<Chain> {
    by_id(tables, id)?.ok_or_else(|| row::unreadable(format!("the chain {id} of a patch has no row")))
}

pub(crate) fn by_id(tables: &Connection, id: u64) -> rusqlite::Result<Option<Chain>> {
    row::first(tables, "SELECT * FROM patch_chains WHERE chain_id = ?1", [sql(id)])
}

pub(super) fn remove(tables: &Connection, id: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM patch_chains WHERE chain_id = ?1", [sql(id)])
}

/// The number of chains whose heads have waited for a fold `since` that time.
pub(crate) fn count_idle(tables: &Connection, since: ClusterTime) -> rusqlite::Result<u64> {
    row::one(tables, "SELECT count(*) FROM patch_chains WHERE idle_millis <= ?1", [sql(since)])
}

/// A page of the chains whose heads have waited for a fold `since` that time, and may begin one `now`.
pub(crate) fn idle(
    tables: &Connection,
    since: ClusterTime,
    now: ClusterTime,
    page: Range<u64>,
) -> rusqlite::Result<Vec<Chain>> {
    let query = "SELECT * FROM patch_chains WHERE idle_millis <= ?1 AND retry_millis <= ?2
                 ORDER BY idle_millis LIMIT ?4 - ?3 OFFSET ?3";
    row::all(tables, query, (sql(since), sql(now), sql(page.start), sql(page.end)))
}

/// Whether the patches take so much of `bytes_max` that all of them should be folded and trimmed.
pub(crate) fn is_space_short(tables: &Connection, bytes_max: u64) -> rusqlite::Result<bool> {
    Ok(counter::PATCH_BYTES.get(tables)? > bytes_max / 2)
}

/// The status lacks the configured limit.
pub(crate) fn status(tables: &Connection) -> rusqlite::Result<PatchStatus> {
    let files = row::one(tables, "SELECT count(*) FROM patch_chains WHERE idle_millis >= 0", [])?;
    let failing_files = row::one(tables, "SELECT count(*) FROM patch_chains WHERE failures > 0", [])?;
    Ok(PatchStatus { files, failing_files, bytes: counter::PATCH_BYTES.get(tables)?, bytes_max: 0 })
}
