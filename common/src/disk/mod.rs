//! The disk interface. Every fsync in DBFS goes through this module.
//!
//! The module has two parts. [`write_durably`], [`rename_durably`] and [`sync_directory`] are for small files that are
//! written at startup or by a command. [`Disk`] is one data directory of the chunk store. It offers page-aligned reads
//! and writes at an offset, preallocation, holes, and explicit syncs. The [`directory`] driver uses a real
//! directory. Tests also have a driver that keeps data in memory and loses, tears or damages it on demand
//! (`tests/src/simulated_disk.rs`). [`encrypted`] wraps either of them.
//!
//! Invariant (P11): after a failed fsync the disk is poisoned until the process exits: every later change fails with
//! [`Error::Poisoned`]. After any other change that the medium refuses, the disk is stopped: every later change fails
//! with [`Error::Stopped`] until [`Disk::probe`] succeeds. A lack of descriptors, memory or space fails only the
//! affected operation. Reads are always allowed. See [`health`].
//!
//! **The contract**, which both drivers keep:
//! - An operation begins when its method is called, not when its future is first polled, and runs to its end even if
//!   the future is dropped. Concurrent operations may take effect in any order.
//! - To make a write durable, wait for the write to complete, then sync the same file. Until then a
//!   power cut may keep any part of the write, in units of [`SECTOR_BYTES`].
//! - A created file survives a power cut once [`Disk::sync_directory`] has completed; [`Disk::rename`] and
//!   [`Disk::remove`] include that sync.
//! - Offsets are multiples of [`PAGE_BYTES`]; so is the length of every part of a write. Parts whose memory does not
//!   begin at a page boundary are copied first.
//! - Space that was allocated or punched reads as zeros. Allocation does not change a file's length.
//! - An operation that fails with [`Error::Busy`] was never started. While the disk is hung, all new operations fail
//!   this way.
//!
//! The caller is responsible for the meaning of the bytes, for checksums and for retries.

pub mod buffer;
pub mod directory;
pub mod encrypted;
mod error;
pub mod health;
mod operations;
pub mod ownership;
mod raw;

use std::fs::{File, OpenOptions};
use std::future::Future;
use std::io::{self, Write};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::units::ByteCount;
use buffer::AlignedBuf;
pub use error::Error;
use health::{DiskState, Health};
pub use operations::{Latency, Operation, Operations, RunningOperation};
pub use raw::{PAGE_BYTES, prefer_huge_pages};

/// The unit that a power cut keeps or loses as a whole: 512 bytes.
pub const SECTOR_BYTES: usize = 512;

/// A future that the disk traits return.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// How a file is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// For reading, through the operating system's cache.
    Read,
    /// For reading from the medium: bypasses the page cache where the file system allows it.
    ReadDirect,
    /// A new file for reading and writing; it must not exist.
    Create,
    /// An existing file for reading and writing.
    Update,
}

/// Space on the file system that holds a data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Space {
    /// The size of the file system.
    pub total: ByteCount,
    /// The space that this process may still use.
    pub available: ByteCount,
    /// An id of the file system, which is the same for all processes on one running kernel. `None` if unknown.
    pub file_system: Option<u64>,
}

/// The implementation behind a [`Disk`], backed by a directory or by memory. File names contain no directory part.
/// Every driver keeps the contract of this module.
pub trait Driver: Send + Sync {
    /// Names the disk in messages.
    fn describe(&self) -> String;
    /// Opens a file. A created file is durable once the directory is synced.
    fn open(&self, name: &str, mode: OpenMode) -> Pending<io::Result<Arc<dyn DriverFile>>>;
    /// The names of all files, in any order.
    fn list(&self) -> Pending<io::Result<Vec<String>>>;
    /// Removes a file; durable once the directory is synced.
    fn remove(&self, name: &str) -> Pending<io::Result<()>>;
    /// Renames a file, replacing any existing file named `to`. The rename is durable once the directory is synced.
    fn rename(&self, from: &str, to: &str) -> Pending<io::Result<()>>;
    /// Makes creations, removals and renames durable. Needs no new descriptor.
    fn sync_directory(&self) -> Pending<io::Result<()>>;
    /// Measures the space on the file system.
    fn space(&self) -> Pending<io::Result<Space>>;
    /// The operations running on the disk. Each is tracked until it completes, even if its caller is gone.
    fn operations(&self) -> &Operations;
    /// Releases the disk: another process may use it once all open files are closed.
    fn close(&self);
}

