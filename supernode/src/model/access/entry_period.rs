//! Rows of the periods during which the entry of an entry grant was at a path.
//!
//! Invariant (P9): whatever entered the trash, the history or the change feed at or below that path during a period
//! belongs to the entry. Anything else may belong to another entry of that name. Periods are ranges of sequence
//! numbers, because many commands have the same cluster time.

use common::ids::BucketId;
use proto::objects::key_of_path;
use raft_server::row::{self, NUMBER_MAX, TableRow, sql, unreadable};
use rusqlite::Connection;

use crate::core::tense::{Series, SeriesPosition};
use crate::model::changes::feed;
use crate::model::counter;

/// The number of periods that a grant keeps (P10).
const PERIODS_MAX: u64 = 16;

/// An entry grant, and its present prefix.
#[derive(Clone, Copy)]
pub(in crate::model) struct Subject<'a> {
    pub(super) id: u64,
    pub(super) bucket: BucketId,
    pub(super) prefix: &'a str,
}

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Period in entry_periods {
        grant: u64 = grant_id,
        serial: u64,
        series: u32,
        prefix: String,
        /// The last number before the period.
        pub(crate) after: u64,
        /// The last number of the period, or [`NUMBER_MAX`] while it lasts.
        pub(crate) until: u64,
    }
}

fn last_number(tables: &Connection, bucket: BucketId, series: Series) -> rusqlite::Result<u64> {
    match series {
        Series::Trash => counter::TRASH.get(tables),
        Series::History => counter::HISTORY.get(tables),
        Series::Snapshots => counter::SNAPSHOT.get(tables),
        Series::Changes => Ok(feed::of_bucket(tables, bucket)?.map_or(0, |feed| feed.head)),
        Series::Versions => counter::UPLOAD.get(tables),
    }
}

/// Begins a period at the grant's prefix.
pub(super) fn open(tables: &Connection, grant: Subject<'_>) -> rusqlite::Result<()> {
    let query = "SELECT coalesce(max(serial), 0) + 1 FROM entry_periods WHERE grant_id = ?1";
    let serial: u64 = row::one(tables, query, [sql(grant.id)])?;
    let statement = "DELETE FROM entry_periods WHERE grant_id = ?1 AND serial <= ?2";
    row::execute(tables, statement, (sql(grant.id), sql(serial.saturating_sub(PERIODS_MAX))))?;
    for series in Series::ALL {
        let after = last_number(tables, grant.bucket, series)?;
        let prefix = grant.prefix.to_owned();
        Period { grant: grant.id, serial, series: series.code(), prefix, after, until: NUMBER_MAX }.insert(tables)?;
    }
    Ok(())
}

/// Ends the current period, if there is one.
pub(super) fn close(tables: &Connection, grant: Subject<'_>) -> rusqlite::Result<()> {
    let statement = "UPDATE entry_periods SET until = ?3 WHERE grant_id = ?1 AND series = ?2 AND until = ?4";
    for series in Series::ALL {
        let until = last_number(tables, grant.bucket, series)?;
        row::execute(tables, statement, (sql(grant.id), series.code(), sql(until), sql(NUMBER_MAX)))?;
    }
    Ok(())
}

/// Continues the latest period at the grant's prefix, and forgets those that followed it.
pub(super) fn reopen(tables: &Connection, grant: Subject<'_>) -> rusqlite::Result<()> {
    let query = "SELECT max(serial) FROM entry_periods WHERE grant_id = ?1 AND prefix = ?2";
    let Some(serial) = row::one::<Option<u64>>(tables, query, (sql(grant.id), grant.prefix))? else {
        return open(tables, grant);
    };
    row::execute(
        tables,
        "DELETE FROM entry_periods WHERE grant_id = ?1 AND serial > ?2",
        (sql(grant.id), sql(serial)),
    )?;
    let statement = "UPDATE entry_periods SET until = ?3 WHERE grant_id = ?1 AND serial = ?2";
    row::execute(tables, statement, (sql(grant.id), sql(serial), sql(NUMBER_MAX)))
}

/// The current period, or the one that the deletion of the entry has ended.
pub(in crate::model) fn latest(tables: &Connection, grant: Subject<'_>, series: Series) -> rusqlite::Result<Period> {
    let query = "SELECT * FROM entry_periods WHERE grant_id = ?1 AND series = ?2 ORDER BY serial DESC LIMIT 1";
    row::one(tables, query, (sql(grant.id), series.code()))
}

/// Whether the entry was at the grant's prefix at `moment`.
pub(in crate::model) fn covers(
    tables: &Connection,
    grant: Subject<'_>,
    moment: SeriesPosition,
) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM entry_periods
        WHERE grant_id = ?1 AND series = ?2 AND prefix = ?3 AND after < ?4 AND until >= ?4)";
    row::one(tables, query, (sql(grant.id), moment.series.code(), grant.prefix, sql(moment.number.min(NUMBER_MAX))))
}

/// Whether the trash or the history has a part of the grant's entry, or a snapshot may have one.
pub(super) fn has_remains(tables: &Connection, grant: Subject<'_>) -> rusqlite::Result<bool> {
    let in_trash = "SELECT EXISTS (SELECT 1 FROM entry_periods p CROSS JOIN trash t
        WHERE grant_id = ?1 AND series = ?2 AND prefix = ?3 AND t.bucket_id = ?4 AND path != ''
        AND trash_id > after AND trash_id <= until AND due_millis > trashed_millis
        AND (instr(path || '/', prefix) = 1 OR instr(prefix, path || '/') = 1))";
    let in_snapshot = "SELECT EXISTS (SELECT 1 FROM entry_periods p CROSS JOIN snapshots s
        WHERE grant_id = ?1 AND series = ?2 AND prefix = ?3 AND s.bucket_id = ?4 AND snapshot_id <= until
        AND name IS NOT NULL)";
    for (series, query) in [(Series::Trash, in_trash), (Series::Snapshots, in_snapshot)] {
        if row::one(tables, query, (sql(grant.id), series.code(), grant.prefix, sql(grant.bucket)))? {
            return Ok(true);
        }
    }
    let in_history = "SELECT EXISTS (SELECT 1 FROM entry_periods p CROSS JOIN history h
        WHERE grant_id = ?1 AND series = ?2 AND prefix = ?3 AND h.bucket_id = ?4 AND key >= ?5 AND key < ?5 || '0'
        AND (key = ?5 OR key >= ?5 || '/') AND sequence > after AND sequence <= until AND NOT marker)";
    let key = key_of_path(&grant.prefix.trim_end_matches('/').parse().map_err(unreadable)?);
    row::one(tables, in_history, (sql(grant.id), Series::History.code(), grant.prefix, sql(grant.bucket), key))
}
