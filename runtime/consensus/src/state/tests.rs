//! Tests the checks that run when an entry is applied or a snapshot is installed, and what counts as durable.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::encryption::Cipher;
use common::ids::{ClusterId, Digest};
use openraft::storage::RaftStateMachine;
use parking_lot::Mutex;
use prost::Message;
use prost::bytes::Bytes;
use rusqlite::Transaction;

use super::snapshot::TemporaryFile;
use super::snapshot_file::SnapshotFile;
use super::{StateMachine, meta, meta_to_schema, snapshot, tables};
use crate::engine::{Entry, SnapshotMeta};
use crate::fixture::{entry, id, settings, tick};
use crate::machine::{CommandContext, FeatureLevel, Machine};
use crate::schema::{self, Announce, Command, Commands, Kind, LeaderStarted, RaiseLevel, Record};
use crate::sqlite::{self, Sync};

const OURS: ClusterId = ClusterId::new([1; 16]);

/// Records the commands that it applies. It supports feature level 2.
#[derive(Clone, Default)]
struct RecordingMachine {
    seen: Arc<Mutex<Vec<(String, CommandContext)>>>,
    /// The level of the tables that each command saw.
    levels: Arc<Mutex<Vec<u32>>>,
    /// Whether [`Machine::check`] refuses the tables.
    refuses: Arc<AtomicBool>,
}

impl Machine for RecordingMachine {
    type Command = String;
    type Reply = ();

    fn level(&self) -> FeatureLevel {
        FeatureLevel::new(2)
    }

    fn create(&self, _: &Transaction<'_>) -> rusqlite::Result<()> {
        Ok(())
    }

    fn check(&self, _: &Transaction<'_>) -> rusqlite::Result<()> {
        match self.refuses.load(Ordering::SeqCst) {
            true => Err(rusqlite::Error::InvalidQuery),
            false => Ok(()),
        }
    }

    fn apply(&mut self, tx: &Transaction<'_>, at: &CommandContext, command: String) -> rusqlite::Result<()> {
        self.levels.lock().push(tables::level_of_tables(tx)?.get());
        self.seen.lock().push((command, *at));
        Ok(())
    }
}

struct Bench {
    directory: tempfile::TempDir,
    state: StateMachine,
    machine: RecordingMachine,
}

fn open(directory: &Path, cluster: ClusterId, machine: &RecordingMachine, create: bool) -> io::Result<StateMachine> {
    StateMachine::open(&settings(directory), &Cipher::NONE, cluster, machine.clone(), create)
}

impl Bench {
    fn new(cluster: ClusterId) -> Self {
        let (directory, machine) = (tempfile::tempdir().unwrap(), RecordingMachine::default());
        let state = open(directory.path(), cluster, &machine, true).unwrap();
        Self { directory, state, machine }
    }

    async fn apply(&mut self, entries: impl IntoIterator<Item = Entry>) {
        let entries: Vec<_> = entries.into_iter().map(|entry| Ok((entry, None))).collect();
        self.state.apply(futures::stream::iter(entries)).await.unwrap();
    }

    /// A copy of the current tables, as another member would receive it.
    async fn copy(&self) -> (SnapshotMeta, TemporaryFile) {
        let outgoing = self.state.pin().await.unwrap().unwrap();
        let meta = outgoing.meta.clone();
        let file = SnapshotFile::Outgoing(outgoing).into_file(self.directory.path());
        (meta, file.unwrap())
    }

    fn applied(&self) -> u64 {
        self.state.shared.position.borrow().index().get()
    }

    fn durable(&self) -> u64 {
        self.state.shared.durable.load(Ordering::SeqCst)
    }

    fn level(&self) -> u32 {
        self.state.shared.position.borrow().level.get()
    }
}

fn command(epoch: Option<u64>, text: &str) -> Command {
    Command { epoch, body: text.to_owned().encode_to_vec().into() }
}

#[tokio::test]
async fn epoch_is_checked_for_each_command_of_an_entry() {
    let mut bench = Bench::new(OURS);
    let started = |term| Kind::LeaderStarted(LeaderStarted { node: 1, term });
    let commands = vec![
        command(Some(1), "ours"),
        command(Some(9), "of another epoch"),
        command(None, "of any"),
        command(Some(0), "of the epoch before"),
        command(Some(1), "ours again"),
    ];
    bench
        .apply([
            entry(id(3, 1), 500, started(3)),
            entry(id(3, 2), 400, Kind::Commands(Commands { commands })),
            // The term in `LeaderStarted` differs from the entry's term, so no leadership begins.
            entry(id(4, 3), 450, started(3)),
            entry(id(4, 4), 450, Kind::Commands(Commands { commands: vec![command(None, "last")] })),
        ])
        .await;
    let seen = bench.machine.seen.lock().clone();
    let applied: Vec<_> = seen.iter().map(|(text, at)| (text.as_str(), at.sequence, at.epoch.get())).collect();
    assert_eq!(applied, [("ours", 1, 1), ("of any", 2, 1), ("ours again", 3, 1), ("last", 4, 1)]);
    // A leader whose clock is behind cannot turn cluster time back (P7).
    assert!(seen.iter().all(|(_, at)| at.now.as_millis() == 500));
}

