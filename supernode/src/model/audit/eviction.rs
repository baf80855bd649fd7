//! Keeps each class of the audit log within its share of the size limit.
//!
//! Invariant: a user loses records only while no other user has more bytes in that class, so a flood evicts its own
//! records first. Below [`levels::AUDIT_RULES`], the oldest records of the class are evicted.
//!
//! Only trimming indexes the records by user, so a write costs nothing more, and a class that fits has no index.

use std::collections::BTreeMap;

use consensus::level_of_tables;
use proto::audit::v1::Record;
use raft_server::row::{self, Encoded, amount, sql};
use rusqlite::Connection;

use super::audit_log::{ROW_BYTES, SEQUENCE_MAX};
use super::class::{CLASSES, Class};
use crate::model::access::user;
use crate::model::levels;

/// The maximum number of rows per class that one command indexes, and that it deletes.
const TRIM_ROWS_MAX: u32 = 1000;
/// The users are compared again after this many rows, or after one of them has lost 1/`ROUND_DIVISOR` of the bytes.
const ROUND_ROWS_MAX: u32 = 64;
const ROUND_DIVISOR: u64 = 16;

raft_server::row! {
    /// The indexed part of a class.
    #[derive(Default)]
    struct Indexed in audit_classes {
        sequence: u64,
        bytes: u64,
    }
}

raft_server::row! {
    /// The indexed records of one user in a class.
    struct Usage in audit_users {
        user_name: String,
        bytes: u64,
    }
}

raft_server::row! {
    struct IndexRow in audit_index {
        sequence: u64,
        bytes: u64,
    }
}

/// Whether a class exceeds its share of `bytes_max`.
pub(crate) fn needs_trim(tables: &Connection, bytes_max: u64) -> rusqlite::Result<bool> {
    Ok(CLASSES.iter().map(|class| class.excess(tables, bytes_max)).sum::<rusqlite::Result<u64>>()? > 0)
}

/// Does a bounded part of the work for each class that exceeds its share of `bytes_max`.
pub(crate) fn trim(tables: &Connection, bytes_max: u64) -> rusqlite::Result<()> {
    let by_user = level_of_tables(tables)? >= levels::AUDIT_RULES;
    for class in CLASSES {
        let freed = match class.excess(tables, bytes_max)? {
            0 => continue,
            excess if by_user => evict_by_user(tables, class, excess)?,
            excess => evict_oldest(tables, class, excess)?,
        };
        class.bytes.add(tables, -amount(freed)?)?;
    }
    Ok(())
}

/// Returns the freed bytes.
fn evict_oldest(tables: &Connection, class: Class, excess: u64) -> rusqlite::Result<u64> {
    let mut freed = 0;
    for (position, bytes) in class.rows_after(tables, 0, TRIM_ROWS_MAX)? {
        if freed >= excess {
            break;
        }
        delete_record(tables, position)?;
        freed += ROW_BYTES + bytes;
    }
    Ok(freed)
}

/// Returns the freed bytes.
fn evict_by_user(tables: &Connection, class: Class, excess: u64) -> rusqlite::Result<u64> {
    let indexed = extend_index(tables, class)?;
    // The records that are not indexed yet may be a flood, so they must not evict others.
    let goal = excess.saturating_sub(class.bytes.get(tables)?.saturating_sub(indexed.bytes));
    let mut freed = 0;
    let mut rows_left = TRIM_ROWS_MAX;
    while freed < goal && rows_left > 0 {
        let query = "SELECT * FROM audit_users WHERE class = ?1 ORDER BY bytes DESC, user_name DESC LIMIT 1";
        let Some(largest) = row::first::<Usage>(tables, query, [sql(class.number)])? else { break };
        let rows = plan_round(tables, class, &largest, goal - freed, rows_left)?;
        if rows.is_empty() {
            break;
        }
        freed += delete_rows(tables, class, &largest, &rows)?;
        rows_left -= rows.len() as u32;
    }
    let statement = "INSERT OR REPLACE INTO audit_classes (class, sequence, bytes) VALUES (?1, ?2, ?3)";
    let bytes_left = indexed.bytes.saturating_sub(freed);
    row::execute(tables, statement, (sql(class.number), sql(indexed.sequence), sql(bytes_left)))?;
    Ok(freed)
}

