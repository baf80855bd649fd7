//! Opens SQLite connections with the settings of this crate, runs checkpoints, and converts errors.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::encryption::Cipher;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OpenFlags, ffi};

use crate::vfs;

/// The oldest accepted SQLite version. SQLite up to 3.51.2 can corrupt a database when it resets the WAL. The version
/// is checked at run time, because a shared library could be older than the one used for the build.
const VERSION_MIN: i32 = 3_051_003;
/// Prepared statements cached per connection. The writer needs those of all commands and short queries.
const STATEMENTS_MAX: usize = 1024;
/// Pages of WAL after which SQLite checkpoints automatically on a commit (16 MiB).
const CHECKPOINT_PAGES: u32 = 4096;

/// How long a statement waits for another connection's lock. Checkpoints do not wait.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);

/// The smallest page cache of a writer, in KiB. It is large enough that a transaction reads no page twice.
const WRITER_CACHE_KIB: i64 = 16 << 10;

/// When a connection fsyncs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sync {
    /// A commit is durable when it returns.
    Full,
    /// A commit survives a crash of the process. A power cut may lose the latest commits. If a commit survives, so do
    /// all earlier commits.
    Normal,
}

/// The path of a file that belongs to the database at `path`, such as its `-wal`.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Opens `path` for writing, creating it if absent.
pub(crate) fn open_writer(path: &Path, cipher: &Cipher, sync: Sync) -> io::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    open(path, cipher, flags, |connection| {
        let synchronous = match sync {
            Sync::Full => "FULL",
            Sync::Normal => "NORMAL",
        };
        connection.pragma_update(None, "journal_mode", "WAL")?;
        connection.pragma_update(None, "synchronous", synchronous)?;
        connection.pragma_update(None, "wal_autocheckpoint", CHECKPOINT_PAGES)?;
        connection.pragma_update(None, "cache_size", -WRITER_CACHE_KIB)?;
        // SQLite copies a page before a statement changes it. Keeping these copies in memory avoids the 64 KiB buffers
        // that SQLite allocates for a temporary file.
        connection.pragma_update(None, "temp_store", "MEMORY")?;
        connection.pragma_update(None, "foreign_keys", "ON")
    })
}

/// Opens the state machine at `path` for writing, with a page cache of `cache_bytes`.
pub(crate) fn open_state_writer(path: &Path, cipher: &Cipher, cache_bytes: u64) -> io::Result<Connection> {
    let connection = open_writer(path, cipher, Sync::Normal)?;
    let cache_kib = (cache_bytes >> 10).cast_signed().max(WRITER_CACHE_KIB);
    connection.pragma_update(None, "cache_size", -cache_kib).map_err(failure)?;
    Ok(connection)
}

/// Opens `path` for queries only.
pub(crate) fn open_reader(path: &Path, cipher: &Cipher) -> io::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    open(path, cipher, flags, |connection| connection.pragma_update(None, "query_only", "ON"))
}

/// Opens an empty database in memory, for the tests of a state machine. It caches and plans statements as a member's
/// database does.
///
/// # Errors
/// SQLite is too old, or out of memory.
pub fn open_in_memory() -> io::Result<Connection> {
    open(Path::new(":memory:"), &Cipher::NONE, OpenFlags::default(), |_| Ok(()))
}

fn open(
    path: &Path,
    cipher: &Cipher,
    flags: OpenFlags,
    tune: impl FnOnce(&Connection) -> rusqlite::Result<()>,
) -> io::Result<Connection> {
    if rusqlite::version_number() < VERSION_MIN {
        return Err(failure(format!(
            "SQLite {} can corrupt databases; 3.51.3 or later is needed",
            rusqlite::version()
        )));
    }
    let connection = vfs::open(path, cipher, flags).map_err(failure)?;
    connection.set_prepared_statement_cache_capacity(STATEMENTS_MAX);
    connection
        .busy_timeout(BUSY_TIMEOUT)
        // Without this, SQLite plans some statements again for every bound value.
        .and_then(|()| connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true))
        .and_then(|_| tune(&connection))
        .map_err(failure)?;
    Ok(connection)
}

/// Opens an empty database file as the target of a copy. The connection never fsyncs: a caller that needs the copy to
/// be durable syncs the file.
pub(crate) fn open_copy(path: &Path, cipher: &Cipher) -> io::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    open(path, cipher, flags, |connection| connection.pragma_update(None, "synchronous", "OFF"))
}

/// Copies as much of the WAL into the database as is possible without waiting, and truncates the WAL unless a reader
/// prevents it. Returns whether the WAL was truncated.
pub(crate) fn checkpoint(connection: &Connection) -> io::Result<bool> {
    connection.busy_timeout(Duration::ZERO).map_err(failure)?;
    let busy = connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get::<_, i64>(0));
    connection.busy_timeout(BUSY_TIMEOUT).map_err(failure)?;
    busy.map(|busy| busy == 0).map_err(failure)
}

/// Copies the WAL into the database, so that the next transaction overwrites the WAL from its start. If a reader or a
/// full disk prevents that, the WAL remains valid and continues to grow.
pub(crate) fn rewind_wal(connection: &Connection) -> io::Result<()> {
    match connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(())) {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::DiskFull) => Ok(()),
        outcome => outcome.map_err(failure),
    }
}

/// The length of the WAL's file; 0 if it is unknown.
pub(crate) fn wal_bytes(connection: &Connection) -> u64 {
    let metadata = connection.path().and_then(|path| std::fs::metadata(format!("{path}-wal")).ok());
    metadata.map_or(0, |metadata| metadata.len())
}

/// Converts an error of SQLite into an I/O error.
pub(crate) fn failure(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("SQLite: {error}"))
}

/// Whether SQLite could not read a page, or found it corrupt.
pub(crate) fn is_damage(error: &rusqlite::Error) -> bool {
    let Some(error) = error.sqlite_error() else {
        return false;
    };
    matches!(error.code, ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase)
        || [ffi::SQLITE_IOERR_DATA, ffi::SQLITE_IOERR_READ, ffi::SQLITE_IOERR_SHORT_READ].contains(&error.extended_code)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn a_checkpoint_waits_for_no_reader() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.db");
        let mut writer = open_writer(&path, &Cipher::NONE, Sync::Normal).unwrap();
        writer.execute_batch("CREATE TABLE t (k); INSERT INTO t VALUES (1)").unwrap();
        let reader = open_reader(&path, &Cipher::NONE).unwrap();
        reader.execute_batch("BEGIN; SELECT count(*) FROM t").unwrap();
        writer.execute_batch("INSERT INTO t VALUES (2)").unwrap();
        static HAS_WAITED: AtomicBool = AtomicBool::new(false);
        writer
            .busy_handler(Some(|_| {
                HAS_WAITED.store(true, Ordering::Relaxed);
                false
            }))
            .unwrap();
        assert!(!checkpoint(&writer).unwrap(), "the reader blocks the checkpoint");
        assert!(!HAS_WAITED.load(Ordering::Relaxed));
        reader.execute_batch("COMMIT").unwrap();
        assert!(checkpoint(&writer).unwrap());
        let wal = std::fs::metadata(directory.path().join("a.db-wal")).unwrap();
        assert_eq!(wal.len(), 0);
    }
}
