//! Tests of mounts, and the commands that they share.

mod arrivals;
mod cached;
mod change_times;
mod changes;
mod costs;
mod delegations;
mod expected;
mod incomplete;
mod inodes;
mod leases;
mod links;
mod named;
mod owners;
pub(crate) mod patches;
mod path_locks;
mod purges;
mod quotas;
mod read_locks;
mod restores;
mod uploads;

use common::ids::DirectoryId;
use proto::mounts::v1::change::Action;
use proto::mounts::v1::{Inode, LockMode, Node, Outcome, Pair, Place, Step, Target};
use proto::mounts::{CHOSEN_NUMBER_MIN, ROOT_NUMBER, v1 as wire};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_mounts::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row;
use rusqlite::Connection;

use super::read::nodes;
use crate::machine::fixture::{KEEP_MILLIS, TestGroup};
use crate::model::error::{ApplyError, split_refusal};
use crate::model::mounts::{lock, read_lock, registration};
use crate::model::names::{file_name, inode};
use crate::model::versions::version;

const LEASE_MILLIS: u64 = 3000;
const TIME_NANOS: i64 = 1_234_567;
const CHOSEN: u64 = CHOSEN_NUMBER_MIN;

/// A user, the id of a mount, and whether the mount relies on its lease.
type Writer<'a> = (&'a str, u64, bool);
const SHARED: Writer<'_> = ("ada", 1, false);
const HOLDER: Writer<'_> = ("ada", 2, true);

fn code<T>(result: Result<T, ApplyError>) -> String {
    split_refusal(result).unwrap().map_or_else(|why| why.code().to_owned(), |_| "ok".to_owned())
}

fn pairs(all: &[(&str, &str)]) -> Vec<Pair> {
    all.iter().map(|(key, value)| Pair { key: (*key).into(), value: (*value).into() }).collect()
}

fn digest(content: &[u8]) -> prost::bytes::Bytes {
    blake3::hash(content).as_bytes().to_vec().into()
}

fn put(target: Target, content: &[u8]) -> Action {
    let (target, digest) = (Some(target), digest(content));
    Action::Put(wire::Put { target, metadata: Vec::new(), content: content.to_vec().into(), digest })
}

fn set_lock(place: Option<Place>, number: u64, mode: LockMode) -> Action {
    Action::SetLock(wire::SetLock { place, number, mode: mode.into(), new_epoch: 0 })
}

impl TestGroup {
    fn look_up(&self, user: &str, place: Option<Place>, own: u64) -> Result<wire::LookupReply, ApplyError> {
        let mount_id = self.last_holder();
        let request = wire::LookupRequest { place, locks_except_mount: own, mount_id, ..Default::default() };
        nodes::lookup(&self.tables, self.as_caller(user), &request, self.time()).map(|(reply, _)| reply)
    }

    /// The place of `path`, whose parent must exist.
    fn place(&self, path: &str) -> Option<Place> {
        let (parent, name) = path.rsplit_once('/').unwrap();
        let directory = if parent.is_empty() { ROOT_NUMBER } else { self.inode(parent).number };
        Some(Place { directory, name: name.into() })
    }

    fn node(&self, path: &str) -> Option<Node> {
        self.look_up("root", self.place(path), 0).unwrap().node
    }

    fn inode(&self, path: &str) -> Inode {
        self.node(path).unwrap().inode.unwrap()
    }

    fn entry(&self, path: &str) -> proto::names::v1::Entry {
        self.node(path).unwrap().entry.unwrap()
    }

    fn target(&self, path: &str, number: u64) -> Target {
        Target { place: self.place(path), inode: Some(Inode { number, ..Inode::default() }), ..Target::default() }
    }

    fn files_command(&self, (user, mount_id, exclusive): Writer<'_>, actions: Vec<Action>) -> log::ChangeFiles {
        let changes = actions
            .into_iter()
            .map(|it| wire::Change { time_nanos: TIME_NANOS, action: Some(it), lock_epoch: 0 })
            .collect();
        log::ChangeFiles {
            caller: Some(self.caller(user)),
            request: Some(wire::ChangeFilesRequest { mount_id, exclusive, changes, ..Default::default() }),
            wall_millis: self.now,
            trash_keep_millis: KEEP_MILLIS,
            source: None,
            copies: 2,
            inline_bytes_max: 1 << 30,
            inline_file_bytes_max: 1000,
            patch_bytes_max: 0,
        }
    }

    fn run_files(&mut self, command: log::ChangeFiles) -> Vec<Result<Outcome, String>> {
        let outcomes = match self.run(Command::ChangeFiles(command)) {
            Ok(Reply::FilesChanged(reply)) => reply.outcomes,
            other => return vec![Err(other.unwrap_err().code().to_owned())],
        };
        self.check_accounts();
        outcomes.into_iter().map(|it| it.refusal.clone().map_or(Ok(it), |why| Err(why.code))).collect()
    }

    fn outcome(&mut self, writer: Writer<'_>, action: Action) -> Result<Outcome, String> {
        self.run_files(self.files_command(writer, vec![action])).remove(0)
    }

    /// Returns `ok`, or the code of the refusal.
    fn act(&mut self, writer: Writer<'_>, action: Action) -> String {
        self.outcome(writer, action).err().unwrap_or("ok".into())
    }

    fn write(&mut self, writer: Writer<'_>, path: &str, number: u64, content: &[u8]) -> String {
        self.act(writer, put(self.target(path, number), content))
    }

