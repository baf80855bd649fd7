//! This build opens an installation whose servers were killed under load, and has every acknowledged operation.
//!
//! Tables are synced lazily, so a power cut can take them back to their state at the start of the process. The writer
//! puts that state back on the first two servers of each group, which then have the whole load only in their logs. The
//! third server keeps its files as SIGKILL left them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use dbfs_tests::{Caller, Foreground, Installation, Ran, Shape, dbfs_binary, signal, until};
use proto::raft_log::v1::Position;
use raft_server::row;
use serde::{Deserialize, Serialize};

use super::members::{files_in, members_of, read_copy, unseal, wait_for_equal_tables};
use super::{fixtures, pack, stop, unpack};
use crate::kv::setup::create_store;
use crate::restart::{StopOnDrop, move_to_own_ports};

/// The end of the archives' names.
pub(super) const SUFFIX: &str = "-killed.tar.gz";
/// A file in the archive, with the [`History`] of each client.
const HISTORIES_FILE: &str = "histories.json";
const ARCHIVE_BYTES_MAX: u64 = 1_500_000;
const ROLLED_BACK: [&str; 4] = ["supernode-1", "supernode-2", "alpha-1", "alpha-2"];
const STORE: &str = "table";
const CLIENTS: usize = 3;
/// The servers are killed when each client has completed this many rounds.
const ROUNDS: usize = 2;
const INLINE_BYTES: usize = 100;
const CHUNKED_BYTES: usize = 20_000;

#[derive(Serialize, Deserialize, Debug)]
enum Operation {
    Upload { name: String, length: usize },
    Move { from: String, to: String },
    Delete { name: String },
    Put { key: String },
}

/// The operations of one client, which has a directory of its own.
#[derive(Serialize, Deserialize)]
struct History {
    directory: String,
    acknowledged: Vec<Operation>,
    /// Its outcome is unknown.
    interrupted: Operation,
}

/// The content repeats, so that the archive stays small.
fn content(name: &str, length: usize) -> Vec<u8> {
    format!("{name} {length}\n").bytes().cycle().take(length).collect()
}

fn round(client: usize, number: usize) -> [Operation; 9] {
    let name = |word: &str| format!("{client}-{number}-{word}");
    let upload = |word: &str, length| Operation::Upload { name: name(word), length };
    let [first, second] =
        if number.is_multiple_of(2) { [INLINE_BYTES, CHUNKED_BYTES] } else { [CHUNKED_BYTES, INLINE_BYTES] };
    [
        upload("inline", INLINE_BYTES),
        upload("chunked", CHUNKED_BYTES),
        upload("replaced", first),
        upload("replaced", second),
        upload("source", first),
        Operation::Move { from: name("source"), to: name("moved") },
        upload("deleted", second),
        Operation::Delete { name: name("deleted") },
        Operation::Put { key: name("key") },
    ]
}

