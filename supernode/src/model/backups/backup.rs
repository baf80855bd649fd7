//! The history of backups. It is used only for display and for scheduling backups. A restore reads the backup itself.

use common::time::ClusterTime;
use proto::backup::v1::BackupRecord;
use raft_server::counter::Counter;
use raft_server::row::{self, Encoded, sql};
use rusqlite::Connection;

const RECORDS_MAX: u32 = 100;

/// The cluster time of the latest backup, and of the latest scheduled one; 0 before the first.
pub(crate) const LATEST: Counter = Counter("backup_millis");
pub(crate) const LATEST_SCHEDULED: Counter = Counter("scheduled_backup_millis");

pub(crate) fn record(tables: &Connection, backup: BackupRecord, now: ClusterTime) -> rusqlite::Result<()> {
    LATEST.set(tables, now.as_millis())?;
    if backup.scheduled {
        LATEST_SCHEDULED.set(tables, now.as_millis())?;
    }
    row::execute(tables, "INSERT OR IGNORE INTO backups (record) VALUES (?1)", [sql(Encoded(backup))])?;
    row::execute(tables, "DELETE FROM backups WHERE number <= (SELECT max(number) FROM backups) - ?1", [RECORDS_MAX])
}

pub(crate) fn forget(tables: &Connection, backup: BackupRecord) -> rusqlite::Result<()> {
    // Match by path only, because another host may have written the backup if the directory is shared.
    let mut same = all(tables)?.into_iter().filter(|known| known.path == backup.path);
    same.try_for_each(|known| row::execute(tables, "DELETE FROM backups WHERE record = ?1", [sql(Encoded(known))]))
}

/// Oldest first.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<BackupRecord>> {
    let query = "SELECT record FROM backups WHERE number > 0 ORDER BY number LIMIT ?1";
    let rows: Vec<Encoded<BackupRecord>> = row::all(tables, query, [RECORDS_MAX])?;
    Ok(rows.into_iter().map(|Encoded(backup)| backup).collect())
}
