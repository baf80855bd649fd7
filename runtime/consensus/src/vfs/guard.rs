//! Keeps other processes out of a database while this process has it open.
//!
//! SQLite's own locks cannot do that. They are POSIX record locks, and a process loses all of those on a file when it
//! closes any descriptor of that file, as the scrubber does. The guard is an open file description lock, which only its
//! own descriptor releases. It covers the byte that every SQLite must lock before it reads, so an outside program gets
//! `database is locked`. This process never locks that byte through SQLite, because it uses the VFS `unix-excl`.
//!
//! No lock outlasts a crash. Another SQLite would then take an encrypted write-ahead log for an empty one, and delete
//! it. While such a log exists, a directory therefore has the name of its index file, without which SQLite can neither
//! read nor delete the log. `unix-excl` keeps that index in memory.
//!
//! Rejected alternative: sharing the database. A long outside read would block every checkpoint until the disk is full.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::LOCK_PAGE_AT;

/// The guarded files. The connections to a file share one descriptor, because two locks would conflict.
static GUARDED: Mutex<BTreeMap<FileId, GuardedFile>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FileId {
    device: u64,
    inode: u64,
}

struct GuardedFile {
    file: File,
    connections: usize,
}

/// One connection's share of the lock.
pub(super) struct Guard {
    id: FileId,
    is_locked: bool,
}

impl Guard {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::options().write(true).open(path)?;
        let metadata = file.metadata()?;
        let id = FileId { device: metadata.dev(), inode: metadata.ino() };
        GUARDED.lock().entry(id).or_insert(GuardedFile { file, connections: 0 }).connections += 1;
        Ok(Self { id, is_locked: false })
    }

    /// Takes the lock, which then lasts until the file's last guard is dropped.
    /// Errors: [`io::ErrorKind::WouldBlock`] if another process has the database.
    pub(super) fn lock(&mut self) -> io::Result<()> {
        if !self.is_locked {
            let guarded = GUARDED.lock();
            set_lock(&guarded.get(&self.id).expect("a file stays guarded while it has a guard").file, libc::F_WRLCK)?;
            self.is_locked = true;
        }
        Ok(())
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let mut guarded = GUARDED.lock();
        let Some(shared) = guarded.get_mut(&self.id) else { return };
        shared.connections -= 1;
        if shared.connections == 0 {
            // Closing is not enough while a forked child still has the descriptor.
            let _ = set_lock(&shared.file, libc::F_UNLCK);
            let closed = guarded.remove(&self.id);
            // Closing a deleted file frees its blocks, which may take long.
            drop(guarded);
            drop(closed);
        }
    }
}

/// Keeps any other SQLite from using the write-ahead log of `database`, also after a crash.
pub(super) fn block_wal_index(database: &Path) {
    let index = wal_index_of(database);
    if !index.is_dir() {
        let _ = std::fs::remove_file(&index);
        // A full disk must not prevent a start.
        if let Err(error) = std::fs::create_dir(&index) {
            tracing::debug!(%error, path = %index.display(), "cannot create the directory");
        }
    }
}

/// Undoes [`block_wal_index`], so that an earlier release can open the database after a clean stop.
pub(crate) fn unblock_wal_index(database: &Path) {
    let _ = std::fs::remove_dir(wal_index_of(database));
}

fn wal_index_of(database: &Path) -> PathBuf {
    let mut name = database.as_os_str().to_owned();
    name.push("-shm");
    name.into()
}

#[allow(unsafe_code, reason = "the standard library has no locks on byte ranges")]
fn set_lock(file: &File, kind: libc::c_int) -> io::Result<()> {
    let lock = libc::flock {
        l_type: kind as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: LOCK_PAGE_AT.cast_signed(),
        l_len: 1,
        l_pid: 0,
    };
    // SAFETY: the descriptor is open, and the call only reads `lock`.
    match unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const lock) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