/// Writes `tests/fixtures/$DBFS_FIXTURE-killed.tar.gz`, with the binary in `DBFS_PREVIOUS` or else with this build.
#[test]
#[ignore = "writes the fixture of a new release"]
fn write_the_data_of_this_release() {
    let name = std::env::var("DBFS_FIXTURE").expect("DBFS_FIXTURE names the fixture");
    let archive = fixtures().join(format!("{name}{SUFFIX}"));
    assert!(!archive.exists(), "a fixture is never replaced");
    let program = std::env::var_os("DBFS_PREVIOUS").map_or_else(dbfs_binary, PathBuf::from);
    let mut installation = Installation::nothing_yet(&[]);
    let data = installation.data();
    let caller = installation.caller().with_program(&program);
    Ran::from(installation.up(&program, Shape::ONE_CLUSTER).arg("--detach").output().unwrap()).ok();
    installation.adopt();
    create_store(&installation, STORE, 1, 3);
    stop(&installation);
    let synced: BTreeMap<_, _> =
        lazy_files(&data).into_iter().map(|path| (path.clone(), std::fs::read(path).unwrap())).collect();

    installation.processes.clear();
    caller.run(["up", "--detach", "--data", data.to_str().unwrap()]).ok();
    installation.adopt();
    let histories = kill_under_load(&mut installation, &caller);
    std::fs::write(data.join(HISTORIES_FILE), serde_json::to_vec_pretty(&histories).unwrap()).unwrap();
    // Its process ids would name other processes when the fixture is read.
    std::fs::remove_file(data.join("running.json")).unwrap();
    for path in lazy_files(&data) {
        match synced.get(&path) {
            Some(bytes) => std::fs::write(path, bytes).unwrap(),
            None => std::fs::remove_file(path).unwrap(),
        }
    }
    check_unapplied_commands(&data);
    let packed = installation.scratch().join("fixture.tar.gz");
    pack(&data, &packed);
    let bytes = std::fs::metadata(&packed).unwrap().len();
    assert!(bytes <= ARCHIVE_BYTES_MAX, "the archive has {bytes} bytes");
    std::fs::copy(packed, archive).unwrap();
}

/// The tables and search indexes of [`ROLLED_BACK`], with their write-ahead logs.
fn lazy_files(data: &Path) -> Vec<PathBuf> {
    let members = ROLLED_BACK.iter().flat_map(|server| members_of(data, server).into_values());
    members.flat_map(|member| [files_in(&member, "state-"), files_in(&member, "search.db")].concat()).collect()
}

fn kill_under_load(installation: &mut Installation, caller: &Caller) -> [History; CLIENTS] {
    let load = Load {
        caller,
        scratch: installation.scratch().to_owned(),
        busy_clients: AtomicUsize::new(0),
        is_over: AtomicBool::new(false),
    };
    std::thread::scope(|scope| {
        let load = &load;
        let ending = StopOnDrop(&load.is_over);
        let clients = std::array::from_fn(|client| scope.spawn(move || load.run(client)));
        until("the clients to complete their rounds", || load.busy_clients.load(Ordering::Relaxed) == CLIENTS);
        installation.processes.iter().filter_map(|process| process.pid).for_each(|pid| signal(pid, "KILL"));
        installation.kill_all();
        drop(ending);
        clients.map(|client| client.join().unwrap())
    })
}

struct Load<'a> {
    caller: &'a Caller,
    scratch: PathBuf,
    /// The clients that have completed [`ROUNDS`].
    busy_clients: AtomicUsize,
    is_over: AtomicBool,
}

