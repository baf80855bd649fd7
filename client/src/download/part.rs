//! The part file of a download, `.NAME.dbfs-XXXXXXXX.part`, which is renamed to the target once it is complete.
//!
//! Invariant: the target is either the old file or the complete new one, even after a power cut. An incomplete part
//! file never has the target's name. A file lock ensures that only one process uses a part file at a time. After a
//! failure, the part file is kept only if a later download can resume it. It is deleted if the local disk is full, the
//! version is gone, or the part file is empty. Without [`FileOptions::fsync`], the invariant may not hold after a power
//! cut.
//!
//! Invariant (P9): apart from its owner, nobody can read a part file who cannot read the complete file.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::num::NonZeroU64;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::digest::ChunkHasher;
use common::error::Kind;
use common::time::Clock;
use rustix::fs::{Advice, FallocateFlags, OFlags};

use super::direct::DirectWriter;
use super::local_access::{self, Replacement};
use super::manifest::Chunk;
use super::sink::FileOptions;
use super::sparse;
use crate::buffer::{BufferPool, FRAME_BYTES};
use crate::durable::{self, Locking};
use crate::error::Error;
use crate::pinned::PinnedPath;

/// The owner can always read and write a part file, so that a later download can resume it.
pub(super) const OWNER_ONLY: u32 = 0o600;

/// The part file's name uses at most this many bytes of the target's name, to stay within the file system's name limit
/// (255 bytes, or 143 on some file systems).
const STEM_BYTES_MAX: usize = 100;

/// The download starts write-back each time it completes a range of this length, so that the final flush has little
/// left to write. File systems allocate each range contiguously.
const WRITE_BACK_BYTES: u64 = 8 << 20;

/// Smaller files are written through the page cache, so that a subsequent read is fast.
const DIRECT_FILE_BYTES_MIN: u64 = 8 << 20;

/// A locked part file. All methods block on the disk.
pub(super) struct PartFile {
    file: File,
    locking: Locking,
    path: PinnedPath,
    target: PinnedPath,
    options: FileOptions,
    /// Whether the part file holds data that a later download may reuse.
    holds_something: AtomicBool,
    /// Whether an earlier download started this part file.
    is_resumed: bool,
    /// Whether to preallocate ranges. False if the disk has no room for the file's full length. A sparse file may still
    /// fit in that case, but not if preallocation temporarily fills its holes.
    preallocates: bool,
    direct: Option<DirectWriter>,
}

/// Deletes the part file on drop unless it can be resumed. The download owns this guard. The deletion cannot be left to
/// the last writing task, because the process may exit before that task finishes.
pub(super) struct PartGuard {
    part: Arc<PartFile>,
    verdict: PartFileState,
}

enum PartFileState {
    /// No later download can resume the part file.
    Useless,
    /// A later download can resume the part file.
    Resumable,
    /// The part file was renamed to the target.
    Done,
}

/// The file name prefix that all part files for the target `name` share.
fn stem(name: &OsStr) -> OsString {
    let bytes = name.as_bytes();
    let mut stem = b".".to_vec();
    if bytes.len() <= STEM_BYTES_MAX {
        stem.extend(bytes);
    } else {
        // Cuts at a character boundary, because some file systems reject invalid UTF-8.
        let within = |byte: &u8| byte & 0xc0 == 0x80;
        let over = bytes.get(..=STEM_BYTES_MAX).unwrap_or_default();
        let cut = over.iter().rposition(|byte| !within(byte)).unwrap_or(0);
        stem.extend(bytes.get(..cut).unwrap_or_default());
        let hash = blake3::hash(bytes).to_hex();
        stem.extend(b"~");
        stem.extend(hash.as_bytes().get(..16).unwrap_or_default());
    }
    stem.extend(b".dbfs-");
    OsString::from_vec(stem)
}

/// The path of the part file of `target` with `tag`.
fn part_file_path(target: &PinnedPath, tag: &str) -> Result<PinnedPath, Error> {
    let path = target.path();
    let name = path.file_name().ok_or_else(|| Error::Invalid(format!("{} has no file name", path.display())))?;
    let mut part_name = stem(name);
    part_name.push(format!("{tag}.part"));
    Ok(target.with_file_name(part_name))
}