#[tokio::test]
async fn level_raise_is_rechecked_when_applied() {
    let mut bench = Bench::new(OURS);
    let announce = |node: u64, level: u32| {
        Kind::Announce(Announce {
            node,
            record: Some(Record { level, ..Record::default() }),
            nonce: vec![node as u8; 16].into(),
            public_key: Bytes::new(),
        })
    };
    let raise = || Kind::RaiseLevel(RaiseLevel { level: 2 });
    bench
        .apply([
            entry(id(1, 1), 0, announce(1, 2)),
            // Node 2 joined after the level raise was proposed.
            entry(id(1, 2), 0, announce(2, 1)),
            entry(id(1, 3), 0, raise()),
        ])
        .await;
    assert_eq!(bench.level(), 1);
    bench.apply([entry(id(1, 4), 0, announce(2, 2)), entry(id(1, 5), 0, raise())]).await;
    assert_eq!(bench.level(), 2);
}

#[tokio::test]
async fn command_sees_a_level_that_was_raised_in_the_same_transaction() {
    let mut bench = Bench::new(OURS);
    let word = |index| entry(id(1, index), 0, Kind::Commands(Commands { commands: vec![command(None, "word")] }));
    bench.apply([word(1), entry(id(1, 2), 0, Kind::RaiseLevel(RaiseLevel { level: 2 })), word(3)]).await;
    assert_eq!(*bench.machine.levels.lock(), [1, 2]);
}

/// The key is checked when the announcement is applied, because the leader that proposed it may not have known the
/// member's current key.
#[tokio::test]
async fn an_announcement_needs_a_key_of_its_member() {
    let mut bench = Bench::new(OURS);
    let announce = |own: u8, public_key: Vec<u8>| {
        let record = Some(Record { public_keys: vec![vec![own; 32].into()], ..Record::default() });
        Kind::Announce(Announce { node: 1, record, nonce: vec![1; 16].into(), public_key: public_key.into() })
    };
    let has = |bench: &Bench, own: u8| {
        let members = bench.state.shared.members.borrow();
        members.iter().all(|member| member.record.public_keys == [Digest::new([own; 32])])
    };
    bench.apply([entry(id(1, 1), 0, announce(1, Vec::new()))]).await;
    bench.apply([entry(id(1, 2), 0, announce(2, vec![2; 32]))]).await;
    assert!(has(&bench, 1));
    bench.apply([entry(id(1, 3), 0, announce(2, vec![1; 32]))]).await;
    assert!(has(&bench, 2));
}

/// Changes the position that is stored in the copy at `path`.
fn forge(path: &Path, change: impl FnOnce(&mut schema::Position)) {
    let mut file = sqlite::open_writer(path, &Cipher::NONE, Sync::Full).unwrap();
    let tx = file.transaction().unwrap();
    let (mut position, _) = tables::load(&tx).unwrap().unwrap();
    change(&mut position);
    tables::save_position(&tx, &position).unwrap();
    tx.commit().unwrap();
    sqlite::checkpoint(&file).unwrap();
}

#[tokio::test]
async fn invalid_snapshot_replaces_nothing() {
    let mut source = Bench::new(OURS);
    source.apply((1..=5).map(|index| tick(1, index))).await;
    let mut foreign = Bench::new(ClusterId::new([2; 16]));
    foreign.apply((1..=5).map(|index| tick(1, index))).await;
    let mut cases = Vec::new();
    cases.push(("another group", foreign.copy().await));
    let (mut elsewhere, file) = source.copy().await;
    elsewhere.last_log_id = Some(id(1, 7));
    cases.push(("position does not match", (elsewhere, file)));
    let (meta, file) = source.copy().await;
    forge(file.path(), |position| position.level = 3);
    cases.push(("feature level 3", (meta, file)));
    let (meta, file) = source.copy().await;
    forge(file.path(), |position| position.format += 1);
    cases.push(("upgrade this member", (meta, file)));
    let another_build = "Query is not read-only";
    cases.push((another_build, source.copy().await));
    for (why, (meta, file)) in cases {
        let mut bench = Bench::new(OURS);
        bench.apply((1..=2).map(|index| tick(1, index))).await;
        let received = TemporaryFile::new(bench.directory.path(), "incoming");
        std::fs::copy(file.path(), received.path()).unwrap();
        let refuses = &bench.machine.refuses;
        refuses.store(why == another_build, Ordering::SeqCst);
        let refused = bench.state.install_snapshot(&meta, SnapshotFile::Received(received)).await;
        assert!(refused.unwrap_err().to_string().contains(why), "{why}");
        assert!(bench.state.shared.health.reason().is_some(), "the member fails: {why}");
        bench.state.close().await;
        let again = open(bench.directory.path(), OURS, &bench.machine, false);
        assert_eq!(again.is_err(), why == another_build, "startup also refuses another build's tables");
        refuses.store(false, Ordering::SeqCst);
        let state = open(bench.directory.path(), OURS, &bench.machine, false).unwrap();
        assert_eq!(state.shared.position.borrow().index().get(), 2, "{why}");
    }
    // The unchanged snapshot is installed.
    let (meta, file) = source.copy().await;
    let mut bench = Bench::new(OURS);
    let received = TemporaryFile::new(bench.directory.path(), "incoming");
    std::fs::copy(file.path(), received.path()).unwrap();
    let installing = bench.state.install_snapshot(&meta, SnapshotFile::Received(received));
    installing.await.unwrap();
    assert_eq!((bench.applied(), bench.durable()), (5, 5));
}

