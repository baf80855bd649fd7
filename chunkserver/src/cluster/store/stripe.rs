//! Rows of the chunks that have fragments or should (`stripe.sql`), each with the work that it needs next.
//! `apply/convert_chunks.rs` changes them.
//!
//! Each fragment has a row in `chunks` that no manifest lists. Its replication factor is 0 until it is first stored,
//! and then 1. Repair, drains, scrubbing and inventories therefore treat it like any chunk.
//!
//! Invariant (P6): a coded chunk has the replication factor 0, and its fragments are doomed only together with it.

use common::ids::{AttemptId, NodeId};
use common::time::ClusterTime;
use proto::erasure::{Code, chunk_of};
use raft_server::row::{self, Column, TableRow, sql, unreadable};
use rusqlite::Connection;
use rusqlite::types::ToSqlOutput;

use super::chunk::ChunkRow;
use super::replica::{self, ReplicaRow};
use super::topology::ClusterTopology;
use super::{counter, tiering, upgrade};
use crate::cluster::core::redundancy::Copy;
use crate::cluster::core::stripe::{StripeCopies, critical_nodes};

/// The list of `ConvertChunks` that a chunk waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Task {
    None,
    Begin,
    Finish,
    Revert,
    Release,
}

raft_server::coded_column!(Task { None = 0, Begin = 1, Finish = 2, Revert = 3, Release = 4 });

/// An optional code as a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StoredCode(pub(crate) Option<Code>);

impl Column for StoredCode {
    fn read(row: &rusqlite::Row<'_>, at: usize) -> rusqlite::Result<Self> {
        let number = u32::read(row, at)?;
        (number > 0).then(|| Code::new(number / 256, number % 256)).transpose().map(Self).map_err(unreadable)
    }

    fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(self.0.map_or(0, |code| 256 * code.data() + code.parity()).into())
    }
}

raft_server::row! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub(crate) struct StripeRow in stripes {
        pub(crate) attempt: AttemptId,
        pub(crate) length: u64,
        /// The code of the chunk's policy.
        pub(crate) wanted: StoredCode,
        /// When coding may begin. For a chunk that was moved to a tier, when its fragments may be released.
        pub(crate) due: ClusterTime = due_millis,
        /// The code of the chunk's fragments.
        pub(crate) code: StoredCode,
        /// The replication factor that the fragments have replaced; 0 unless the chunk is coded.
        pub(crate) replaced_copies: u32,
        /// Derived by [`set`].
        pub(crate) task: Task,
    }
}

impl StripeRow {
    /// The state of a chunk without a row.
    pub(super) fn replicated(chunk: &ChunkRow) -> Self {
        let (ChunkRow { attempt, length, .. }, none, due) = (*chunk, StoredCode(None), ClusterTime::default());
        Self { attempt, length, wanted: none, due, code: none, replaced_copies: 0, task: Task::None }
    }

    /// Whether the chunk relies on its fragments alone.
    pub(crate) const fn is_coded(&self) -> bool {
        self.replaced_copies > 0
    }

    pub(crate) fn fragment_ids(self) -> impl Iterator<Item = AttemptId> {
        self.code.0.into_iter().flat_map(move |code| code.fragments(self.attempt)).map(|fragment| fragment.id())
    }
}

pub(crate) fn find(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<Option<StripeRow>> {
    if upgrade::is_below(tables, upgrade::ERASURE)? {
        return Ok(None);
    }
    row::first(tables, "SELECT * FROM stripes WHERE attempt = ?1", [sql(attempt)])
}

/// Replaces the chunk's row. A chunk that neither has nor needs fragments gets no row.
pub(super) fn set(tables: &Connection, row: StripeRow) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM stripes WHERE attempt = ?1", [sql(row.attempt)])?;
    let is_in_tier = tiering::chunks::find(tables, row.attempt)?.is_some_and(|it| it.moved);
    let goal = row.wanted.0.filter(|_| !is_in_tier);
    let task = match (row.code.0, row.code.0 == goal, row.is_coded()) {
        (None, ..) if row.wanted.0.is_none() => return set_accepted(tables, row.attempt, false),
        (None, true, _) | (Some(_), true, true) => Task::None,
        (None, false, _) => Task::Begin,
        (Some(_), true, false) => Task::Finish,
        (Some(_), false, true) => Task::Revert,
        (Some(_), false, false) => Task::Release,
    };
    StripeRow { task, ..row }.insert(tables)
}

