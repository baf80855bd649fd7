//! Keeps the files of a cache directory and their index in step. All I/O blocks.
//!
//! Invariant (P10): room is made before a write, and a piece leaves the index only after its file is deleted.

use std::io;
use std::path::Path;
use std::sync::OnceLock;

use bytes::Bytes;
use common::disk::PAGE_BYTES;
use common::ids::AttemptId;
use common::time::{Clock, WallTime};
use parking_lot::Mutex;
use rustix::fs::OFlags;
use tokio::sync::watch;

use super::directory::Directory;
use super::file::Blocks;
use super::index::{Class, Index, Usage};
use crate::buffer::BufferPool;

/// Bounds the memory of the index.
const FILES_MAX: u64 = 2_000_000;
/// What a write may add besides its data: the checksums, the rest of a page, and the file system's own blocks.
const WRITE_OVERHEAD_BYTES: u64 = 5 * PAGE_BYTES as u64;
/// How much [`Store::release_space`] evicts.
const RELEASED_BYTES: u64 = 256 << 20;

pub(super) struct Store {
    pub(super) directory: Directory,
    limit: Usage,
    clock: Clock,
    /// Unset until the directory has been scanned. Until then, pieces are only read. Never held during I/O.
    index: OnceLock<Mutex<Index>>,
    /// Held while files are scanned, written or deleted.
    changing: Mutex<()>,
    /// Dropped after `directory`, which tells the sender that the lock is free.
    _in_use: watch::Receiver<()>,
}

impl Store {
    pub(super) fn open(path: &Path, bytes_max: u64, clock: Clock, in_use: watch::Receiver<()>) -> io::Result<Self> {
        let limit = Usage { bytes: bytes_max, files: FILES_MAX };
        Ok(Self {
            directory: Directory::open(path)?,
            limit,
            clock,
            index: OnceLock::new(),
            changing: Mutex::new(()),
            _in_use: in_use,
        })
    }

    pub(super) fn usage(&self) -> Usage {
        self.index.get().map(|index| index.lock().usage()).unwrap_or_default()
    }

    pub(super) fn may_contain(&self, key: AttemptId) -> bool {
        self.index.get().is_none_or(|index| index.lock().contains(key))
    }

    /// Scans the directory at the first call, and shrinks the cache to its capacity.
    pub(super) fn maintain(&self) -> io::Result<()> {
        let _changing = self.changing.lock();
        let index = match self.index.get() {
            Some(index) => index,
            None => self.load().map(|index| self.index.get_or_init(|| Mutex::new(index)))?,
        };
        self.evict(index, self.measure_capacity(index)?)
    }

    fn load(&self) -> io::Result<Index> {
        let mut found = self.directory.scan(self.limit.files)?;
        found.sort_unstable();
        let mut index = Index::default();
        found.into_iter().for_each(|piece| index.restore(piece.key, piece.bytes));
        index.set_capacity(self.limit);
        Ok(index)
    }

    /// Returns `None` if a block is not cached. Deletes a piece that cannot be read.
    pub(super) fn read(&self, key: AttemptId, blocks: Blocks, buffers: &BufferPool) -> io::Result<Option<Vec<Bytes>>> {
        let read = self.directory.open_piece(key, OFlags::RDONLY).and_then(|file| {
            let frames = file.read(blocks, buffers)?;
            let index = self.index.get().filter(|_| frames.is_some());
            if index.is_some_and(|index| index.lock().record_hit(key, blocks.wanted_bytes) == Class::Protected) {
                file.set_time(self.clock.wall());
            }
            Ok(frames)
        });
        read.or_else(|error| {
            if let Some(index) = self.index.get() {
                let _changing = self.changing.lock();
                self.delete(index, key)?;
            }
            if error.kind() == io::ErrorKind::NotFound { Ok(None) } else { Err(error) }
        })
    }

    /// Adds blocks to a piece. Does nothing until the directory has been scanned.
    pub(super) fn write(&self, key: AttemptId, blocks: Blocks, frames: &[Bytes]) -> io::Result<()> {
        let Some(index) = self.index.get() else { return Ok(()) };
        let _changing = self.changing.lock();
        let capacity = self.measure_capacity(index)?;
        let bytes = capacity.bytes.checked_sub(u64::from(blocks.length) + WRITE_OVERHEAD_BYTES);
        let Some((bytes, files)) = bytes.zip(capacity.files.checked_sub(1)) else {
            return Err(io::Error::other("the local disk has too little free space, or the cache is too small"));
        };
        self.evict(index, Usage { bytes, files })?;
        let written = self.directory.open_piece(key, OFlags::RDWR | OFlags::CREATE).and_then(|file| {
            file.write(blocks.offset, frames)?;
            let bytes = file.disk_bytes()?;
            let class = index.lock().record_write(key, bytes, blocks.length - blocks.wanted_bytes);
            file.set_time(if class == Class::Protected { self.clock.wall() } else { WallTime::default() });
            Ok(())
        });
        written.or_else(|error| self.delete(index, key).and(Err(error)))
    }

    /// Evicts some pieces, whatever space the file system reports. Returns whether there were any.
    pub(super) fn release_space(&self) -> io::Result<bool> {
        let _changing = self.changing.lock();
        let used = self.usage();
        let Some(index) = self.index.get().filter(|_| used.files > 0) else { return Ok(false) };
        self.evict(index, Usage { bytes: used.bytes.saturating_sub(RELEASED_BYTES), files: used.files - 1 })?;
        Ok(true)
    }

    fn measure_capacity(&self, index: &Mutex<Index>) -> io::Result<Usage> {
        self.directory.capacity(self.usage(), self.limit).inspect(|capacity| index.lock().set_capacity(*capacity))
    }

    fn evict(&self, index: &Mutex<Index>, limit: Usage) -> io::Result<()> {
        loop {
            let Some(victim) = index.lock().victim(limit) else { return Ok(()) };
            self.delete(index, victim)?;
        }
    }

    fn delete(&self, index: &Mutex<Index>, key: AttemptId) -> io::Result<()> {
        self.directory.delete(key).map(|()| index.lock().remove(key))
    }
}
