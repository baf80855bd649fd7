//! Tests that corruption anywhere in the main file is detected, and that everything SQLite does with its files still
//! works.

use std::fs::OpenOptions;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use common::encryption::{Cipher, DataKey};
use rusqlite::{Connection, OpenFlags, ffi};

use super::{PAGE_BYTES, ballast, faulty, open};
use crate::log::wal::has_lost_commits;
use crate::sqlite::{Sync, open_writer};

fn fill(path: &Path, rows: u32) -> Connection {
    fill_with(path, &Cipher::NONE, rows)
}

fn fill_with(path: &Path, cipher: &Cipher, rows: u32) -> Connection {
    let connection = open(path, cipher, OpenFlags::default()).unwrap();
    connection.pragma_update(None, "journal_mode", "WAL").unwrap();
    connection.execute_batch("CREATE TABLE IF NOT EXISTS t (k INTEGER PRIMARY KEY, v BLOB) STRICT").unwrap();
    for key in 0..rows {
        connection.execute("INSERT OR REPLACE INTO t VALUES (?1, ?2)", (key, vec![key as u8; 700])).unwrap();
    }
    connection
}

fn checkpoint(connection: &Connection) {
    connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(())).unwrap();
}

fn count(connection: &Connection) -> rusqlite::Result<u32> {
    connection.query_row("SELECT count(*) FROM t WHERE length(v) = 700", [], |row| row.get(0))
}

#[test]
fn the_bundled_sqlite_has_no_wal_reset_bug() {
    assert!(rusqlite::version_number() >= 3_051_003, "SQLite {}", rusqlite::version());
}

#[test]
fn committed_transactions_are_written_to_the_files() {
    commit_and_read_copies(&Cipher::NONE);
    commit_and_read_copies(&Cipher::new(&DataKey::generate()));
}

fn commit_and_read_copies(cipher: &Cipher) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.db");
    let mut writer = fill_with(&path, cipher, 1);
    // Large transactions spill from the cache before their commit, and rewrite frames.
    writer.pragma_update(None, "cache_size", 3).unwrap();
    for round in 1..12_u32 {
        // Continues a log that an earlier connection has begun.
        if round % 4 == 0 {
            drop(writer);
            writer = fill_with(&path, cipher, 0);
        }
        let tx = writer.transaction().unwrap();
        for key in 0..round * round * 3 {
            tx.execute("INSERT OR REPLACE INTO t VALUES (?1, ?2)", (key, vec![1; 700])).unwrap();
        }
        tx.commit().unwrap();
        let image = directory.path().join(format!("image-{round}"));
        std::fs::create_dir(&image).unwrap();
        for name in ["a.db", "a.db-wal"] {
            std::fs::copy(directory.path().join(name), image.join(name)).unwrap();
        }
        let wal = std::fs::read(image.join("a.db-wal")).unwrap();
        assert_eq!(wal.windows(16).any(|window| window == [1; 16]), !cipher.is_active());
        assert!(!has_lost_commits(&image.join("a.db-wal"), cipher).unwrap());
        if round == 3 {
            let damaged = image.join("damaged-wal");
            std::fs::write(&damaged, [&wal[..100], &[!wal[100]], &wal[101..]].concat()).unwrap();
            assert!(has_lost_commits(&damaged, cipher).unwrap());
        }
        let copy = open(&image.join("a.db"), cipher, OpenFlags::default()).unwrap();
        assert_eq!(count(&copy), Ok(round * round * 3));
        let reader = open(&path, cipher, OpenFlags::default()).unwrap();
        assert_eq!(count(&reader), Ok(round * round * 3));
    }
}

