//! Durable writes, renames and locks for local files, as far as the file system supports them.
//!
//! Some file systems (NFS, FUSE, some container mounts) do not support directory fsync or file locks. For a client's
//! own files the missing support causes only a warning, because the data can be fetched from the servers again. Where
//! fsync is supported, its failure is an error.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use common::disk::{parent, sync_file, write_with};
use rustix::fs::FsWord;
use rustix::io::Errno;

use crate::pinned::PinnedPath;

/// The `statfs(2)` types of SMB 1 and of its successors.
const SMB_FILE_SYSTEMS: [FsWord; 2] = [0xff53_4d42, 0xfe53_4d42];

/// The result of [`try_lock`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Locking {
    Acquired,
    /// Another process holds the lock.
    Busy,
    /// The file system has no locks.
    Unsupported,
}

/// Whether `file` is on SMB, where a lock also refuses writes through the holder's other descriptors.
pub(crate) fn is_on_smb(file: &File) -> bool {
    rustix::fs::fstatfs(file).is_ok_and(|found| SMB_FILE_SYSTEMS.contains(&found.f_type))
}

fn is_one_of(error: &io::Error, errnos: &[Errno]) -> bool {
    errnos.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Whether the error means that the file system does not implement the operation.
fn is_unsupported(error: &io::Error) -> bool {
    is_one_of(error, &[Errno::INVAL, Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOSYS, Errno::NOTTY])
        || error.kind() == io::ErrorKind::Unsupported
}

/// Whether the error means that a lock or a directory sync is unavailable. Some file systems refuse these with a
/// permission error, and a write-only directory cannot be opened for its sync. No content is lost in either case.
fn is_unsupported_or_denied(error: &io::Error) -> bool {
    is_unsupported(error) || is_one_of(error, &[Errno::NOLCK, Errno::PERM, Errno::BADF, Errno::ACCESS, Errno::ISDIR])
}

/// Warns once per process.
fn warn_once(warned: &AtomicBool, path: &Path, error: &io::Error, what: &str) {
    if !warned.swap(true, Ordering::Relaxed) {
        tracing::warn!(path = %path.display(), %error, "{what}");
    }
}

/// Treats a sync that failed with a harmless error as successful, with a warning.
fn ignore_if(is_harmless: fn(&io::Error) -> bool, result: io::Result<()>, path: &Path) -> io::Result<()> {
    static WARNED: AtomicBool = AtomicBool::new(false);
    match result {
        Err(error) if is_harmless(&error) => {
            let what = "the file system does not support fsync: a power cut may restore the old content";
            warn_once(&WARNED, path, &error, what);
            Ok(())
        }
        result => result,
    }
}

/// Renames `from` to `to` within one file system, durably if the file system supports that.
///
/// # Errors
/// Any operating system error, unless it only means that directories cannot be synced.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    rename_with(from, to, true)
}

/// Like [`rename`], but syncs the directory only if `fsync` is true.
///
/// # Errors
/// The same as for [`rename`].
pub fn rename_with(from: &Path, to: &Path, fsync: bool) -> io::Result<()> {
    rename_pinned(&PinnedPath::named(from), &PinnedPath::named(to), fsync)
}

/// Like [`rename_with`], for paths that may be pinned.
///
/// # Errors
/// The same as for [`rename`].
pub fn rename_pinned(from: &PinnedPath, to: &PinnedPath, fsync: bool) -> io::Result<()> {
    from.rename(to)?;
    if !fsync {
        return Ok(());
    }
    let synced = to.open_parent().and_then(|directory| sync_file(&directory));
    ignore_if(is_unsupported_or_denied, synced, parent(to.path()))
}

/// Flushes the content of `file` at `path` to disk if the file system supports that.
///
/// # Errors
/// Any operating system error, unless it only means that files cannot be synced.
pub fn sync(file: &File, path: &Path) -> io::Result<()> {
    check_file_sync(sync_file(file), path)
}

