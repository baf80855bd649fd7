//! The counters in which supernodes and clusters record a rebuild of their group ([`consensus::rebuild`]), or a
//! divergence. After either, the tables may lack acknowledged changes.

use consensus::RebuildContext;
use rusqlite::Connection;

use crate::counter::Counter;

/// The group's timeline.
pub const TIMELINE: Counter = Counter("timeline");
/// The value to which the latest divergence has raised the ids; 0 if there was none.
pub const IDS_SKIPPED_TO: Counter = Counter("ids_skipped_to");
/// Like [`IDS_SKIPPED_TO`], but 0 once an administrator has confirmed the divergence.
pub const DIVERGENCE: Counter = Counter("divergence");
/// 1 until an administrator confirms a rebuild. Until then, data that the rebuilt tables do not list is kept.
const UNCONFIRMED: Counter = Counter("recovery_unconfirmed");
/// 1 after a restore, a divergence or any rebuild of supernodes with several clusters, until an administrator confirms
/// it. Until then, no space is reclaimed.
const RECLAIM_PAUSED: Counter = Counter("reclaim_paused");

/// Records the rebuild, and raises the counters in `ids` above every value that the lost history may have used.
pub fn begin(tables: &Connection, at: &RebuildContext, ids: &[Counter]) -> rusqlite::Result<()> {
    ids.iter().chain([&TIMELINE]).try_for_each(|counter| counter.raise(tables, at.timeline.get()))?;
    if at.from_backup { pause_reclaim(tables) } else { require_confirmation(tables) }
}

/// Records a divergence, and raises the counters in `ids` to `first_id`.
pub fn begin_divergence(tables: &Connection, first_id: u64, ids: &[Counter]) -> rusqlite::Result<()> {
    ids.iter().chain([&IDS_SKIPPED_TO, &DIVERGENCE]).try_for_each(|counter| counter.raise(tables, first_id))?;
    pause_reclaim(tables)
}

/// A number above the ids of every lost history.
pub fn end_of_lost_ids(tables: &Connection) -> rusqlite::Result<u64> {
    Ok(TIMELINE.get(tables)?.max(IDS_SKIPPED_TO.get(tables)?))
}

pub fn require_confirmation(tables: &Connection) -> rusqlite::Result<()> {
    UNCONFIRMED.set(tables, 1)
}

pub fn pause_reclaim(tables: &Connection) -> rusqlite::Result<()> {
    require_confirmation(tables)?;
    RECLAIM_PAUSED.set(tables, 1)
}

pub fn confirm(tables: &Connection) -> rusqlite::Result<()> {
    // Earlier builds write no such row, and the tables of all members must stay equal.
    if DIVERGENCE.get(tables)? > 0 {
        DIVERGENCE.set(tables, 0)?;
    }
    UNCONFIRMED.set(tables, 0)?;
    RECLAIM_PAUSED.set(tables, 0)
}

pub fn is_unconfirmed(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(UNCONFIRMED.get(tables)? > 0)
}

pub fn is_reclaim_paused(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(RECLAIM_PAUSED.get(tables)? > 0)
}