#[test]
fn checkpoint_by_another_sqlite_after_a_crash_leaves_valid_pages() {
    let directory = tempfile::tempdir().unwrap();
    let mut writer = fill(&directory.path().join("a.db"), 20);
    // Spills rewrite frames, and rollbacks leave frames that later ones replace.
    writer.pragma_update(None, "cache_size", 3).unwrap();
    for round in 1..9_u32 {
        let rows = round * 40;
        let mut tx = writer.transaction().unwrap();
        for key in (0..rows).chain(0..rows) {
            tx.execute("INSERT OR REPLACE INTO t VALUES (?1, randomblob(700))", [key]).unwrap();
        }
        tx.savepoint().unwrap().execute_batch("UPDATE t SET v = randomblob(900)").unwrap();
        tx.commit().unwrap();
        writer.execute_batch("BEGIN; UPDATE t SET v = randomblob(900); ROLLBACK").unwrap();
        writer.execute_batch("UPDATE t SET v = randomblob(700) WHERE k = 0").unwrap();

        let image = tempfile::tempdir().unwrap();
        for name in ["a.db", "a.db-wal"] {
            std::fs::copy(directory.path().join(name), image.path().join(name)).unwrap();
        }
        let crashed = image.path().join("a.db");
        assert_eq!(count(&Connection::open(&crashed).unwrap()), Ok(rows));
        assert!(!image.path().join("a.db-wal").exists(), "the reader has checkpointed the log");
        let reopened = open(&crashed, &Cipher::NONE, OpenFlags::default()).unwrap();
        assert_eq!(count(&reopened), Ok(rows));
        let first = |it: &Connection| it.query_row("SELECT v FROM t WHERE k = 0", [], |row| row.get::<_, Vec<u8>>(0));
        assert_eq!(first(&reopened), first(&writer));
        if round % 3 == 0 {
            crate::sqlite::rewind_wal(&writer).unwrap();
        }
    }
}

#[test]
fn another_sqlite_leaves_an_encrypted_log_alone_after_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.db");
    let cipher = Cipher::new(&DataKey::generate());
    let crashing = fill_with(&path, &cipher, 20);
    crashing.set_db_config(rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true).unwrap();
    drop(crashing);
    assert!(count(&Connection::open(&path).unwrap()).is_err());
    assert_eq!(count(&open(&path, &cipher, OpenFlags::default()).unwrap()), Ok(20));
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1, "a clean stop leaves only the database");
}

#[test]
fn databases_survive_reopening_and_backup() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.db");
    let first = fill(&path, 500);
    let reader =
        open(&path, &Cipher::NONE, OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX).unwrap();
    assert_eq!(count(&reader), Ok(500));
    checkpoint(&first);
    drop((first, reader));
    let again = fill(&path, 600);
    assert_eq!(count(&again), Ok(600));
    let copy_path = directory.path().join("b.db");
    let mut copy = open(&copy_path, &Cipher::NONE, OpenFlags::default()).unwrap();
    rusqlite::backup::Backup::new(&again, &mut copy).unwrap().step(-1).unwrap();
    drop(copy);
    let copy = open(&copy_path, &Cipher::NONE, OpenFlags::default()).unwrap();
    assert_eq!(count(&copy), Ok(600));
    let vacuumed = directory.path().join("c.db");
    again.execute("VACUUM INTO ?1", [vacuumed.to_str().unwrap()]).unwrap();
    assert_eq!(count(&open(&vacuumed, &Cipher::NONE, OpenFlags::default()).unwrap()), Ok(600));
}

#[test]
fn flipped_bit_in_any_page_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.db");
    checkpoint(&fill(&path, 200));
    let file = OpenOptions::new().read(true).write(true).open(&path).unwrap();
    let pages = file.metadata().unwrap().len() / PAGE_BYTES as u64;
    assert!(pages > 20);
    for page in 0..pages {
        let at = page * PAGE_BYTES as u64 + 2000;
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_all_at(&[byte[0] ^ 0x10], at).unwrap();
        let outcome = open(&path, &Cipher::NONE, OpenFlags::default()).and_then(|connection| count(&connection));
        assert!(outcome.is_err(), "page {page} of {pages}: {outcome:?}");
        file.write_all_at(&byte, at).unwrap();
    }
    assert_eq!(count(&open(&path, &Cipher::NONE, OpenFlags::default()).unwrap()), Ok(200));
}

/// Bytes of a value that fills a leaf's cell and four overflow pages.
const LARGE: usize = 20_000;

fn large(key: u8) -> Vec<u8> {
    (0..LARGE).map(|at| (at % 251) as u8 ^ key).collect()
}

