//! A cache of file content on the local disk, for [readers](crate::download::Reader::with_cache).
//!
//! The cache stores *pieces*: aligned parts of a chunk of up to 4 MiB, and small files. A piece has only the blocks
//! that were read.
//!
//! Invariants:
//! - Every block is verified whenever it is read (P3).
//! - The cache is never required. A failure is a miss, and a disk that hangs is bypassed.
//! - The cache stays within its limits (P10), and releases space that other files need (P15).
//!
//! `download/reader/cached.rs` chooses the keys and checks the rights. Read `store.rs` first, then `index.rs`.

mod directory;
mod file;
mod index;
mod store;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::disk::is_full;
use common::ids::AttemptId;
use common::task;
use common::time::{Clock, Instant};
use common::units::ByteCount;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot, watch};

use crate::buffer::BufferPool;
use directory::Directory;
pub(crate) use file::{Blocks, PIECE_BYTES_MAX};
use store::Store;

const READS_IN_FLIGHT_MAX: usize = 32;
/// The store runs one write at a time. The second is ready to follow it.
const WRITES_IN_FLIGHT_MAX: usize = 2;
/// How long a caller waits for the local disk.
const DISK_WAIT: Duration = Duration::from_secs(10);
/// How long reads or writes bypass the cache after a timeout, and writes after the disk was full.
const PAUSE: Duration = Duration::from_secs(30);
const MAINTENANCE_PERIOD: Duration = Duration::from_secs(1);
const WARNING_PERIOD: Duration = Duration::from_secs(60);

/// The state of a [`DiskCache`]. The counts begin when it is opened.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct DiskCacheStatistics {
    /// The disk space of the cached pieces.
    pub bytes: u64,
    /// The configured limit.
    pub bytes_max: u64,
    /// The number of cached pieces.
    pub files: u64,
    /// The bytes that readers got from the cache.
    pub hit_bytes: u64,
    /// The bytes that readers got from the servers.
    pub miss_bytes: u64,
    /// Damaged pieces, and operations on the local disk that failed or timed out.
    pub errors: u64,
}

/// A cache in a local directory. It holds unencrypted content. Clones share it.
#[derive(Clone)]
pub struct DiskCache(Arc<Shared>);

struct Shared {
    path: PathBuf,
    bytes_max: u64,
    clock: Clock,
    reads: Lane,
    writes: Lane,
    state: Mutex<State>,
    /// Each open store has a receiver.
    in_use: watch::Sender<()>,
}

/// Admits one kind of operation.
struct Lane {
    slots: Arc<Semaphore>,
    paused_until: Mutex<Instant>,
}

impl Lane {
    fn new(in_flight_max: usize) -> Self {
        Self { slots: Arc::new(Semaphore::new(in_flight_max)), paused_until: Mutex::default() }
    }
}

#[derive(Default)]
struct State {
    /// `None` while the directory cannot be used.
    store: Option<Arc<Store>>,
    is_closed: bool,
    counts: DiskCacheStatistics,
    next_warning: Instant,
}

impl State {
    fn close(&mut self) {
        self.is_closed = true;
        self.store = None;
    }
}

