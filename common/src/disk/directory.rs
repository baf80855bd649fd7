//! The real disk driver, which uses one directory of a file system. Each disk has its own worker threads, so a hung
//! disk blocks only its own callers.
//!
//! Bulk I/O bypasses the page cache (`O_DIRECT`), which saves CPU time. If the file system refuses
//! `O_DIRECT` (tmpfs, some network and overlay file systems), the driver uses the cache, and the same syncs make the
//! data durable. The directory stays locked as long as the driver or one of its files exists, so a second process
//! cannot open it. Files are addressed by path, so the driver refuses to open, rename or remove them if the directory's
//! path now leads to a different file system.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, IoSlice};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use rustix::fs::{OFlags, fcntl_setfl};

use super::buffer::AlignedBuf;
use super::operations::{Operation, Operations};
use super::{Disk, Driver, DriverFile, OpenMode, PAGE_BYTES, Pending, Space, raw};
use crate::time::Clock;

/// How many operations of one disk may wait for a thread; further operations fail as busy (P10).
const OPERATIONS_WAITING_MAX: usize = 4096;

/// Options of the driver.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Bypass the page cache where the file system allows it.
    pub direct_io: bool,
    /// How many operations run at once.
    pub threads: usize,
    /// The disk counts as hung once every thread has been stuck in a single operation for this long. Queued and new
    /// operations then fail as busy and release their memory.
    pub hang_after: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self { direct_io: true, threads: 8, hang_after: Duration::from_secs(10) }
    }
}

/// Locks the directory `path`, which must exist, and opens it as a disk. Changes nothing in it.
///
/// # Errors
/// The path does not exist, is not a directory, cannot be read, or is in use by another process
/// ([`io::ErrorKind::ResourceBusy`]).
pub fn open(path: &Path, settings: Settings) -> io::Result<Disk> {
    let lock = File::open(path)?;
    if !lock.metadata()?.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::new(io::ErrorKind::ResourceBusy, "another process uses it"),
        TryLockError::Error(error) => error,
    })?;
    let workers = Workers::start(settings.threads.max(1), settings.hang_after)?;
    Ok(Disk::new(Arc::new(Directory {
        path: path.to_owned(),
        direct_io: settings.direct_io,
        lock: Mutex::new(Some(Arc::new(lock))),
        workers,
    })))
}

struct Directory {
    path: PathBuf,
    direct_io: bool,
    /// Holds the lock on the directory; `None` once the driver is closed.
    lock: Mutex<Option<Arc<File>>>,
    workers: Arc<Workers>,
}

impl Directory {
    fn file_path(&self, name: &str) -> io::Result<PathBuf> {
        if name.is_empty() || name.contains('/') || name == "." || name == ".." {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        Ok(self.path.join(name))
    }
}

impl Driver for Directory {
    fn describe(&self) -> String {
        self.path.display().to_string()
    }

    fn open(&self, name: &str, mode: OpenMode) -> Pending<io::Result<Arc<dyn DriverFile>>> {
        let path = self.file_path(name);
        let directory = self.path.clone();
        let direct_io = self.direct_io;
        let lock = self.lock.lock().clone();
        let workers = Arc::clone(&self.workers);
        self.workers.run(Operation::Other, move || {
            let lock = lock.ok_or_else(closed_error)?;
            check_mount(&lock, &directory)?;
            let (file, direct) = open_file(&path?, mode, direct_io)?;
            let opened = OpenFile { file, direct, _lock: lock };
            Ok(Arc::new(DirectoryFile { opened: Arc::new(opened), workers }) as Arc<dyn DriverFile>)
        })
    }

    fn list(&self) -> Pending<io::Result<Vec<String>>> {
        let path = self.path.clone();
        self.workers.run(Operation::Other, move || {
            let mut names = Vec::new();
            for entry in std::fs::read_dir(path)? {
                let entry = entry?;
                if entry.file_type()?.is_file() {
                    names.push(entry.file_name().to_string_lossy().into_owned());
                }
            }
            Ok(names)
        })
    }