fn fill_large(path: &Path, rows: u8) -> Connection {
    let connection = fill(path, 0);
    for key in 0..rows {
        connection.execute("INSERT OR REPLACE INTO t VALUES (?1, ?2)", (key, large(key))).unwrap();
    }
    connection
}

/// Reads every value completely. Returns whether all of them match what was written.
fn read_large(connection: &Connection) -> rusqlite::Result<bool> {
    let mut statement = connection.prepare("SELECT k, v FROM t ORDER BY k")?;
    let rows = statement.query_map([], |row| Ok((row.get::<_, u8>(0)?, row.get::<_, Vec<u8>>(1)?)))?;
    let rows: Vec<_> = rows.collect::<rusqlite::Result<_>>()?;
    Ok(rows.len() == 10 && rows.iter().all(|(key, value)| *value == large(*key)))
}

fn reopen_large(path: &Path) -> rusqlite::Result<bool> {
    open(path, &Cipher::NONE, OpenFlags::default()).and_then(|connection| read_large(&connection))
}

/// A database of large values, all in its main file, and the number of its pages.
fn large_database(directory: &Path) -> (std::path::PathBuf, std::fs::File, u64) {
    let path = directory.join("a.db");
    checkpoint(&fill_large(&path, 10));
    let file = OpenOptions::new().read(true).write(true).open(&path).unwrap();
    let pages = file.metadata().unwrap().len() / PAGE_BYTES as u64;
    assert!(pages >= 50, "{pages} pages hold ten values with their overflow pages");
    assert_eq!(reopen_large(&path), Ok(true));
    (path, file, pages)
}

#[test]
fn flipped_byte_in_any_page_of_a_large_value_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let (path, file, pages) = large_database(directory.path());
    for page in 0..pages {
        for within in [0, 2, 2000, PAGE_BYTES as u64 - 9, PAGE_BYTES as u64 - 1] {
            let at = page * PAGE_BYTES as u64 + within;
            let mut byte = [0];
            file.read_exact_at(&mut byte, at).unwrap();
            file.write_all_at(&[byte[0] ^ 0x10], at).unwrap();
            let outcome = reopen_large(&path);
            assert!(outcome.is_err(), "byte {within} of page {page} of {pages}: {outcome:?}");
            file.write_all_at(&byte, at).unwrap();
        }
    }
    assert_eq!(reopen_large(&path), Ok(true));
}

#[test]
fn flipped_byte_in_the_header_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let (path, file, _) = large_database(directory.path());
    for at in 0..100 {
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).unwrap();
        for bit in 0..8 {
            file.write_all_at(&[byte[0] ^ (1 << bit)], at).unwrap();
            let outcome = reopen_large(&path);
            assert!(outcome.is_err(), "bit {bit} of byte {at}: {outcome:?}");
        }
        file.write_all_at(&byte, at).unwrap();
    }
}

#[test]
fn zeroed_page_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let (path, file, pages) = large_database(directory.path());
    let mut kept = vec![0; PAGE_BYTES];
    for page in 0..pages {
        let at = page * PAGE_BYTES as u64;
        file.read_exact_at(&mut kept, at).unwrap();
        file.write_all_at(&[0; PAGE_BYTES], at).unwrap();
        let outcome = reopen_large(&path);
        assert!(outcome.is_err(), "page {page} of {pages}: {outcome:?}");
        file.write_all_at(&kept, at).unwrap();
    }
}

