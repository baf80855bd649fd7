//! Rows of the versions that wait for a copy, a verification or a release.

use common::ids::{UploadId, VersionId};
use common::time::ClusterTime;
use consensus::level_of_tables;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::condition;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::REPLICATION);

/// How many large files a cluster copies at once. As many additional slots are reserved for held uploads, whose
/// publication waits for a copy (see `held.rs`). Held uploads therefore never queue behind background copies.
pub(crate) const SLOTS_MIN: u32 = 32;
/// The slots for small files. Each copy takes several round trips between the sites, whatever its size.
const SLOTS_MAX: u32 = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskKind {
    Copy,
    /// A surplus location waits for a silent cluster, or for the end of a recovery.
    Release,
    /// Only retired clusters stored the version.
    Lost,
    /// A surplus location waits until the other locations have been read.
    Verify,
    /// A copy that replaces an intact one, for a bucket's place or for rebalancing.
    Move,
    /// A location outside its bucket's place waits until its cluster has said whether it was moved to a tier.
    Survey,
}
raft_server::coded_column!(TaskKind { Copy = 1, Release = 2, Lost = 3, Verify = 4, Move = 5, Survey = 6 });

impl TaskKind {
    pub(crate) const fn lacks_copy(self) -> bool {
        matches!(self, Self::Copy | Self::Lost)
    }
}

/// A position among the tasks of one kind, which are ordered by age.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    pub(crate) since: ClusterTime,
    pub(crate) version: VersionId,
}

raft_server::row! {
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub(crate) struct Task in backlog {
        pub(crate) version: VersionId = version_id,
        pub(crate) need: TaskKind,
        /// [`ClusterNumber::NONE`] if the task has no source cluster. The same applies to `target`.
        pub(crate) source: ClusterNumber,
        pub(crate) target: ClusterNumber,
        /// Whether a draining cluster stores the version.
        pub(crate) draining: bool,
        /// Whether a publication waits for the copy.
        pub(crate) held: bool,
        pub(crate) size_bytes: u64,
        pub(crate) since: ClusterTime = since_millis,
        /// The earliest time for the next attempt.
        pub(crate) due: ClusterTime = due_millis,
        pub(crate) failures: u32,
        /// The upload of the copy in progress. No other upload can add a location.
        pub(crate) upload: Option<UploadId> = upload_id,
    }
}

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Total in backlog_totals {
        pub(crate) need: TaskKind,
        pub(crate) source: ClusterNumber,
        pub(crate) target: ClusterNumber,
        pub(crate) files: u64,
        pub(crate) bytes: u64,
        /// How many of the files are in a draining cluster.
        pub(crate) draining: u64,
    }
}

pub(crate) fn find(tables: &Connection, version: VersionId) -> rusqlite::Result<Option<Task>> {
    row::first(tables, "SELECT * FROM backlog WHERE version_id = ?1", [sql(version)])
}

pub(crate) fn by_upload(tables: &Connection, target: ClusterNumber, id: UploadId) -> rusqlite::Result<Option<Task>> {
    TABLES.first(tables, "SELECT * FROM backlog WHERE target = ?1 AND upload_id = ?2", (sql(target), sql(id)))
}

pub(crate) fn set(tables: &Connection, task: Task) -> rusqlite::Result<()> {
    remove(tables, task.version)?;
    task.insert(tables)
}

/// Removes the task of `version`. If a copy is in progress, the copy's publication will be refused.
pub(crate) fn remove(tables: &Connection, version: VersionId) -> rusqlite::Result<()> {
    TABLES.execute(tables, "DELETE FROM backlog WHERE version_id = ?1", [sql(version)])
}

/// The copies that `target` is making.
pub(crate) fn running(tables: &Connection, target: ClusterNumber) -> rusqlite::Result<Vec<Task>> {
    let query = "SELECT * FROM backlog WHERE target = ?1 AND upload_id IS NOT NULL ORDER BY upload_id LIMIT ?2";
    row::all(tables, query, (sql(target), 2 * SLOTS_MAX))
}