/// Whether the file system of `file` has at least `length` bytes free.
fn has_room(file: &File, length: u64) -> bool {
    rustix::fs::fstatvfs(file).is_ok_and(|space| space.f_bavail.saturating_mul(space.f_frsize) >= length)
}

/// Finds the write-back ranges ([`WRITE_BACK_BYTES`]) that a write of `length` bytes at `offset` completes. Returns
/// their start offset and total length.
const fn completed_ranges(offset: u64, length: u64) -> Option<(u64, NonZeroU64)> {
    let start = offset - offset % WRITE_BACK_BYTES;
    let end = offset + length;
    match NonZeroU64::new((end - end % WRITE_BACK_BYTES).saturating_sub(start)) {
        Some(whole) => Some((start, whole)),
        None => None,
    }
}

/// Locks the part file at `path`, which is created with `mode` if necessary. Others may have a leftover open, so it is
/// replaced unless it has the access of a new part file, or that of `model`, which the complete file will get.
fn open_or_create(path: &PinnedPath, mode: u32, model: Option<&PinnedPath>) -> Result<(File, Locking), Error> {
    match path.open(OFlags::RDWR | OFlags::NOFOLLOW, 0) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        opened => {
            let (leftover, locking) = lock(opened, path)?;
            if model.is_some_and(|model| local_access::have_same_access(&leftover, model))
                || local_access::has_access_of_new_file(&leftover, path, mode)
            {
                return Ok((leftover, locking));
            }
            path.remove_file().map_err(|error| Error::local("replace", path.path(), error))?;
        }
    }
    lock(path.create_new(mode), path)
}

fn lock(opened: io::Result<File>, part: &PinnedPath) -> Result<(File, Locking), Error> {
    let path = part.path();
    let busy =
        || Error::local("write", path, io::Error::new(io::ErrorKind::ResourceBusy, "another download is writing it"));
    let file = opened.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => busy(),
        _ => Error::local("create", path, error),
    })?;
    let locking = durable::try_lock(&file, path).map_err(|error| Error::local("lock", path, error))?;
    // After this process opened the file, another download may have renamed it to the target and released the lock.
    if locking != Locking::Busy && is_at(&file, part) { Ok((file, locking)) } else { Err(busy()) }
}

/// Whether `path` still names `file`.
fn is_at(file: &File, path: &PinnedPath) -> bool {
    is_same_file(file.metadata(), path.symlink_metadata())
}

