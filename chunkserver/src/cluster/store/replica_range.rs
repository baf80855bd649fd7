//! Range sums. A range sum is a checksum of the replicas that the log records for one range of attempts on one disk. It
//! includes replicas in every state. Inventories compare these sums with the disk's content.
//!
//! Invariant (P6): if a disk has exactly the recorded replicas of a range, then no stored copy in the range has
//! vanished, and the log knows every replica that is there.

use common::ids::AttemptId;
use raft_server::row::{self, sql};
use rusqlite::{Connection, params};

use crate::replica_sum::ReplicaSum;

/// Limit on ranges compared per request.
const RANGES_MAX: u32 = 20_000;

raft_server::row! {
    struct RangeRow in replica_sums {
        /// The first attempt of the range.
        first: AttemptId,
        replicas: i64,
        hashes: i64,
    }
}

impl RangeRow {
    const fn sum(&self) -> ReplicaSum {
        ReplicaSum { replicas: self.replicas, hashes: self.hashes }
    }
}

/// Changes the sum of the range on `disk` that begins at `first`.
pub(super) fn update_sum(
    tables: &Connection,
    disk: i64,
    first: AttemptId,
    change: impl FnOnce(ReplicaSum) -> ReplicaSum,
) -> rusqlite::Result<()> {
    let query = "SELECT * FROM replica_sums WHERE disk = ?1 AND first = ?2";
    let known: Option<RangeRow> = row::first(tables, query, params![disk, sql(first)])?;
    // Computed here because integer overflow is an error in SQL.
    let next = change(known.map(|known| known.sum()).unwrap_or_default());
    if next == ReplicaSum::default() {
        let statement = "DELETE FROM replica_sums WHERE disk = ?1 AND first = ?2";
        return row::execute(tables, statement, params![disk, sql(first)]);
    }
    let statement = "INSERT INTO replica_sums (disk, first, replicas, hashes) VALUES (?1, ?2, ?3, ?4)
                     ON CONFLICT (disk, first) DO UPDATE SET replicas = excluded.replicas, hashes = excluded.hashes";
    row::execute(tables, statement, params![disk, sql(first), next.replicas, next.hashes])
}

/// Compares `listed` with the log. `listed` holds consecutive ranges of `disk` that follow the range beginning at
/// `after`. Returns the indices of the matching ranges. A range matches if its sum equals the recorded one, and the log
/// records no additional range between this range and the previous listed range.
pub(crate) fn matching_ranges(
    tables: &Connection,
    disk: i64,
    after: Option<AttemptId>,
    listed: &[(AttemptId, ReplicaSum)],
) -> rusqlite::Result<Vec<u32>> {
    let Some((last, _)) = listed.last() else {
        return Ok(Vec::new());
    };
    let query = "SELECT * FROM replica_sums WHERE disk = ?1 AND first > ?2 AND first <= ?3 ORDER BY first LIMIT ?4";
    // An empty key comes before all others.
    let after = after.map(|after| after.to_bytes().to_vec()).unwrap_or_default();
    let recorded: Vec<RangeRow> = row::all(tables, query, params![disk, after, sql(*last), RANGES_MAX])?;
    let mut recorded = recorded.into_iter().peekable();
    let mut equal = Vec::new();
    for (index, (first, sum)) in (0..).zip(listed) {
        let mut has_more = false;
        while recorded.next_if(|row| row.first < *first).is_some() {
            has_more = true;
        }
        let row = recorded.next_if(|row| row.first == *first);
        if !has_more && row.is_some_and(|row| row.sum() == *sum) {
            equal.push(index);
        }
    }
    Ok(equal)
}
