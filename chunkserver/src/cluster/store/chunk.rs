//! Rows of chunks: one for each attempt that is listed in a seal, and one for each fragment (`stripe.rs`).

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{AttemptId, Digest, VersionId};
use common::lifecycle::{Chunk, Replica, ReplicaEvent};
use common::time::ClusterTime;
use proto::erasure::Fragment;
use raft_server::row::{self, amount, sql};
use rusqlite::{Connection, params};

use super::replica::{self, ReplicaRow};
use super::{counter, disk};

/// How a chunk's bytes are distributed over its replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Layout {
    /// Each replica is a full copy.
    Copies,
}

raft_server::coded_column!(Layout { Copies = 1 });

raft_server::row! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub(crate) struct ChunkRow in chunks {
        /// The attempt that stored it.
        pub(crate) attempt: AttemptId,
        /// The version that it was written for.
        pub(crate) version: VersionId,
        pub(crate) index: u32 = idx,
        /// The length in bytes.
        pub(crate) length: u64,
        /// Its digest, which depends on `index`.
        pub(crate) digest: Digest,
        pub(crate) layout: Layout,
        /// The replication factor: the maximum over the versions that hold the chunk, or 0 (`needs_replicas`).
        pub(crate) copies: u32,
        /// The number of replicas in state `Stored`, whether or not their disks are available.
        pub(crate) stored: u32,
        pub(crate) state: Chunk,
        /// For a marked chunk, when it will be doomed or spared. For a doomed chunk, when its copies may be dropped.
        pub(crate) deadline: ClusterTime = deadline_millis,
    }
}

impl ChunkRow {
    /// Whether the chunk has no intact replica and belongs to no file, for example because its file was repaired from
    /// another cluster. Such a chunk needs neither repair nor an operator.
    pub(crate) fn is_obsolete_damage(&self) -> bool {
        self.state == Chunk::Marked && self.stored == 0
    }

    /// False for a chunk that is coded or was moved to a tier, and for a fragment that was never stored.
    pub(crate) const fn needs_replicas(&self) -> bool {
        self.copies > 0
    }

    pub(super) const fn is_under_replicated(&self) -> bool {
        self.stored < self.copies
    }
}

