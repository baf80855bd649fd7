//! Caches pages of manifests. Manifests are immutable, so a cached page is always correct. Replica locations are only a
//! hint and are read again after `LOCATIONS_FRESH_FOR`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use common::ids::VersionId;
use common::time::Instant;
use common::units::ByteCount;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::cluster::store::manifest::PlacedChunk;
use crate::cluster::store::version::VersionRow;

/// Chunks per page, and the limit per reply.
pub(crate) const PAGE_CHUNKS: u32 = 1024;
/// How long the copy locations in a page are used before they are read again.
const LOCATIONS_FRESH_FOR: Duration = Duration::from_secs(1);
/// Approximate memory per cached chunk or fragment.
const CHUNK_BYTES: u64 = 192;
const PAGE_BYTES: u64 = 256;

#[derive(Clone, Debug)]
pub(crate) struct Page {
    pub(crate) version: VersionRow,
    pub(crate) chunks: Vec<PlacedChunk>,
    pub(crate) as_of: Instant,
}

/// An LRU cache bounded in bytes (P10).
pub(crate) struct ManifestCache {
    pages: Cache<(VersionId, u32), Arc<Page>, PageWeight>,
    lookups: AtomicU64,
    hits: AtomicU64,
}

#[derive(Clone)]
struct PageWeight;

impl Weighter<(VersionId, u32), Arc<Page>> for PageWeight {
    fn weight(&self, _key: &(VersionId, u32), page: &Arc<Page>) -> u64 {
        let fragments: usize = page.chunks.iter().flat_map(|it| &it.stripe).map(|it| it.fragments.len()).sum();
        PAGE_BYTES + CHUNK_BYTES * (page.chunks.len() + fragments) as u64
    }
}

impl ManifestCache {
    pub(crate) fn new(bytes_max: ByteCount) -> Self {
        let typical = PAGE_BYTES + 4 * CHUNK_BYTES;
        let items = usize::try_from(bytes_max.get() / typical).unwrap_or(usize::MAX).max(16);
        let pages = Cache::with_weighter(items, bytes_max.get(), PageWeight);
        Self { pages, lookups: AtomicU64::new(0), hits: AtomicU64::new(0) }
    }

    /// Returns the page if it is cached and its copy locations are fresh.
    pub(crate) fn get_fresh(&self, version: VersionId, page: u32, now: Instant) -> Option<Arc<Page>> {
        let found = self.pages.get(&(version, page));
        let fresh = found.filter(|found| now.since(found.as_of) < LOCATIONS_FRESH_FOR);
        self.lookups.fetch_add(1, Ordering::Relaxed);
        self.hits.fetch_add(u64::from(fresh.is_some()), Ordering::Relaxed);
        fresh
    }

    /// Returns the page if it is cached, even if its copy locations are old.
    pub(crate) fn get_allowing_stale(&self, version: VersionId, page: u32) -> Option<Arc<Page>> {
        self.pages.get(&(version, page))
    }

    pub(crate) fn insert(&self, version: VersionId, page: u32, content: Arc<Page>) {
        self.pages.insert((version, page), content);
    }

    pub(crate) fn remove(&self, version: VersionId, page: u32) {
        self.pages.remove(&(version, page));
    }

    /// Approximate memory use of the cache.
    pub(crate) fn bytes(&self) -> u64 {
        self.pages.weight()
    }

    /// Calls of [`ManifestCache::get_fresh`].
    pub(crate) fn lookups(&self) -> u64 {
        self.lookups.load(Ordering::Relaxed)
    }

    /// Calls of [`ManifestCache::get_fresh`] that returned a page.
    pub(crate) fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }
}
