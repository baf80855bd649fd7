//! Checks whether a member can continue with its log and its tables
//! (`docs/internals/decisions.md#rejoining-after-damage`).
//!
//! Every start reads the write-ahead log of `log.db`, opens both databases, and reads their first rows and the last log
//! entry. A failed member leaves a marker in its directory, which makes the next start read every page. Only definite
//! data loss counts as damage. Running out of file descriptors or finding another build's format is not damage.

use std::io;
use std::path::Path;

use common::encryption::Cipher;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, ffi};

use crate::log::{end_mark, rows, wal};
use crate::member::data_dir::DataDir;
use crate::sqlite::{failure, is_damage, with_suffix};
use crate::state::Files;
use crate::vfs;

/// A row that every log has.
const OF_A_LOG: &str = "SELECT value FROM meta WHERE key = 'owner'";
/// A row that every state machine has.
const OF_A_STATE: &str = "SELECT position FROM consensus_state WHERE id = 1";

/// Describes the damaged or missing data in a member's directory, if there is any.
/// Errors: the files could not be checked.
pub(crate) fn find_damage(directory: &DataDir) -> io::Result<Option<String>> {
    let (is_thorough, cipher) = (directory.has_failure_marker(), directory.cipher());
    let state = match Files::open(directory.path(), cipher, false) {
        Ok(files) => files.current(),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) => {
            return Ok(Some(error.to_string()));
        }
        Err(error) => return Err(error),
    };
    let of_the_log = |log: &Connection| {
        log.query_row(OF_A_LOG, [], |_| Ok(()))?;
        if let Some(lost) = find_lost_tail(log, &directory.log_path()) {
            return Ok(Some(lost));
        }
        if !is_thorough {
            return Ok(None);
        }
        let damaged = rows::find_damaged(log)?.map(|index| format!("entry {index} fails its checksum"));
        Ok(damaged.or(damaged_page(log)?))
    };
    let of_the_state = |state: &Connection| {
        state.query_row(OF_A_STATE, [], |_| Ok(()))?;
        if is_thorough { damaged_page(state) } else { Ok(None) }
    };
    // Check the write-ahead log first: opening a connection would recover its intact part and hide the loss.
    let wal = with_suffix(&directory.log_path(), "-wal");
    if wal::has_lost_commits(&wal, cipher)? {
        return Ok(Some(format!("{}: it is damaged before its last transaction", wal.display())));
    }
    let found = match check(&directory.log_path(), cipher, of_the_log)? {
        Some(damage) => Some(damage),
        None => check(&state, cipher, of_the_state)?,
    };
    if found.is_none() {
        directory.clear_failure_marker()?;
    }
    Ok(found)
}

/// Describes the loss if the log at `path` ends before its end mark. An unreadable log is ignored here, because opening
/// it fails later.
fn find_lost_tail(log: &Connection, path: &Path) -> Option<String> {
    let (had, has) = (end_mark::read(path)?, rows::end(log).ok()?);
    has.is_behind(had).then(|| {
        format!(
            "it is truncated: it has entries up to {} and a vote in term {}, but {} records entry {} and term {} (if no majority of the members has an intact log, delete that file to continue with the remaining entries)",
            has.last.1,
            has.vote_term,
            end_mark::path_of(path).display(),
            had.last.1,
            had.vote_term
        )
    })
}

/// Reads every used page of the database at `path` and describes any damage. Other connections may be open.
pub(crate) fn find_damaged_page(path: &Path, cipher: &Cipher) -> io::Result<Option<String>> {
    check(path, cipher, damaged_page)
}

/// Runs `find` on the database at `path` without changing its files.
fn check(
    path: &Path,
    cipher: &Cipher,
    find: impl FnOnce(&Connection) -> rusqlite::Result<Option<String>>,
) -> io::Result<Option<String>> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let read = || {
        let connection = vfs::open(path, cipher, flags)?;
        // Without this setting, closing the last connection would checkpoint the whole write-ahead log.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        find(&connection)
    };
    let found = if path.exists() { read() } else { Ok(Some("it is missing".to_owned())) };
    match found {
        Ok(found) => Ok(found),
        Err(error) if is_damage(&error) || is_missing_row(&error) => Ok(Some(error.to_string())),
        Err(error) => Err(failure(error)),
    }
    .map(|found| found.map(|damage| format!("{}: {damage}", path.display())))
}