/// An open file of a [`Driver`].
pub trait DriverFile: Send + Sync {
    /// Reads up to `length` bytes at `offset` and appends them to `buffer`. Reads fewer bytes only at the end of the
    /// file.
    fn read(&self, offset: u64, length: usize, buffer: AlignedBuf) -> Pending<io::Result<AlignedBuf>>;
    /// Writes `parts` one after the other, starting at `offset`.
    fn write(&self, offset: u64, parts: Vec<Bytes>) -> Pending<io::Result<()>>;
    /// Chooses whether later writes should stay in the page cache. This affects only speed.
    fn cache_writes(&self, _enabled: bool) {}
    /// Makes completed writes durable.
    fn sync(&self) -> Pending<io::Result<()>>;
    /// Reserves space for `length` bytes at `offset`, without changing the length of the file.
    fn allocate(&self, offset: u64, length: u64) -> Pending<io::Result<()>>;
    /// Frees the file system blocks of a range; the range reads as zeros.
    fn punch(&self, offset: u64, length: u64) -> Pending<io::Result<()>>;
    /// Truncates the file to `length` and frees any space preallocated past that point.
    fn truncate(&self, length: u64) -> Pending<io::Result<()>>;
    /// The file's length in bytes.
    fn length(&self) -> Pending<io::Result<u64>>;
    /// Whether reads bypass the page cache.
    fn reads_medium(&self) -> bool;
}

/// The file that a probe writes.
const PROBE: &str = "probe.new";
/// Space that a probe must be able to allocate after a disk quota was exceeded. The probe has to try a large
/// allocation: the reported free space ignores the quota, and a one-page write may succeed even when a chunk would not
/// fit.
const QUOTA_PROBE_BYTES: u64 = crate::units::CHUNK_BYTES_MAX;

/// A cloneable handle to one data directory.
#[derive(Clone)]
pub struct Disk {
    driver: Arc<dyn Driver>,
    health: Arc<Health>,
}

impl Disk {
    /// A disk on top of `driver`.
    pub fn new(driver: Arc<dyn Driver>) -> Self {
        let health = Arc::new(Health::new(driver.describe()));
        Self { driver, health }
    }

    /// Names the disk in messages.
    pub fn describe(&self) -> &str {
        &self.health.disk
    }

    /// Whether the disk is usable, and the reason if it is not fully usable.
    pub fn state(&self) -> DiskState {
        self.health.state()
    }

    /// Whether an operation has failed for lack of space or quota since the last successful probe.
    pub fn lacks_space(&self) -> bool {
        self.health.shortage().is_some()
    }

    /// Why the disk refuses writes; `None` if it accepts them.
    pub fn stopped(&self) -> Option<String> {
        match self.health.state() {
            DiskState::Working | DiskState::Strained(_) => None,
            DiskState::Stopped(reason) | DiskState::Poisoned(reason) => Some(reason),
        }
    }

    /// Checks that the disk accepts writes.
    ///
    /// # Errors
    /// [`Error::Stopped`], [`Error::Poisoned`].
    pub fn check(&self) -> Result<(), Error> {
        self.health.check()
    }

    /// Makes the disk read-only until a probe succeeds. Used when the medium no longer returns any data.
    pub fn stop(&self, reason: String) {
        self.health.degrade(DiskState::Stopped(reason));
    }

    /// How long the oldest operation has been running, or zero if none is. Used to detect a hung disk.
    pub fn longest_operation(&self) -> Duration {
        self.driver.operations().oldest_age()
    }

    /// The average latency of recent operations.
    pub fn latency(&self) -> Latency {
        self.driver.operations().latency()
    }

