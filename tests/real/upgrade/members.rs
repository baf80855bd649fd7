//! The fixtures' groups without one voter, and with one member that replays its group's whole log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use common::checksum::crc64;
use dbfs_tests::{Caller, Installation, Ran, Role, digest_of, is_ready, signal, until, write_generated};
use prost::Message;
use proto::raft_log::v1::{Identity, Stage};
use raft_server::row;
use rusqlite::Connection;
use rusqlite::types::Value;
use walkdir::WalkDir;

use super::{KEEP_CACHE, LENGTHS, STORE_KEY_FILE};
use crate::rolling_upgrade::wait_for_new_levels;

/// The names of the supernodes and chunkservers.
fn servers(installation: &Installation) -> Vec<String> {
    let servers = installation.processes.iter().filter(|process| process.role != Role::Gateway);
    servers.map(|process| process.name.clone()).collect()
}

/// Starts a stopped installation without the third voter of each group, reads and writes, and stops it again.
pub(super) fn serve_without_one_voter(installation: &mut Installation) {
    let data = installation.data();
    // `dbfs up` would start every process.
    std::fs::create_dir(data.join("logs")).unwrap();
    std::fs::write(data.join("running.json"), "{}").unwrap();
    installation.adopt();
    std::fs::remove_file(data.join("running.json")).unwrap();
    for name in servers(installation).iter().filter(|name| !name.ends_with("-3")) {
        installation.restart(name, &KEEP_CACHE);
    }
    read_and_write(installation);
    installation.processes.iter().filter_map(|process| process.pid).for_each(|pid| signal(pid, "TERM"));
    until("all processes to exit", || installation.processes.iter_mut().all(|process| process.has_exited()));
    installation.processes.clear();
}

fn read_and_write(installation: &Installation) {
    let data = installation.data();
    let caller = Caller::new(&installation.scratch().join("without-voter"));
    let succeeded = |ran: Ran| if ran.code == 0 { Ok(ran) } else { Err(ran) };
    until("a login", || {
        let mut login = caller.command();
        login.args(["login", &installation.processes[0].control, "--user", "admin", "--password-stdin", "--ca"]);
        login.arg(data.join("ca/ca.pem")).stdin(std::fs::File::open(data.join("admin.password")).unwrap());
        succeeded(Ran::from(login.output().unwrap()))
    });
    let run = |arguments: &[&str]| until(&arguments.join(" "), || succeeded(caller.run(arguments)));
    let [source, copy] = ["source", "copy"].map(|name| installation.scratch().join(name));
    for length in LENGTHS {
        let digest = write_generated(&source, length, length);
        let written = format!("/admin/without-voter/{length}");
        run(&["upload", source.to_str().unwrap(), &written]);
        for path in [format!("/admin/kept/{length}"), written] {
            run(&["download", &path, copy.to_str().unwrap()]);
            assert_eq!(digest_of(&copy), digest, "{path}");
        }
    }
    if data.join(STORE_KEY_FILE).exists() {
        run(&["kv", "put", "table", "without-voter", "value"]);
        assert_eq!(run(&["kv", "get", "table", "without-voter"]).out.trim_end(), "value");
        assert_eq!(run(&["kv", "get", "table", "foo"]).out.trim_end(), "last");
    }
}

/// Deletes the tables of one member of each group. The member must rebuild the tables of the others from the log.
pub(super) fn replay_logs(installation: &mut Installation) {
    let servers = servers(installation);
    wait_for_new_levels(installation, &servers);
    let is_alone = !servers.iter().any(|name| name.ends_with("-2"));
    let replaying: Vec<_> = servers.iter().filter(|name| is_alone || name.ends_with("-2")).collect();
    for name in &replaying {
        installation.process(name).kill();
        for directory in members_of(&installation.data(), name).into_values() {
            files_in(&directory, "state").iter().for_each(|file| std::fs::remove_file(file).unwrap());
            if is_alone {
                resume_founding(&directory);
            }
        }
        installation.restart(name, &KEEP_CACHE);
    }
    for name in &replaying {
        until(&format!("{name} to be ready"), || is_ready(&installation.process(name).metrics));
    }
    wait_for_equal_tables(installation);
}

