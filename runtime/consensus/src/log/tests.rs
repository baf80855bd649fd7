//! Runs openraft's conformance suite on the log and the state machine, and tests what the suite does not cover.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use common::encryption::Cipher;
use common::ids::ClusterId;
use common::time::Clock;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{RaftLogReader, StorageError};

use super::LogStore;
use super::rows::Rows;
use super::writer::WAL_TRANSACTIONS_MAX;
use crate::engine::{Entry, Types, Vote};
use crate::fixture::{NoTables, id, settings, tick};
use crate::health::Health;
use crate::schema::{LOG_FORMAT, Owner};
use crate::state::StateMachine;

fn open(directory: &Path, create: bool, cache_bytes: usize) -> io::Result<(LogStore, StateMachine)> {
    let state = StateMachine::open(&settings(directory), &Cipher::NONE, ClusterId::new([1; 16]), NoTables, create)?;
    let durable = Arc::clone(&state.shared.durable);
    let health = state.shared.health.clone();
    let path = log_path(directory);
    let log = LogStore::open((&path, &Cipher::NONE), owner(), create, cache_bytes, durable, health, Clock::real())?;
    Ok((log, state))
}

/// Opens an existing log without its state machine.
fn open_log(directory: &Path, owner: Owner) -> io::Result<LogStore> {
    let path = log_path(directory);
    LogStore::open((&path, &Cipher::NONE), owner, false, 0, Arc::default(), Health::default(), Clock::real())
}

fn owner() -> Owner {
    Owner { format: LOG_FORMAT, cluster: vec![1; 16].into(), node: 1 }
}

fn log_path(directory: &Path) -> PathBuf {
    directory.join("log.db")
}

async fn append(log: &mut LogStore, entries: impl IntoIterator<Item = Entry>) {
    use openraft::storage::RaftLogStorageExt;
    let entries: Vec<Entry> = entries.into_iter().collect();
    log.blocking_append(entries).await.unwrap();
}

/// `cache_bytes` decides whether entries are read from memory or from the file.
struct Builder {
    cache_bytes: usize,
}

impl StoreBuilder<Types, LogStore, StateMachine, tempfile::TempDir> for Builder {
    async fn build(&self) -> Result<(tempfile::TempDir, LogStore, StateMachine), StorageError<Types>> {
        let directory = tempfile::tempdir().unwrap();
        let (log, state) = open(directory.path(), true, self.cache_bytes).unwrap();
        // The suite purges entries that it never applied.
        state.shared.durable.store(u64::MAX, Ordering::SeqCst);
        Ok((directory, log, state))
    }
}

#[tokio::test]
async fn both_stores_conform() {
    for cache_bytes in [32 << 20, 0] {
        Suite::test_all(Builder { cache_bytes }).await.unwrap();
    }
}

#[tokio::test]
async fn entries_are_read_before_they_are_durable_and_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, state) = open(directory.path(), true, 300).unwrap();
    assert!(log.is_pristine());
    for index in 0..500 {
        log.append([tick(1, index)], IOFlushed::noop()).await.unwrap();
        let read = log.try_get_log_entries(index..=index).await.unwrap();
        assert_eq!(read, [tick(1, index)]);
    }
    log.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    log.save_committed(Some(id(1, 400))).await.unwrap();
    let all: Vec<Entry> = (0..500).map(|index| tick(1, index)).collect();
    assert_eq!(log.try_get_log_entries(..).await.unwrap(), all);
    let some = log.limited_get_log_entries(10, 500).await.unwrap();
    assert_eq!(some.first(), all.get(10));
    assert!(!some.is_empty());
    log.close().await;
    state.close().await;
    drop(log);
    let (mut log, _) = open(directory.path(), false, 300).unwrap();
    assert_eq!(log.try_get_log_entries(..).await.unwrap(), all);
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new_committed(1, 1)));
    assert_eq!(log.read_committed().await.unwrap(), Some(id(1, 400)));
    assert!(!log.is_pristine());
}

#[tokio::test]
async fn truncated_entries_are_replaced_and_stay_readable() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _) = open(directory.path(), true, 0).unwrap();
    append(&mut log, (0..50).map(|index| tick(1, index))).await;
    log.truncate_after(Some(id(1, 20))).await.unwrap();
    for index in 21..40 {
        log.append([tick(2, index)], IOFlushed::noop()).await.unwrap();
    }
    let read = log.try_get_log_entries(15..40).await.unwrap();
    let terms: BTreeSet<(u64, u64)> = read.iter().map(|entry| (entry.index(), entry.log_id_parts().0.term)).collect();
    let expected = (15..40).map(|index| (index, if index <= 20 { 1 } else { 2 }));
    assert_eq!(terms, expected.collect());
}