    /// Writes, syncs, reads back and removes a test file. If every step succeeds, a strained or stopped disk works
    /// again.
    ///
    /// # Errors
    /// The step that failed; [`Error::Poisoned`] at once if the disk is poisoned.
    pub async fn probe(&self) -> Result<(), Error> {
        if let Err(poisoned @ Error::Poisoned { .. }) = self.health.check() {
            return Err(poisoned);
        }
        let probing = self.health.begin_probe();
        let (driver, health) = (&self.driver, &self.health);
        match driver.remove(PROBE).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(health.record_change_failure("remove", PROBE, error));
            }
            _ => {}
        }
        let file = driver.open(PROBE, OpenMode::Create).await;
        let file = file.map_err(|error| health.record_change_failure("create", PROBE, error))?;
        if health.shortage() == Some(io::ErrorKind::QuotaExceeded) {
            let allocated = file.allocate(0, QUOTA_PROBE_BYTES).await;
            // A failed allocation may leave part of the space allocated.
            let freed = file.truncate(0).await;
            allocated.and(freed).map_err(|error| health.record_change_failure("allocate space for", PROBE, error))?;
        }
        let page = AlignedBuf::copied_from(&[0x5a; PAGE_BYTES]);
        let written = file.write(0, vec![page.freeze()]).await;
        written.map_err(|error| health.record_write_failure(PROBE, error))?;
        let synced = file.sync().await;
        synced.map_err(|error| health.record_sync_failure(PROBE, error))?;
        drop(file);
        let file = driver.open(PROBE, OpenMode::ReadDirect).await;
        let file = file.map_err(|error| health.wrap("open", PROBE, error))?;
        let read = file.read(0, PAGE_BYTES, AlignedBuf::unpooled(PAGE_BYTES)).await;
        let read = read.map_err(|error| health.wrap("read", PROBE, error))?;
        if read.as_slice() != [0x5a; PAGE_BYTES] {
            let error = io::Error::from_raw_os_error(libc::EIO);
            return Err(health.record_change_failure("read back", PROBE, error));
        }
        let removed = driver.remove(PROBE).await;
        removed.map_err(|error| health.record_change_failure("remove", PROBE, error))?;
        let synced = driver.sync_directory().await;
        synced.map_err(|error| health.record_sync_failure("the directory", error))?;
        health.record_probe_success(probing);
        Ok(())
    }

    /// Releases the disk: no further file can be opened. Another process, or this one, may use the directory once all
    /// open files are closed.
    pub fn close(&self) {
        self.driver.close();
    }

    /// Opens the file `name`.
    ///
    /// # Errors
    /// [`Error::NotFound`], [`Error::Full`], [`Error::Exhausted`], [`Error::Io`]; [`Error::Stopped`] and
    /// [`Error::Poisoned`] only when opening for changes.
    pub async fn open(&self, name: &str, mode: OpenMode) -> Result<DiskFile, Error> {
        match mode {
            OpenMode::Create | OpenMode::Update => self.health.check()?,
            OpenMode::Read | OpenMode::ReadDirect => {}
        }
        let file = self.driver.open(name, mode).await;
        let file = file.map_err(|error| match mode {
            OpenMode::Create => self.health.record_change_failure("create", name, error),
            OpenMode::Update => self.health.record_change_failure("open", name, error),
            OpenMode::Read | OpenMode::ReadDirect => self.health.wrap("open", name, error),
        });
        Ok(DiskFile { file: file?, name: name.into(), health: Arc::clone(&self.health) })
    }

    /// The names of all files, sorted.
    pub async fn list(&self) -> Result<Vec<String>, Error> {
        let names = self.driver.list().await;
        let mut names = names.map_err(|error| self.health.wrap("list", "its files", error))?;
        names.sort();
        Ok(names)
    }

    /// Removes the file `name` durably. After an error the file may or may not exist.
    ///
    /// # Errors
    /// [`Error::NotFound`], [`Error::Stopped`], [`Error::Poisoned`], [`Error::Exhausted`], [`Error::Io`].
    pub async fn remove(&self, name: &str) -> Result<(), Error> {
        self.health.check()?;
        let outcome = self.driver.remove(name).await;
        outcome.map_err(|error| self.health.record_change_failure("remove", name, error))?;
        self.sync_directory().await
    }

    /// Renames `from` to `to` durably, replacing an existing file. After an error the rename may or may not have
    /// happened.
    ///
    /// # Errors
    /// [`Error::Stopped`], [`Error::Poisoned`], [`Error::Exhausted`], [`Error::Full`], [`Error::Io`].
    pub async fn rename(&self, from: &str, to: &str) -> Result<(), Error> {
        self.health.check()?;
        let outcome = self.driver.rename(from, to).await;
        outcome.map_err(|error| self.health.record_change_failure("rename", from, error))?;
        self.sync_directory().await
    }

    /// Makes creations, removals and renames durable. A failure poisons the disk.
    ///
    /// # Errors
    /// [`Error::Stopped`], [`Error::Poisoned`], [`Error::Io`].
    pub async fn sync_directory(&self) -> Result<(), Error> {
        self.health.check()?;
        let outcome = self.driver.sync_directory().await;
        outcome.map_err(|error| self.health.record_sync_failure("the directory", error))
    }

    /// Measures the space on the file system.
    pub async fn space(&self) -> Result<Space, Error> {
        let space = self.driver.space().await;
        space.map_err(|error| self.health.wrap("measure", "its space", error))
    }
}