    fn remove(&self, name: &str) -> Pending<io::Result<()>> {
        let path = self.file_path(name);
        let directory = self.path.clone();
        let lock = self.lock.lock().clone();
        self.workers.run(Operation::Other, move || {
            check_mount(&*lock.ok_or_else(closed_error)?, &directory)?;
            std::fs::remove_file(path?)
        })
    }

    #[allow(clippy::disallowed_methods, reason = "the fsync follows in `Disk::rename`")]
    fn rename(&self, from: &str, to: &str) -> Pending<io::Result<()>> {
        let paths = self.file_path(from).and_then(|from| Ok((from, self.file_path(to)?)));
        let directory = self.path.clone();
        let lock = self.lock.lock().clone();
        self.workers.run(Operation::Other, move || {
            check_mount(&*lock.ok_or_else(closed_error)?, &directory)?;
            let (from, to) = paths?;
            std::fs::rename(from, to)
        })
    }

    /// Syncs through the descriptor that holds the lock, because opening the directory again fails if the process is
    /// out of descriptors.
    #[allow(clippy::disallowed_methods, reason = "this is the fsync module")]
    fn sync_directory(&self) -> Pending<io::Result<()>> {
        let lock = self.lock.lock().clone();
        self.workers.run(Operation::Sync, move || match lock {
            Some(directory) => directory.sync_all(),
            // The driver is closed. Returns the same error as for a full queue, because the sync never began and the
            // disk is not at fault.
            None => Err(io::ErrorKind::WouldBlock.into()),
        })
    }

    fn space(&self) -> Pending<io::Result<Space>> {
        let path = self.path.clone();
        self.workers.run(Operation::Other, move || super::space_at(&path))
    }

    fn operations(&self) -> &Operations {
        &self.workers.0.operations
    }

    fn close(&self) {
        self.lock.lock().take();
    }
}

fn closed_error() -> io::Error {
    io::Error::other("the disk was closed")
}

/// Fails if `path` no longer leads to the file system of the locked directory. This happens if that file system was
/// unmounted lazily or another was mounted over it. Files created at `path` would then be missing at the next start.
fn check_mount(locked: &File, path: &Path) -> io::Result<()> {
    if std::fs::metadata(path)?.dev() == locked.metadata()?.dev() {
        return Ok(());
    }
    Err(io::Error::from_raw_os_error(libc::ENODEV))
}

/// Opens `path`. The flag in the result says whether I/O bypasses the page cache.
fn open_file(path: &Path, mode: OpenMode, direct_io: bool) -> io::Result<(File, bool)> {
    let mut options = OpenOptions::new();
    options.read(true).mode(0o600);
    match mode {
        OpenMode::Read | OpenMode::ReadDirect => {}
        OpenMode::Create => {
            options.write(true).create_new(true);
        }
        OpenMode::Update => {
            options.write(true);
        }
    }
    if !direct_io || mode == OpenMode::Read {
        return Ok((options.open(path)?, false));
    }
    match options.clone().custom_flags(libc::O_DIRECT).open(path) {
        Ok(file) => Ok((file, true)),
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
            // Some file systems create the file before they refuse the flag.
            let mut options = options;
            if mode == OpenMode::Create {
                options.create_new(false).create(true);
            }
            Ok((options.open(path)?, false))
        }
        Err(error) => Err(error),
    }
}

struct OpenFile {
    file: File,
    direct: bool,
    /// Keeps the directory locked while an operation is still running.
    _lock: Arc<File>,
}

struct DirectoryFile {
    opened: Arc<OpenFile>,
    workers: Arc<Workers>,
}

impl DirectoryFile {
    fn run<T: Send + 'static>(
        &self,
        kind: Operation,
        work: impl FnOnce(&OpenFile) -> io::Result<T> + Send + 'static,
    ) -> Pending<io::Result<T>> {
        let opened = Arc::clone(&self.opened);
        self.workers.run(kind, move || work(&opened))
    }
}