/// Ignores a failed file sync only if the file system does not implement sync. NFS, SMB and FUSE report a refused
/// write-back as a sync error, for example `EACCES` after credentials expired. Such an error means that the content is
/// lost.
fn check_file_sync(result: io::Result<()>, path: &Path) -> io::Result<()> {
    ignore_if(is_unsupported, result, path)
}

/// Replaces the content of `path` atomically. After a power cut the file has the old or the new content, if the file
/// system supports that. `mode` applies to a new file. An existing file keeps its owner and group. It also keeps its
/// mode, unless that would expose a private file.
///
/// # Errors
/// Any error of the operating system; in that case the old content remains.
pub fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    write_with(path, content, mode, |file| sync(file, path), rename)
}

/// Locks `file` at `path` for this process. Call it only once: on SMB, a lock also conflicts with its own repetition.
///
/// # Errors
/// Any operating system error, unless it only means that locks are unsupported.
pub(crate) fn try_lock(file: &File, path: &Path) -> io::Result<Locking> {
    match file.try_lock() {
        Ok(()) => Ok(Locking::Acquired),
        Err(TryLockError::WouldBlock) => Ok(Locking::Busy),
        Err(TryLockError::Error(error)) if is_one_of(&error, &[Errno::ACCESS]) && is_on_smb(file) => Ok(Locking::Busy),
        Err(TryLockError::Error(error)) => ignore_unsupported_lock(error, path).map(|()| Locking::Unsupported),
    }
}

/// Waits until `file` at `path` is locked for this process. Succeeds at once if the file system has no locks.
pub fn lock(file: &File, path: &Path) -> io::Result<()> {
    file.lock().or_else(|error| ignore_unsupported_lock(error, path))
}

/// Treats an unsupported lock as acquired, with a warning.
fn ignore_unsupported_lock(error: io::Error, path: &Path) -> io::Result<()> {
    static WARNED: AtomicBool = AtomicBool::new(false);
    if !is_unsupported_or_denied(&error) {
        return Err(error);
    }
    let what = "the file system does not support locks: two processes could write the same file";
    warn_once(&WARNED, path, &error, what);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_file_system_operations_are_ignored() {
        let path = Path::new("/mnt/x");
        for errno in [Errno::INVAL, Errno::NOTSUP, Errno::NOLCK, Errno::PERM, Errno::NOSYS] {
            let error = io::Error::from(errno);
            assert!(ignore_if(is_unsupported_or_denied, Err(error), path).is_ok(), "{errno}");
            assert!(ignore_unsupported_lock(errno.into(), path).is_ok(), "{errno}");
        }
        for errno in [Errno::IO, Errno::NOSPC, Errno::DQUOT, Errno::ROFS] {
            let error = io::Error::from(errno);
            assert!(ignore_if(is_unsupported_or_denied, Err(error), path).is_err(), "{errno}");
            assert!(ignore_unsupported_lock(errno.into(), path).is_err(), "{errno}");
        }
    }

    #[test]
    fn refused_write_back_of_a_file_is_an_error() {
        let check = |errno: Errno| check_file_sync(Err(errno.into()), Path::new("/mnt/x"));
        for errno in [Errno::PERM, Errno::ACCESS, Errno::BADF, Errno::NOLCK, Errno::IO, Errno::STALE] {
            assert!(check(errno).is_err(), "{errno}");
        }
        for errno in [Errno::INVAL, Errno::NOTSUP, Errno::NOSYS] {
            assert!(check(errno).is_ok(), "{errno}");
        }
    }

    #[test]
    fn write_replaces_the_file_and_leaves_no_temporary_on_failure() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        write(&path, b"one", 0o600).unwrap();
        write(&path, b"two", 0o600).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"two");
        std::fs::create_dir(directory.path().join("d")).unwrap();
        // A file cannot replace a directory.
        write(&directory.path().join("d"), b"x", 0o600).unwrap_err();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 2);
    }
}