impl std::fmt::Debug for Disk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Disk({})", self.health.disk)
    }
}

/// An open file; clones share it.
#[derive(Clone)]
pub struct DiskFile {
    file: Arc<dyn DriverFile>,
    name: Arc<str>,
    health: Arc<Health>,
}

impl DiskFile {
    /// The file's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether reads bypass the page cache. If an fsync failed in an earlier process, a cached read may return bytes
    /// that are not on the medium. A later fsync makes those bytes durable only if they have been written again.
    pub fn reads_medium(&self) -> bool {
        self.file.reads_medium()
    }

    /// Reads up to `length` bytes at `offset` and appends them to `buffer`, which must have room for them. Returns
    /// fewer only at the end of the file.
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::Busy`].
    pub fn read(&self, offset: u64, length: usize, buffer: AlignedBuf) -> Pending<Result<AlignedBuf, Error>> {
        let this = self.clone();
        let pending = self.file.read(offset, length, buffer);
        Box::pin(async move { pending.await.map_err(|error| this.health.wrap("read", &this.name, error)) })
    }

    /// Writes `parts` one after the other, starting at `offset`. A lack of space or memory leaves the disk usable;
    /// any other failure stops it.
    ///
    /// # Errors
    /// [`Error::Full`], [`Error::Stopped`], [`Error::Poisoned`], [`Error::Busy`], [`Error::Exhausted`],
    /// [`Error::Io`].
    pub fn write(&self, offset: u64, parts: Vec<Bytes>) -> Pending<Result<(), Error>> {
        if let Err(stopped) = self.health.check() {
            return Box::pin(async { Err(stopped) });
        }
        let this = self.clone();
        let pending = self.file.write(offset, parts);
        Box::pin(async move { pending.await.map_err(|error| this.health.record_write_failure(&this.name, error)) })
    }

    /// Chooses whether later writes should stay in the page cache. Call it only while no write is in progress, and only
    /// on a handle that is not used for reads.
    pub fn cache_writes(&self, enabled: bool) {
        self.file.cache_writes(enabled);
    }

    /// Makes completed writes durable. A failure poisons the disk.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Busy`], [`Error::Io`].
    pub fn sync(&self) -> Pending<Result<(), Error>> {
        if let Err(poisoned) = self.health.check() {
            return Box::pin(async { Err(poisoned) });
        }
        let this = self.clone();
        let pending = self.file.sync();
        Box::pin(async move {
            let outcome = pending.await.map_err(|error| this.health.record_sync_failure(&this.name, error));
            // If the disk was stopped or poisoned in the meantime, this successful sync cannot be trusted either.
            outcome.and_then(|()| this.health.check())
        })
    }

    /// Reserves space for `length` bytes at `offset`; the file's length does not change.
    ///
    /// # Errors
    /// [`Error::Full`], [`Error::Poisoned`], [`Error::Busy`], [`Error::Io`].
    pub async fn allocate(&self, offset: u64, length: u64) -> Result<(), Error> {
        self.health.check()?;
        let outcome = self.file.allocate(offset, length).await;
        outcome.map_err(|error| self.health.record_change_failure("allocate space for", &self.name, error))
    }

    /// Frees the space of `length` bytes at `offset`; the range reads as zeros.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Busy`], [`Error::Io`].
    pub async fn punch(&self, offset: u64, length: u64) -> Result<(), Error> {
        self.health.check()?;
        let outcome = self.file.punch(offset, length).await;
        outcome.map_err(|error| self.health.record_change_failure("punch a hole into", &self.name, error))
    }

    /// Truncates the file to `length` (never extends it) and frees any space preallocated past that point.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Busy`], [`Error::Io`].
    pub async fn truncate(&self, length: u64) -> Result<(), Error> {
        self.health.check()?;
        let outcome = self.file.truncate(length).await;
        outcome.map_err(|error| self.health.record_change_failure("truncate", &self.name, error))
    }

    /// The file's length in bytes.
    pub async fn length(&self) -> Result<u64, Error> {
        let length = self.file.length().await;
        length.map_err(|error| self.health.wrap("measure", &self.name, error))
    }
}

