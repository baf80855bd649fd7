//! Computes the digest of a *slice*: a limited number of rows, in the order of table names and primary keys.
//!
//! The digest covers values only. Rowids, pages, indexes and encryption differ between members, and have no effect on
//! it. Every build must compute the same digest, so a change in this file needs a new feature level.

use common::ids::Digest;
use proto::raft_log::v1::KeyValue;
use proto::raft_log::v1::key_value::Value;
use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{Connection, params_from_iter};

use crate::schema::CompareTables;

/// A slice ends with the row that reaches this size.
const SLICE_BYTES_MAX: u64 = 8 << 20;

/// `consensus_state` is left out, because the fingerprints already cover the position.
const TABLES_FROM: &str = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name >= ?1
    AND name NOT GLOB 'sqlite_*' AND name != 'consensus_state' ORDER BY name";

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct SliceDigest {
    pub(crate) digest: Digest,
    /// The following slice; `None` after the last table.
    pub(crate) next: Option<CompareTables>,
}

/// `tables` must be in a transaction.
pub(crate) fn compute(tables: &Connection, slice: &CompareTables) -> rusqlite::Result<SliceDigest> {
    let mut scan = Scan { hasher: blake3::Hasher::new(), rows_left: slice.rows_max };
    let mut next = None;
    for table in names(tables, TABLES_FROM, &slice.table)? {
        let after = if table == slice.table { slice.after.as_slice() } else { &[] };
        if let Some(after) = scan.hash_table(tables, &table, after)? {
            next = Some(CompareTables { table, after, rows_max: slice.rows_max });
            break;
        }
    }
    Ok(SliceDigest { digest: Digest::new(*scan.hasher.finalize().as_bytes()), next })
}

struct Scan {
    hasher: blake3::Hasher,
    rows_left: u32,
}

impl Scan {
    /// Hashes the rows after the key `after`. Returns the last key if the slice is full.
    fn hash_table(
        &mut self,
        tables: &Connection,
        table: &str,
        after: &[KeyValue],
    ) -> rusqlite::Result<Option<Vec<KeyValue>>> {
        let columns = names(tables, "SELECT name FROM pragma_table_info(?1) ORDER BY name", table)?;
        let primary = names(tables, "SELECT name FROM pragma_table_info(?1) WHERE pk > 0 ORDER BY pk", table)?;
        let key = if primary.is_empty() { &columns } else { &primary };
        // A migration may have changed the key since the previous slice.
        let after = if after.len() == key.len() { after } else { &[] };
        let mut statement = tables.prepare(&select(table, &columns, key, !after.is_empty()))?;
        let mut rows = statement.query(params_from_iter(after.iter().map(to_sql)))?;
        let mut encoded = Vec::new();
        encode(ValueRef::Text(table.as_bytes()), &mut encoded);
        while let Some(row) = rows.next()? {
            for column in 0..columns.len() {
                encode(row.get_ref(column)?, &mut encoded);
            }
            self.hasher.update(&encoded);
            encoded.clear();
            self.rows_left = self.rows_left.saturating_sub(1);
            if self.rows_left == 0 || self.hasher.count() >= SLICE_BYTES_MAX {
                let last = key.iter().map(|column| row.get_ref(column.as_str()).map(from_sql));
                return last.collect::<rusqlite::Result<_>>().map(Some);
            }
        }
        Ok(None)
    }
}

fn names(tables: &Connection, query: &str, table: &str) -> rusqlite::Result<Vec<String>> {
    tables.prepare_cached(query)?.query_map([table], |row| row.get(0))?.collect()
}

fn select(table: &str, columns: &[String], key: &[String], resumes: bool) -> String {
    let list = |names: &[String]| Vec::from_iter(names.iter().map(|name| format!("`{name}`"))).join(", ");
    let condition = match resumes {
        true => format!("WHERE ({}) > ({})", list(key), vec!["?"; key.len()].join(", ")),
        false => String::new(),
    };
    format!("SELECT {} FROM `{table}` {condition} ORDER BY {}", list(columns), list(key))
}

/// Appends the type of `value`, its number or length, and its bytes.
fn encode(value: ValueRef<'_>, out: &mut Vec<u8>) {
    let (tag, number, bytes): (u8, u64, &[u8]) = match value {
        ValueRef::Null => (0, 0, &[]),
        ValueRef::Integer(number) => (1, number.cast_unsigned(), &[]),
        ValueRef::Real(number) => (2, number.to_bits(), &[]),
        ValueRef::Text(bytes) => (3, bytes.len() as u64, bytes),
        ValueRef::Blob(bytes) => (4, bytes.len() as u64, bytes),
    };
    out.push(tag);
    out.extend_from_slice(&number.to_be_bytes());
    out.extend_from_slice(bytes);
}

