//! Rows of replicas: one per generation of an attempt on a disk.
//!
//! Invariant: only [`insert_all`] and [`delete`] add and remove rows, and both update the range sums
//! ([`replica_range`]).

use std::collections::BTreeMap;

use common::ids::{AttemptId, Generation, NodeId, ReplicaId};
use common::lifecycle::Replica;
use raft_server::row::{self, NUMBER_MAX, TableRow, sql};
use rusqlite::{Connection, params};

use super::replica_range;
use crate::replica_sum::{ReplicaSum, range_of};

/// Which part of its chunk a replica holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// The whole chunk.
    Whole,
}

raft_server::coded_column!(Role { Whole = 1 });

raft_server::row! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub(crate) struct ReplicaRow in replicas {
        pub(crate) attempt: AttemptId,
        /// The number of the disk that holds it.
        pub(crate) disk: i64,
        pub(crate) generation: Generation,
        pub(crate) state: Replica,
        pub(crate) role: Role,
    }
}

impl ReplicaRow {
    pub(crate) const fn id(&self) -> ReplicaId {
        ReplicaId::new(self.attempt, self.generation)
    }
}

/// Inserts `rows`, and adds them to the sums of their ranges.
pub(super) fn insert_all(tables: &Connection, rows: &[ReplicaRow]) -> rusqlite::Result<()> {
    let mut added: BTreeMap<(i64, AttemptId), ReplicaSum> = BTreeMap::new();
    for row in rows {
        row.insert(tables)?;
        let sum = added.entry((row.disk, range_of(row.attempt))).or_default();
        *sum = *sum + ReplicaSum::of(row.id());
    }
    added
        .into_iter()
        .try_for_each(|((disk, first), sum)| replica_range::update_sum(tables, disk, first, |known| known + sum))
}

/// Whether a replica in `state` should remain on its disk.
pub(super) const fn stays(state: Replica) -> bool {
    match state {
        Replica::Writing | Replica::Stored | Replica::Suspect => true,
        Replica::Leaving | Replica::Tombstoned => false,
    }
}

/// Returns the replicas of `attempt`, in order of their disks and generations.
pub(crate) fn of_attempt(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<Vec<ReplicaRow>> {
    row::all(tables, "SELECT * FROM replicas WHERE attempt = ?1 ORDER BY disk, generation", [sql(attempt)])
}

/// Returns the row of `replica` on a disk of `node`.
pub(super) fn at_node(tables: &Connection, node: NodeId, replica: ReplicaId) -> rusqlite::Result<Option<ReplicaRow>> {
    if replica.generation().get().max(node.get()) > NUMBER_MAX {
        // The tables cannot hold such a large number, so no row can match. Passing the number from a node's report to
        // SQLite would cause an error that stops every member.
        return Ok(None);
    }
    let query = "SELECT * FROM replicas WHERE attempt = ?1 AND generation = ?2
                 AND disk IN (SELECT disk FROM disks WHERE node_id = ?3) ORDER BY disk LIMIT 1";
    row::first(tables, query, params![sql(replica.attempt()), sql(replica.generation()), sql(node)])
}

/// Returns the first attempts after `after` that have a replica on `disk` in any state.
pub(crate) fn attempts_on(
    tables: &Connection,
    disk: i64,
    after: Option<AttemptId>,
    limit: u32,
) -> rusqlite::Result<Vec<AttemptId>> {
    let query = "SELECT DISTINCT attempt FROM replicas WHERE disk = ?1 AND attempt > ?2 ORDER BY attempt LIMIT ?3";
    row::all(tables, query, params![disk, sql(after.unwrap_or(AttemptId::MIN)), limit])
}

/// Returns, in order, the first `limit` replicas on `disk` that are in one of `states`. The range starts after `after`
/// and includes `through`.
pub(crate) fn between(
    tables: &Connection,
    disk: i64,
    (after, through): (Option<ReplicaId>, Option<ReplicaId>),
    states: &[Replica],
    limit: u32,
) -> rusqlite::Result<Vec<ReplicaRow>> {
    let query = "SELECT * FROM replicas WHERE disk = ?1 AND (attempt, generation) > (?2, ?3)
                 AND (attempt, generation) <= (?4, ?5) AND state BETWEEN ?6 AND ?7
                 ORDER BY attempt, generation LIMIT ?8";
    let after = after.unwrap_or(ReplicaId::new(AttemptId::MIN, Generation::default()));
    let last = through.unwrap_or(ReplicaId::new(AttemptId::MAX, Generation::new(NUMBER_MAX)));
    let bounds = [after, last].map(|id| (sql(id.attempt()), sql(id.generation())));
    let [(after, older), (last, newest)] = bounds;
    let (first, to) = (states.first().copied(), states.last().copied());
    row::all(tables, query, params![disk, after, older, last, newest, sql(first), sql(to), limit])
}

/// Returns the first replicas on `disk` in any state.
pub(super) fn on_disk(tables: &Connection, disk: i64, limit: u32) -> rusqlite::Result<Vec<ReplicaRow>> {
    let query = "SELECT * FROM replicas WHERE disk = ?1 ORDER BY attempt, generation LIMIT ?2";
    row::all(tables, query, params![disk, limit])
}

/// Returns the first attempts after `after` that have a damaged replica.
pub(crate) fn attempts_damaged(
    tables: &Connection,
    after: Option<AttemptId>,
    limit: u32,
) -> rusqlite::Result<Vec<AttemptId>> {
    let query = "SELECT DISTINCT attempt FROM replicas WHERE state = 3 AND attempt > ?1 ORDER BY attempt LIMIT ?2";
    row::all(tables, query, params![sql(after.unwrap_or(AttemptId::MIN)), limit])
}

/// Returns the attempts that have a copy in progress.
pub(crate) fn attempts_being_written(tables: &Connection, limit: u32) -> rusqlite::Result<Vec<AttemptId>> {
    row::all(tables, "SELECT DISTINCT attempt FROM replicas WHERE state = 1 ORDER BY attempt LIMIT ?1", [limit])
}

pub(super) fn set_state(tables: &Connection, row: &ReplicaRow, state: Replica) -> rusqlite::Result<()> {
    let statement = "UPDATE replicas SET state = ?1 WHERE attempt = ?2 AND disk = ?3 AND generation = ?4";
    row::execute(tables, statement, params![sql(state), sql(row.attempt), row.disk, sql(row.generation)])
}

/// Deletes the row of a dropped replica, together with its drop order.
pub(super) fn delete(tables: &Connection, row: &ReplicaRow) -> rusqlite::Result<()> {
    let key = params![sql(row.attempt), row.disk, sql(row.generation)];
    let statement = "DELETE FROM replicas WHERE attempt = ?1 AND disk = ?2 AND generation = ?3";
    row::execute(tables, statement, key)?;
    replica_range::update_sum(tables, row.disk, range_of(row.attempt), |known| known - ReplicaSum::of(row.id()))?;
    row::execute(tables, "DELETE FROM drops WHERE attempt = ?1 AND disk = ?2 AND generation = ?3", key)
}
