//! Fetches ranges of a version, and caches the parts and chunk locations that it has looked up.
//!
//! Locations need no expiry. A fetch renews expired grants and finds moved copies by itself, and the cache is emptied
//! when that happens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;

use crate::download::fetch::Fetcher;
use crate::download::in_order::PIECE_BYTES;
use crate::download::manifest::{Chunk, ChunkCopy, Version};
use crate::download::range::Extent;
use crate::error::Error;
use crate::progress::Progress;

/// How many chunks one manifest request asks for.
const PAGE_CHUNKS: u32 = 64;
const CACHED_CHUNKS_MAX: usize = 4096;
const CACHED_PARTS_MAX: usize = 256;
/// How long a lookup waits for a concurrent one, which usually finds the same chunk. Without a limit, the lookups would
/// time out one after the other during an outage.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) struct RangeReader {
    /// The part that was resolved first. Most versions have no other.
    first: Arc<Part>,
    /// The other parts, by their offset in the file.
    parts: Mutex<BTreeMap<u64, Arc<Part>>>,
    /// By their offset in the file.
    chunks: Mutex<BTreeMap<u64, CachedChunk>>,
    /// Held during a lookup.
    lookup: tokio::sync::Mutex<()>,
}

struct Part {
    fetcher: Fetcher,
    /// `u64::MAX` until a manifest has been read, so that every offset maps to the first page.
    chunk_bytes: AtomicU64,
}

type CachedChunk = (Arc<Part>, Arc<Chunk>);
/// A part, with one of its chunks unless the part is inline.
type Located = (Arc<Part>, Option<Arc<Chunk>>);

impl Part {
    fn new(mut version: Version) -> Arc<Self> {
        version.holders.read_through_home();
        let fetcher = Fetcher::new(Arc::new(version), Progress::new(), None);
        Arc::new(Self { fetcher, chunk_bytes: AtomicU64::new(u64::MAX) })
    }
}

impl RangeReader {
    pub(super) fn new(version: Version) -> Self {
        Self { first: Part::new(version), parts: Mutex::default(), chunks: Mutex::default(), lookup: ().into() }
    }

    pub(super) fn version(&self) -> &Version {
        &self.first.fetcher.version
    }

    /// Returns the bytes of `extent`, which must lie within the file.
    pub(super) fn read(&self, extent: Extent) -> BoxFuture<'_, Result<Vec<Bytes>, Error>> {
        Box::pin(async move {
            let Version { router, entry, .. } = self.version();
            let _transfer = router.begin_transfer();
            // A smaller range of a lost file may be intact.
            if extent == Extent::whole(entry.size().get()) {
                entry.require_content()?;
            }
            let (mut pieces, mut offset) = (Vec::new(), extent.start);
            while offset < extent.end {
                let (part, chunk) = self.locate(offset).await?;
                let version = &part.fetcher.version;
                let start = version.offset() + chunk.as_ref().map_or(0, |chunk| chunk.offset);
                let end = start + chunk.as_ref().map_or(version.size, |chunk| chunk.length);
                let wanted = Extent { start: offset - start, end: extent.end.min(end) - start };
                match chunk {
                    Some(chunk) => {
                        for piece in wanted.pieces(PIECE_BYTES) {
                            pieces.push(self.fetch(Arc::clone(&part), Arc::clone(&chunk), piece).boxed());
                        }
                    }
                    None => pieces.push(std::future::ready(Ok(wanted.slice(version.content.as_slice()))).boxed()),
                }
                offset = end;
            }
            let at_once = router.settings.limits.download_chunks_in_flight_max.max(1);
            let (mut fetching, mut frames) = (stream::iter(pieces).buffered(at_once), Vec::new());
            while let Some(piece) = fetching.next().await {
                frames.extend(piece?);
            }
            Ok(frames)
        })
    }

    async fn fetch(&self, part: Arc<Part>, chunk: Arc<Chunk>, wanted: Extent) -> Result<Vec<Bytes>, Error> {
        let fetched = part.fetcher.fetch_to_memory(Arc::clone(&chunk), wanted).await;
        let is_cached = |copy: &ChunkCopy| {
            chunk.copies.iter().chain(chunk.fragment_copies()).any(|cached| cached.grant == copy.grant)
        };
        if !fetched.as_ref().is_ok_and(|(_, served)| served.iter().all(is_cached)) {
            self.chunks.lock().clear();
        }
        if let Err(Error::ChunkNotReadable { .. }) = fetched {
            self.version().entry.require_content()?;
        }
        Ok(fetched?.0)
    }

    /// Finds the chunk that contains `offset`.
    async fn locate(&self, offset: u64) -> Result<Located, Error> {
        if let Some(found) = self.cached_chunk(offset) {
            return Ok(found);
        }
        let router = &self.version().router;
        let _turn = router.settings.seams.clock.timeout(LOOKUP_WAIT_MAX, self.lookup.lock()).await;
        if let Some(found) = self.cached_chunk(offset) {
            return Ok(found);
        }
        let part = self.part_at(offset).await?;
        let version = Arc::clone(&part.fetcher.version);
        if version.content.is_some() {
            return Ok((part, None));
        }
        let within = offset - version.offset();
        // The first page may only reveal the chunk size.
        for _ in 0..2 {
            let index = u32::try_from(within / part.chunk_bytes.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
            let page = version.page_with_busy_limit(index, PAGE_CHUNKS, router.transfer_retry_timeout()).await?;
            part.chunk_bytes.store(page.chunk_bytes, Ordering::Relaxed);
            let mut cached = self.chunks.lock();
            if cached.len() >= CACHED_CHUNKS_MAX {
                cached.clear();
            }
            for chunk in &page.chunks {
                cached.insert(version.offset() + chunk.offset, (Arc::clone(&part), Arc::clone(chunk)));
            }
            let contains = |chunk: &Arc<Chunk>| (chunk.offset..chunk.offset + chunk.length).contains(&within);
            if let Some(chunk) = page.chunks.into_iter().find(contains) {
                return Ok((part, Some(chunk)));
            }
        }
        Err(Error::protocol("a manifest without the requested chunk"))
    }

    fn cached_chunk(&self, offset: u64) -> Option<Located> {
        let chunks = self.chunks.lock();
        let (start, (part, chunk)) = chunks.range(..=offset).next_back()?;
        (offset - start < chunk.length).then(|| (Arc::clone(part), Some(Arc::clone(chunk))))
    }

    async fn part_at(&self, offset: u64) -> Result<Arc<Part>, Error> {
        let nearest = self.parts.lock().range(..=offset).next_back().map(|(_, part)| Arc::clone(part));
        let known = [Some(Arc::clone(&self.first)), nearest];
        if let Some(part) = known.into_iter().flatten().find(|part| part.fetcher.version.contains(offset)) {
            return Ok(part);
        }
        let part = Part::new(Box::pin(self.version().part_at(offset)).await?);
        let mut parts = self.parts.lock();
        if parts.len() >= CACHED_PARTS_MAX {
            parts.clear();
        }
        parts.insert(part.fetcher.version.offset(), Arc::clone(&part));
        Ok(part)
    }
}
