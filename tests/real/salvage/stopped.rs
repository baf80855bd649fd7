//! An unpacked fixture, and ways to damage and salvage it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use dbfs_tests::{Ran, dbfs_binary, digest_of};
use tempfile::TempDir;
use walkdir::WalkDir;

use crate::upgrade::{PRE_RELEASE, fixtures, unpack};

/// Digests by relative path.
pub(super) type Files = BTreeMap<String, String>;

pub(super) fn files_in(directory: &Path) -> Files {
    paths_in(directory).into_iter().map(|(name, path)| (name, digest_of(&path))).collect()
}

/// The full paths of all files by relative path.
fn paths_in(directory: &Path) -> BTreeMap<String, PathBuf> {
    let files = WalkDir::new(directory).into_iter().flatten().filter(|entry| entry.file_type().is_file());
    files.map(|file| (file.path().strip_prefix(directory).unwrap().display().to_string(), file.into_path())).collect()
}

/// The path and the digest of a file that `write_pre_release.sh` creates.
pub(super) fn expected_file(path: &str, word: &str, bytes: usize) -> (String, String) {
    let text = format!("{word}\n").repeat(bytes / word.len() + 1);
    (path.to_owned(), blake3::hash(&text.as_bytes()[..bytes]).to_string())
}

pub(super) fn pre_release_files() -> Files {
    Files::from([
        expected_file("admin/empty", "empty", 0),
        expected_file("admin/large", "large", 5_000_000),
        expected_file("admin/after/packed", "packed", 100),
        expected_file("ann/report", "report", 70_000),
    ])
}

/// A working directory with the installation in `data`.
pub(super) struct StoppedInstallation(TempDir);

impl StoppedInstallation {
    pub(super) fn from_fixture(fixture: &str) -> Self {
        let stopped = Self(tempfile::tempdir().unwrap());
        unpack(&fixtures().join(fixture), &stopped.path("data"));
        stopped
    }

    /// Copies the directory of an installation that has stopped.
    pub(super) fn copy_of(data: &Path) -> Self {
        let stopped = Self(tempfile::tempdir().unwrap());
        Ran::of(Command::new("cp").arg("-a").arg(data).arg(stopped.path("data"))).ok();
        stopped
    }

    pub(super) fn pre_release() -> Self {
        Self::from_fixture(PRE_RELEASE)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs `dbfs`, and checks that no file or directory of the installation has changed.
    pub(super) fn run(&self, arguments: &str) -> Ran {
        let snapshot = || {
            let entries = WalkDir::new(self.path("data")).sort_by_file_name().into_iter();
            let times: Vec<_> = entries.map(|entry| entry.unwrap().metadata().unwrap().modified().unwrap()).collect();
            (files_in(&self.path("data")), times)
        };
        let before = snapshot();
        let mut command = Command::new(dbfs_binary());
        command.env_clear().env("HOME", self.path("home")).current_dir(self.0.path()).args(arguments.split(' '));
        let ran = Ran::of(&mut command);
        assert!(snapshot() == before, "`dbfs {arguments}` changed the installation");
        ran
    }

    /// Salvages to a new directory, and checks the exit code.
    #[track_caller]
    pub(super) fn salvage(&self, code: i32) -> (Files, Ran) {
        let target = tempfile::tempdir().unwrap();
        let ran = self.run(&format!("salvage data --no-tiers --to {}", target.path().display()));
        assert_eq!(ran.code, code, "{}{}", ran.out, ran.err);
        (files_in(target.path()), ran)
    }

    /// The files whose paths contain all of `parts`.
    pub(super) fn find(&self, parts: &[&str]) -> Vec<PathBuf> {
        let mut paths = paths_in(&self.path("data"));
        paths.retain(|name, _| parts.iter().all(|part| name.contains(part)));
        let found: Vec<PathBuf> = paths.into_values().collect();
        assert!(!found.is_empty(), "{parts:?}");
        found
    }

    pub(super) fn remove(&self, parts: &[&str]) {
        self.find(parts).iter().for_each(|path| std::fs::remove_file(path).unwrap());
    }

    /// A copy without the supernode's log, in which the tables and indexes that `condition` selects from
    /// `sqlite_schema` are unreadable. The installation must have had one supernode, and a clean stop.
    pub(super) fn with_damaged_tables(&self, condition: &str) -> Self {
        let stopped = Self::copy_of(&self.path("data"));
        stopped.remove(&["supernode-", "log.db"]);
        let states = stopped.find(&["supernode-", "state-"]);
        let state = states.into_iter().find(|path| path.extension().unwrap() == "db").unwrap();
        let query = format!(
            "SELECT (rootpage - 1) * page_size FROM sqlite_schema, pragma_page_size WHERE rootpage > 0 AND {condition}"
        );
        let tables = rusqlite::Connection::open(&state).unwrap();
        let offsets = raft_server::row::all::<u32>(&tables, &query, []).unwrap();
        drop(tables);
        assert!(!offsets.is_empty(), "{condition}");
        let mut bytes = std::fs::read(&state).unwrap();
        for offset in offsets {
            bytes[offset as usize] ^= 0xff;
        }
        std::fs::write(state, bytes).unwrap();
        stopped
    }

    /// Flips a bit in each replica of the file whose content repeats `word`. `offsets` has one offset per replica,
    /// relative to the start of the payload.
    pub(super) fn damage(&self, word: &str, offsets: [isize; 2]) {
        let start = format!("{word}\n{word}\n");
        let mut offsets = offsets.into_iter();
        for segment in self.find(&["segment-"]) {
            let mut bytes = std::fs::read(&segment).unwrap();
            if let Some(sector) = bytes.chunks(512).position(|sector| sector.starts_with(start.as_bytes())) {
                bytes[(sector * 512).strict_add_signed(offsets.next().unwrap())] ^= 1;
                std::fs::write(segment, bytes).unwrap();
            }
        }
        assert_eq!(offsets.next(), None);
    }
}
