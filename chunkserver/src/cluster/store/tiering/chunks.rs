//! Rows of the chunks that are in a tier or should be, each with the work that it needs next.

use common::ids::AttemptId;
use common::time::ClusterTime;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use super::objects;
use crate::cluster::store::chunk::ChunkRow;
use crate::cluster::store::upgrade;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Task {
    #[default]
    None,
    /// The chunk needs an intact record (a copy inside an S3 object) in the tier that its policy names.
    Upload,
    /// The chunk's replicas will be dropped at `move_at`.
    Move,
    /// The chunk was moved to a tier, but needs replicas on disks again.
    Recall,
    /// The chunk's record will be forgotten once the chunk has enough replicas.
    Release,
}

raft_server::coded_column!(Task { None = 0, Upload = 1, Move = 2, Recall = 3, Release = 4 });

raft_server::row! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub(crate) struct TierChunk in tier_chunks {
        pub(crate) attempt: AttemptId,
        pub(crate) length: u64,
        /// The tier that the chunk's policy names, or 0 for none.
        pub(crate) wanted: u64,
        /// When the chunk's replicas are due to be dropped; `None` if its policy keeps them.
        pub(crate) move_at: Option<ClusterTime> = move_millis,
        /// The tier that holds the chunk's record. This field and the next two are 0 if the chunk has no record.
        pub(crate) tier: u64,
        pub(crate) object: u64,
        pub(crate) position: u64,
        /// Whether the last verification found its record missing or damaged.
        pub(crate) damaged: bool,
        /// Whether the chunk was moved to the tier, and therefore needs no replicas.
        pub(crate) moved: bool,
        /// Derived from the other fields by [`set`].
        pub(crate) task: Task,
    }
}

impl TierChunk {
    /// The state of a chunk without a row.
    pub(in crate::cluster::store) fn untiered(chunk: &ChunkRow) -> Self {
        Self { attempt: chunk.attempt, length: chunk.length, ..Self::default() }
    }

    const fn next_task(&self) -> Task {
        match (self.wanted, self.moved, self.move_at) {
            (0, true, _) => Task::Recall,
            (0, false, _) => Task::Release,
            _ if self.tier != self.wanted || self.damaged => Task::Upload,
            (_, true, None) => Task::Recall,
            (_, false, Some(_)) => Task::Move,
            _ => Task::None,
        }
    }
}

pub(crate) fn find(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<Option<TierChunk>> {
    if upgrade::is_below(tables, upgrade::TIERS)? {
        return Ok(None);
    }
    row::first(tables, "SELECT * FROM tier_chunks WHERE attempt = ?1", [sql(attempt)])
}

/// Like [`find`], but only for a chunk that has a record in a tier.
pub(crate) fn find_with_record(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<Option<TierChunk>> {
    Ok(find(tables, attempt)?.filter(|chunk| chunk.object != 0))
}

/// The chunks that refer to `object`, in order of position.
pub(crate) fn in_object(tables: &Connection, object: u64) -> rusqlite::Result<Vec<TierChunk>> {
    row::all(tables, "SELECT * FROM tier_chunks WHERE object = ?1 ORDER BY position", [sql(object)])
}

/// The first chunks after `after` that need `task`, and whose policy names the tier `wanted`.
pub(crate) fn with_task(
    tables: &Connection,
    (task, wanted): (Task, u64),
    after: AttemptId,
    limit: u32,
) -> rusqlite::Result<Vec<TierChunk>> {
    let query = "SELECT * FROM tier_chunks WHERE task != 0 AND task = ?1 AND wanted = ?2 AND attempt > ?3
                 ORDER BY attempt LIMIT ?4";
    row::all(tables, query, (sql(task), sql(wanted), sql(after), limit))
}

/// The chunks that wait for their move to `tier`, the earliest first.
pub(crate) fn pending_moves(tables: &Connection, tier: u64, limit: u32) -> rusqlite::Result<Vec<TierChunk>> {
    let query = "SELECT * FROM tier_chunks WHERE task = 2 AND wanted = ?1 ORDER BY move_millis LIMIT ?2";
    row::all(tables, query, (sql(tier), limit))
}

/// Replaces the chunk's row. A chunk that neither has nor needs a record gets no row.
pub(in crate::cluster::store) fn set(tables: &Connection, chunk: TierChunk) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM tier_chunks WHERE attempt = ?1", [sql(chunk.attempt)])?;
    if chunk.wanted == 0 && chunk.object == 0 {
        return Ok(());
    }
    TierChunk { task: chunk.next_task(), ..chunk }.insert(tables)
}

/// Gives a rebuilt chunk its record at `position` in the object `number`, if that object is stored. The chunk stays in
/// the object's tier until its policy has been fetched.
pub(in crate::cluster::store) fn adopt(
    tables: &Connection,
    chunk: &ChunkRow,
    number: u64,
    position: u64,
) -> rusqlite::Result<()> {
    let Some(object) = objects::find_stored(tables, number)? else { return Ok(()) };
    objects::set(tables, objects::ObjectRow { chunks: object.chunks + 1, ..object })?;
    set(
        tables,
        TierChunk { wanted: object.tier, tier: object.tier, object: number, position, ..TierChunk::untiered(chunk) },
    )
}

/// Deletes the chunk's row, and with it the reference to its object.
pub(in crate::cluster::store) fn forget(
    tables: &Connection,
    attempt: AttemptId,
    now: ClusterTime,
) -> rusqlite::Result<()> {
    let Some(chunk) = find(tables, attempt)? else { return Ok(()) };
    objects::release_reference(tables, chunk.object, now)?;
    set(tables, TierChunk { wanted: 0, object: 0, ..chunk })
}
