//! Reads the keys of a key-value store from the shard databases in a backup.

use std::path::Path;

use cli::output::failure::Failure;
use common::disk::is_full;
use common::time::Clock;
use consensus::copied::StateCopy;
use consensus::rebuild::BackupFile;
use kv::BackupEntry;
use proto::error::ErrorCode;
use tokio::sync::mpsc::Sender;

/// Sends the entries of the verified database `file` that have not expired. Stops early if the receiver is dropped.
/// Blocks the thread. SQLite creates files next to any database that it opens, so this function reads a copy
/// in `scratch`.
pub(super) fn send_entries(
    file: &BackupFile,
    scratch: &Path,
    clock: &Clock,
    entries: &Sender<BackupEntry>,
) -> Result<(), Failure> {
    let directory = tempfile::tempdir_in(scratch).map_err(|error| scratch_failure(&error))?;
    let copy =
        StateCopy::of_backup(file, &directory.path().join("shard.db")).map_err(|error| match is_full(&error) {
            true => scratch_failure(&error),
            false => Failure::local("cannot read", &file.path, &error),
        })?;
    let send = |entry| entries.blocking_send(entry).is_ok();
    kv::read_backup(&copy.tables, (copy.position.cluster_time, file.created), clock, send).map_err(|error| {
        Failure::of(ErrorCode::Corrupt, format!("cannot read the keys in {}: {error}", file.path.display()))
            .hint("use another backup, or the release that wrote this one")
    })
}

pub(super) fn scratch_failure(error: &std::io::Error) -> Failure {
    Failure::local("cannot write temporary files in", &std::env::temp_dir(), error)
        .hint("set TMPDIR to a directory with space for a copy of the largest shard")
}