/// Whether an administrator has accepted that converting the chunk lowers its tolerance.
pub(super) fn is_accepted(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<bool> {
    tables.prepare_cached("SELECT 1 FROM accepted_conversions WHERE attempt = ?1")?.exists([sql(attempt)])
}

/// Call this before [`set`], which removes the acceptance of a chunk that gets no row.
pub(super) fn set_accepted(tables: &Connection, attempt: AttemptId, is_accepted: bool) -> rusqlite::Result<()> {
    if upgrade::is_below(tables, upgrade::SAFEGUARDS)? {
        return Ok(());
    }
    let statement = match is_accepted {
        true => "INSERT OR IGNORE INTO accepted_conversions (attempt) VALUES (?1)",
        false => "DELETE FROM accepted_conversions WHERE attempt = ?1",
    };
    row::execute(tables, statement, [sql(attempt)])
}

/// The chunks after `after` that wait to be coded with `code`, the earliest first.
pub(crate) fn waiting(
    tables: &Connection,
    code: Code,
    after: Option<StripeRow>,
    limit: u32,
) -> rusqlite::Result<Vec<StripeRow>> {
    let query = "SELECT * FROM stripes WHERE task = 1 AND wanted = ?1 AND (due_millis, attempt) > (?2, ?3)
                 ORDER BY due_millis, attempt LIMIT ?4";
    let due = after.map(|row| row.due).unwrap_or_default();
    let attempt = after.map_or(AttemptId::MIN, |row| row.attempt);
    row::all(tables, query, (sql(StoredCode(Some(code))), sql(due), sql(attempt), limit))
}

/// The first chunks after `after` that have fragments and need `task`.
pub(crate) fn with_task(
    tables: &Connection,
    task: Task,
    after: AttemptId,
    limit: u32,
) -> rusqlite::Result<Vec<StripeRow>> {
    let query = "SELECT * FROM stripes WHERE task > 1 AND task = ?1 AND attempt > ?2 ORDER BY attempt LIMIT ?3";
    row::all(tables, query, (sql(task), sql(after), limit))
}

pub(crate) fn page(tables: &Connection, after: Option<AttemptId>, limit: u32) -> rusqlite::Result<Vec<AttemptId>> {
    let query = "SELECT attempt FROM stripes WHERE attempt > ?1 ORDER BY attempt LIMIT ?2";
    row::all(tables, query, (sql(after.unwrap_or(AttemptId::MIN)), limit))
}

/// The replicas of a chunk and of its fragments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Stripe {
    pub(crate) code: Code,
    pub(crate) is_coded: bool,
    whole: Vec<ReplicaRow>,
    /// By number.
    pub(crate) fragments: Vec<Vec<ReplicaRow>>,
}