/// Whether a regular file is at `target`. Fails if an entry is there that a download must not replace.
fn replaces_file(target: &PinnedPath, options: FileOptions) -> Result<bool, Error> {
    let error = match target.symlink_metadata() {
        Ok(found) if found.is_file() => return Ok(true),
        Ok(found) if found.is_symlink() && !options.follow => return Ok(false),
        Ok(_) => io::Error::new(io::ErrorKind::AlreadyExists, "it is not a regular file"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => error,
    };
    Err(Error::local("write", target.path(), error))
}

fn is_same_file(one: io::Result<Metadata>, other: io::Result<Metadata>) -> bool {
    match (one, other) {
        (Ok(one), Ok(other)) => (one.dev(), one.ino()) == (other.dev(), other.ino()),
        _ => false,
    }
}

/// Reopens `file`, which is at `path`, for writes that bypass the page cache. `None` if the file system does not
/// support them.
fn open_direct(file: &File, path: &PinnedPath) -> Option<File> {
    // The path may have been replaced since `file` was opened, and opening a pipe would block.
    let opened = path.open(OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::DIRECT, 0);
    opened.ok().filter(|opened| is_same_file(opened.metadata(), file.metadata()))
}

impl PartFile {
    /// Opens or creates the part file of `target` with `tag`, and sets its length to `length`. With `resume`, existing
    /// data is kept for reuse, and the file may be kept after a failure. Otherwise the file starts as zeros.
    pub(super) fn open(
        target: &PinnedPath,
        tag: &str,
        resume: bool,
        length: u64,
        options: FileOptions,
        clock: &Clock,
    ) -> Result<PartGuard, Error> {
        let path = part_file_path(target, tag)?;
        let replaces = replaces_file(target, options)?;
        let mode = if replaces { OWNER_ONLY } else { options.mode | OWNER_ONLY };
        let (file, locking) = open_or_create(&path, mode, (replaces && options.keeps_mode).then_some(target))?;
        let held = file.metadata().is_ok_and(|metadata| metadata.blocks() > 0);
        let is_direct = options.fsync && length >= DIRECT_FILE_BYTES_MIN && !durable::is_on_smb(&file);
        let direct = if is_direct { open_direct(&file, &path) } else { None };
        let part = Self {
            is_resumed: resume && file.metadata().is_ok_and(|metadata| metadata.len() > 0),
            preallocates: direct.is_some() && has_room(&file, length),
            file,
            locking,
            path,
            target: target.clone(),
            options,
            holds_something: AtomicBool::new(held),
            direct: direct.map(|file| DirectWriter::new(file, clock.clone())),
        };
        let guard = PartGuard {
            part: Arc::new(part),
            verdict: if resume { PartFileState::Resumable } else { PartFileState::Useless },
        };
        if !resume {
            guard.part.set_length(0)?;
        }
        guard.part.set_length(length)?;
        Ok(guard)
    }

    fn write_error(&self, error: io::Error) -> Error {
        Error::local("write", self.path.path(), error)
    }

    fn set_length(&self, length: u64) -> Result<(), Error> {
        self.file.set_len(length).map_err(|error| self.write_error(error))
    }

    /// Deletes the part file of `target` with `tag`, unless a download is writing it. Errors are ignored, because a
    /// leftover part file is harmless.
    pub(super) fn discard(target: &PinnedPath, tag: &str) {
        if let Ok(path) = part_file_path(target, tag)
            && let Ok(file) = path.open(OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK, 0)
            && durable::try_lock(&file, path.path()).is_ok_and(|locking| locking != Locking::Busy)
            && is_at(&file, &path)
        {
            let _ = path.remove_file();
        }
    }

    /// Prepares for small writes over bytes that were just written. A resumed download reads the file, and such a write
    /// would store the rest of a cached page that a direct write has made stale.
    pub(super) fn expect_overwrites(&self) {
        self.direct.iter().filter(|_| self.is_resumed).for_each(DirectWriter::disable);
    }

    /// Preallocates a range, because parallel direct writes of several chunks would fragment the file. A failure is
    /// ignored: the writes will report its cause.
    pub(super) fn allocate(&self, offset: u64, length: u64) {
        if self.preallocates {
            let _ = rustix::fs::fallocate(&self.file, FallocateFlags::KEEP_SIZE, offset, length);
        }
    }

    /// Writes `bytes` at `offset`. Pages of zeros become holes.
    pub(super) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        for run in sparse::runs(offset, bytes) {
            if run.is_zero {
                self.write_zeros(run.offset, run.bytes.len() as u64)?;
            } else {
                self.write_data(run.offset, run.bytes).map_err(|error| self.write_error(error))?;
            }
        }
        self.holds_something.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn write_data(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let is_done = self.direct.as_ref().map_or(Ok(false), |direct| direct.write(offset, bytes))?;
        if is_done { Ok(()) } else { self.write_cached(offset, bytes) }
    }

    fn write_cached(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)?;
        if self.options.fsync
            && let Some((start, whole)) = completed_ranges(offset, bytes.len() as u64)
        {
            // On `DontNeed`, Linux starts writing the range's dirty pages without waiting, and drops only clean pages.
            // Without this call the disk would be idle until the final flush.
            let _ = rustix::fs::fadvise(&self.file, start, Some(whole), Advice::DontNeed);
        }
        Ok(())
    }

    pub(super) fn write_zeros(&self, offset: u64, length: u64) -> Result<(), Error> {
        sparse::clear(&self.file, offset, length).map_err(|error| self.write_error(error))
    }

    /// Checks whether an earlier download left `chunk` at offset `at` in the part file, by comparing digests. If so,
    /// returns the hasher over the chunk. A hole may be valid content, so it is hashed as zeros without being read.
    pub(super) fn verify_chunk(&self, chunk: &Chunk, at: u64, buffers: &BufferPool) -> Option<ChunkHasher> {
        if !self.is_resumed {
            return None;
        }
        let is_hole = sparse::is_hole(&self.file, at, chunk.length);
        let mut hasher = ChunkHasher::new(chunk.offset);
        let mut done = 0;
        while done < chunk.length {
            let mut buffer = buffers.lease();
            let wanted = usize::try_from(chunk.length - done).unwrap_or(FRAME_BYTES).min(FRAME_BYTES);
            let space = buffer.as_mut_slice().get_mut(..wanted)?;
            if is_hole {
                space.fill(0);
            } else {
                self.file.read_exact_at(space, at + done).ok()?;
                // Free the blocks of these zeros, because the earlier download may have preallocated them.
                for run in sparse::runs(at + done, space).filter(|run| run.is_zero) {
                    sparse::punch_hole(&self.file, run.offset, run.bytes.len() as u64);
                }
            }
            hasher.update(space);
            done += wanted as u64;
        }
        if hasher.finish() != chunk.digest {
            return None;
        }
        // Clears the range even though it was reported as a hole. The range may still have preallocated blocks, and
        // some file systems have wrongly reported data as a hole.
        if is_hole {
            self.write_zeros(at, chunk.length).ok()?;
        }
        Some(hasher)
    }

    /// Flushes the part file and renames it to `target`.
    fn rename_to(&self, target: &PinnedPath) -> Result<(), Error> {
        if self.options.fsync {
            durable::sync(&self.file, self.path.path()).map_err(|error| self.write_error(error))?;
        }
        if self.direct.is_some() {
            // Some file systems keep read-ahead pages that a later direct write made stale.
            let _ = rustix::fs::fadvise(&self.file, 0, None, Advice::DontNeed);
        }
        // The target may have been replaced during the download.
        if replaces_file(target, self.options)? {
            let kept = self.keep_access_of(target);
            kept.map_err(|error| Error::local("keep the owner and the permissions of", target.path(), error))?;
        } else {
            self.remove_added_rights();
        }
        durable::rename_pinned(&self.path, target, self.options.fsync)
            .map_err(|error| Error::local("rename", self.path.path(), error))
    }

    fn keep_access_of(&self, old: &PinnedPath) -> io::Result<()> {
        let old = old.inode()?;
        let replacement = Replacement { file: &self.file, old: &old };
        let lost = replacement.keep_owner()?;
        if self.options.keeps_mode { replacement.keep_permissions(lost) } else { Ok(()) }
    }

    /// Removes the rights that the owner has only for the download.
    fn remove_added_rights(&self) {
        let added = OWNER_ONLY & !self.options.mode;
        if added != 0
            && let Ok(found) = self.file.metadata()
        {
            // Some file systems do not support permissions.
            let _ = self.file.set_permissions(PermissionsExt::from_mode(found.mode() & 0o777 & !added));
        }
    }
}

