//! Reads the keys of a key-value store from the shard databases in a backup.

use std::path::Path;
use std::time::Duration;

use cli::output::failure::Failure;
use common::disk::is_full;
use consensus::copied::StateCopy;
use consensus::rebuild::BackupFile;
use proto::error::ErrorCode;
use service::row::sql;
use tokio::sync::mpsc::Sender;

pub(super) struct Entry {
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
    /// The remaining lifetime at the time of the backup.
    pub(super) ttl: Option<Duration>,
}

/// Sends the entries of the verified database `file` that had not expired at the time of the backup. Stops early if the
/// receiver is dropped. Blocks the thread. SQLite creates files next to any database that it opens, so this function
/// reads a copy in `scratch`.
pub(super) fn send_entries(file: &BackupFile, scratch: &Path, entries: &Sender<Entry>) -> Result<(), Failure> {
    let directory = tempfile::tempdir_in(scratch).map_err(|error| scratch_failure(&error))?;
    let copy =
        StateCopy::of_backup(file, &directory.path().join("shard.db")).map_err(|error| match is_full(&error) {
            true => scratch_failure(&error),
            false => Failure::local("cannot read", &file.path, &error),
        })?;
    scan(&copy, entries).map_err(|error| {
        Failure::of(ErrorCode::Corrupt, format!("cannot read the keys in {}: {error}", file.path.display()))
            .hint("use another backup, or the release that wrote this one")
    })
}

fn scan(copy: &StateCopy, entries: &Sender<Entry>) -> rusqlite::Result<()> {
    let query =
        "SELECT key, value, expires_millis - ?1 FROM entries WHERE expires_millis IS NULL OR expires_millis > ?1";
    let mut statement = copy.tables.prepare(query)?;
    for row in statement.query_map([sql(copy.position.cluster_time)], |row| row.try_into())? {
        let (key, value, ttl_millis): (_, _, Option<i64>) = row?;
        let ttl = ttl_millis.map(|millis| Duration::from_millis(millis.unsigned_abs()));
        if entries.blocking_send(Entry { key, value, ttl }).is_err() {
            break;
        }
    }
    Ok(())
}

pub(super) fn scratch_failure(error: &std::io::Error) -> Failure {
    Failure::local("cannot write temporary files in", &std::env::temp_dir(), error)
        .hint("set TMPDIR to a directory with space for a copy of the largest shard")
}