impl Load<'_> {
    fn run(&self, client: usize) -> History {
        let directory = format!("/admin/{client}");
        let mut acknowledged = Vec::new();
        let mut number = 0;
        loop {
            for operation in round(client, number) {
                if !self.is_acknowledged(&directory, &operation) {
                    return History { directory, acknowledged, interrupted: operation };
                }
                acknowledged.push(operation);
            }
            number += 1;
            if number == ROUNDS {
                self.busy_clients.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    fn is_acknowledged(&self, directory: &str, operation: &Operation) -> bool {
        let path = |name: &str| format!("{directory}/{name}");
        let mut command = self.caller.command();
        match operation {
            Operation::Upload { name, length } => {
                let source = self.scratch.join(name);
                std::fs::write(&source, content(name, *length)).unwrap();
                command.arg("upload").arg(source).arg(path(name))
            }
            Operation::Move { from, to } => command.arg("mv").arg(path(from)).arg(path(to)),
            Operation::Delete { name } => command.arg("delete").arg(path(name)),
            Operation::Put { key } => command.args(["kv", "put", STORE]).arg(key).arg(key),
        };
        let mut child = Foreground(command.stderr(std::process::Stdio::inherit()).spawn().unwrap());
        until("a command to exit", || match child.0.try_wait().unwrap() {
            Some(status) => Some(status.success()),
            None => self.is_over.load(Ordering::Relaxed).then_some(false),
        })
    }
}

/// Each member on [`ROLLED_BACK`] has log entries that it has not applied, and lacks commands of the third member.
fn check_unapplied_commands(data: &Path) {
    let position = |member: &Path| -> Position {
        let query = "SELECT position FROM consensus_state";
        unseal(&read_copy(&member.join("state-1.db"), |tables| row::one::<Vec<u8>>(tables, query, [])).unwrap())
    };
    for server in ROLLED_BACK {
        let members = members_of(data, server);
        let third = members_of(data, &server.replace(['1', '2'], "3"));
        // A chunkserver is a member of its cluster and of the shard.
        assert_eq!(members.len(), if server.starts_with("alpha") { 2 } else { 1 }, "{server}");
        for (group, member) in members {
            let own = position(&member);
            let last = read_copy(&member.join("log.db"), |log| row::one::<u64>(log, "SELECT max(idx) FROM log", []));
            assert!(own.sequence < position(&third[&group]).sequence, "{group} of {server}");
            assert!(own.applied.unwrap().index < last.unwrap(), "{group} of {server}");
        }
    }
}

#[test]
fn acknowledged_operations_of_killed_servers_are_kept() {
    let mut archives = files_in(&fixtures(), "");
    archives.retain(|archive| archive.to_str().unwrap().ends_with(SUFFIX));
    assert!(archives.contains(&fixtures().join(format!("{}{SUFFIX}", env!("CARGO_PKG_VERSION")))));
    for archive in archives {
        let mut installation = Installation::nothing_yet(&[]);
        let data = installation.data();
        unpack(&archive, &data);
        check_unapplied_commands(&data);
        move_to_own_ports(&data);
        installation.run(["up", "--detach", "--data", data.to_str().unwrap()]).ok();
        installation.adopt();
        let histories = std::fs::read(data.join(HISTORIES_FILE)).unwrap();
        for history in serde_json::from_slice::<[History; CLIENTS]>(&histories).unwrap() {
            check_history(&installation, &history);
        }
        wait_for_equal_tables(&installation);
    }
}

type Files = BTreeMap<String, Vec<u8>>;

fn check_history(installation: &Installation, history: &History) {
    let found = until(&history.directory, || download(installation, &history.directory));
    let mut expected = Files::new();
    for operation in &history.acknowledged {
        apply(&mut expected, operation);
        if let Operation::Put { key } = operation {
            let value = until(key, || installation.try_run(["kv", "get", STORE, key.as_str()])).out;
            assert_eq!(value.trim_end(), key);
        }
    }
    if found != expected {
        apply(&mut expected, &history.interrupted);
    }
    let lengths = |files: &Files| Vec::from_iter(files.iter().map(|(name, bytes)| (name.clone(), bytes.len())));
    assert_eq!(lengths(&found), lengths(&expected), "interrupted: {:?}", history.interrupted);
    assert!(found == expected, "a file in {} has the wrong content", history.directory);
}

fn download(installation: &Installation, directory: &str) -> Option<Files> {
    let scratch = tempfile::tempdir().unwrap();
    let copy = scratch.path().join("copy");
    installation.try_run(["download", "-r", directory, copy.to_str().unwrap()])?;
    let name = |path: &Path| path.file_name().unwrap().to_str().unwrap().to_owned();
    Some(files_in(&copy, "").iter().map(|path| (name(path), std::fs::read(path).unwrap())).collect())
}

fn apply(files: &mut Files, operation: &Operation) {
    match operation {
        Operation::Upload { name, length } => {
            files.insert(name.clone(), content(name, *length));
        }
        Operation::Move { from, to } => {
            let moved = files.remove(from).unwrap();
            files.insert(to.clone(), moved);
        }
        Operation::Delete { name } => {
            files.remove(name).unwrap();
        }
        Operation::Put { .. } => {}
    }
}
