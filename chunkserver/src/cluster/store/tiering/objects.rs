//! Rows of the objects in tiers.

use common::time::ClusterTime;
use proto::tier::v1::Survey;
use raft_server::recovery::{TIMELINE, end_of_lost_ids};
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::cluster::store::counter::TIER_OBJECT;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ObjectState {
    /// The object may or may not exist. No chunk refers to it.
    Writing,
    Stored,
    /// The object is being deleted. No chunk will refer to it again.
    Doomed,
}

raft_server::coded_column!(ObjectState { Writing = 1, Stored = 2, Doomed = 3 });

raft_server::row! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub(crate) struct ObjectRow in tier_objects {
        pub(crate) number: u64 = object,
        pub(crate) tier: u64,
        pub(crate) state: ObjectState,
        pub(crate) encrypted: bool,
        pub(crate) bytes: u64,
        /// How many chunks refer to it.
        pub(crate) chunks: u32,
        /// When a record of the object first became unused, which means that no chunk refers to the record any more.
        pub(crate) shrunk: Option<ClusterTime> = shrunk_millis,
    }
}

/// Why an object exists in a tier although it has no row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StrayReason {
    /// The object's row may have been lost in a rebuild. The object may hold the only copies of its chunks.
    Lost,
    /// The object's deletion was committed, but a delayed request wrote the object afterwards.
    Deleted,
    /// These tables never assigned the object's number.
    Foreign,
}

pub(crate) fn find(tables: &Connection, number: u64) -> rusqlite::Result<Option<ObjectRow>> {
    row::first(tables, "SELECT * FROM tier_objects WHERE object = ?1", [sql(number)])
}

/// Returns the object if chunks may refer to it. Accepts any number, and reads no table for the number 0.
pub(crate) fn find_stored(tables: &Connection, number: u64) -> rusqlite::Result<Option<ObjectRow>> {
    if !(1..=row::NUMBER_MAX).contains(&number) {
        return Ok(None);
    }
    Ok(find(tables, number)?.filter(|object| object.state == ObjectState::Stored))
}

/// Returns `None` if the object has a row.
pub(crate) fn classify_stray(tables: &Connection, number: u64) -> rusqlite::Result<Option<StrayReason>> {
    let lost_end = end_of_lost_ids(tables)?;
    if number == 0 || number > TIER_OBJECT.get(tables)?.max(lost_end) {
        return Ok(Some(StrayReason::Foreign));
    }
    Ok(find(tables, number)?.is_none().then_some(if number <= lost_end {
        StrayReason::Lost
    } else {
        StrayReason::Deleted
    }))
}

/// The objects of `tier` after the number `after`, in any state.
pub(crate) fn page(tables: &Connection, tier: u64, after: u64, limit: u32) -> rusqlite::Result<Vec<ObjectRow>> {
    let query = "SELECT * FROM tier_objects WHERE tier = ?1 AND object > ?2 ORDER BY object LIMIT ?3";
    row::all(tables, query, (sql(tier), sql(after), limit))
}

/// The numbers of the objects of `tier` below the number `below`, the highest first.
pub(crate) fn numbers_below(tables: &Connection, tier: u64, below: u64, limit: u32) -> rusqlite::Result<Vec<u64>> {
    let query = "SELECT object FROM tier_objects WHERE tier = ?1 AND object < ?2 ORDER BY object DESC LIMIT ?3";
    row::all(tables, query, (sql(tier), sql(below), limit))
}

/// The objects of `tier` that no chunk refers to, in any state.
pub(crate) fn unreferenced(tables: &Connection, tier: u64, limit: u32) -> rusqlite::Result<Vec<ObjectRow>> {
    let query = "SELECT * FROM tier_objects WHERE tier = ?1 AND chunks = 0 ORDER BY object LIMIT ?2";
    row::all(tables, query, (sql(tier), limit))
}

pub(crate) fn survey(tables: &Connection, tier: u64) -> rusqlite::Result<Survey> {
    let unused = "SELECT count(*), coalesce(sum(bytes), 0) FROM tier_objects WHERE tier = ?1 AND chunks = 0";
    let (unused_objects, unused_bytes) = row::one(tables, unused, [sql(tier)])?;
    let last = "SELECT object FROM tier_objects WHERE tier = ?1 ORDER BY object DESC LIMIT 1";
    let last_object = row::first(tables, last, [sql(tier)])?.unwrap_or(0);
    Ok(Survey { unused_objects, unused_bytes, last_object, ..Survey::default() })
}

/// The objects of `tier` that have had unused records since `time` or earlier.
pub(crate) fn with_garbage_since(
    tables: &Connection,
    tier: u64,
    time: ClusterTime,
    limit: u32,
) -> rusqlite::Result<Vec<u64>> {
    let query =
        "SELECT object FROM tier_objects WHERE tier = ?1 AND shrunk_millis <= ?2 ORDER BY shrunk_millis LIMIT ?3";
    row::all(tables, query, (sql(tier), sql(time), limit))
}

/// The objects of `tier` that hold unencrypted chunks.
pub(crate) fn unencrypted(tables: &Connection, tier: u64, limit: u32) -> rusqlite::Result<Vec<u64>> {
    let query = "SELECT object FROM tier_objects INDEXED BY tier_objects_unencrypted
                 WHERE tier = ?1 AND encrypted = 0 AND chunks > 0 ORDER BY object LIMIT ?2";
    row::all(tables, query, (sql(tier), limit))
}

/// Adds the row of an object that is about to be written, and returns its number.
pub(in crate::cluster::store) fn begin(tables: &Connection, tier: u64) -> rusqlite::Result<u64> {
    TIER_OBJECT.raise(tables, TIMELINE.get(tables)?)?;
    let (number, state) = (TIER_OBJECT.next(tables)?, ObjectState::Writing);
    ObjectRow { number, tier, state, encrypted: false, bytes: 0, chunks: 0, shrunk: None }.insert(tables)?;
    Ok(number)
}

pub(in crate::cluster::store) fn set(tables: &Connection, object: ObjectRow) -> rusqlite::Result<()> {
    delete(tables, object.number)?;
    object.insert(tables)
}

pub(in crate::cluster::store) fn delete(tables: &Connection, number: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM tier_objects WHERE object = ?1", [sql(number)])
}

/// Records that one chunk fewer refers to the object. Does nothing for the number 0.
pub(in crate::cluster::store) fn release_reference(
    tables: &Connection,
    number: u64,
    now: ClusterTime,
) -> rusqlite::Result<()> {
    let statement =
        "UPDATE tier_objects SET chunks = chunks - 1, shrunk_millis = coalesce(shrunk_millis, ?2) WHERE object = ?1";
    row::execute(tables, statement, (sql(number), sql(now)))
}