#[test]
fn truncated_file_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let (path, file, _) = large_database(directory.path());
    let writer = open(&path, &Cipher::NONE, OpenFlags::default()).unwrap();
    // The file ends in the middle of a value. SQLite itself detects a missing leaf page, but not missing content.
    writer.execute_batch("CREATE TABLE last (v BLOB)").unwrap();
    writer.execute("INSERT INTO last VALUES (?1)", [large(0)]).unwrap();
    checkpoint(&writer);
    let pages = file.metadata().unwrap().len() / PAGE_BYTES as u64;
    // While the write-ahead log has frames, SQLite trusts the page count in that log and not the length of the main
    // file.
    writer.pragma_update(None, "user_version", 7).unwrap();
    assert_ne!(std::fs::metadata(directory.path().join("a.db-wal")).unwrap().len(), 0);
    let image = directory.path().join("image");
    std::fs::create_dir(&image).unwrap();
    for kept in 1..pages {
        let copy = image.join("a.db");
        for name in ["a.db", "a.db-wal"] {
            std::fs::copy(directory.path().join(name), image.join(name)).unwrap();
        }
        let cut = OpenOptions::new().write(true).open(&copy).unwrap();
        cut.set_len(kept * PAGE_BYTES as u64).unwrap();
        // Use one connection for both queries, because closing it removes the write-ahead log.
        let reader = open(&copy, &Cipher::NONE, OpenFlags::default()).unwrap();
        let outcome = read_large(&reader);
        assert_ne!(outcome, Ok(false), "{kept} pages of {pages} are left");
        let last = reader.query_row("SELECT v FROM last", [], |row| row.get::<_, Vec<u8>>(0));
        assert!(last.is_err(), "{kept} pages of {pages} are left");
    }
}

#[test]
fn normal_sqlite_operations_report_no_corruption() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.db");
    let random = common::random::Random::seeded(7);
    let mut model: std::collections::BTreeMap<u32, usize> = std::collections::BTreeMap::new();
    let mut writer = fill(&path, 0);
    for round in 0..120_u32 {
        if round % 40 == 0 {
            drop(writer);
            writer = fill(&path, 0);
            writer.pragma_update(None, "cache_size", 5).unwrap();
            writer.pragma_update(None, "wal_autocheckpoint", 40).unwrap();
        }
        let reader = open(&path, &Cipher::NONE, OpenFlags::default()).unwrap();
        if round % 3 == 0 {
            reader.execute_batch("BEGIN; SELECT count(*) FROM t").unwrap();
        }
        let mut changed = model.clone();
        let mut tx = writer.transaction().unwrap();
        for _ in 0..random.below(8) {
            let key = random.below(60) as u32;
            let undone = random.below(4) == 0;
            let mut savepoint = tx.savepoint().unwrap();
            savepoint.set_drop_behavior(rusqlite::DropBehavior::Rollback);
            if random.below(3) == 0 {
                savepoint.execute("DELETE FROM t WHERE k >= ?1 AND k < ?1 + 5", [key]).unwrap();
            } else {
                let length = random.below(30_000) as usize;
                savepoint.execute("INSERT OR REPLACE INTO t VALUES (?1, ?2)", (key, vec![1_u8; length])).unwrap();
            }
            if undone {
                drop(savepoint);
            } else {
                savepoint.commit().unwrap();
            }
            changed = lengths(&tx);
        }
        if random.below(5) == 0 {
            tx.rollback().unwrap();
        } else {
            tx.commit().unwrap();
            model = changed;
        }
        drop(reader);
        assert_eq!(lengths(&open(&path, &Cipher::NONE, OpenFlags::default()).unwrap()), model, "round {round}");
        if round % 50 == 0 {
            let copied = directory.path().join(format!("copy-{round}.db"));
            let mut copy = open(&copied, &Cipher::NONE, OpenFlags::default()).unwrap();
            rusqlite::backup::Backup::new(&writer, &mut copy).unwrap().step(-1).unwrap();
            drop(copy);
            assert_eq!(lengths(&open(&copied, &Cipher::NONE, OpenFlags::default()).unwrap()), model);
        }
    }
}

/// The length of every value, each read completely.
fn lengths(connection: &Connection) -> std::collections::BTreeMap<u32, usize> {
    let mut statement = connection.prepare("SELECT k, v FROM t").unwrap();
    let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get::<_, Vec<u8>>(1)?.len())));
    rows.unwrap().map(Result::unwrap).collect()
}