fn from_sql(value: ValueRef<'_>) -> KeyValue {
    let value = match value {
        ValueRef::Null => None,
        ValueRef::Integer(number) => Some(Value::Integer(number)),
        ValueRef::Real(number) => Some(Value::Real(number.to_bits())),
        ValueRef::Text(bytes) => Some(Value::Text(bytes.to_vec().into())),
        ValueRef::Blob(bytes) => Some(Value::Blob(bytes.to_vec().into())),
    };
    KeyValue { value }
}

fn to_sql(key: &KeyValue) -> ToSqlOutput<'_> {
    ToSqlOutput::Borrowed(match &key.value {
        None => ValueRef::Null,
        Some(Value::Integer(number)) => ValueRef::Integer(*number),
        Some(Value::Real(bits)) => ValueRef::Real(f64::from_bits(*bits)),
        Some(Value::Text(bytes)) => ValueRef::Text(bytes),
        Some(Value::Blob(bytes)) => ValueRef::Blob(bytes),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use dbfs_tests::fuzz::{Target, run};
    use prost::Message;

    use super::*;

    /// Three tables with `rows` rows each, which are inserted in `order`, and one table without a key.
    fn database(rows: u32, order: &str) -> Connection {
        let tables = crate::open_in_memory().unwrap();
        let statements = format!(
            "CREATE TEMP VIEW numbers AS
                WITH RECURSIVE up(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM up LIMIT {rows}) SELECT n FROM up;
             CREATE TABLE a (n INTEGER PRIMARY KEY, value ANY) STRICT;
             CREATE TABLE b (name TEXT PRIMARY KEY, n INTEGER, value ANY) STRICT;
             CREATE TABLE c (n INTEGER, owner BLOB, value ANY, PRIMARY KEY (owner, n)) STRICT, WITHOUT ROWID;
             CREATE TABLE d (value ANY) STRICT;
             INSERT INTO a SELECT n, NULL FROM numbers ORDER BY n {order};
             INSERT INTO b SELECT 'name' || n, n, 0.5 FROM numbers ORDER BY n {order};
             INSERT INTO c SELECT n, x'00', '' FROM numbers ORDER BY n {order};
             INSERT INTO d VALUES (1)"
        );
        tables.execute_batch(&statements).unwrap();
        tables
    }

    fn pass(tables: &Connection, rows_max: u32) -> impl Iterator<Item = Digest> {
        let mut next = Some(CompareTables { rows_max, ..CompareTables::default() });
        std::iter::from_fn(move || {
            let computed = compute(tables, &next.take()?).unwrap();
            next = computed.next;
            Some(computed.digest)
        })
    }

    #[test]
    fn digest_ignores_the_layout_and_is_frozen() {
        let other = database(5, "DESC");
        other.execute_batch("CREATE INDEX extra ON b (n); CREATE TABLE empty (n); ANALYZE; VACUUM").unwrap();
        assert!(pass(&database(5, "ASC"), 3).eq(pass(&other, 3)));
        let only_d = b"\x03\0\0\0\0\0\0\0\x01d\x01\0\0\0\0\0\0\0\x01";
        assert_eq!(pass(&other, 3).last().unwrap().bytes(), blake3::hash(only_d).as_bytes());
    }

    #[test]
    fn every_row_is_in_exactly_one_slice() {
        let intact = Vec::from_iter(pass(&database(5, "ASC"), 3));
        for table in ["a", "b", "c"] {
            for row in 1..=5 {
                let changed = database(5, "ASC");
                changed.execute(&format!("UPDATE {table} SET value = x'' WHERE n = {row}"), []).unwrap();
                let differing = pass(&changed, 3).zip(&intact).filter(|(one, other)| one != *other);
                assert_eq!(differing.count(), 1, "row {row} of {table}");
            }
        }
    }

    #[test]
    fn mutated_slices_are_hashed() {
        let tables = database(5, "ASC");
        let example = compute(&tables, &CompareTables { rows_max: 12, ..CompareTables::default() }).unwrap().next;
        let hash = move |bytes: &[u8]| CompareTables::decode(bytes).map(|it| compute(&tables, &it).unwrap()).is_ok();
        run(&[Target::parser("slice of the tables", example.map(|slice| slice.encode_to_vec()), hash).slow()]);
    }

    #[test]
    fn cost_of_a_slice_does_not_grow_with_the_tables() {
        let steps_max = |rows| {
            let mut tables = database(rows, "ASC");
            let steps = Arc::new(AtomicU64::new(0));
            let counted = Arc::clone(&steps);
            let count = move || {
                counted.fetch_add(1, Ordering::Relaxed);
                false
            };
            tables.progress_handler(1, Some(count)).unwrap();
            pass(&tables, 100).map(|_| steps.swap(0, Ordering::Relaxed)).max().unwrap()
        };
        assert!(steps_max(5000) < 2 * steps_max(200));
        let large = database(5, "ASC");
        large.execute("UPDATE a SET value = zeroblob(2 << 20)", []).unwrap();
        assert_eq!(pass(&large, u32::MAX).count(), 2);
    }
}