    fn mkdir(&mut self, writer: Writer<'_>, path: &str, number: u64) -> String {
        let new = wire::MakeDirectory { place: self.place(path), number, metadata: Vec::new() };
        self.act(writer, Action::MakeDirectory(new))
    }

    fn move_to(&mut self, writer: Writer<'_>, from: &str, to: &str) -> String {
        let asked = wire::Rename { from: self.place(from), to: self.place(to), ..Default::default() };
        self.act(writer, Action::Rename(asked))
    }

    fn unlink(&mut self, writer: Writer<'_>, path: &str, is_directory: bool) -> String {
        let asked = wire::Remove { place: self.place(path), is_directory, ..Default::default() };
        self.act(writer, Action::Remove(asked))
    }

    fn set_attributes(&mut self, writer: Writer<'_>, path: &str, set: &[(&str, &str)], remove: &[&str]) -> String {
        let number = self.inode(path).number;
        let is_file = self.entry(path).version != 0;
        let place = if is_file { self.place(path) } else { Some(Place { directory: number, name: String::new() }) };
        let remove = remove.iter().map(|key| (*key).into()).collect();
        let asked = wire::SetAttributes { place, number, set: pairs(set), remove, ..Default::default() };
        self.act(writer, Action::SetAttributes(asked))
    }

    fn lock(&mut self, writer: Writer<'_>, path: &str, mode: LockMode) -> String {
        self.act(writer, set_lock(self.place(path), self.inode(path).number, mode))
    }

    fn change_mounts(&mut self, user: &str, change: Change) -> String {
        let caller = Some(self.caller(user));
        self.code(Command::ChangeMounts(log::ChangeMounts { caller, lease_millis: LEASE_MILLIS, change: Some(change) }))
    }

    fn mount(&mut self, (user, mount_id, exclusive): Writer<'_>, step: Step, path: &str) -> String {
        let (path, host, directory) = (path.into(), "desk".into(), "/mnt/x".into());
        let mount = wire::MountDescription { path, exclusive, host, directory, ..Default::default() };
        self.register_mount(user, mount_id, step, mount)
    }

    fn register_mount(&mut self, user: &str, mount_id: u64, step: Step, mount: wire::MountDescription) -> String {
        let request = wire::RegisterRequest { mount_id, step: step.into(), mount: Some(mount), ..Default::default() };
        self.change_mounts(user, Change::Register(request))
    }
}

/// Adds a row to each table of this feature, with every kind of command.
pub(crate) fn fill_tables(group: &mut TestGroup) {
    assert_eq!(group.make_directory("ada", "/ada/mounted"), "ok");
    assert_eq!(group.mount(HOLDER, Step::Begin, "/ada/mounted"), "ok");
    let place = |name: &str| Some(Place { directory: CHOSEN, name: name.into() });
    let directory = wire::MakeDirectory { place: group.place("/ada/mounted/d"), number: CHOSEN, metadata: Vec::new() };
    let actions = vec![
        Action::MakeDirectory(directory),
        put(Target { place: place("a"), ..group.target("/ada/a", CHOSEN + 1) }, b"small"),
        Action::Rename(wire::Rename { from: place("a"), to: place("b"), ..Default::default() }),
        set_lock(place("b"), CHOSEN + 1, LockMode::Shared),
    ];
    group.run(Command::ChangeFiles(group.files_command(HOLDER, actions))).unwrap();
    assert_eq!(group.count("locks"), 1);
    restores::fill_tables(group);
    assert_eq!(group.lock_path(("ada", 9), Step::Begin, "/ada/locked", "deep"), "ok");
    assert_eq!(group.make_directory("root", "/root/delegated"), "ok");
    assert_eq!(group.mount(("root", 10, false), Step::Begin, "/root"), "ok");
    assert!(group.delegate(("root", 10, false), "/root/delegated", wire::DelegationKind::Read).is_some());
}

pub(crate) fn read_tables(tables: &Connection) -> rusqlite::Result<()> {
    for id in row::all::<DirectoryId>(tables, "SELECT directory_id FROM directory_inodes", [])? {
        inode::of_directory(tables, id)?;
    }
    restores::read_tables(tables)?;
    registration::by_id(tables, HOLDER.1)?;
    registration::by_id(tables, 9)?;
    registration::by_id(tables, 10)?;
    crate::model::delegations::table::of_mount(tables, 10)?;
    for number in row::all::<u64>(tables, "SELECT number FROM file_names", [])? {
        for name in file_name::with_number(tables, number)? {
            file_name::LinkCounter::default().count(tables, &name)?;
        }
    }
    for lock in lock::of_mount(tables, HOLDER.1, 10)? {
        read_lock::conflicting_with_lease(tables, lock.bucket, &"/ada".parse().unwrap())?;
    }
    Ok(())
}

/// Checks that no row of this feature has outlived its subject, and that no two files share a number.
pub(crate) fn check_tables(group: &TestGroup) {
    for wrong in [
        "directory_inodes WHERE directory_id != 0 AND directory_id NOT IN (SELECT directory_id FROM directories)",
        "locks WHERE mount_id NOT IN (SELECT mount_id FROM mounts)",
        "mounts m WHERE lock_count != (SELECT count(*) FROM locks l WHERE l.mount_id = m.mount_id)",
        "mounts a JOIN mounts b ON a.mount_id != b.mount_id AND instr(b.lease, a.lease) = 1",
    ] {
        assert_eq!(group.count(wrong), 0, "{wrong}");
    }
    links::check_numbers(&group.tables);
}
