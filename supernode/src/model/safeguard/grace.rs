//! The grace period after the confirmed rebuild of the supernodes.
//!
//! The lost history may have restored a file from the trash, locked a snapshot or completed a multipart upload. Only
//! their users know, so they get time to repeat that.

use std::time::Duration;

use common::time::ClusterTime;
use consensus::level_of_tables;
use rusqlite::Connection;

use crate::model::counter::GRACE_UNTIL;
use crate::model::upgrade::old_levels;

pub(crate) const PERIOD: Duration = Duration::from_secs(7 * 24 * 3600);

/// Does nothing below level `SAFEGUARDS`.
pub(crate) fn begin(tables: &Connection, now: ClusterTime) -> rusqlite::Result<()> {
    if level_of_tables(tables)? < old_levels::SAFEGUARDS {
        return Ok(());
    }
    GRACE_UNTIL.set(tables, (now + PERIOD).as_millis())
}

pub(super) fn is_running(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(GRACE_UNTIL.get(tables)? > 0)
}

pub(crate) fn remaining(tables: &Connection, now: ClusterTime) -> rusqlite::Result<Duration> {
    Ok(Duration::from_millis(GRACE_UNTIL.get(tables)?.saturating_sub(now.as_millis())))
}

pub(crate) fn is_due(tables: &Connection, now: ClusterTime) -> rusqlite::Result<bool> {
    Ok(is_running(tables)? && remaining(tables, now)?.is_zero())
}

pub(crate) fn end_if_due(tables: &Connection, now: ClusterTime) -> rusqlite::Result<()> {
    if is_due(tables, now)? { GRACE_UNTIL.set(tables, 0) } else { Ok(()) }
}
