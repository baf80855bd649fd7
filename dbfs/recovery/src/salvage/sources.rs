//! Finds the databases and segments below the source directories, and keeps servers from starting on them.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::{File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use chunkstore::offline::is_segment;
use cli::output::console::Console;
use cli::output::failure::{Exit, Failure};
use common::disk::{is_full, parent};
use common::encryption::{Cipher, MasterKeys};
use consensus::copied::is_state_file;
use proto::error::ErrorCode;
use tempfile::TempDir;
use walkdir::WalkDir;

use super::ciphers::Ciphers;

/// The files found in the source directories. They are recognized by name, so a directory with a damaged identity is
/// still used. All paths are canonical.
#[derive(Default)]
pub(super) struct Sources {
    /// The directories in which nothing may be written.
    pub(super) roots: BTreeSet<PathBuf>,
    pub(super) states: BTreeSet<PathBuf>,
    pub(super) logs: BTreeSet<PathBuf>,
    pub(super) segments: BTreeSet<PathBuf>,
    pub(super) ciphers: Ciphers,
    locks: Vec<File>,
}

impl Sources {
    pub(super) fn find(directories: &[PathBuf], keys: Option<&MasterKeys>, console: &Console) -> Result<Self, Failure> {
        let mut sources = Self::default();
        for directory in directories {
            let root = std::fs::read_dir(directory).and_then(|_| directory.canonicalize());
            sources.roots.insert(root.map_err(|error| Failure::local("cannot read", directory, &error))?);
            for entry in WalkDir::new(directory).follow_links(true) {
                match entry {
                    Ok(entry) if entry.file_type().is_file() => sources.add(entry.path()),
                    Ok(_) => {}
                    Err(error) => console.warn(&error.to_string()),
                }
            }
        }
        let files = sources.states.iter().chain(&sources.logs).chain(&sources.segments);
        let used: BTreeSet<PathBuf> = files.map(|file| parent(file).to_owned()).collect();
        if used.is_empty() {
            return Err(Failure::new(Exit::NotFound, ErrorCode::NotFound, "the directories hold no DBFS data")
                .hint("name the directory of `dbfs up`, or the servers' data directories and disks"));
        }
        for directory in used {
            sources.lock(&directory)?;
            sources.ciphers.unlock(&directory, keys, console)?;
            sources.roots.insert(directory);
        }
        Ok(sources)
    }

    fn add(&mut self, path: &Path) {
        let files = match path {
            _ if is_segment(path) => &mut self.segments,
            _ if is_in_shard(path) => return,
            _ if is_state_file(path) => &mut self.states,
            _ if path.ends_with("log.db") => &mut self.logs,
            _ => return,
        };
        files.extend(path.canonicalize());
    }

    /// Locks both `directory` and its `lock` file, because a node locks each disk's directory, and a Raft member locks
    /// its `lock` file.
    fn lock(&mut self, directory: &Path) -> Result<(), Failure> {
        for file in [File::open(directory), File::open(directory.join("lock"))].into_iter().flatten() {
            if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
                let message = format!("a running server uses {}", directory.display());
                return Err(Failure::of(ErrorCode::DataDirInUse, message).hint("stop the installation first"));
            }
            self.locks.push(file);
        }
        Ok(())
    }
}

/// Whether `path` is in `kv/STORE-SHARD-REPLICA`, the directory of a replica of a key-value store.
fn is_in_shard(path: &Path) -> bool {
    let directory = parent(path);
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    let is_numbered = name.split('-').map(|part| part.parse::<u64>().is_ok()).eq([true; 3]);
    is_numbered && parent(directory).ends_with("kv")
}

/// A private temporary directory, which is deleted when dropped.
pub(super) struct Scratch {
    directory: TempDir,
    files: Cell<u64>,
}

impl Scratch {
    pub(super) fn new() -> Result<Self, Failure> {
        let directory =
            tempfile::Builder::new().prefix("dbfs-salvage-").permissions(Permissions::from_mode(0o700)).tempdir();
        Ok(Self { directory: directory.map_err(|error| Self::failure(&error))?, files: Cell::new(0) })
    }

    pub(super) fn new_path(&self) -> PathBuf {
        self.directory.path().join(self.files.replace(self.files.get() + 1).to_string())
    }

    /// Copies the database `path` with `open`. Warns and returns `None` if it is unreadable.
    pub(super) fn copy<T>(
        &self,
        path: &Path,
        sources: &Sources,
        open: fn(&Path, &Path, &Cipher) -> io::Result<T>,
        console: &Console,
    ) -> Result<Option<T>, Failure> {
        match open(path, &self.new_path(), &sources.ciphers.for_file(path)) {
            Ok(copy) => return Ok(Some(copy)),
            Err(error) if is_full(&error) => return Err(Self::failure(&error)),
            Err(error) => console.warn(&format!("cannot read {}: {error}", path.display())),
        }
        Ok(None)
    }

    pub(super) fn failure(error: &io::Error) -> Failure {
        Failure::local("cannot write temporary files in", &std::env::temp_dir(), error)
            .hint("set TMPDIR to a directory with space for a copy of the metadata")
    }
}