#[test]
fn misplaced_page_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.db");
    checkpoint(&fill(&path, 200));
    let file = OpenOptions::new().read(true).write(true).open(&path).unwrap();
    let mut page = vec![0; PAGE_BYTES];
    file.read_exact_at(&mut page, 10 * PAGE_BYTES as u64).unwrap();
    file.write_all_at(&page, 12 * PAGE_BYTES as u64).unwrap();
    let error = count(&open(&path, &Cipher::NONE, OpenFlags::default()).unwrap()).unwrap_err();
    assert_eq!(error.sqlite_error().map(|error| error.extended_code), Some(ffi::SQLITE_IOERR_DATA));
}

#[test]
fn a_database_without_checksums_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("plain.db");
    Connection::open(&path).unwrap().execute_batch("CREATE TABLE t (k)").unwrap();
    let outcome = open(&path, &Cipher::NONE, OpenFlags::default()).and_then(|connection| count(&connection));
    assert!(outcome.is_err());
}

#[test]
fn a_commit_is_synced_and_after_a_failed_sync_nothing_is_written() {
    faulty::install();
    let directory = tempfile::tempdir().unwrap();
    let writer = open_writer(&directory.path().join("a.db"), &Cipher::NONE, Sync::Full).unwrap();
    writer.execute_batch("CREATE TABLE t (k)").unwrap();
    let insert = || writer.execute("INSERT INTO t VALUES (1)", []);
    let before = faulty::SYNCS.get();
    insert().unwrap();
    assert!(faulty::SYNCS.get() > before);
    faulty::FAILS.set(true);
    assert!(insert().is_err());
    faulty::FAILS.set(false);
    // Writes must keep failing: the kernel may have dropped the unwritten data, and does not report that again.
    assert!(insert().is_err());
}

#[test]
fn on_a_full_disk_a_database_in_use_takes_space_from_the_ballast() {
    const RESERVE: u64 = 64 << 20;
    faulty::install();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("ballast");
    let allocated = || std::fs::metadata(&file).map_or(0, |found| found.blocks() * 512);
    let writer = fill(&directory.path().join("a.db"), 1);
    let insert = |key: u32| writer.execute("INSERT INTO t VALUES (?1, ?2)", (key, vec![1; 700]));
    faulty::FULL.set(1);
    assert!(insert(10).is_err(), "there is no ballast");

    ballast::restore(directory.path(), RESERVE, RESERVE, u64::MAX).unwrap();
    assert_eq!(allocated(), 0, "only the reserve is free");
    ballast::restore(directory.path(), 2 * RESERVE, RESERVE, u64::MAX).unwrap();
    let whole = allocated();
    assert_eq!(whole, RESERVE / 16);
    faulty::FULL.set(2);
    insert(10).unwrap();
    assert_eq!(allocated(), whole / 2, "each failed write frees a part");
    faulty::FULL.set(1);
    checkpoint(&writer);
    assert_eq!(allocated(), whole / 4, "the main file is written to as well");
    // A copy takes no space from the ballast: it can be made again later, and deletions need the space.
    let copied = directory.path().join("b.db");
    let mut copy = open(&copied, &Cipher::NONE, OpenFlags::default()).unwrap();
    faulty::FULL.set(1);
    let copying = rusqlite::backup::Backup::new(&writer, &mut copy).unwrap().step(-1);
    assert!(copying.is_err() && allocated() == whole / 4);
    faulty::FULL.set(2);
    assert!(insert(11).is_err(), "the ballast is used up");
    assert_eq!((allocated(), count(&writer)), (0, Ok(2)));
    insert(11).unwrap();
    ballast::restore(directory.path(), 2 * RESERVE, RESERVE, u64::MAX).unwrap();
    assert_eq!(allocated(), whole);
}

#[test]
fn an_exceeded_quota_takes_space_from_the_ballast() {
    faulty::install();
    let directory = tempfile::tempdir().unwrap();
    let writer = fill(&directory.path().join("a.db"), 1);
    ballast::restore(directory.path(), 64 << 20, 32 << 20, u64::MAX).unwrap();
    faulty::OVER_QUOTA.set(true);
    writer.execute("INSERT INTO t VALUES (10, zeroblob(700))", []).unwrap();
    assert_eq!(std::fs::metadata(directory.path().join("ballast")).unwrap().len(), 1 << 20);
}
