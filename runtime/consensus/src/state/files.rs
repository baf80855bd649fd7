//! The files of the state machine: one per generation, and a pointer to the one in use.
//!
//! A snapshot is installed as the next generation, under a new file name, so that SQLite can never replay the
//! write-ahead log of the old file into the new one.
//!
//! Invariant: code must hold [`Files::hold`] while it uses the current file's path to open, sync or replace that file.
//! So building a snapshot never opens a file that was removed by installing another snapshot.

use std::io;
use std::path::{Path, PathBuf};

use common::disk::{rename_durably, sync_directory, sync_file, write_durably};
use common::encryption::Cipher;
use parking_lot::{Mutex, MutexGuard};

use crate::schema::invalid;
use crate::sqlite::with_suffix;

const POINTER: &str = "state.current";
const FIRST: u64 = 1;

pub(crate) struct Files {
    directory: PathBuf,
    cipher: Cipher,
    /// The number of the generation in use.
    current: Mutex<u64>,
    /// Held while the current generation is opened, synced or replaced, which may take as long as an fsync.
    replacing: Mutex<()>,
}

impl Files {
    pub(crate) fn open(directory: &Path, cipher: &Cipher, create: bool) -> io::Result<Self> {
        let pointer = directory.join(POINTER);
        let missing = |reason: String| Err(io::Error::new(io::ErrorKind::NotFound, reason));
        let current = match std::fs::read_to_string(&pointer) {
            Ok(text) => text.trim().parse().map_err(|_| invalid("state.current holds no number"))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound && create => {
                write_durably(&pointer, FIRST.to_string().as_bytes(), 0o600)?;
                FIRST
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return missing(format!(
                    "{POINTER} is missing although this member has already participated in the group"
                ));
            }
            Err(error) => return Err(error),
        };
        let files = Self {
            directory: directory.to_owned(),
            cipher: cipher.clone(),
            current: Mutex::new(current),
            replacing: Mutex::new(()),
        };
        if !create && !files.current().exists() {
            return missing(format!("{} is missing although {POINTER} names it", files.current().display()));
        }
        files.remove_leftovers()?;
        Ok(files)
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// The cipher of all databases and snapshots in the directory.
    pub(crate) const fn cipher(&self) -> &Cipher {
        &self.cipher
    }

    pub(crate) fn current(&self) -> PathBuf {
        self.path(*self.current.lock())
    }

    fn path(&self, generation: u64) -> PathBuf {
        self.directory.join(format!("state-{generation}.db"))
    }

    /// Prevents a replacement of the current generation while the guard lives. Blocks the thread.
    pub(crate) fn hold(&self) -> MutexGuard<'_, ()> {
        self.replacing.lock()
    }

    /// Fsyncs the current file and its WAL, so that every committed transaction is durable.
    pub(crate) fn sync_current(&self) -> io::Result<()> {
        self.sync_database_and_wal(|| common::fail::point("raft.sync:between"))
    }

    fn sync_database_and_wal(&self, between: impl FnOnce()) -> io::Result<()> {
        let _held = self.hold();
        let current = self.current();
        let wal = with_suffix(&current, "-wal");
        match sync_path(&wal) {
            Ok(()) => {}
            // SQLite removes the WAL only after copying all of it to the database and syncing the database.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        between();
        sync_path(&current)?;
        sync_directory(&self.directory)
    }

    /// Renames the file `complete` to the name of the next generation, which is not in use yet. Returns that
    /// generation's number and path.
    pub(crate) fn stage_next(&self, complete: &Path) -> io::Result<(u64, PathBuf)> {
        let next = *self.current.lock() + 1;
        let path = self.path(next);
        for suffix in ["-wal", "-shm"] {
            remove_if_exists(&with_suffix(&path, suffix))?;
        }
        rename_durably(complete, &path)?;
        Ok((next, path))
    }

    /// Makes `generation` the current one, durably.
    pub(crate) fn switch(&self, generation: u64) -> io::Result<()> {
        common::fail::point("raft.install:before");
        write_durably(&self.directory.join(POINTER), generation.to_string().as_bytes(), 0o600)?;
        common::fail::point("raft.install:after");
        *self.current.lock() = generation;
        Ok(())
    }

    /// Removes other generations and unfinished snapshots. A removed file that is still open exists until it is
    /// closed.
    pub(crate) fn remove_leftovers(&self) -> io::Result<()> {
        let current = format!("state-{}.db", *self.current.lock());
        for entry in std::fs::read_dir(&self.directory)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            let unfinished = name.starts_with("incoming-") || name.starts_with("outgoing-");
            let other = name.starts_with("state-") && !name.starts_with(&current);
            if unfinished || other {
                remove_if_exists(&entry.path())?;
            }
        }
        Ok(())
    }
}

fn sync_path(path: &Path) -> io::Result<()> {
    sync_file(&std::fs::File::open(path)?)
}

/// Also removes an empty directory, such as the `-shm` of an encrypted database.
pub(crate) fn remove_if_exists(path: &Path) -> io::Result<()> {
    let removed = match std::fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => std::fs::remove_dir(path),
        removed => removed,
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[test]
    fn database_replacement_waits_for_a_sync_in_progress() {
        let directory = tempfile::tempdir().unwrap();
        let files = Arc::new(Files::open(directory.path(), &Cipher::NONE, true).unwrap());
        std::fs::write(files.current(), "one").unwrap();
        let staged = directory.path().join("incoming-1");
        std::fs::write(&staged, "two").unwrap();
        let (replaced, waiting) = mpsc::sync_channel(1);
        let replacing = Arc::clone(&files);
        files
            .sync_database_and_wal(|| {
                std::thread::spawn(move || {
                    let (generation, _) = replacing.stage_next(&staged).unwrap();
                    let _held = replacing.hold();
                    replacing.switch(generation).unwrap();
                    replacing.remove_leftovers().unwrap();
                    replaced.send(()).unwrap();
                });
                let early = waiting.recv_timeout(Duration::from_millis(200));
                assert!(early.is_err(), "the file was replaced between the two syncs");
            })
            .unwrap();
        waiting.recv_timeout(Duration::from_secs(30)).unwrap();
        assert_eq!(std::fs::read(files.current()).unwrap(), b"two");
    }
}