#[tokio::test]
async fn entries_are_purged_only_once_the_state_machine_is_durable() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, state) = open(directory.path(), true, 0).unwrap();
    append(&mut log, (0..50).map(|index| tick(1, index))).await;
    state.shared.durable.store(30, Ordering::SeqCst);
    log.purge(id(1, 30)).await.unwrap();
    assert!(log.purge(id(1, 31)).await.is_err());
    assert!(state.shared.health.reason().unwrap().contains("durable up to 30"));
}

/// The log as a power cut would leave it now, provided that every commit is fsynced.
fn power_cut(directory: &Path) -> (tempfile::TempDir, LogStore) {
    let image = tempfile::tempdir().unwrap();
    for name in ["log.db", "log.db-wal"] {
        std::fs::copy(directory.join(name), image.path().join(name)).unwrap();
    }
    let log = open_log(image.path(), owner()).unwrap();
    (image, log)
}

#[tokio::test]
async fn acknowledged_writes_survive_a_power_cut() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _) = open(directory.path(), true, 0).unwrap();
    for round in 0..10 {
        // Keeps the writer busy.
        log.append([tick(round, 2 * round)], IOFlushed::noop()).await.unwrap();
        log.save_vote(&Vote::new(round, 3)).await.unwrap();
        let (_image, mut after) = power_cut(directory.path());
        assert_eq!(after.read_vote().await.unwrap(), Some(Vote::new(round, 3)));
        append(&mut log, [tick(round, 2 * round + 1)]).await;
        let (_image, after) = power_cut(directory.path());
        assert_eq!(after.last(), Some(id(round, 2 * round + 1)));
    }
    log.truncate_after(Some(id(5, 11))).await.unwrap();
    let (image, after) = power_cut(directory.path());
    assert_eq!(after.last(), Some(id(5, 11)));
    after.close().await;
    // 2 is FULL: SQLite fsyncs the write-ahead log before it reports a transaction as committed.
    let (_, _, connection) = Rows::open(&log_path(image.path()), &Cipher::NONE, &owner(), false).unwrap();
    let synchronous = connection.query_row("PRAGMA synchronous", [], |row| row.get::<_, u32>(0));
    assert_eq!(synchronous, Ok(2));
}

#[tokio::test]
async fn small_appends_reuse_the_wal_and_survive_a_power_cut() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _) = open(directory.path(), true, 0).unwrap();
    let wal = directory.path().join("log.db-wal");
    let wal_bytes = || std::fs::metadata(&wal).unwrap().len();
    let lap = u64::from(WAL_TRANSACTIONS_MAX);
    for index in 0..lap {
        append(&mut log, [tick(1, index)]).await;
    }
    let length = wal_bytes();
    for index in lap..lap + 10 {
        append(&mut log, [tick(1, index)]).await;
        assert!(!super::wal::has_lost_commits(&wal, &Cipher::NONE).unwrap());
        let (_image, mut after) = power_cut(directory.path());
        assert!(after.try_get_log_entries(..).await.unwrap().into_iter().eq((0..=index).map(|index| tick(1, index))));
    }
    log.on_idle(false);
    // The first vote may share a batch with the notification. The second follows the checkpoint.
    for term in 1..=2 {
        log.save_vote(&Vote::new(term, 1)).await.unwrap();
    }
    assert_eq!(wal_bytes(), length);
    log.on_idle(true);
    dbfs_tests::eventually("tight space truncates the WAL", async || wal_bytes() == 0).await;
}

#[tokio::test]
async fn commit_index_is_stored_with_a_later_append() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _) = open(directory.path(), true, 0).unwrap();
    append(&mut log, (0..=300).map(|index| tick(1, index))).await;
    log.save_committed(Some(id(1, 300))).await.unwrap();
    assert_eq!(power_cut(directory.path()).1.committed(), None);
    append(&mut log, [tick(1, 301)]).await;
    assert_eq!(power_cut(directory.path()).1.committed(), Some(id(1, 300)));
    assert_eq!(log.fsyncs().0, 2);
}

