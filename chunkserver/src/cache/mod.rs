//! The read cache: chunks of other clusters and of tiers, kept on this node's disk.
//!
//! Invariants:
//! - Cached chunks are not replicas. The log, inventories and repair ignore them, and a lost chunk is simply fetched
//!   again. Files are therefore never synced: checksums detect the effects of a power cut (P3).
//! - A key is an attempt id, or is derived from an id and a digest, so an entry can never be stale.
//! - A chunk that several versions share is one entry, with an *alias* (a further key) for each version.
//! - The cache stays within its budget, and shrinks when its file system gets full (P10, P11).
//! - When the cluster leaves the place of a bucket, the cache is emptied, and refuses the readers of earlier tickets.
//! - Each chunk is filled once, even if many readers miss it. The readers read the file while the fill writes it.
//!
//! Each cached chunk is a separate file. The chunk store would be a slow cache: it serves only synced records, and
//! would sync a tombstone for each eviction.
//!
//! The callers check permissions. Read `read_through.rs` first, then `entry.rs`, `index.rs` and `file.rs`.

pub(crate) mod config;
pub(crate) mod entry;
mod file;
mod index;
pub(crate) mod read_through;
mod transfer;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::{fs, io};

use common::disk::buffer::BufferPool;
use common::disk::{self, Space};
use common::encryption::Cipher;
use common::ids::AttemptId;
use common::random::Random;
use common::time::Clock;
use common::units::ByteCount;
use parking_lot::Mutex;

use config::CacheConfig;
use entry::{ChunkInfo, Entry};
use index::Index;

/// The file that holds the revision of the last reset, in decimal. It is absent before the first reset.
const RESET_FILE: &str = "reset";

pub(crate) struct ReadCache {
    config: CacheConfig,
    directory: PathBuf,
    cipher: Cipher,
    /// The bytes that the node's other components keep free.
    reserve_bytes: u64,
    clock: Clock,
    random: Random,
    buffers: BufferPool,
    /// Whether the previous run's files have been loaded into the index. No new chunk is cached before that.
    is_loaded: AtomicBool,
    /// The revision of the last reset, and `u64::MAX` during a reset. No chunk is admitted for a lower revision.
    place_revision_min: AtomicU64,
    index: Mutex<Index>,
    /// The id of the directory's file system; `None` until its free space has been read.
    file_system: Mutex<Option<u64>>,
}

/// The outcome of [`ReadCache::admit`].
pub(crate) enum AdmitOutcome {
    /// The caller must fill the entry.
    New(Arc<Entry>),
    /// The chunk is cached, or another caller is filling it.
    Existing(Arc<Entry>),
    /// The cache has no room for the chunk, or has been reset since the reader's ticket was issued.
    Refused,
}

impl ReadCache {
    /// Creates an empty cache. [`ReadCache::maintain`] adds the files in `directory`.
    pub(crate) fn new(
        config: CacheConfig,
        directory: PathBuf,
        cipher: Cipher,
        reserve_bytes: u64,
        buffer_bytes_max: ByteCount,
        clock: Clock,
        random: Random,
    ) -> Arc<Self> {
        Arc::new(Self {
            config,
            directory,
            cipher,
            reserve_bytes,
            clock,
            random,
            buffers: BufferPool::new(buffer_bytes_max),
            is_loaded: AtomicBool::new(false),
            place_revision_min: AtomicU64::new(0),
            index: Mutex::default(),
            file_system: Mutex::default(),
        })
    }

    /// The disk space of the entries, including those that are being filled.
    pub(crate) fn bytes(&self) -> u64 {
        self.index.lock().bytes()
    }

    pub(crate) fn bytes_max(&self) -> u64 {
        self.config.bytes_max.get()
    }

    /// The space that the cache would release on the file system with this id.
    pub(crate) fn bytes_on(&self, file_system: Option<u64>) -> u64 {
        if file_system.is_some() && file_system == *self.file_system.lock() { self.bytes() } else { 0 }
    }

    /// Returns the entry of `key`, which may be incomplete, and marks it as used.
    pub(crate) fn get(&self, key: AttemptId) -> Option<Arc<Entry>> {
        self.index.lock().touch(key, self.clock.wall())
    }

    /// Describes the chunk `key` if it is completely cached. This does not count as a use.
    pub(crate) fn peek(&self, key: AttemptId) -> Option<ChunkInfo> {
        self.index.lock().peek(key).filter(|entry| entry.is_complete()).map(|entry| ChunkInfo { key, ..entry.chunk })
    }

    /// Adds an entry for `chunk`, and evicts the least recently used entries to make room. `place_revision` is that of
    /// the reader's ticket. Blocks.
    pub(crate) fn admit(&self, chunk: ChunkInfo, place_revision: u64) -> io::Result<AdmitOutcome> {
        if self.bytes_max() == 0 || !self.is_loaded.load(Ordering::Acquire) {
            return Ok(AdmitOutcome::Refused);
        }
        disk::create_directories(&self.directory, 0o700)?;
        let space = self.measure_space()?;
        let mut index = self.index.lock();
        if let Some(entry) = index.touch(chunk.key, self.clock.wall()) {
            return Ok(AdmitOutcome::Existing(entry));
        }
        // The index is locked, so a concurrent reset either refuses the entry here or finds it.
        if place_revision < self.place_revision_min.load(Ordering::Acquire) {
            return Ok(AdmitOutcome::Refused);
        }
        // Entries that are being filled cannot be evicted.
        let room = self.limit(&index, space).checked_sub(chunk.disk_bytes());
        let Some(room) = room.filter(|room| index.filling_bytes() <= *room) else { return Ok(AdmitOutcome::Refused) };
        let evicted = index.evict(room, None);
        let entry = Entry::empty(chunk, self.directory.join(file::name(chunk.key, self.random.number())));
        index.insert(Arc::clone(&entry), self.clock.wall());
        drop(index);
        delete(&evicted);
        Ok(AdmitOutcome::New(entry))
    }