impl DiskCache {
    /// Opens the cache in the directory `path`, and shrinks it to `bytes_max`. A limit of 0 deletes it. A directory
    /// that cannot be used is logged, and tried again in the background.
    pub fn open(path: PathBuf, bytes_max: ByteCount, clock: Clock) -> BoxFuture<'static, Self> {
        let cache = Self(Arc::new(Shared {
            path,
            bytes_max: bytes_max.get(),
            clock,
            reads: Lane::new(READS_IN_FLIGHT_MAX),
            writes: Lane::new(WRITES_IN_FLIGHT_MAX),
            state: Mutex::default(),
            in_use: watch::Sender::new(()),
        }));
        Box::pin(async move {
            cache.0.clock.timeout(DISK_WAIT, cache.start_maintenance()).await;
            cache
        })
    }

    /// Waits for the operations in progress, and releases the directory. Later reads are misses.
    pub async fn close(&self) {
        self.0.state.lock().close();
        self.0.clock.timeout(DISK_WAIT, self.0.in_use.closed()).await;
    }

    /// The current state.
    pub fn statistics(&self) -> DiskCacheStatistics {
        let used = self.store().map(|store| store.usage()).unwrap_or_default();
        let counts = self.0.state.lock().counts;
        DiskCacheStatistics { bytes: used.bytes, files: used.files, bytes_max: self.0.bytes_max, ..counts }
    }

    /// Runs `write`, which needs space in the cache's file system. While it fails because that is full, evicts pieces
    /// and repeats it. Blocks.
    ///
    /// # Errors
    /// The last error of `write`.
    pub fn with_room<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        // Evicting does not help if the caller has reached a limit of its own.
        let is_full = |error: &io::Error| is_full(error) && error.raw_os_error().is_some();
        loop {
            match write() {
                Err(error) if is_full(&error) && self.release_space() => {}
                // Another thread may have emptied the cache meanwhile.
                Err(error) if is_full(&error) && self.is_enabled() => return write(),
                outcome => return outcome,
            }
        }
    }

    /// Whether the cache has a limit above 0.
    pub fn is_enabled(&self) -> bool {
        self.0.bytes_max > 0
    }

    /// Does no I/O.
    pub(crate) fn may_contain(&self, key: AttemptId) -> bool {
        self.store().is_some_and(|store| store.may_contain(key))
    }

    /// Returns the blocks if all of them are cached.
    pub(crate) async fn read(&self, key: AttemptId, blocks: Blocks, buffers: BufferPool) -> Option<Vec<Bytes>> {
        let frames = self.run(&self.0.reads, move |store| store.read(key, blocks, &buffers)).await??;
        self.0.state.lock().counts.hit_bytes += u64::from(blocks.wanted_bytes);
        Some(frames)
    }

    /// Adds the blocks that a miss has fetched. Waits for the disk, because a dropped write would be a second miss.
    pub(crate) async fn write(&self, key: AttemptId, blocks: Blocks, frames: Vec<Bytes>) {
        self.0.state.lock().counts.miss_bytes += u64::from(blocks.wanted_bytes);
        let cache = self.clone();
        let write = move |store: &Store| {
            let written = store.write(key, blocks, &frames);
            // The free space that a file system reports ignores the user's quota.
            if written.as_ref().is_err_and(is_full) {
                cache.release_space();
            }
            written
        };
        self.run(&self.0.writes, write).await;
    }

    /// Runs `work` on a blocking thread. Returns `None` if it is skipped, fails or takes too long.
    async fn run<T: Send + 'static>(
        &self,
        lane: &Lane,
        work: impl FnOnce(&Store) -> io::Result<T> + Send + 'static,
    ) -> Option<T> {
        let store = self.store().filter(|_| self.0.clock.now() >= *lane.paused_until.lock())?;
        let admitted = async {
            let slot = Arc::clone(&lane.slots).acquire_owned().await;
            let work = move || {
                let _slot = slot;
                work(&store)
            };
            task::spawn_blocking(work).await?
        };
        let outcome = self.0.clock.timeout(DISK_WAIT, admitted).await.unwrap_or_else(|| {
            self.pause(lane);
            Err(io::ErrorKind::TimedOut.into())
        });
        self.report(outcome)
    }

    fn store(&self) -> Option<Arc<Store>> {
        self.0.state.lock().store.clone()
    }

    fn pause(&self, lane: &Lane) {
        *lane.paused_until.lock() = self.0.clock.now() + PAUSE;
    }

    /// Returns whether any piece was evicted. Blocks.
    fn release_space(&self) -> bool {
        self.pause(&self.0.writes);
        self.store().is_some_and(|store| self.report(store.release_space()) == Some(true))
    }

    /// Counts and logs a failure.
    fn report<T>(&self, outcome: io::Result<T>) -> Option<T> {
        if let Err(error) = &outcome {
            let now = self.0.clock.now();
            let mut state = self.0.state.lock();
            state.counts.errors += 1;
            if now >= state.next_warning {
                state.next_warning = now + WARNING_PERIOD;
                drop(state);
                tracing::warn!(path = %self.0.path.display(), %error, "disk cache error; reading from the servers");
            }
        }
        outcome.ok()
    }

    /// Maintains the cache until it is closed or dropped. The result resolves after the first round.
    fn start_maintenance(&self) -> oneshot::Receiver<()> {
        let (first_round, first_round_ended) = oneshot::channel();
        let mut first_round = Some(first_round);
        let shared = Arc::downgrade(&self.0);
        let clock = self.0.clock.clone();
        task::spawn(async move {
            while let Some(cache) = shared.upgrade().map(Self).filter(|cache| !cache.0.state.lock().is_closed) {
                task::spawn_blocking(move || cache.report(cache.maintain())).await.ok();
                drop(first_round.take());
                clock.sleep(MAINTENANCE_PERIOD).await;
            }
        });
        first_round_ended
    }

    /// Blocks.
    fn maintain(&self) -> io::Result<()> {
        if !self.is_enabled() {
            self.0.state.lock().close();
            return self.delete_directory();
        }
        if self.store().is_none_or(|store| store.directory.is_deleted()) {
            self.0.state.lock().store = None;
            // The directory of a much larger cache would leave little room for pieces.
            if Directory::open(&self.0.path)?.own_bytes()? > self.0.bytes_max / 4 {
                self.delete_directory()?;
            }
            let store = Store::open(&self.0.path, self.0.bytes_max, self.0.clock.clone(), self.0.in_use.subscribe())?;
            let mut state = self.0.state.lock();
            state.store = (!state.is_closed).then(|| Arc::new(store));
        }
        self.store().map_or(Ok(()), |store| store.maintain())
    }

    fn delete_directory(&self) -> io::Result<()> {
        if self.0.path.exists() {
            Directory::open(&self.0.path)?.scan(0)?;
            // The directory stays if it has other files, or is a mount point.
            std::fs::remove_dir(&self.0.path).ok();
        }
        Ok(())
    }
}

impl std::fmt::Debug for DiskCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiskCache").field("path", &self.0.path).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
