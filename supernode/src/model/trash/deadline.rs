//! Keeps trash items restorable beyond their deadlines while the [`safeguard`] holds them.
//!
//! A held item is postponed each time it becomes due, so that it does not block the items after it. It is postponed
//! once more when the hold has ended: a user who deletes a lost file needs time to restore its earlier version.

use std::time::Duration;

use common::time::ClusterTime;
use consensus::level_of_tables;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::safeguard::{self, Target};
use crate::model::trash::trash_item::{self, Item};
use crate::model::upgrade::old_levels;

/// An item is postponed by its trash period, within these bounds.
const PERIOD_MILLIS_MIN: u64 = 1000;
const PERIOD_MILLIS_MAX: u64 = 24 * 3600 * 1000;

/// Returns the item with this id, if it can still be restored at `now`.
pub(crate) fn restorable(tables: &Connection, id: u64, now: ClusterTime) -> rusqlite::Result<Option<Item>> {
    let Some(item) = trash_item::by_id(tables, id)? else { return Ok(None) };
    Ok(is_restorable(tables, &item, now)?.then_some(item))
}

pub(crate) fn is_restorable(tables: &Connection, item: &Item, now: ClusterTime) -> rusqlite::Result<bool> {
    Ok(!item.path.is_empty()
        && (item.due > now
            || postponed_by(tables, item)?.is_some()
            || !safeguard::allows(tables, Target::TrashItem(item))?))
}

/// Whether a restorable item has outlasted its trash period.
pub(crate) fn is_overdue(tables: &Connection, item: &Item, now: ClusterTime) -> rusqlite::Result<bool> {
    Ok(item.due <= now || postponed_by(tables, item)?.is_some())
}

/// Postpones an item that is due, if it must be kept. Returns whether it did.
pub(super) fn postpone(tables: &Connection, item: &Item, now: ClusterTime) -> rusqlite::Result<bool> {
    let is_held = !safeguard::allows(tables, Target::TrashItem(item))?;
    let period_millis = match (postponed_by(tables, item)?, is_held) {
        (None, false) => return Ok(false),
        (None, true) => {
            let kept = item.due.as_millis().saturating_sub(item.trashed.as_millis());
            let period = kept.clamp(PERIOD_MILLIS_MIN, PERIOD_MILLIS_MAX);
            row::execute(tables, "INSERT INTO postponed_trash VALUES (?1, ?2)", (sql(item.id), sql(period)))?;
            period
        }
        (Some(period), true) => period,
        (Some(period), false) => {
            row::execute(tables, "DELETE FROM postponed_trash WHERE trash_id = ?1", [sql(item.id)])?;
            period
        }
    };
    trash_item::set_due(tables, item.id, now + Duration::from_millis(period_millis))?;
    Ok(true)
}

fn postponed_by(tables: &Connection, item: &Item) -> rusqlite::Result<Option<u64>> {
    if item.is_deleted_permanently() || level_of_tables(tables)? < old_levels::SAFEGUARDS {
        return Ok(None);
    }
    row::first(tables, "SELECT period_millis FROM postponed_trash WHERE trash_id = ?1", [sql(item.id)])
}