/// The number of snapshot copies in the directory of `bench`.
fn copies(bench: &Bench) -> usize {
    let names = std::fs::read_dir(bench.directory.path()).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| name.to_string_lossy().starts_with("outgoing")).count()
}

#[tokio::test]
async fn members_that_lag_together_are_sent_one_copy_if_there_is_space_for_it() {
    let mut bench = Bench::new(OURS);
    bench.apply((1..=3).map(|index| tick(1, index))).await;
    let mut sent = Vec::new();
    for index in 4..=5 {
        let snapshot = bench.state.get_current_snapshot().await.unwrap().unwrap();
        let SnapshotFile::Outgoing(outgoing) = snapshot.snapshot else {
            panic!("nothing to send");
        };
        outgoing.copy().await.unwrap();
        sent.push(outgoing);
        bench.apply([tick(1, index)]).await;
    }
    assert_eq!(copies(&bench), 1);
    assert_eq!(bench.state.shared.transfers.retained_index(), Some(3), "the log after the snapshot is kept");
    drop(sent);
    assert_eq!((copies(&bench), bench.state.shared.transfers.retained_index()), (0, None));
    let (_, pinned) = snapshot::pin(&bench.state.shared.files, u64::MAX).unwrap().unwrap();
    assert_eq!(pinned.copy().err().unwrap().kind(), io::ErrorKind::StorageFull);
    assert_eq!(copies(&bench), 0);
}

#[test]
fn snapshot_meta_from_a_newer_build_is_refused() {
    let known = SnapshotMeta::default();
    let mut stored = meta_to_schema(&known);
    assert!(meta(&stored).is_ok());
    stored.format += 1;
    assert!(meta(&stored).unwrap_err().to_string().contains("this build reads up to"));
}

/// At startup, openraft reapplies the committed entries, asks for the snapshot, and later purges the log up to that
/// snapshot.
#[tokio::test]
async fn the_current_snapshot_is_durable() {
    let mut bench = Bench::new(OURS);
    bench.apply((1..=3).map(|index| tick(1, index))).await;
    let snapshot = bench.state.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!(snapshot.meta.last_log_id.unwrap().index(), 3);
    assert_eq!(bench.durable(), 3);
}

/// Replaces each file in turn with one that cannot be synced. If `make_durable` still succeeds, it has skipped that
/// file's fsync.
#[tokio::test]
async fn state_is_durable_only_after_database_and_wal_are_synced() {
    for name in ["state-1.db-wal", "state-1.db"] {
        let mut bench = Bench::new(OURS);
        bench.apply((1..=3).map(|index| tick(1, index))).await;
        bench.state.shared.make_durable().await.unwrap();
        assert_eq!(bench.durable(), 3);
        bench.apply([tick(1, 4)]).await;
        bench.state.shared.flush_applied().await.unwrap();
        let path = bench.directory.path().join(name);
        std::fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink("/dev/null", &path).unwrap();
        assert!(bench.state.shared.make_durable().await.is_err(), "{name}");
        assert_eq!(bench.durable(), 3, "{name}");
        assert!(bench.state.shared.health.reason().unwrap().contains("cannot be synced"), "{name}");
    }
}

#[tokio::test]
async fn missing_state_pointer_file_fails_the_open() {
    let bench = Bench::new(OURS);
    bench.state.close().await;
    std::fs::remove_file(bench.directory.path().join("state.current")).unwrap();
    let opened = open(bench.directory.path(), OURS, &bench.machine, false);
    let refused = opened.err().unwrap().to_string();
    assert!(refused.contains("state.current is missing"), "{refused}");
}