/// Returns the chunk that `attempt` stored.
pub(crate) fn find(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<Option<ChunkRow>> {
    row::first(tables, "SELECT * FROM chunks WHERE attempt = ?1", [sql(attempt)])
}

/// For each of `attempts` that has a chunk row, returns the version that the chunk was written for. Attempts with
/// nearby ids are read in a single range scan.
pub(crate) fn versions_of(
    tables: &Connection,
    attempts: &BTreeSet<AttemptId>,
) -> rusqlite::Result<BTreeMap<AttemptId, VersionId>> {
    let (Some(first), Some(last)) = (attempts.first(), attempts.last()) else {
        return Ok(BTreeMap::new());
    };
    // A cluster has few nodes, so each node holds a large share of all chunks. A range scan for one node's `attempts`
    // is therefore expected to be efficient.
    let rows_max = attempts.len().saturating_mul(8);
    let query = "SELECT attempt, version FROM chunks WHERE attempt BETWEEN ?1 AND ?2 ORDER BY attempt LIMIT ?3";
    let limit = i64::try_from(rows_max).unwrap_or(i64::MAX);
    let rows: Vec<(AttemptId, VersionId)> = row::all(tables, query, params![sql(*first), sql(*last), limit])?;
    let passed = rows.last().filter(|_| rows.len() >= rows_max).map(|(attempt, _)| *attempt);
    let mut found: BTreeMap<AttemptId, VersionId> =
        rows.into_iter().filter(|(attempt, _)| attempts.contains(attempt)).collect();
    for attempt in attempts.iter().filter(|attempt| passed.is_some_and(|passed| **attempt > passed)) {
        if let Some(chunk) = find(tables, *attempt)? {
            found.insert(*attempt, chunk.version);
        }
    }
    Ok(found)
}

/// Returns marked chunks whose deadline has passed at `now`, earliest first.
pub(crate) fn marked_past_deadline(
    tables: &Connection,
    now: ClusterTime,
    limit: u32,
) -> rusqlite::Result<Vec<AttemptId>> {
    let query = "SELECT attempt FROM chunks WHERE state = 2 AND deadline_millis <= ?1
                 ORDER BY deadline_millis, attempt LIMIT ?2";
    row::all(tables, query, params![sql(now), limit])
}

/// Returns the first chunks after `after`, in any state.
pub(crate) fn page(tables: &Connection, after: Option<AttemptId>, limit: u32) -> rusqlite::Result<Vec<AttemptId>> {
    let query = "SELECT attempt FROM chunks WHERE attempt > ?1 ORDER BY attempt LIMIT ?2";
    row::all(tables, query, params![sql(after.unwrap_or(AttemptId::MIN)), limit])
}

/// Returns the first chunks after `after` that have fewer stored replicas than their replication factor.
pub(crate) fn under_replicated(
    tables: &Connection,
    after: Option<AttemptId>,
    limit: u32,
) -> rusqlite::Result<Vec<AttemptId>> {
    let query = "SELECT attempt FROM chunks WHERE stored < copies AND attempt > ?1 ORDER BY attempt LIMIT ?2";
    row::all(tables, query, params![sql(after.unwrap_or(AttemptId::MIN)), limit])
}

/// Counts the chunks with too few stored replicas. Chunks that satisfy `is_obsolete_damage` are not counted. To bound
/// the cost, only the first 100 chunks are checked for that condition.
pub(crate) fn count_under_replicated(tables: &Connection) -> rusqlite::Result<u64> {
    let query = "SELECT * FROM chunks WHERE stored < copies AND attempt > ?1 ORDER BY attempt LIMIT ?2";
    let count = counter::SHORT_CHUNKS.get(tables)?;
    let first: Vec<ChunkRow> = row::all(tables, query, params![sql(AttemptId::MIN), if count == 0 { 0 } else { 100 }])?;
    Ok(count.saturating_sub(first.iter().filter(|chunk| chunk.is_obsolete_damage()).count() as u64))
}

/// Returns the first chunks after `after` that have more stored replicas than their replication factor.
pub(crate) fn over_replicated(
    tables: &Connection,
    after: Option<AttemptId>,
    limit: u32,
) -> rusqlite::Result<Vec<AttemptId>> {
    let query = "SELECT attempt FROM chunks WHERE stored > copies AND attempt > ?1 ORDER BY attempt LIMIT ?2";
    row::all(tables, query, params![sql(after.unwrap_or(AttemptId::MIN)), limit])
}

/// Returns the next live or marked chunks after `after`, each with its recorded and its actual number of stored
/// replicas.
pub(crate) fn recount_replicas(
    tables: &Connection,
    after: AttemptId,
    limit: u32,
) -> rusqlite::Result<Vec<(AttemptId, u32, u32)>> {
    let query = "SELECT attempt, stored, (SELECT count(*) FROM replicas r WHERE r.attempt = c.attempt AND r.state = 2)
                 FROM chunks c WHERE attempt > ?1 AND state < 3 ORDER BY attempt LIMIT ?2";
    row::all(tables, query, params![sql(after), limit])
}

/// Counts the live chunks with a replication factor of 1, after `after` and up to `last`. Fragments do not count.
pub(crate) fn count_unreplicated(tables: &Connection, after: AttemptId, last: AttemptId) -> rusqlite::Result<u64> {
    let query = "SELECT attempt FROM chunks WHERE attempt > ?1 AND attempt <= ?2 AND copies = 1 AND state = 1";
    let attempts: Vec<AttemptId> = row::all(tables, query, [sql(after), sql(last)])?;
    Ok(attempts.into_iter().filter(|attempt| Fragment::from_id(*attempt).is_none()).count() as u64)
}

/// Applies `event` to a replica, and updates the counters of its chunk and its disk. Returns the new state, or `None`
/// if the event does not apply.
pub(super) fn transition_replica(
    tables: &Connection,
    row: &ReplicaRow,
    event: ReplicaEvent,
) -> rusqlite::Result<Option<Replica>> {
    let Ok(next) = row.state.next(event) else {
        return Ok(None);
    };
    replica::set_state(tables, row, next)?;
    let stored = i32::from(next.counts()) - i32::from(row.state.counts());
    let staying = i64::from(replica::stays(next)) - i64::from(replica::stays(row.state));
    if let Some(chunk) = find(tables, row.attempt)?.filter(|_| (stored, staying) != (0, 0)) {
        disk::adjust_counters(tables, row.disk, staying, staying * amount(chunk.length)?)?;
        adjust_stored_count(tables, &chunk, stored)?;
    }
    Ok(Some(next))
}

/// Adds `change`, which may be negative, to the chunk's count of stored replicas.
pub(super) fn adjust_stored_count(tables: &Connection, chunk: &ChunkRow, change: i32) -> rusqlite::Result<()> {
    let stored = chunk.stored.saturating_add_signed(change);
    row::execute(tables, "UPDATE chunks SET stored = ?1 WHERE attempt = ?2", params![stored, sql(chunk.attempt)])?;
    if chunk.state.may_be_named() {
        if change > 0 && !chunk.needs_replicas() && Fragment::from_id(chunk.attempt).is_some() {
            // From now on, repair maintains the fragment.
            return set_copies(tables, &ChunkRow { stored, ..*chunk }, 1);
        }
        let is_short = i64::from(stored < chunk.copies);
        counter::SHORT_CHUNKS.add(tables, is_short - i64::from(chunk.is_under_replicated()))?;
    }
    Ok(())
}

/// Sets the replication factor of a live or marked chunk.
pub(super) fn set_copies(tables: &Connection, chunk: &ChunkRow, copies: u32) -> rusqlite::Result<()> {
    let statement = "UPDATE chunks SET copies = ?1 WHERE attempt = ?2";
    row::execute(tables, statement, params![copies, sql(chunk.attempt)])?;
    let is_short = i64::from(ChunkRow { copies, ..*chunk }.is_under_replicated());
    counter::SHORT_CHUNKS.add(tables, is_short - i64::from(chunk.is_under_replicated()))?;
    Ok(())
}

pub(super) fn set_state(
    tables: &Connection,
    attempt: AttemptId,
    state: Chunk,
    deadline: ClusterTime,
) -> rusqlite::Result<()> {
    let statement = "UPDATE chunks SET state = ?1, deadline_millis = ?2 WHERE attempt = ?3";
    row::execute(tables, statement, params![sql(state), sql(deadline), sql(attempt)])
}
