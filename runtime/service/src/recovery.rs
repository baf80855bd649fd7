//! The counters in which supernodes and clusters record a rebuild of their group ([`consensus::rebuild`]).

use consensus::RebuildContext;
use rusqlite::Connection;

use crate::counter::Counter;

/// The group's timeline.
pub const TIMELINE: Counter = Counter("timeline");
/// 1 until an administrator confirms a rebuild. Until then, data that the rebuilt tables do not list is kept.
const UNCONFIRMED: Counter = Counter("recovery_unconfirmed");
/// 1 after a backup is restored, until an administrator confirms the restore. Until then, no space is reclaimed.
const RECLAIM_PAUSED: Counter = Counter("reclaim_paused");

/// Records the rebuild, and raises the counters in `ids` above every value that the lost history may have used.
pub fn begin(tables: &Connection, at: &RebuildContext, ids: &[Counter]) -> rusqlite::Result<()> {
    ids.iter().chain([&TIMELINE]).try_for_each(|counter| counter.raise(tables, at.timeline.get()))?;
    if at.from_backup { pause_reclaim(tables) } else { require_confirmation(tables) }
}

pub fn require_confirmation(tables: &Connection) -> rusqlite::Result<()> {
    UNCONFIRMED.set(tables, 1)
}

pub fn pause_reclaim(tables: &Connection) -> rusqlite::Result<()> {
    require_confirmation(tables)?;
    RECLAIM_PAUSED.set(tables, 1)
}

pub fn confirm(tables: &Connection) -> rusqlite::Result<()> {
    UNCONFIRMED.set(tables, 0)?;
    RECLAIM_PAUSED.set(tables, 0)
}

pub fn is_unconfirmed(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(UNCONFIRMED.get(tables)? > 0)
}

pub fn is_reclaim_paused(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(RECLAIM_PAUSED.get(tables)? > 0)
}
