//! Named counters of a state machine: rows of the table `counters`, which both supernodes and clusters have.

use rusqlite::Connection;

use crate::row::{self, amount, sql};

/// A counter, identified by its name in the table. It is 0 until it is first set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Counter(pub &'static str);

impl Counter {
    pub fn get(self, tables: &Connection) -> rusqlite::Result<u64> {
        let value = row::first(tables, "SELECT value FROM counters WHERE name = ?1", [self.0])?;
        Ok(value.unwrap_or(0))
    }

    pub fn set(self, tables: &Connection, value: u64) -> rusqlite::Result<()> {
        let statement = "INSERT INTO counters (name, value) VALUES (?1, ?2)
                         ON CONFLICT (name) DO UPDATE SET value = excluded.value";
        row::execute(tables, statement, (self.0, sql(value)))
    }

    /// Raises the counter to `value`, unless the counter is already higher.
    pub fn raise(self, tables: &Connection, value: u64) -> rusqlite::Result<()> {
        let statement = "INSERT INTO counters (name, value) VALUES (?1, ?2)
                         ON CONFLICT (name) DO UPDATE SET value = max(value, excluded.value)";
        row::execute(tables, statement, (self.0, sql(value)))
    }

    /// Adds one and returns the new value.
    pub fn next(self, tables: &Connection) -> rusqlite::Result<u64> {
        self.advance(tables, 1)
    }

    /// Adds `count` and returns the new value. It uses two statements, which is faster than `RETURNING` because SQLite
    /// builds a temporary table for that clause.
    pub fn advance(self, tables: &Connection, count: u64) -> rusqlite::Result<u64> {
        self.add(tables, amount(count)?)?;
        self.get(tables)
    }

    /// Adds `change`. The counter never goes below 0.
    pub fn add(self, tables: &Connection, change: i64) -> rusqlite::Result<()> {
        if change == 0 {
            return Ok(());
        }
        let statement = "INSERT INTO counters (name, value) VALUES (?1, max(0, ?2))
                         ON CONFLICT (name) DO UPDATE SET value = max(0, value + ?2)";
        row::execute(tables, statement, (self.0, change))
    }
}
