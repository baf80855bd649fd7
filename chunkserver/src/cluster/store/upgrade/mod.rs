//! The migrations, and the feature levels up to the floor that still decide what a command does.
//!
//! Invariant (P12): the log of any release replays to the same tables, so a level check that `apply` can reach is
//! permanent. No other code needs these levels: a member serves nothing below the floor, and a rebuild migrates the
//! tables before it starts a timeline.

use consensus::{FeatureLevel, level_of_tables};
use rusqlite::Connection;

pub(super) mod migrations;

/// Adds the placements of key-value stores.
pub(super) const KV_STORES: FeatureLevel = FeatureLevel::new(5);
/// Adds the tables of S3 tiers.
pub(super) const TIERS: FeatureLevel = FeatureLevel::new(6);
/// A tier is read-only after a rebuild, until an administrator takes it over.
pub(super) const TIER_TAKEOVER: FeatureLevel = FeatureLevel::new(8);
/// Adds the tables of erasure coding.
pub(super) const ERASURE: FeatureLevel = FeatureLevel::new(9);
/// Content and redundancy are given up only on complete evidence (P6).
pub(super) const SAFEGUARDS: FeatureLevel = FeatureLevel::new(10);

/// Whether `tables` have yet to be migrated to `level`.
pub(super) fn is_below(tables: &Connection, level: FeatureLevel) -> rusqlite::Result<bool> {
    Ok(level_of_tables(tables)? < level)
}