impl DriverFile for DirectoryFile {
    fn read(&self, offset: u64, length: usize, mut buffer: AlignedBuf) -> Pending<io::Result<AlignedBuf>> {
        self.run(Operation::Read, move |opened| {
            let room = buffer.spare_mut().get_mut(..length).ok_or(io::ErrorKind::InvalidInput)?;
            let count = read_fully(&opened.file, room, offset)?;
            buffer.advance(count);
            Ok(buffer)
        })
    }

    fn write(&self, offset: u64, parts: Vec<Bytes>) -> Pending<io::Result<()>> {
        self.run(Operation::Write, move |opened| write_fully(opened, parts, offset))
    }

    fn cache_writes(&self, enabled: bool) {
        if self.opened.direct {
            // Writes are correct with or without `O_DIRECT`, so a failure does not matter.
            let _ = fcntl_setfl(&self.opened.file, if enabled { OFlags::empty() } else { OFlags::DIRECT });
        }
    }

    #[allow(clippy::disallowed_methods, reason = "this is the fsync module")]
    fn sync(&self) -> Pending<io::Result<()>> {
        self.run(Operation::Sync, |opened| opened.file.sync_data())
    }

    fn allocate(&self, offset: u64, length: u64) -> Pending<io::Result<()>> {
        self.run(Operation::Other, move |opened| match raw::allocate(&opened.file, offset, length) {
            // Preallocation is optional: if the disk is full, the write itself reports that.
            Err(error) if super::error::is_unsupported(&error) => Ok(()),
            outcome => outcome,
        })
    }

    fn punch(&self, offset: u64, length: u64) -> Pending<io::Result<()>> {
        self.run(Operation::Other, move |opened| raw::punch(&opened.file, offset, length))
    }

    fn truncate(&self, length: u64) -> Pending<io::Result<()>> {
        // Truncating to the current length also frees space that was preallocated past the end.
        self.run(Operation::Other, move |opened| {
            let present = opened.file.metadata()?.len();
            opened.file.set_len(length.min(present))
        })
    }

    fn length(&self) -> Pending<io::Result<u64>> {
        self.run(Operation::Other, |opened| Ok(opened.file.metadata()?.len()))
    }

    fn reads_medium(&self) -> bool {
        self.opened.direct
    }
}

fn read_fully(file: &File, room: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut done = 0;
    while let Some(rest) = room.get_mut(done..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + done as u64) {
            Ok(0) => break,
            Ok(count) => done += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        // A short direct read means the end of the file; another read from this unaligned position would fail.
        if !done.is_multiple_of(PAGE_BYTES) {
            break;
        }
    }
    Ok(done)
}

/// The number of write buffers that this process has copied because their memory was not page-aligned. Bulk transfers
/// should not increase this count.
pub fn copied_parts() -> u64 {
    COPIED_PARTS.load(Ordering::Relaxed)
}

static COPIED_PARTS: AtomicU64 = AtomicU64::new(0);

