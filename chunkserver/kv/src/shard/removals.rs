//! Remembers the versions of removed keys, so that a watch notices a key that was created and is gone again.
//!
//! The table has a fixed number of slots, and needs no cleanup. A slot knows the key that was removed last, and the
//! highest version of its earlier keys.
//!
//! Invariant: [`last_version`] is never too low. It refuses a watch wrongly only if, since the watch began, another key
//! of the slot was written and removed, and then displaced by a third one.

use raft_server::row::{self, sql};
use rusqlite::Connection;

/// Created by the first recorded removal.
const SCHEMA: &str = "
CREATE TABLE removals (
    slot            INTEGER PRIMARY KEY,
    key_hash        INTEGER NOT NULL,
    version         INTEGER NOT NULL,
    earlier_version INTEGER NOT NULL
) STRICT;
";

/// Part of the stored format, like [`hash`].
const SLOTS: i64 = 1 << 16;

/// Records that `key` is removed, and was last written at `version`.
pub(super) fn record(tables: &Connection, key: &[u8], version: u64) -> rusqlite::Result<()> {
    if !has_table(tables)? {
        tables.execute_batch(SCHEMA)?;
    }
    let statement = "INSERT INTO removals VALUES (?1, ?2, ?3, 0) ON CONFLICT DO UPDATE SET
        earlier_version = CASE key_hash WHEN ?2 THEN earlier_version ELSE max(earlier_version, version) END,
        version = CASE key_hash WHEN ?2 THEN max(version, ?3) ELSE ?3 END,
        key_hash = ?2";
    let hash = hash(key);
    row::execute(tables, statement, (hash.rem_euclid(SLOTS), hash, sql(version)))
}

/// An upper bound of the versions with which `key` was removed.
pub(super) fn last_version(tables: &Connection, key: &[u8]) -> rusqlite::Result<u64> {
    if !has_table(tables)? {
        return Ok(0);
    }
    let query =
        "SELECT max(earlier_version, CASE key_hash WHEN ?2 THEN version ELSE 0 END) FROM removals WHERE slot = ?1";
    let hash = hash(key);
    Ok(row::first(tables, query, (hash.rem_euclid(SLOTS), hash))?.unwrap_or(0))
}

fn has_table(tables: &Connection) -> rusqlite::Result<bool> {
    row::one(tables, "SELECT EXISTS (SELECT 1 FROM sqlite_schema WHERE name = 'removals')", [])
}

fn hash(key: &[u8]) -> i64 {
    i64::from_le_bytes(*blake3::hash(key).as_bytes().first_chunk().expect("a digest has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_share_a_slot_never_hide_each_other() {
        let keys: [&[u8]; 3] = [b"k281", b"k740", b"k1079"];
        assert_eq!(keys.map(|key| hash(key).rem_euclid(SLOTS)), [9_170; 3]);
        let tables = Connection::open_in_memory().unwrap();
        let versions = || keys.map(|key| last_version(&tables, key).unwrap());
        assert_eq!(versions(), [0, 0, 0]);
        for (key, version, expected) in [(0, 5, [5, 0, 0]), (0, 7, [7, 0, 0]), (1, 3, [7, 7, 7]), (2, 9, [7, 7, 9])] {
            record(&tables, keys[key], version).unwrap();
            assert_eq!(versions(), expected);
        }
    }
}