/// Indexes the next records of `class`. The caller must store the result.
fn extend_index(tables: &Connection, class: Class) -> rusqlite::Result<Indexed> {
    let query = "SELECT * FROM audit_classes WHERE class = ?1";
    let mut indexed: Indexed = row::first(tables, query, [sql(class.number)])?.unwrap_or_default();
    let query = "SELECT position, length(record), record FROM audit WHERE position > ?1 AND position <= ?2
        ORDER BY position LIMIT ?3";
    let range = (sql(class.position(indexed.sequence)), sql(class.position(SEQUENCE_MAX)), TRIM_ROWS_MAX);
    let mut added = BTreeMap::<String, u64>::new();
    for (position, length, record) in row::all::<(u64, u64, Encoded<Record>)>(tables, query, range)? {
        let name = charged_user(tables, record.0)?;
        let bytes = ROW_BYTES + length;
        indexed.sequence = position & SEQUENCE_MAX;
        indexed.bytes += bytes;
        let statement = "INSERT INTO audit_index (class, user_name, sequence, bytes) VALUES (?1, ?2, ?3, ?4)";
        row::execute(tables, statement, (sql(class.number), &name, sql(indexed.sequence), sql(bytes)))?;
        *added.entry(name).or_default() += bytes;
    }
    for (name, bytes) in added {
        let statement = "INSERT INTO audit_users (class, user_name, bytes) VALUES (?1, ?2, ?3)
            ON CONFLICT (class, user_name) DO UPDATE SET bytes = bytes + ?3";
        row::execute(tables, statement, (sql(class.number), name, sql(bytes)))?;
    }
    Ok(indexed)
}

/// A denied login can name any user. All unknown names count as the empty one, or each would get its own share.
fn charged_user(tables: &Connection, record: Record) -> rusqlite::Result<String> {
    if record.denied {
        return Ok(user::by_name(tables, &record.user)?.map(|user| user.name).unwrap_or_default());
    }
    Ok(record.user)
}

/// The oldest records of a user that one round evicts. They end once they take `bytes_wanted`.
fn plan_round(
    tables: &Connection,
    class: Class,
    usage: &Usage,
    bytes_wanted: u64,
    rows_max: u32,
) -> rusqlite::Result<Vec<IndexRow>> {
    let query = "SELECT * FROM audit_index WHERE class = ?1 AND user_name = ?2 ORDER BY sequence LIMIT ?3";
    let parameters = (sql(class.number), &usage.user_name, rows_max.min(ROUND_ROWS_MAX));
    let mut bytes_left = bytes_wanted.min(usage.bytes.div_ceil(ROUND_DIVISOR));
    let mut rows = Vec::new();
    for oldest in row::all::<IndexRow>(tables, query, parameters)? {
        if bytes_left == 0 {
            break;
        }
        bytes_left = bytes_left.saturating_sub(oldest.bytes);
        rows.push(oldest);
    }
    Ok(rows)
}

/// Deletes `rows`, the oldest of a user. Returns the freed bytes.
fn delete_rows(tables: &Connection, class: Class, usage: &Usage, rows: &[IndexRow]) -> rusqlite::Result<u64> {
    rows.iter().try_for_each(|it| delete_record(tables, class.position(it.sequence)))?;
    let last = rows.last().map_or(0, |it| it.sequence);
    let statement = "DELETE FROM audit_index WHERE class = ?1 AND user_name = ?2 AND sequence <= ?3";
    row::execute(tables, statement, (sql(class.number), &usage.user_name, sql(last)))?;
    let freed: u64 = rows.iter().map(|it| it.bytes).sum();
    if freed < usage.bytes {
        let statement = "UPDATE audit_users SET bytes = ?3 WHERE class = ?1 AND user_name = ?2";
        row::execute(tables, statement, (sql(class.number), &usage.user_name, sql(usage.bytes - freed)))?;
    } else {
        let statement = "DELETE FROM audit_users WHERE class = ?1 AND user_name = ?2";
        row::execute(tables, statement, (sql(class.number), &usage.user_name))?;
    }
    Ok(freed)
}

fn delete_record(tables: &Connection, position: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM audit WHERE position = ?1", [sql(position)])
}
