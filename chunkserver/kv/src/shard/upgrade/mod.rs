//! The migrations of a shard, and the feature levels that only old logs and backups need.
//!
//! Invariant (P12): the log of any release replays to the same tables. A new shard also begins at the first level,
//! where keys have no versions, so `Totals::version` is 0 and the statements omit the columns of [`BATCHES`].

use consensus::{FeatureLevel, level_of_tables};
use rusqlite::Connection;

/// Keys have versions and expire by the wall clock, and one command can hold several batches.
pub(super) const BATCHES: FeatureLevel = FeatureLevel::new(2);
/// The replicas compare their histories and their tables, and record removed keys.
pub(super) const SAFEGUARDS: FeatureLevel = FeatureLevel::new(3);

/// Added by [`BATCHES`].
pub(super) const BATCHES_SCHEMA: &str = "
ALTER TABLE entries ADD COLUMN version INTEGER NOT NULL DEFAULT 1;
ALTER TABLE totals ADD COLUMN version INTEGER NOT NULL DEFAULT 1;
ALTER TABLE totals ADD COLUMN offset_millis INTEGER;
ALTER TABLE totals ADD COLUMN now_millis INTEGER NOT NULL DEFAULT 0;
";

/// Migrates the tables from the level below `to` to the level `to`.
pub(super) fn migrate(tables: &Connection, to: FeatureLevel) -> rusqlite::Result<()> {
    if to == BATCHES { tables.execute_batch(BATCHES_SCHEMA) } else { Ok(()) }
}

/// Whether the tables have the columns of [`BATCHES`].
pub(super) fn has_versions(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(level_of_tables(tables)? >= BATCHES)
}