impl Stripe {
    /// `attempt` names a chunk or one of its fragments. Returns `None` if the chunk has no fragments.
    pub(crate) fn read(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<Option<Self>> {
        let Some(row @ StripeRow { code: StoredCode(Some(code)), .. }) = find(tables, chunk_of(attempt))? else {
            return Ok(None);
        };
        let fragments = row.fragment_ids().map(|id| replica::of_attempt(tables, id)).collect::<Result<_, _>>()?;
        Ok(Some(Self { code, is_coded: row.is_coded(), whole: replica::of_attempt(tables, row.attempt)?, fragments }))
    }

    pub(crate) fn copies(&self, topology: &ClusterTopology) -> StripeCopies {
        let fragments = self.fragments.iter().map(|rows| topology.copies(rows)).collect();
        StripeCopies { code: self.code, is_coded: self.is_coded, whole: topology.copies(&self.whole), fragments }
    }

    /// The nodes that stand for the matching fragments in a receipt ([`critical_nodes`]).
    pub(crate) fn receipt_nodes(&self, topology: &ClusterTopology, matches: fn(&Copy) -> bool) -> Vec<NodeId> {
        let host = |node| topology.nodes.get(&node).map(|row| &row.host);
        critical_nodes(self.code, self.copies(topology).holders(matches), host)
    }
}

/// Whether `attempt` is a coded chunk that has lost fragments, and so needs whatever is left of its other copies. In a
/// cluster that has become too small for the code, K + 1 fragments may suffice (P1).
pub(crate) fn lacks_fragments(
    tables: &Connection,
    topology: &ClusterTopology,
    attempt: AttemptId,
) -> rusqlite::Result<bool> {
    let stripe = if chunk_of(attempt) == attempt { Stripe::read(tables, attempt)? } else { None };
    Ok(stripe.filter(|stripe| stripe.is_coded).is_some_and(|stripe| {
        let attainable = (topology.eligible_nodes().count() as u32).clamp(stripe.code.data() + 1, stripe.code.width());
        !stripe.copies(topology).has_enough(attainable)
    }))
}

raft_server::row! {
    /// The number and size of the chunks that are in the same state.
    pub(crate) struct Total in stripe_totals {
        pub(crate) wanted: StoredCode,
        pub(crate) code: StoredCode,
        pub(crate) replaced_copies: u32,
        pub(crate) task: Task,
        pub(crate) chunks: u64,
        pub(crate) bytes: u64,
    }
}

/// The totals that the leader's loops and reports need.
#[derive(Default)]
pub(crate) struct StripeSummary {
    /// Whether any bucket has an erasure policy.
    pub(crate) has_policies: bool,
    pub(crate) totals: Vec<Total>,
    /// For each code that chunks wait for, when the first of them is due.
    next_due: Vec<(Code, ClusterTime)>,
    /// See [`counter::CONVERSION_SETTLES`].
    pub(crate) settles: ClusterTime,
}

impl StripeSummary {
    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        let (totals, mut next_due) = (row::all::<Total>(tables, "SELECT * FROM stripe_totals", [])?, Vec::new());
        for code in totals.iter().filter(|total| total.task == Task::Begin).filter_map(|total| total.wanted.0) {
            next_due.extend(waiting(tables, code, None, 1)?.first().map(|row| (code, row.due)));
        }
        let settles = ClusterTime::from_millis(counter::CONVERSION_SETTLES.get(tables)?);
        Ok(Self { has_policies: counter::USES_ERASURE.get(tables)? > 0, totals, next_due, settles })
    }

    /// Whether any chunk has, or waits for, two or more parity fragments.
    pub(crate) fn promises_two_failures(&self) -> bool {
        self.totals.iter().flat_map(|total| [total.wanted.0, total.code.0]).flatten().any(|code| code.parity() >= 2)
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.has_policies || !self.totals.is_empty()
    }

    /// The number and the size of the chunks that need one of `tasks`.
    pub(crate) fn sum(&self, tasks: &[Task]) -> (u64, u64) {
        let counted = self.totals.iter().filter(|total| tasks.contains(&total.task));
        counted.fold((0, 0), |(chunks, bytes), total| (chunks + total.chunks, bytes + total.bytes))
    }

    pub(crate) fn due_codes(&self, now: ClusterTime) -> Vec<Code> {
        self.next_due.iter().filter(|(_, due)| *due <= now).map(|(code, _)| *code).collect()
    }

    pub(crate) fn has_work(&self, now: ClusterTime) -> bool {
        self.sum(&[Task::Finish, Task::Revert, Task::Release]).0 > 0 || !self.due_codes(now).is_empty()
    }

    /// The widest code with which chunks are stored.
    pub(crate) fn widest(&self) -> Option<Code> {
        self.totals.iter().filter_map(|total| total.code.0).max_by_key(|code| code.width())
    }
}