#[tokio::test]
async fn after_a_write_that_failed_nothing_more_is_written() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, state) = open(directory.path(), true, 0).unwrap();
    append(&mut log, [tick(1, 0)]).await;
    let flags = rusqlite::OpenFlags::SQLITE_OPEN_READ_WRITE;
    let file = crate::vfs::open(&log_path(directory.path()), &Cipher::NONE, flags).unwrap();
    file.execute_batch("ALTER TABLE meta RENAME TO gone").unwrap();
    assert!(log.save_vote(&Vote::new(2, 1)).await.is_err());
    assert!(state.shared.health.reason().unwrap().contains("cannot be written"));
    // Remove the cause of the failure. The log must still refuse writes, because it may have lost earlier ones.
    file.execute_batch("ALTER TABLE gone RENAME TO meta").unwrap();
    assert!(log.save_vote(&Vote::new(3, 1)).await.is_err());
    assert_eq!(log.read_vote().await.unwrap(), None);
}

#[tokio::test]
async fn corrupt_or_missing_log_entry_fails_the_read() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, state) = open(directory.path(), true, 0).unwrap();
    append(&mut log, (0..20).map(|index| tick(1, index))).await;
    log.close().await;
    state.close().await;
    let flags = rusqlite::OpenFlags::SQLITE_OPEN_READ_WRITE;
    let file = crate::vfs::open(&log_path(directory.path()), &Cipher::NONE, flags).unwrap();
    file.execute("UPDATE log SET term = 2 WHERE idx = 7", []).unwrap();
    file.execute("DELETE FROM log WHERE idx = 12", []).unwrap();
    drop(file);
    let (mut log, _) = open(directory.path(), false, 0).unwrap();
    assert_eq!(log.try_get_log_entries(0..7).await.unwrap().len(), 7);
    let rotten = log.try_get_log_entries(5..9).await.unwrap_err();
    assert!(rotten.to_string().contains("entry 7 fails"), "{rotten}");
    let hole = log.try_get_log_entries(10..15).await.unwrap_err();
    assert!(hole.to_string().contains("entry 12 is missing"), "{hole}");
}

#[tokio::test]
async fn stores_of_another_owner_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let (log, state) = open(directory.path(), true, 0).unwrap();
    log.close().await;
    state.close().await;
    let refusal = |owner: Owner| open_log(directory.path(), owner).err().unwrap().to_string();
    let of_group = Owner { cluster: vec![2; 16].into(), ..owner() };
    let of_node = Owner { node: 2, ..owner() };
    assert!(refusal(of_group).contains("another member"));
    assert!(refusal(of_node).contains("another member"));
    let newer = Owner { format: LOG_FORMAT + 1, ..owner() };
    let (_, _, connection) = Rows::open(&directory.path().join("newer.db"), &Cipher::NONE, &newer, true).unwrap();
    drop(connection);
    let refused = Rows::open(&directory.path().join("newer.db"), &Cipher::NONE, &owner(), false);
    assert!(refused.err().unwrap().to_string().contains("this build reads up to"));
    let refused =
        StateMachine::open(&settings(directory.path()), &Cipher::NONE, ClusterId::new([2; 16]), NoTables, false);
    assert!(refused.err().unwrap().to_string().contains("another group"));
    let (_, mut state) = open(directory.path(), false, 0).unwrap();
    assert_eq!(state.applied_state().await.unwrap().0, None);
    std::fs::remove_file(directory.path().join("state-1.db")).unwrap();
    let refused = open(directory.path(), false, 0).err().unwrap();
    assert!(refused.to_string().contains("state-1.db is missing"), "{refused}");
}

#[tokio::test]
async fn end_mark_tracks_the_log_and_is_never_ahead_of_it() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, state) = open(directory.path(), true, 1 << 20).unwrap();
    let mark = || super::end_mark::read(&log_path(directory.path())).map(|end| (end.vote_term, end.last)).unwrap();
    log.save_vote(&Vote::new_committed(2, 1)).await.unwrap();
    append(&mut log, (0..9).map(|index| tick(2, index))).await;
    assert_eq!(mark(), (2, (2, 8)));
    log.truncate_after(Some(id(2, 4))).await.unwrap();
    assert!(mark() <= (2, (2, 4)));
    append(&mut log, [tick(3, 5)]).await;
    assert_eq!(mark(), (2, (3, 5)));
    state.shared.durable.store(20, Ordering::SeqCst);
    log.purge(id(2, 20)).await.unwrap();
    assert!(mark() <= (2, (2, 20)));
}
