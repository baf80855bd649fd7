//! Reads the keys in the backup of a shard.

use common::time::{Clock, WallTime};
use raft_server::row::Column;
use rusqlite::Connection;

use super::tables::Totals;

pub struct BackupEntry {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub deadline: Option<WallTime>,
}

/// Passes the entries that have not expired by `clock` to `consume`, until it returns false. The backup was taken at
/// the shard's cluster time `cluster_millis`, and at the wall-clock time `created`.
pub fn read_backup(
    tables: &Connection,
    (cluster_millis, created): (u64, WallTime),
    clock: &Clock,
    mut consume: impl FnMut(BackupEntry) -> bool,
) -> rusqlite::Result<()> {
    // One moment in the shard's time and on the wall clock. An older shard does not record such a pair.
    let totals = Totals::read(tables)?;
    let (shard_millis, wall_millis) = match totals.offset {
        Some(offset) => (totals.now, totals.now.saturating_add(offset)),
        None => (cluster_millis, created.as_millis()),
    };
    let mut statement = tables.prepare("SELECT key, value, expires_millis FROM entries")?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        let expires: Option<u64> = Column::read(row, 2)?;
        let deadline = expires.map(|at| wall_millis.saturating_add(at.saturating_sub(shard_millis)));
        if deadline.is_some_and(|deadline| deadline <= wall_millis.max(clock.wall().as_millis())) {
            continue;
        }
        if !consume(BackupEntry { key: row.get(0)?, value: row.get(1)?, deadline: deadline.map(WallTime::from_millis) })
        {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use common::time::ManualTime;
    use consensus::{FeatureLevel, set_level_of_tables};

    use super::super::tables::SCHEMA;
    use super::super::upgrade::{BATCHES, BATCHES_SCHEMA};
    use super::*;

    #[test]
    fn deadlines_are_wall_clock_times_and_passed_ones_are_skipped() {
        let (tables, time) = (Connection::open_in_memory().unwrap(), ManualTime::default());
        let (clock, created) = (time.clock(), time.clock().wall());
        let rows = "INSERT INTO entries VALUES (1, x'61', NULL, x''), (2, x'62', 900, x''), (3, x'63', 400, x'')";
        tables.execute_batch(&format!("{SCHEMA} {rows}")).unwrap();
        set_level_of_tables(&tables, FeatureLevel::FIRST).unwrap();
        let lifetimes = || {
            let mut found = Vec::new();
            let keep = |entry: BackupEntry| {
                found.push(entry.deadline.map(|deadline| deadline.as_millis() - created.as_millis()));
                true
            };
            read_backup(&tables, (500, created), &clock, keep).map(|()| found).unwrap()
        };
        assert_eq!(lifetimes(), [None, Some(400)]);
        time.advance(Duration::from_millis(400));
        assert_eq!(lifetimes(), [None]);

        let offset = format!("UPDATE totals SET offset_millis = {}", created.as_millis());
        tables.execute_batch(&format!("{BATCHES_SCHEMA} {offset}")).unwrap();
        set_level_of_tables(&tables, BATCHES).unwrap();
        assert_eq!(lifetimes(), [None, Some(900)]);
    }
}