/// The only member of a group refuses to start without its tables, unless it is still founding the group.
fn resume_founding(directory: &Path) {
    let path = directory.join("identity");
    let identity = Identity { stage: Stage::Founding.into(), ..unseal(&std::fs::read(&path).unwrap()) };
    let bytes = identity.encode_to_vec();
    std::fs::write(path, [bytes.as_slice(), crc64(&bytes).to_be_bytes().as_slice()].concat()).unwrap();
}

/// Decodes a message that is followed by its checksum.
pub(super) fn unseal<M: Message + Default>(sealed: &[u8]) -> M {
    M::decode(&sealed[..sealed.len() - 8]).unwrap()
}

/// The directories of the server's members of groups, by a name that is the same on all servers of a group.
pub(super) fn members_of(data: &Path, server: &str) -> BTreeMap<String, PathBuf> {
    let files = WalkDir::new(data.join(server)).into_iter().flatten();
    let mut members = BTreeMap::new();
    for log in files.filter(|file| file.file_name() == "log.db") {
        let directory = log.path().parent().unwrap();
        // The directory of a shard's replica is named STORE-SHARD-REPLICA.
        let name = directory.file_name().unwrap().to_str().unwrap();
        members.insert(name.rsplit_once('-').map_or(name, |(shard, _)| shard).to_owned(), directory.to_owned());
    }
    members
}

pub(super) fn files_in(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries.filter(|entry| entry.file_name().to_str().unwrap().starts_with(prefix)).map(|entry| entry.path()).collect()
}

/// Waits until all members of each group have the same rows.
pub(super) fn wait_for_equal_tables(installation: &Installation) {
    let data = installation.data();
    for first in servers(installation).iter().filter(|name| name.ends_with("-1")) {
        let others = ["-2", "-3"].map(|suffix| first.replace("-1", suffix));
        for (group, directory) in members_of(&data, first) {
            for other in others.iter().filter(|other| data.join(other).exists()) {
                until(&format!("equal tables in {group} of {first} and {other}"), || {
                    let member = members_of(&data, other).remove(&group);
                    compare_tables(&directory, &member.ok_or_else(|| anyhow::anyhow!("there is no member"))?)
                });
            }
        }
    }
}

/// A member that has received a snapshot instead of the log has no `state-1.db`, and so fails the comparison.
fn compare_tables(first: &Path, second: &Path) -> anyhow::Result<()> {
    let first = read_copy(&first.join("state-1.db"), dump)?;
    let second = read_copy(&second.join("state-1.db"), dump)?;
    let differences: Vec<_> = first.symmetric_difference(&second).take(10).collect();
    anyhow::ensure!(differences.is_empty(), "only one member has these rows: {differences:#?}");
    Ok(())
}

/// Reads a copy of `database`, because a server locks the original, and because SQLite would change it.
pub(super) fn read_copy<T>(
    database: &Path,
    read: impl FnOnce(&Connection) -> rusqlite::Result<T>,
) -> anyhow::Result<T> {
    let scratch = tempfile::tempdir()?;
    let copy = scratch.path().join("copy.db");
    std::fs::copy(database, &copy)?;
    let wal = database.with_extension("db-wal");
    if wal.exists() {
        std::fs::copy(wal, copy.with_extension("db-wal"))?;
    }
    let connection = Connection::open(copy)?;
    Ok(read(&connection)?)
}

/// The rows of the state machine as text, without the tables of Raft.
fn dump(tables: &Connection) -> rusqlite::Result<BTreeSet<String>> {
    let query = "SELECT name FROM sqlite_schema
                 WHERE type = 'table' AND name NOT GLOB 'sqlite_*' AND name NOT GLOB 'consensus_*'";
    let mut lines = BTreeSet::new();
    for table in row::all::<String>(tables, query, [])? {
        let mut statement = tables.prepare(&format!("SELECT * FROM \"{table}\""))?;
        let columns: BTreeSet<String> = statement.column_names().map(str::to_owned).collect();
        let mut rows = statement.query([])?;
        while let Some(found) = rows.next()? {
            let values: rusqlite::Result<Vec<Value>> = columns.iter().map(|name| found.get(name.as_str())).collect();
            lines.insert(format!("{table} {:?}", values?));
        }
    }
    Ok(lines)
}