    /// Makes `entry` available under the key `alias` too. Blocks.
    pub(crate) fn add_alias(&self, entry: &Entry, alias: AttemptId) {
        self.index.lock().add_alias(entry.chunk.key, alias);
        self.save_aliases(entry);
    }

    /// Writes the aliases of `entry` to its file, if that exists. An alias that is not saved costs only a search after
    /// the next restart. Blocks.
    fn save_aliases(&self, entry: &Entry) {
        let aliases = self.index.lock().aliases(entry.chunk.key);
        if !aliases.is_empty()
            && let Err(error) = file::write_aliases(&entry.path, entry.chunk, &self.cipher, &aliases)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %entry.path.display(), %error, "cannot save the aliases of a cached chunk");
        }
    }

    /// Removes an entry that is damaged or could not be filled. Blocks.
    fn discard(&self, entry: &Arc<Entry>) {
        self.index.lock().remove(entry);
        delete(std::slice::from_ref(entry));
    }

    /// Loads the directory at the first call. Evicts unused entries, and shrinks the cache to its limit. Blocks.
    pub(crate) fn maintain(&self) -> io::Result<()> {
        if !self.is_loaded.load(Ordering::Acquire) {
            self.load()?;
        }
        if self.bytes() == 0 {
            return Ok(());
        }
        // If the free space cannot be read, assume that the directory and its files are gone. The limit is then 0.
        let space = self.measure_space().ok();
        let unused_since = self.clock.wall().as_millis().saturating_sub(self.config.unused_max.as_millis());
        let mut index = self.index.lock();
        let limit = space.map_or(0, |space| self.limit(&index, space));
        let evicted = index.evict(limit, Some(unused_since));
        drop(index);
        delete(&evicted);
        Ok(())
    }

    /// Empties the cache, unless it has had the reset of this `revision`. Call it periodically after
    /// [`ReadCache::maintain`], because the reset ends only after the fills in progress. Blocks.
    pub(crate) fn reset(&self, revision: u64) -> io::Result<()> {
        if self.bytes_max() == 0 || self.place_revision_min.load(Ordering::Acquire) == revision {
            return Ok(());
        }
        self.place_revision_min.store(u64::MAX, Ordering::Release);
        let mut index = self.index.lock();
        let evicted = index.evict(0, None);
        let is_empty = index.bytes() == 0;
        drop(index);
        delete(&evicted);
        if is_empty {
            disk::create_directories(&self.directory, 0o700)?;
            // This also syncs the directory, so no deleted chunk returns after a power cut.
            disk::write_durably(&self.directory.join(RESET_FILE), revision.to_string().as_bytes(), 0o600)?;
            self.place_revision_min.store(revision, Ordering::Release);
        }
        Ok(())
    }

    fn load(&self) -> io::Result<()> {
        // An unreadable file only causes another reset.
        let last_reset = fs::read_to_string(self.directory.join(RESET_FILE)).ok().and_then(|text| text.parse().ok());
        self.place_revision_min.store(last_reset.unwrap_or(0), Ordering::Release);
        let mut found = file::scan(&self.directory, &self.cipher)?;
        found.sort_by_key(|(_, _, used)| *used);
        for (chunk, path, used) in found {
            let aliases = file::read_aliases(&path, chunk, &self.cipher).unwrap_or_default();
            let mut index = self.index.lock();
            let duplicate = index.insert(Entry::complete(chunk, path), used.min(self.clock.wall()));
            for alias in aliases {
                index.add_alias(chunk.key, alias);
            }
            drop(index);
            delete(duplicate.as_slice());
        }
        self.is_loaded.store(true, Ordering::Release);
        Ok(())
    }

    fn measure_space(&self) -> io::Result<Space> {
        disk::space_at(&self.directory).inspect(|space| *self.file_system.lock() = space.file_system)
    }

    /// Returns the largest size at which the cache stays within its budget and leaves enough of `space` free.
    fn limit(&self, index: &Index, space: Space) -> u64 {
        let kept_free = space.total.get() / 100 * u64::from(self.config.free_percent_min) + self.reserve_bytes;
        let written = index.bytes() - index.filling_bytes();
        (written + space.available.get()).saturating_sub(kept_free).min(self.bytes_max())
    }
}

/// Deletes the files of removed entries. Readers that have already opened such a file can finish.
fn delete(entries: &[Arc<Entry>]) {
    for entry in entries {
        if let Err(error) = fs::remove_file(&entry.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %entry.path.display(), %error, "cannot delete a cached chunk");
        }
    }
}

/// Runs file operations outside the async runtime.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
