//! Requests with `in_place`: hard links, and writes that follow their file.

mod following;
mod names;
mod writes;

use std::collections::{BTreeMap, BTreeSet};

use common::ids::VersionId;
use proto::objects::v1::change::Action as ObjectAction;
use proto::rights::Rights;

use super::*;
use crate::core::node::NameIn;

const BOB: Writer<'_> = ("bob", 3, false);

impl TestGroup {
    /// A group with the directories `d` and `e`, and the file `CHOSEN` under each of `paths`.
    pub(super) fn with_file(paths: &[&str]) -> Self {
        let mut group = Self::new();
        group.make_directory("ada", "/ada/d");
        group.make_directory("ada", "/ada/e");
        assert_eq!(group.write(SHARED, paths[0], CHOSEN, b"old"), "ok");
        paths[1..].iter().for_each(|path| assert_eq!(group.link(SHARED, paths[0], path), "ok"));
        group
    }

    pub(super) fn command_in_place(&self, writer: Writer<'_>, actions: Vec<Action>) -> log::ChangeFiles {
        let mut command = log::ChangeFiles { patch_bytes_max: 1 << 30, ..self.files_command(writer, actions) };
        command.request.as_mut().unwrap().in_place = true;
        command
    }

    pub(super) fn outcome_in_place(&mut self, writer: Writer<'_>, action: Action) -> Result<Outcome, String> {
        self.run_files(self.command_in_place(writer, vec![action])).remove(0)
    }

    pub(super) fn act_in_place(&mut self, writer: Writer<'_>, action: Action) -> String {
        self.outcome_in_place(writer, action).err().unwrap_or("ok".into())
    }

    fn find_file(&self, user: &str, path: &str, number: u64) -> wire::LookupReply {
        let request = wire::LookupRequest { path: path.into(), number, in_place: true, ..Default::default() };
        nodes::lookup(&self.tables, self.as_caller(user), &request, self.time()).unwrap().0
    }

    pub(super) fn shared_number(&self, path: &str) -> u64 {
        self.find_file("root", path, 0).node.unwrap().inode.unwrap().number
    }

    pub(super) fn link_count(&self, path: &str) -> u32 {
        self.find_file("root", path, 0).node.unwrap().other_names + 1
    }

    pub(super) fn link_action(&self, from: &str, to: &str) -> Action {
        Action::Link(wire::Link { from: self.place(from), number: self.shared_number(from), to: self.place(to) })
    }

    pub(super) fn link(&mut self, writer: Writer<'_>, from: &str, to: &str) -> String {
        self.act_in_place(writer, self.link_action(from, to))
    }

    /// Returns the number of names that the file still has.
    pub(super) fn remove_link(&mut self, path: &str) -> u32 {
        let remove = Action::Remove(wire::Remove { place: self.place(path), ..Default::default() });
        self.outcome_in_place(SHARED, remove).unwrap().other_names
    }

    /// Each kind of write to the file `CHOSEN`. Together they turn "old" into "new+" with the mode 600.
    fn writes_at(&self, path: &str) -> [Action; 3] {
        let target = Target { if_digest: digest(b"old"), ..self.target(path, CHOSEN) };
        let set = pairs(&[("posix.mode", "600")]);
        let chmod = wire::SetAttributes { place: self.place(path), number: CHOSEN, set, ..Default::default() };
        [put(target.clone(), b"new"), append_to(target), Action::SetAttributes(chmod)]
    }

    fn has_all_writes(&self, path: &str) -> bool {
        let entry = self.entry(path);
        entry.digest == digest(b"new+") && entry.metadata.contains_key("posix.mode")
    }
}

fn append_to(target: Target) -> Action {
    Action::Patch(wire::Patch { target: Some(target), appended: b"+".to_vec().into(), ..Default::default() })
}

/// Checks that only the names of one file share a number, that they agree, and that earlier mounts can tell them apart.
pub(super) fn check_numbers(tables: &Connection) {
    let mut files = BTreeMap::new();
    let mut own_numbers = BTreeSet::new();
    for (directory, name, id) in
        row::all::<(DirectoryId, String, VersionId)>(tables, "SELECT * FROM files", []).unwrap()
    {
        let row = version::referenced(tables, id).unwrap();
        let number = inode::of_version(&row).number;
        let known = file_name::at(tables, NameIn { directory, name: &name }).unwrap();
        assert!(known.as_ref().is_none_or(|known| known.number == number), "{known:?} has another number");
        assert!(own_numbers.insert(known.as_ref().map_or(number, |it| it.own_number)), "{name} has a used number");
        let file = (known.map(|it| it.file).ok_or(id), row.size_bytes, row.digest, row.metadata.0.entries);
        assert_eq!(*files.entry(number).or_insert(file.clone()), file, "two files share an inode number");
    }
}