/// Reads every page in use; the VFS verifies their checksums.
fn damaged_page(connection: &Connection) -> rusqlite::Result<Option<String>> {
    let found: String = connection.query_row("PRAGMA quick_check(1)", [], |row| row.get(0))?;
    Ok((found != "ok").then_some(found))
}

fn is_missing_row(error: &rusqlite::Error) -> bool {
    // SQLite reports a missing table with its generic error code.
    let no_table = error.sqlite_error().is_some_and(|error| error.extended_code == ffi::SQLITE_ERROR);
    no_table || matches!(error, rusqlite::Error::QueryReturnedNoRows)
}

#[cfg(test)]
mod tests {
    use std::io::{Seek, SeekFrom, Write};

    use super::*;
    use crate::sqlite::{Sync, checkpoint, open_writer};

    const A_LOG: &str = "CREATE TABLE meta AS SELECT 'owner' AS key, 1 AS value;
        CREATE TABLE log (idx, term, payload, checksum)";

    #[test]
    fn integrity_check_detects_each_loss_and_passes_an_intact_member() {
        let place = tempfile::tempdir().unwrap();
        let directory = DataDir::lock(&place.path().join("group"), None).unwrap();
        let begin = || {
            directory.remove_stores().unwrap();
            let files = Files::open(directory.path(), &Cipher::NONE, true).unwrap();
            for (path, row) in [
                (directory.log_path(), A_LOG),
                (files.current(), "CREATE TABLE consensus_state AS SELECT 1 AS id, 1 AS position"),
            ] {
                let writer = open_writer(&path, &Cipher::NONE, Sync::Full).unwrap();
                writer.execute_batch(row).unwrap();
                writer.execute_batch("CREATE TABLE rest AS SELECT zeroblob(40000) AS data").unwrap();
                assert!(checkpoint(&writer).unwrap());
            }
            files.current()
        };
        let flip = |path: &Path, at: u64| {
            let mut file = std::fs::File::options().write(true).open(path).unwrap();
            file.seek(SeekFrom::Start(at)).unwrap();
            file.write_all(b"damage").unwrap();
        };
        let state = begin();
        assert_eq!(find_damage(&directory).unwrap(), None);

        // A normal start does not read this page. Only the full check after a failure finds the damage.
        flip(&state, 25_000);
        assert_eq!(find_damage(&directory).unwrap(), None);
        directory.write_failure_marker();
        assert!(find_damage(&directory).unwrap().unwrap().contains("state-1.db"));

        begin();
        let log = open_writer(&directory.log_path(), &Cipher::NONE, Sync::Full).unwrap();
        log.execute_batch("INSERT INTO log VALUES (7, 1, x'01', 5)").unwrap();
        assert_eq!(find_damage(&directory).unwrap(), None);
        directory.write_failure_marker();
        assert!(find_damage(&directory).unwrap().unwrap().contains("entry 7"));
        drop(log);

        begin();
        directory.write_failure_marker();
        assert_eq!(find_damage(&directory).unwrap(), None);
        assert!(!directory.has_failure_marker(), "a clean check clears the marker");

        let losses: [(&str, &dyn Fn()); 5] = [
            ("log.db", &|| std::fs::remove_file(directory.log_path()).unwrap()),
            ("log.db", &|| flip(&directory.log_path(), 0)),
            ("log.db", &|| std::fs::write(directory.log_path(), "").unwrap()),
            ("state-1.db", &|| flip(&directory.path().join("state-1.db"), 4096)),
            ("state.current", &|| std::fs::remove_file(directory.path().join("state.current")).unwrap()),
        ];
        for (name, lose) in losses {
            begin();
            lose();
            let found = find_damage(&directory).unwrap();
            assert!(found.as_ref().is_some_and(|damage| damage.contains(name)), "{name}: {found:?}");
        }
    }
}
