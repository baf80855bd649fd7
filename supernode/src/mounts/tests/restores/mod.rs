//! Restores bring back the attributes of parents, the files of a directory, and hard links.

mod content;
mod links;
mod parents;

use proto::metadata::{ACL, MODE, MODIFIED_NANOS, UID};
use proto::objects::v1::VersioningState;
use proto::objects::v1::change::Action as ObjectAction;

use super::*;
use crate::model::names::former::Former;
use crate::model::trash::series::{Open, Series};
use crate::model::write::restore_content::Progress;

const PRIVATE: [(&str, &str); 4] =
    [(UID, "5"), (MODE, "0700"), (ACL, "u::rwx,u:7:r-x,g::---,m::r-x,o::---"), ("user.note", "1")];
const FILES: [&str; 3] = ["/ada/home/a", "/ada/home/sub/f", "/ada/home/z"];
const DIRECTORIES: [&str; 3] = ["/ada/home/empty", "/ada/home/sub", "/ada/home"];
const DAY_MILLIS: u64 = 24 * 3600 * 1000;

#[derive(Clone, Copy, Debug)]
enum Deletion {
    Command,
    Mount,
}

pub(super) fn fill_tables(group: &TestGroup) {
    let rows = "INSERT INTO former_entries VALUES (1, 'gone', 1, 1, 1, 1, 1 << 60, 1, NULL, 0, zeroblob(32), x'');
                INSERT INTO deletion_series VALUES (1 << 40, 1, 0, 1, 1, 1, 1, 0);
                INSERT INTO trashed_series VALUES (1 << 40, '/ada/gone', 1, 1, 1, 1, 0);
                INSERT INTO trashed_sequences VALUES (1 << 40, 1);
                INSERT INTO directory_restores VALUES (1 << 40, 1, '/ada/gone', 0, 1, NULL, '')";
    group.tables.execute_batch(rows).unwrap();
}

pub(super) fn read_tables(tables: &Connection) -> rusqlite::Result<()> {
    row::all::<Former>(tables, "SELECT * FROM former_entries", [])?;
    row::all::<u64>(tables, "SELECT weight FROM former_totals", [])?;
    row::all::<Open>(tables, "SELECT * FROM deletion_series", [])?;
    row::all::<Series>(tables, "SELECT * FROM trashed_series", [])?;
    row::all::<(u64, u64)>(tables, "SELECT * FROM trashed_sequences", [])?;
    row::all::<Progress>(tables, "SELECT * FROM directory_restores", []).map(drop)
}

impl TestGroup {
    /// A group with [`FILES`] in [`DIRECTORIES`], each of which is private in its own way.
    fn with_home(is_versioned: bool) -> Self {
        let mut group = Self::new().with_versioning(is_versioned);
        FILES.iter().for_each(|path| _ = group.put("ada", path));
        for path in DIRECTORIES {
            group.make_directory("ada", path);
            assert_eq!(group.set_attributes(SHARED, path, &[&PRIVATE[..], &[("user.path", path)]].concat(), &[]), "ok");
        }
        group
    }

    fn attributes(&self, paths: &[&str]) -> Vec<std::collections::HashMap<String, String>> {
        let without_time = |path: &&str| self.entry(path).metadata.into_iter().filter(|(key, _)| key != MODIFIED_NANOS);
        paths.iter().map(|path| without_time(path).collect()).collect()
    }

    /// Deletes `home`, which has `files`, as the client library or `rm -r` does.
    fn delete_home(&mut self, deletion: Deletion, files: &[&str]) {
        match deletion {
            Deletion::Command if self.delete("ada", "/ada/home", true) == "ok" => {}
            Deletion::Command => {
                files.iter().for_each(|path| self.delete_part_of_home(path));
                assert_eq!(self.delete("ada", "/ada/home", true), "ok");
            }
            Deletion::Mount => {
                for path in files {
                    self.remove_link(path);
                }
                DIRECTORIES.iter().for_each(|path| assert_eq!(self.unlink(SHARED, path, true), "ok"));
            }
        }
    }

    fn delete_part_of_home(&mut self, path: &str) {
        let command = log::Delete { part_of: "/ada/home".into(), ..self.delete_command("ada", path) };
        assert_eq!(self.code(Command::Delete(command)), "ok");
    }

    fn item(&self, path: &str) -> Option<u64> {
        row::one(&self.tables, "SELECT max(trash_id) FROM trash WHERE path = ?1", [path]).unwrap()
    }

    /// Runs one step of the restore of the newest item of `path`.
    fn restore_step(&mut self, path: &str, part: &str, to: &str) -> log::Restored {
        let reply = self.run(self.restore_command("ada", self.item(path).unwrap(), part, to));
        let Ok(Reply::Restored(restored)) = reply else { panic!("{reply:?}") };
        self.check_accounts();
        restored
    }

    /// Restores the newest item of `path` in as many steps as that takes, and returns their number.
    fn restore_all(&mut self, path: &str, part: &str, to: &str) -> usize {
        let is_finished = |_: &usize| {
            let restored = self.restore_step(path, part, to);
            assert!(!restored.incomplete, "{path} lacks files");
            !restored.unfinished
        };
        (1..100).find(is_finished).unwrap()
    }

    /// Restores the newest item of `path`, and checks that the last step and its repetition report missing files.
    fn restore_incomplete(&mut self, path: &str, to: &str) {
        let last = (1..100).map(|_| self.restore_step(path, "", to)).find(|restored| !restored.unfinished).unwrap();
        assert!(last.incomplete, "{path} counts as complete");
        assert_eq!(self.restore_step(path, "", to), last);
    }
}