impl std::fmt::Debug for DiskFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DiskFile({} on {})", self.name, self.health.disk)
    }
}

/// Makes the content and length of an open file durable, for files outside of data directories.
///
/// # Errors
/// The operating system's error. After an error, the content may or may not survive a power cut.
#[allow(clippy::disallowed_methods, reason = "this is the fsync module")]
pub fn sync_file(file: &std::fs::File) -> io::Result<()> {
    file.sync_all()
}

/// The space on the file system that holds `path`, for files outside of data directories.
pub fn space_at(path: &Path) -> io::Result<Space> {
    let found = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| ByteCount::new(blocks.saturating_mul(found.f_frsize));
    Ok(Space { total: bytes(found.f_blocks), available: bytes(found.f_bavail), file_system: file_system_id(path) })
}

/// Combines the device number of `path` with the kernel's boot id, because device numbers repeat across machines.
fn file_system_id(path: &Path) -> Option<u64> {
    use std::os::unix::fs::MetadataExt;
    static BOOT: std::sync::LazyLock<u64> = std::sync::LazyLock::new(|| {
        let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let id = u128::from_str_radix(&text.trim().replace('-', ""), 16);
        // Without a boot id, a random number is used. The ids are then valid only within this process.
        id.map_or_else(|_| crate::random::Random::system().number(), |id| (id >> 64) as u64 ^ id as u64)
    });
    Some(crate::random::splitmix(*BOOT, path.metadata().ok()?.dev()))
}

/// Whether `error` means that the file system is full or that a disk quota is used up.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Extends `file` to `length` bytes, all of them allocated.
///
/// # Errors
/// The operating system's error: the disk is full, or its file system does not support preallocation.
pub fn extend(file: &File, length: u64) -> io::Result<()> {
    raw::allocate(file, 0, length)?;
    file.set_len(length)
}

/// Makes the entries of a directory durable: file creations, renames and removals in it.
///
/// # Errors
/// The operating system's error. After an error, the entries may or may not survive a power cut.
#[allow(clippy::disallowed_methods, reason = "this is the fsync module")]
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Creates the directory `path` and its missing parents durably. `mode` holds the permission bits of the new
/// directories, for example `0o700`.
///
/// # Errors
/// The operating system's error. Some of the parents may already have been created.
pub fn create_directories(path: &Path, mode: u32) -> io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    if path.is_dir() {
        return Ok(());
    }
    let parent = parent(path);
    create_directories(parent, mode)?;
    match std::fs::DirBuilder::new().mode(mode).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists || !path.is_dir() => Err(error),
        _ => sync_directory(parent),
    }
}

/// Renames `from` to `to` within one file system and makes the new entry durable.
///
/// # Errors
/// The operating system's error. If a power cut follows the error, the file may have either name.
#[allow(clippy::disallowed_methods, reason = "this is the fsync module")]
pub fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::rename(from, to)?;
    sync_directory(parent(to))
}

/// Replaces the content of `path` atomically: after a power cut the file has the old content or the new, never a
/// mixture.
/// `mode` is the permission bits of a new file, for example `0o600`. An existing file keeps its owner, group and mode:
/// see [`ownership`].
///
/// # Errors
/// The operating system's error. The old content is still in place, unless only the final sync of the directory failed.
pub fn write_durably(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    write_with(path, content, mode, sync_file, rename_durably)
}

/// Like [`write_durably`], but calls `sync` and `rename` instead of [`sync_file`] and [`rename_durably`]. Use this for
/// file systems that may not support syncing a file or a directory.
pub fn write_with(
    path: &Path,
    content: &[u8],
    mode: u32,
    sync: impl FnOnce(&File) -> io::Result<()>,
    rename: impl FnOnce(&Path, &Path) -> io::Result<()>,
) -> io::Result<()> {
    use std::os::unix::fs::OpenOptionsExt;
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let aside = path.with_file_name(name);
    // A leftover temporary file may have another owner or mode, or be a link. If it cannot be removed, the `open` below
    // fails.
    let _ = std::fs::remove_file(&aside);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&aside)?;
    let written = ownership::set_owner_and_mode(&file, path, parent(path), mode)
        .and_then(|()| file.write_all(content))
        .and_then(|()| sync(&file))
        .and_then(|()| rename(&aside, path));
    if written.is_err() {
        // A partial file is useless and may fill the disk.
        let _ = std::fs::remove_file(&aside);
    }
    written
}

/// The directory that holds `path`.
pub fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}