impl PartGuard {
    pub(super) fn part(&self) -> Arc<PartFile> {
        Arc::clone(&self.part)
    }

    /// Deletes the part file and returns `None` if its file system has no locks. Another download could then write
    /// other content into it (P3).
    pub(super) fn if_locked(mut self) -> Option<Self> {
        if self.part.locking == Locking::Acquired {
            return Some(self);
        }
        self.verdict = PartFileState::Useless;
        None
    }

    /// Decides, after the download failed with `error`, whether a later one can resume the part file.
    pub(super) fn record_failure(mut self, error: &Error) {
        // Only the errors below make the part file useless. After any other error its verified data stays valid: an
        // unreadable chunk may be repaired, and an expired login may be renewed.
        let useless = match error {
            Error::Local { .. } | Error::WrongDigest { .. } => true,
            other => other.kind() == Kind::NotFound,
        };
        if useless {
            self.verdict = PartFileState::Useless;
        }
    }

    /// Flushes the part file and renames it to the target.
    pub(super) fn finish(mut self) -> Result<(), Error> {
        self.verdict = PartFileState::Useless;
        self.part.rename_to(&self.part.target)?;
        self.verdict = PartFileState::Done;
        Ok(())
    }

    /// Flushes an incomplete part file and renames it to `TARGET.damaged`. Returns that path.
    pub(super) fn finish_damaged(mut self) -> Result<PathBuf, Error> {
        self.verdict = PartFileState::Useless;
        let mut name = self.part.target.path().file_name().unwrap_or_default().to_owned();
        name.push(".damaged");
        let stored = self.part.target.with_file_name(name);
        self.part.rename_to(&stored)?;
        self.verdict = PartFileState::Done;
        Ok(stored.path().to_owned())
    }
}

