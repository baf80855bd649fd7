//! Caches verified parts of hot chunks ([`super::heat`]) in memory. A hit needs no disk thread, no copying and no
//! checksum verification.
//!
//! Invariant (P3, P10): the bytes of an attempt never change, so an entry is never stale. The read path still asks the
//! store whether the node has the chunk. The memory is bounded, and is freed when chunks are no longer hot.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use chunkstore::reader::{BLOCKS_PER_PART_MAX, Part};
use common::ids::AttemptId;
use common::units::{BLOCK_BYTES, ByteCount};
use quick_cache::Weighter;
use quick_cache::sync::Cache;

/// Approximate memory overhead per entry.
const ENTRY_BYTES: u64 = 256;

/// A chunk, and a range of its blocks.
type Key = (AttemptId, Range<u32>);

#[derive(Debug)]
pub(crate) struct HotCache {
    parts: Cache<Key, Part, PartWeight>,
    lookups: AtomicU64,
    hits: AtomicU64,
}

#[derive(Clone)]
struct PartWeight;

impl Weighter<Key, Part> for PartWeight {
    fn weight(&self, _key: &Key, part: &Part) -> u64 {
        ENTRY_BYTES + part.bytes.len() as u64
    }
}

impl HotCache {
    pub(crate) fn new(bytes_max: ByteCount) -> Self {
        // The cache derives its number of shards from this estimated entry count, and each shard must have room for the
        // longest part.
        let longest_parts = bytes_max.get() / (u64::from(BLOCKS_PER_PART_MAX) * BLOCK_BYTES as u64);
        let parts = Cache::with_weighter(longest_parts.max(1) as usize, bytes_max.get(), PartWeight);
        Self { parts, lookups: AtomicU64::new(0), hits: AtomicU64::new(0) }
    }

    pub(crate) fn get(&self, attempt: AttemptId, blocks: Range<u32>) -> Option<Part> {
        let found = self.parts.get(&(attempt, blocks));
        self.lookups.fetch_add(1, Ordering::Relaxed);
        self.hits.fetch_add(u64::from(found.is_some()), Ordering::Relaxed);
        found
    }

    /// Caches a copy of `part`, because the original buffer must return to the store's pool.
    pub(crate) fn insert(&self, attempt: AttemptId, blocks: Range<u32>, part: &Part) {
        if ENTRY_BYTES + part.bytes.len() as u64 <= self.parts.capacity() {
            self.parts.insert((attempt, blocks), Part { bytes: Bytes::copy_from_slice(&part.bytes), ..part.clone() });
        }
    }

    /// Drops the parts of all chunks but the hot ones.
    pub(crate) fn retain(&self, is_hot: impl Fn(AttemptId) -> bool) {
        self.parts.retain(|(attempt, _), _| is_hot(*attempt));
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.parts.weight()
    }

    pub(crate) fn lookups(&self) -> u64 {
        self.lookups.load(Ordering::Relaxed)
    }

    pub(crate) fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    #[test]
    fn cache_stays_within_its_limit_and_evicts_cold_chunks() {
        let (cache, attempt) = (HotCache::new(ByteCount::mib(4)), |number| AttemptId::new(Epoch::new(1), number));
        let part = |byte| Part { first_block: 0, bytes: vec![byte; 1 << 20].into(), checksums: vec![0; 16] };
        cache.insert(attempt(1), 0..16, &part(1));
        assert_eq!(cache.get(attempt(1), 0..16).unwrap().bytes, part(1).bytes);
        assert!(cache.get(attempt(1), 0..15).is_none() && cache.get(attempt(2), 0..16).is_none());
        (2..50).for_each(|number| cache.insert(attempt(number), 0..16, &part(2)));
        assert!((1..=4 << 20).contains(&cache.bytes()));
        cache.retain(|_| false);
        assert_eq!((cache.bytes(), cache.lookups(), cache.hits()), (0, 3, 1));
    }
}