fn write_fully(opened: &OpenFile, mut parts: Vec<Bytes>, mut offset: u64) -> io::Result<()> {
    parts.retain(|part| !part.is_empty());
    if opened.direct {
        if parts.iter().any(|part| !part.len().is_multiple_of(PAGE_BYTES)) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        for part in parts.iter_mut().filter(|part| !part.as_ptr().addr().is_multiple_of(PAGE_BYTES)) {
            *part = AlignedBuf::copied_from(part).freeze();
            COPIED_PARTS.fetch_add(1, Ordering::Relaxed);
        }
    }
    let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let mut rest = slices.as_mut_slice();
    while !rest.is_empty() {
        match raw::write_vectored_at(&opened.file, rest, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                offset += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Runs the operation if the argument is true; otherwise reports that it was never started.
type Job = Box<dyn FnOnce(bool) + Send>;

/// Worker threads with a bounded queue. When this value is dropped, the threads drain the queue and exit.
struct Workers(Arc<Queue>);

struct Queue {
    waiting: Mutex<QueueState>,
    wake: Condvar,
    operations: Arc<Operations>,
    threads: usize,
    hang_after: Duration,
}

#[derive(Default)]
struct QueueState {
    jobs: VecDeque<Job>,
    closed: bool,
}

impl Workers {
    fn start(threads: usize, hang_after: Duration) -> io::Result<Arc<Self>> {
        let workers = Arc::new(Self(Arc::new(Queue {
            waiting: Mutex::default(),
            wake: Condvar::new(),
            operations: Operations::new(Clock::real()),
            threads,
            hang_after,
        })));
        for _ in 0..threads {
            let queue = Arc::clone(&workers.0);
            std::thread::Builder::new().name("disk".to_owned()).spawn(move || {
                while let Some(job) = queue.next() {
                    job(true);
                }
            })?;
        }
        Ok(workers)
    }

    /// Queues `work` immediately; the future resolves to its result.
    fn run<T: Send + 'static>(
        &self,
        kind: Operation,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Pending<io::Result<T>> {
        let (answer, answered) = tokio::sync::oneshot::channel();
        let operations = Arc::clone(&self.0.operations);
        let job = Box::new(move |begins: bool| {
            let outcome = if begins {
                let _running = operations.begin(kind);
                work()
            } else {
                drop(work);
                Err(io::ErrorKind::WouldBlock.into())
            };
            // The caller may have dropped the future; the work was done all the same.
            let _ = answer.send(outcome);
        });
        self.0.push(job);
        Box::pin(async move {
            answered.await.unwrap_or_else(|_| Err(io::Error::other("the disk operation ended without a result")))
        })
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.0.waiting.lock().closed = true;
        self.0.wake.notify_all();
    }
}

impl Queue {
    /// Queues the job, or rejects it if the queue is full. If every thread is hung, rejects this job and all queued
    /// jobs.
    fn push(&self, job: Job) {
        let hangs = self.operations.count_older_than(self.hang_after) >= self.threads;
        let mut waiting = self.waiting.lock();
        let mut refused = if hangs { std::mem::take(&mut waiting.jobs) } else { VecDeque::new() };
        if hangs || waiting.jobs.len() >= OPERATIONS_WAITING_MAX {
            refused.push_back(job);
        } else {
            waiting.jobs.push_back(job);
        }
        drop(waiting);
        self.wake.notify_one();
        refused.into_iter().for_each(|job| job(false));
    }

    fn next(&self) -> Option<Job> {
        let mut waiting = self.waiting.lock();
        loop {
            if let Some(job) = waiting.jobs.pop_front() {
                return Some(job);
            }
            if waiting.closed {
                return None;
            }
            self.wake.wait(&mut waiting);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(byte: u8) -> Bytes {
        AlignedBuf::copied_from(&[byte; PAGE_BYTES]).freeze()
    }

    #[tokio::test]
    async fn vectored_write_stores_its_parts_consecutively() {
        let directory = tempfile::tempdir().unwrap();
        for direct_io in [true, false] {
            let settings = Settings { direct_io, threads: 2, ..Settings::default() };
            let disk = open(directory.path(), settings).unwrap();
            let file = disk.open("a", OpenMode::Create).await.unwrap();
            let crooked = Bytes::from(vec![9; PAGE_BYTES + 1]).slice(1..);
            let parts = vec![page(1), crooked, page(3)];
            file.allocate(0, 1 << 20).await.unwrap();
            file.write(PAGE_BYTES as u64, parts).await.unwrap();
            file.sync().await.unwrap();
            assert_eq!(file.length().await.unwrap(), 4 * PAGE_BYTES as u64);
            let buffer = file.read(0, 1 << 20, AlignedBuf::unpooled(1 << 20)).await.unwrap();
            let firsts: Vec<u8> = buffer.as_slice().iter().step_by(PAGE_BYTES).copied().collect();
            assert_eq!(firsts, [0, 1, 9, 3]);
            file.punch(PAGE_BYTES as u64, PAGE_BYTES as u64).await.unwrap();
            let hole = file.read(PAGE_BYTES as u64, PAGE_BYTES, AlignedBuf::unpooled(1)).await.unwrap();
            assert!(hole.as_slice().iter().all(|byte| *byte == 0));
            disk.rename("a", "b").await.unwrap();
            assert_eq!(disk.list().await.unwrap(), ["b"]);
            disk.remove("b").await.unwrap();
            assert!(disk.space().await.unwrap().available.get() > 0);
        }
    }

    #[test]
    fn empty_part_before_an_unaligned_one_skips_no_bytes() {
        let stored = tempfile::NamedTempFile::new().unwrap();
        // Without `O_DIRECT`, so that the alignment code runs on every file system.
        let opened = OpenFile { file: stored.reopen().unwrap(), direct: true, _lock: stored.reopen().unwrap().into() };
        let unaligned = Bytes::from(vec![9; PAGE_BYTES + 1]).slice(1..);
        let parts = vec![page(1), Bytes::new(), unaligned, page(3), Bytes::new()];
        write_fully(&opened, parts.clone(), 0).unwrap();
        assert_eq!(std::fs::read(stored.path()).unwrap(), parts.concat());
    }

    /// Operations queued for a hung disk would hold memory that other disks need.
    #[tokio::test]
    async fn operations_are_rejected_while_every_thread_hangs() {
        let workers = Workers::start(2, Duration::from_millis(20)).unwrap();
        let hang = || {
            let (go_on, hanging) = tokio::sync::oneshot::channel::<()>();
            let pending = workers.run(Operation::Read, move || {
                // An error means that the test has ended.
                let _ = hanging.blocking_recv();
                Ok(())
            });
            (go_on, pending)
        };
        let (first, _) = hang();
        while workers.0.operations.oldest_age() < Duration::from_millis(20) {
            tokio::task::yield_now().await;
        }
        workers.run(Operation::Other, || Ok(())).await.unwrap();
        let (second, ended) = hang();
        let waiting = workers.run(Operation::Write, || Ok(()));
        while workers.0.operations.count_older_than(Duration::from_millis(20)) < 2 {
            tokio::task::yield_now().await;
        }
        let late = workers.run(Operation::Sync, || Ok(())).await;
        assert_eq!(late.unwrap_err().kind(), io::ErrorKind::WouldBlock);
        assert_eq!(waiting.await.unwrap_err().kind(), io::ErrorKind::WouldBlock);
        drop((first, second));
        ended.await.unwrap();
        workers.run(Operation::Write, || Ok(())).await.unwrap();
    }

    #[tokio::test]
    async fn open_directory_is_locked_exclusively() {
        let directory = tempfile::tempdir().unwrap();
        let disk = open(directory.path(), Settings::default()).unwrap();
        let second = open(directory.path(), Settings::default()).unwrap_err();
        assert_eq!(second.kind(), io::ErrorKind::ResourceBusy);
        let file = disk.open("a", OpenMode::Create).await.unwrap();
        drop(disk);
        assert!(open(directory.path(), Settings::default()).is_err(), "an open file keeps the lock");
        drop(file);
        let disk = open(directory.path(), Settings::default()).unwrap();
        disk.close();
        assert!(open(directory.path(), Settings::default()).is_ok());
        assert!(disk.open("a", OpenMode::Read).await.is_err());
    }

    #[test]
    fn changed_mount_is_detected() {
        let locked = File::open("/proc").unwrap();
        assert!(check_mount(&locked, Path::new("/proc")).is_ok());
        let error = check_mount(&locked, tempfile::tempdir().unwrap().path()).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ENODEV));
    }

    #[tokio::test]
    async fn names_that_escape_the_directory_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let disk = open(directory.path(), Settings::default()).unwrap();
        for name in ["", ".", "..", "a/b", "/etc/passwd"] {
            assert!(disk.open(name, OpenMode::Read).await.is_err(), "{name}");
        }
        assert!(matches!(disk.open("none", OpenMode::Read).await, Err(super::super::Error::NotFound { .. })));
    }
}
