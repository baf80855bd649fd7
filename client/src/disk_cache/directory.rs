//! The directory of a disk cache. All functions block.
//!
//! Invariant (P9): only this user can enter the directory, and only one process uses it. Files are opened through its
//! descriptor and never through a symbolic link, so another user cannot redirect them by changing a parent.

use std::fs::{DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use common::ids::AttemptId;
use rustix::fs::{AtFlags, Dir, Mode, OFlags};
use rustix::io::Errno;

use super::file::{PieceFile, STAT_BLOCK_BYTES, key_of, name_of};
use super::index::Usage;

/// The cache leaves this share of its file system's space and inodes free, up to [`KEPT_FREE_MAX`].
const KEPT_FREE_PERCENT: u64 = 10;
const KEPT_FREE_MAX: Usage = Usage { bytes: 4 << 30, files: 100_000 };

pub(super) struct Directory(File);

/// A piece of an earlier run. Pieces sort in the order of their eviction.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FoundPiece {
    modified_seconds: i64,
    changed_seconds: i64,
    pub(super) key: AttemptId,
    pub(super) bytes: u64,
}

impl Directory {
    /// Creates the directory if necessary, and locks it.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let directory = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        let metadata = directory.metadata()?;
        if metadata.uid() != rustix::process::geteuid().as_raw() {
            return Err(io::Error::other("the directory belongs to another user"));
        }
        if metadata.mode() & 0o077 != 0 {
            rustix::fs::fchmod(&directory, Mode::RWXU)?;
        }
        match directory.try_lock() {
            Ok(()) => Ok(Self(directory)),
            Err(TryLockError::WouldBlock) => Err(io::Error::other("another mount uses the directory")),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.0.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
    }

    /// The space that the names take. Some file systems never shrink a directory.
    pub(super) fn own_bytes(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.blocks() * STAT_BLOCK_BYTES)
    }

    /// Returns up to `files_max` pieces, and deletes the others. Files with other names are left alone.
    pub(super) fn scan(&self, files_max: u64) -> io::Result<Vec<FoundPiece>> {
        let mut found = Vec::new();
        for entry in Dir::read_from(&self.0)? {
            let entry = entry?;
            let Some(key) = entry.file_name().to_str().ok().and_then(key_of) else { continue };
            match rustix::fs::statat(&self.0, entry.file_name(), AtFlags::SYMLINK_NOFOLLOW) {
                Ok(stat) if (found.len() as u64) < files_max => found.push(FoundPiece {
                    modified_seconds: stat.st_mtime,
                    changed_seconds: stat.st_ctime,
                    key,
                    bytes: stat.st_blocks as u64 * STAT_BLOCK_BYTES,
                }),
                _ => self.delete(key)?,
            }
        }
        Ok(found)
    }

    pub(super) fn open_piece(&self, key: AttemptId, access: OFlags) -> io::Result<PieceFile> {
        let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::openat(&self.0, name_of(key), flags, Mode::RUSR | Mode::WUSR)?);
        // The directory may have been open to others earlier.
        if file.metadata()?.uid() != rustix::process::geteuid().as_raw() {
            return Err(io::Error::other("the file belongs to another user"));
        }
        Ok(PieceFile::new(file, key))
    }

    pub(super) fn delete(&self, key: AttemptId) -> io::Result<()> {
        match rustix::fs::unlinkat(&self.0, name_of(key), AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT | Errno::ISDIR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// How much the pieces may take, given that they take `used` now. The directory itself counts against `limit`.
    pub(super) fn capacity(&self, used: Usage, limit: Usage) -> io::Result<Usage> {
        let disk = rustix::fs::fstatvfs(&self.0)?;
        let own_bytes = self.own_bytes()?;
        let to_bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        let bytes = usable(used.bytes, to_bytes(disk.f_bavail), to_bytes(disk.f_blocks), KEPT_FREE_MAX.bytes);
        let files = usable(used.files, disk.f_favail, disk.f_files, KEPT_FREE_MAX.files);
        Ok(Usage { bytes: bytes.min(limit.bytes.saturating_sub(own_bytes)), files: files.min(limit.files) })
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // A child process shares the lock until it calls `exec`.
        self.0.unlock().ok();
    }
}

/// A file system without a fixed amount of a resource reports a `total` of 0.
fn usable(used: u64, free: u64, total: u64, kept_free_max: u64) -> u64 {
    let kept_free = kept_free_max.min(total.saturating_mul(KEPT_FREE_PERCENT) / 100);
    if total == 0 { u64::MAX } else { used.saturating_add(free).saturating_sub(kept_free) }
}
