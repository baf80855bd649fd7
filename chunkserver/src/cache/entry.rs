//! One cached chunk, and the progress of its fill.

use std::path::PathBuf;
use std::sync::Arc;

use common::disk::PAGE_BYTES;
use common::ids::{AttemptId, Digest};
use common::units::BLOCK_BYTES;
use tokio::sync::watch;

/// The length of a cache file's header.
pub(super) const HEADER_BYTES: usize = 80;
/// The most aliases that one entry has (P10).
pub(super) const ALIASES_MAX: usize = 16;
pub(super) const ALIAS_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkInfo {
    /// Identifies the chunk in all caches. Block checksums are bound to this key, just as a replica's checksums are
    /// bound to its attempt id.
    pub(crate) key: AttemptId,
    /// The length of every chunk of the file but the last.
    pub(crate) chunk_bytes: u64,
    pub(crate) length: u64,
    pub(crate) digest: Digest,
}

impl ChunkInfo {
    /// Where the header and the block checksums end in the chunk's file.
    const fn checksums_end(&self) -> u64 {
        HEADER_BYTES as u64 + 8 * self.length.div_ceil(BLOCK_BYTES as u64)
    }

    /// Where the data begins in the chunk's file: after the checksums, at a page boundary.
    pub(super) const fn data_offset(&self) -> u64 {
        self.checksums_end().next_multiple_of(PAGE_BYTES as u64)
    }

    /// How many aliases fit between the checksums and the data. None fit for a few odd lengths above 31 MiB.
    pub(super) fn aliases_max(&self) -> usize {
        ALIASES_MAX.min((self.data_offset() - self.checksums_end()) as usize / ALIAS_BYTES)
    }

    /// The bytes that the chunk takes from the cache's budget. Every chunk takes at least one block, so the budget also
    /// limits the number of entries in the index (P10).
    pub(super) fn disk_bytes(&self) -> u64 {
        (self.data_offset() + self.length).next_multiple_of(PAGE_BYTES as u64).max(BLOCK_BYTES as u64)
    }
}

pub(crate) struct Entry {
    pub(crate) chunk: ChunkInfo,
    pub(super) path: PathBuf,
    /// How many bytes can be read; `None` if the fill has failed. The count reaches the chunk's length only after the
    /// digest has been verified.
    pub(super) filled: watch::Sender<Option<u64>>,
}

impl Entry {
    pub(super) fn empty(chunk: ChunkInfo, path: PathBuf) -> Arc<Self> {
        Arc::new(Self { chunk, path, filled: watch::Sender::new(Some(0)) })
    }

    pub(super) fn complete(chunk: ChunkInfo, path: PathBuf) -> Arc<Self> {
        Arc::new(Self { chunk, path, filled: watch::Sender::new(Some(chunk.length)) })
    }

    pub(crate) fn is_complete(&self) -> bool {
        *self.filled.borrow() == Some(self.chunk.length)
    }

    /// Waits until the first `end` bytes can be read. Returns false if the fill fails.
    pub(super) async fn wait_for(&self, end: u64) -> bool {
        let mut filled = self.filled.subscribe();
        filled.wait_for(|filled| filled.is_none_or(|filled| filled >= end)).await.is_ok_and(|filled| filled.is_some())
    }
}