impl Drop for PartGuard {
    fn drop(&mut self) {
        let useless = match self.verdict {
            PartFileState::Useless => true,
            PartFileState::Resumable => !self.part.holds_something.load(Ordering::Relaxed),
            PartFileState::Done => false,
        };
        if useless {
            // A leftover part file is harmless, because it never has the target's name.
            let _ = self.part.path.remove_file();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::pinned::tests::{create_trees, swap_for_link};

    fn open(target: &Path, resume: bool, length: u64) -> PartGuard {
        let target = PinnedPath::named(target);
        PartFile::open(&target, "01234567", resume, length, FileOptions::default(), &Clock::real()).unwrap()
    }

    #[test]
    fn link_that_replaces_the_directory_does_not_redirect_a_download() {
        let top = create_trees();
        let at = |name: &str| top.path().join(name);
        std::fs::set_permissions(at("tree/dir/f"), PermissionsExt::from_mode(0o604)).unwrap();
        let target = PinnedPath::below(&at("tree"), &at("tree/dir/f")).unwrap();
        swap_for_link(&at("tree/dir"), &at("outside"));
        let begin = || PartFile::open(&target, "01234567", true, 3, FileOptions::default(), &Clock::real()).unwrap();
        begin().part.write(0, b"new").unwrap();
        assert_eq!(std::fs::read_dir(at("outside")).unwrap().count(), 1);
        // The second download resumes the first.
        begin().finish().unwrap();
        assert_eq!(std::fs::read(at("tree/dir.moved/f")).unwrap(), b"new");
        assert_eq!(at("tree/dir.moved/f").metadata().unwrap().mode() & 0o777, 0o604);
        assert_eq!(begin().finish_damaged().unwrap(), at("tree/dir/f.damaged"));
        assert_eq!(std::fs::read(at("outside/f")).unwrap(), b"outside");
        assert_eq!(std::fs::read_dir(at("outside")).unwrap().count(), 1);
    }

    #[test]
    fn part_file_names_of_long_targets_are_short_and_distinct() {
        let longest = ["x".repeat(255), "\u{e4}".repeat(127), "\u{20ac}".repeat(85), "\u{1f600}".repeat(63)];
        let directory = tempfile::tempdir().unwrap();
        for name in longest {
            let target = directory.path().join(&name);
            let guard = open(&target, true, 0);
            let part = guard.part.path.path().file_name().unwrap().to_owned();
            assert!(part.len() <= 143 && part.to_str().is_some(), "{part:?}");
            guard.part.write(0, b"all").unwrap();
            guard.finish().unwrap();
            assert_eq!(std::fs::read(&target).unwrap(), b"all");
        }
        assert_eq!(stem(OsStr::new("f")), ".f.dbfs-");
        let two = ["a", "b"].map(|end| stem(OsStr::new(&("x".repeat(200) + end))));
        assert_ne!(two[0], two[1]);
    }

    #[test]
    fn part_file_that_cannot_be_locked_is_not_used() {
        let directory = tempfile::tempdir().unwrap();
        let mut guard = open(&directory.path().join("f"), true, 3).if_locked().unwrap();
        guard.part.write(0, b"old").unwrap();
        let path = guard.part.path.clone();
        // Such a descriptor refuses locks, as some file systems do.
        let (_, locking) = lock(path.open(OFlags::PATH, 0), &path).unwrap();
        Arc::get_mut(&mut guard.part).unwrap().locking = locking;
        assert!(guard.if_locked().is_none() && !path.path().exists());
    }

    #[test]
    fn part_file_whose_lock_cannot_be_repeated_is_used() {
        let directory = tempfile::tempdir().unwrap();
        let mut guard = open(&directory.path().join("f"), true, 3);
        // A second descriptor conflicts with the lock, as the first one does on SMB.
        let second = guard.part.path.open(OFlags::RDWR, 0).unwrap();
        let _holder = std::mem::replace(&mut Arc::get_mut(&mut guard.part).unwrap().file, second);
        assert!(guard.if_locked().is_some());
    }

    #[test]
    fn each_range_is_written_back_once() {
        let frame = 1_u64 << 20;
        let ranges: Vec<_> = (0..20).filter_map(|number| completed_ranges(3 + number * frame, frame)).collect();
        let whole = NonZeroU64::new(WRITE_BACK_BYTES).unwrap();
        assert_eq!(ranges, [(0, whole), (WRITE_BACK_BYTES, whole)]);
        assert_eq!(completed_ranges(0, 100), None);
        assert_eq!(completed_ranges(5, 3 * WRITE_BACK_BYTES).unwrap().1.get(), 3 * WRITE_BACK_BYTES);
    }

    #[test]
    fn direct_and_cached_writes_make_one_file() {
        let directory = tempfile::tempdir().unwrap();
        let target = directory.path().join("f");
        let content: Vec<u8> = (0..DIRECT_FILE_BYTES_MIN + 5).map(|at| (at % 251) as u8).collect();
        let guard = open(&target, true, content.len() as u64);
        let part = guard.part();
        part.allocate(0, content.len() as u64);
        // Simulates bytes from a replica that later turns out to be corrupt.
        part.write(1, &vec![9; 2 * FRAME_BYTES]).unwrap();
        for (number, frame) in content.chunks(FRAME_BYTES).enumerate().rev() {
            let frame = common::disk::buffer::AlignedBuf::copied_from(frame);
            part.write((number * FRAME_BYTES) as u64, frame.as_slice()).unwrap();
        }
        guard.finish().unwrap();
        assert!(std::fs::read(&target).unwrap() == content);
    }

    #[test]
    fn a_part_is_discarded_only_if_no_download_writes_it() {
        let directory = tempfile::tempdir().unwrap();
        let target = directory.path().join("f");
        let guard = open(&target, true, 100);
        let path = guard.part.path.path().to_owned();
        guard.part.write(0, b"half").unwrap();
        PartFile::discard(&PinnedPath::named(&target), "01234567");
        assert!(path.exists());
        drop(guard);
        PartFile::discard(&PinnedPath::named(&target), "01234567");
        assert!(!path.exists());
    }

    #[test]
    fn part_file_renamed_by_another_download_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let (part, target) = (directory.path().join("part"), directory.path().join("f"));
        let file = File::create(&part).unwrap();
        let is_part = || is_at(&file, &PinnedPath::named(&part));
        assert!(is_part());
        durable::rename(&part, &target).unwrap();
        assert!(!is_part());
        File::create(&part).unwrap();
        assert!(!is_part());
    }

    #[test]
    fn part_file_is_kept_only_if_the_download_can_resume() {
        let directory = tempfile::tempdir().unwrap();
        let target = directory.path().join("f");
        let left = || std::fs::read_dir(directory.path()).unwrap().count();
        let full = || Error::local("write", "f", io::ErrorKind::StorageFull.into());
        for (resume, written, error, stays) in [
            (true, false, Error::Interrupted, false),
            (true, true, full(), false),
            (false, true, Error::Interrupted, false),
            (true, true, Error::Interrupted, true),
        ] {
            let guard = open(&target, resume, 100);
            if written {
                guard.part.write(0, b"half").unwrap();
            }
            // The part file is deleted even if a task is still writing to it.
            let _writer = guard.part();
            guard.record_failure(&error);
            assert_eq!(left(), usize::from(stays), "{error}");
        }
        // The download stopped without a result, so the data of the earlier download remains.
        drop(open(&target, true, 100));
        assert_eq!(left(), 1);
        drop(open(&target, false, 100));
        assert_eq!(left(), 0);
    }

    #[test]
    fn leftover_that_others_can_read_gets_no_private_content() {
        let directory = tempfile::tempdir().unwrap();
        let target = PinnedPath::named(directory.path().join("f"));
        let path = part_file_path(&target, "01234567").unwrap().path().to_owned();
        std::fs::write(&path, b"old").unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o644)).unwrap();
        let mut reader = File::open(&path).unwrap();
        let options = FileOptions { mode: 0o400, ..FileOptions::default() };
        let guard = PartFile::open(&target, "01234567", true, 3, options, &Clock::real()).unwrap();
        guard.part.write(0, b"new").unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        guard.finish().unwrap();
        assert_eq!(target.metadata().unwrap().mode() & 0o777, 0o400);
        assert_eq!(io::read_to_string(&mut reader).unwrap(), "old");
    }

    #[test]
    fn non_regular_target_is_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let target = directory.path().join("f");
        let guard = open(&target, true, 0);
        std::os::unix::fs::symlink("elsewhere", &target).unwrap();
        guard.finish().unwrap_err();
        assert!(std::fs::symlink_metadata(&target).unwrap().is_symlink());
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