/// The value of `LeaseCopies::slots` that every member can apply.
pub(crate) fn slots(tables: &Connection) -> rusqlite::Result<u32> {
    Ok(if level_of_tables(tables)? >= levels::SITES { SLOTS_MAX } else { 0 })
}

/// The part of `slots` that tasks of the kind `need` may fill. Moves leave some slots free for missing copies.
pub(crate) fn slots_for(need: TaskKind, slots: usize) -> usize {
    if need == TaskKind::Move { slots * 3 / 4 } else { slots }
}

/// The copies that `target` may begin now, if it has that many `slots`. Moves come last.
pub(crate) fn due(
    tables: &Connection,
    target: ClusterNumber,
    slots: u32,
    now: ClusterTime,
) -> rusqlite::Result<Vec<Task>> {
    let slots = slots.clamp(SLOTS_MIN, SLOTS_MAX) as usize;
    let clusters = condition::all(tables)?;
    if !clusters.iter().any(|one| one.number == target && one.accepts_copies()) {
        return Ok(Vec::new());
    }
    let query = "SELECT * FROM backlog WHERE target = ?1 AND source = ?2 AND held = ?3 AND due_millis <= ?4
                 AND need = ?6 AND upload_id IS NULL ORDER BY due_millis, version_id LIMIT ?5";
    let (running, mut chosen) = (running(tables, target)?.len(), Vec::new());
    for (need, held, slots) in
        [(TaskKind::Copy, true, 2 * slots), (TaskKind::Copy, false, slots), (TaskKind::Move, false, slots)]
    {
        let free = slots_for(need, slots).saturating_sub(running + chosen.len());
        let mut waiting: Vec<Task> = Vec::new();
        for source in clusters.iter().filter(|one| one.reports) {
            waiting.append(&mut row::all(
                tables,
                query,
                (sql(target), sql(source.number), held, sql(now), free as u32, sql(need)),
            )?);
        }
        waiting.sort_by_key(|task| (task.due, task.version));
        chosen.extend(waiting.into_iter().take(free));
    }
    Ok(chosen)
}

pub(crate) fn page(tables: &Connection, after: VersionId, limit: u32) -> rusqlite::Result<Vec<Task>> {
    row::all(tables, "SELECT * FROM backlog WHERE version_id > ?1 ORDER BY version_id LIMIT ?2", (sql(after), limit))
}

/// The tasks of the kind `need` at and after `first`.
pub(crate) fn of_kind(tables: &Connection, need: TaskKind, first: Position, limit: u32) -> rusqlite::Result<Vec<Task>> {
    let query = "SELECT * FROM backlog WHERE need = ?1 AND (since_millis, version_id) >= (?2, ?3)
                 ORDER BY since_millis, version_id LIMIT ?4";
    row::all(tables, query, (sql(need), sql(first.since), sql(first.version), limit))
}

pub(crate) fn totals(tables: &Connection) -> rusqlite::Result<Vec<Total>> {
    row::all(tables, "SELECT * FROM backlog_totals WHERE files != 0", [])
}

/// When the oldest pending copy was queued.
pub(crate) fn oldest(tables: &Connection) -> rusqlite::Result<Option<ClusterTime>> {
    row::first(
        tables,
        "SELECT since_millis FROM backlog WHERE need = ?1 ORDER BY since_millis LIMIT 1",
        [sql(TaskKind::Copy)],
    )
}

/// The pending copies that have waited longest.
pub(crate) fn oldest_copies(tables: &Connection, limit: u32) -> rusqlite::Result<Vec<Task>> {
    row::all(
        tables,
        "SELECT * FROM backlog WHERE need = ?1 ORDER BY since_millis LIMIT ?2",
        (sql(TaskKind::Copy), limit),
    )
}
