//! Splits ranges of a version into spans, and fetches them.
//!
//! Invariant (P3): all bytes of a span come from one reply of the supernodes. If its part is outdated, the whole span
//! is resolved and read again.
//!
//! Locations need no expiry. A fetch renews expired grants and finds moved copies by itself, and the cache is emptied
//! when that happens.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::MutexGuard;

use super::cached::CachedReads;
use super::layout::{Layout, Part, View};
use crate::download::by_ticket;
use crate::download::fetch::Fetcher;
use crate::download::in_order::PIECE_BYTES;
use crate::download::manifest::{Chunk, ChunkCopy, Version};
use crate::download::options::DownloadOptions;
use crate::download::outdated;
use crate::download::pieces::Piece;
use crate::download::range::Extent;
use crate::download::window::Window;
use crate::error::{BadCopy, Error};
use crate::pace::usual_window;

/// How many chunks one manifest request asks for.
const PAGE_CHUNKS: u32 = 64;
const CACHED_WINDOWS_MAX: usize = 256;
/// How long a lookup waits for a concurrent one, which usually finds the same chunk. Without a limit, the lookups would
/// time out one after the other during an outage.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(1);

pub(in crate::download) struct RangeReader {
    opened: Arc<Version>,
    layout: Mutex<Layout>,
    /// Held during a lookup.
    lookup: tokio::sync::Mutex<()>,
    pub(super) cache: OnceLock<CachedReads>,
}

/// A range of the file that lies within one window, and needs at most one chunk.
pub(in crate::download) struct Span {
    pub(in crate::download) extent: Extent,
    pub(in crate::download) window: Arc<Window>,
    pub(in crate::download) fetcher: Fetcher,
    pub(in crate::download) stored: Stored,
}

/// The bytes below the patches of a span.
pub(in crate::download) enum Stored {
    /// Content that needs no manifest; `None` if the span has only patches and zeros.
    InMemory(Option<Bytes>),
    InChunk(Piece),
    /// No cluster has any chunk of the part.
    Gone,
}

impl RangeReader {
    pub(super) fn new(version: Version) -> Self {
        Self::with_layout(Layout::new(version, DownloadOptions::default(), CACHED_WINDOWS_MAX))
    }

    /// A reader that passes over the file once, and so keeps no earlier windows.
    pub(in crate::download) fn for_download(version: Version, options: DownloadOptions) -> Self {
        Self::with_layout(Layout::new(version, options, 0))
    }

    fn with_layout(layout: Layout) -> Self {
        Self {
            opened: Arc::clone(&layout.latest),
            layout: Mutex::new(layout),
            lookup: ().into(),
            cache: OnceLock::new(),
        }
    }

    pub(in crate::download) fn version(&self) -> &Version {
        &self.opened
    }

    pub(in crate::download) fn bad_copies(&self) -> Vec<BadCopy> {
        self.layout.lock().bad_copies()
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
            let at_once = usual_window(router.settings.limits.download_chunks_in_flight_max);
            let spans = self.spans(extent, PIECE_BYTES);
            spans.map_ok(|span| self.read_span(span)).try_buffered(at_once).boxed().try_concat().await
        })
    }

    /// Splits `extent` into spans of at most `span_bytes_max`.
    pub(in crate::download) fn spans(&self, extent: Extent, span_bytes_max: u64) -> BoxStream<'_, Result<Span, Error>> {
        let next = move |rest: Extent| async move {
            let Some(wanted) = rest.pieces(span_bytes_max).next() else { return Ok(None) };
            let span = self.first_span(wanted).await?;
            let rest = Extent { start: span.extent.end, ..rest };
            Ok(Some((span, rest)))
        };
        stream::try_unfold(extent, next).boxed()
    }

    pub(in crate::download) fn read_span(&self, span: Span) -> BoxFuture<'_, Result<Vec<Bytes>, Error>> {
        self.process(span, |span| self.fetch(span).boxed()).map(|frames| Ok(frames?.concat())).boxed()
    }

    /// Runs `work` on `span`, or on the spans that take its place if its part is outdated.
    pub(in crate::download) async fn process<'a, T>(
        &self,
        mut span: Span,
        work: impl Fn(Span) -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<Vec<T>, Error> {
        let mut rest = span.extent;
        let mut results = Vec::new();
        let mut restarts = 0;
        loop {
            let end = span.extent.end;
            let result = work(span).await;
            if outdated::is_cause_of(&result) && restarts < outdated::RESTARTS_MAX {
                restarts += 1;
            } else {
                results.push(result?);
                rest.start = end;
            }
            if rest.length() == 0 {
                return Ok(results);
            }
            span = self.first_span(rest).await?;
        }
    }

    async fn fetch(&self, span: Span) -> Result<Vec<Bytes>, Error> {
        let stored = match span.stored {
            Stored::InMemory(stored) => {
                span.fetcher.progress.record_transferred(span.extent.length());
                Vec::from_iter(stored)
            }
            Stored::InChunk(piece) => self.read_piece(&span.fetcher, piece).await?,
            Stored::Gone => return Err(Error::content_lost(&self.opened.path)),
        };
        Ok(span.window.overlay(span.extent, &stored))
    }

    async fn read_piece(&self, fetcher: &Fetcher, piece: Piece) -> Result<Vec<Bytes>, Error> {
        let Some(cache) = self.cache.get() else { return self.fetch_piece(fetcher, piece).await };
        let fetch = |wanted| self.fetch_piece(fetcher, Piece { chunk: Arc::clone(&piece.chunk), wanted }).boxed();
        cache.read_chunk(&fetcher.version, &piece.chunk, piece.wanted, fetch).await
    }

    async fn fetch_piece(&self, fetcher: &Fetcher, Piece { chunk, wanted }: Piece) -> Result<Vec<Bytes>, Error> {
        let fetched = fetcher.fetch_to_memory(Arc::clone(&chunk), wanted).await;
        let is_cached = |copy: &ChunkCopy| {
            chunk.copies.iter().chain(chunk.fragment_copies()).any(|cached| cached.grant == copy.grant)
        };
        if !fetched.as_ref().is_ok_and(|(_, served)| served.iter().all(is_cached)) {
            self.layout.lock().clear_chunks();
        }
        if let Err(Error::ChunkNotReadable { .. }) = fetched {
            self.version().entry.require_content()?;
        }
        Ok(fetched?.0)
    }

    /// The span with which `wanted` begins.
    fn first_span(&self, wanted: Extent) -> BoxFuture<'_, Result<Span, Error>> {
        outdated::retry(move || self.try_first_span(wanted).boxed()).boxed()
    }

    async fn try_first_span(&self, wanted: Extent) -> Result<Span, Error> {
        let View { window, part } = self.view_of(wanted).await?;
        let version = &part.fetcher.version;
        let (end, stored) = match window.first_fetch(wanted) {
            None => (wanted.end.min(window.extent.end), Stored::InMemory(None)),
            Some(fetch) if fetch.start > wanted.start => (fetch.start, Stored::InMemory(None)),
            Some(fetch) if version.content.is_some() => {
                if let Some(cache) = self.cache.get() {
                    Box::pin(cache.keep_inline(version)).await;
                }
                let content = fetch.relative_to(version.offset()).slice(version.content.as_slice()).pop();
                (fetch.end, Stored::InMemory(content))
            }
            Some(fetch) if version.is_gone => (fetch.end, Stored::Gone),
            Some(fetch) if let Some(content) = self.read_small_part(version, fetch).await => {
                (fetch.end, Stored::InMemory(Some(content)))
            }
            Some(fetch) => {
                let chunk = self.chunk_at(&part, fetch.start - version.offset()).await?;
                let chunk_start = version.offset() + chunk.offset;
                let end = fetch.end.min(chunk_start + chunk.length);
                (end, Stored::InChunk(Piece { chunk, wanted: Extent { end, ..fetch }.relative_to(chunk_start) }))
            }
        };
        Ok(Span { extent: Extent { end, ..wanted }, window, fetcher: part.fetcher.clone(), stored })
    }

    /// The range `wanted` of the file, if `part` is small and can be read without its manifest.
    async fn read_small_part(&self, part: &Version, wanted: Extent) -> Option<Bytes> {
        let wanted = wanted.relative_to(part.offset());
        let mut frames = match self.cache.get() {
            Some(cache) => cache.read_small_part(part, wanted).await?,
            None if wanted == Extent::whole(part.size) => return by_ticket::read(part).await,
            None => return None,
        };
        if frames.len() == 1 { frames.pop() } else { Some(frames.concat().into()) }
    }

    /// Finds a window that contains the start of `wanted`.
    async fn view_of(&self, wanted: Extent) -> Result<View, Error> {
        let cached = || self.layout.lock().view_at(wanted.start);
        if let Some(view) = cached() {
            return Ok(view);
        }
        let _turn = self.wait_for_lookup().await;
        if let Some(view) = cached() {
            return Ok(view);
        }
        let request = self.layout.lock().plan_request(wanted);
        for start in [request.start, wanted.start] {
            let latest = Arc::clone(&self.layout.lock().latest);
            let version = latest.resolve_at(start, request.patch_bytes_max).await?;
            let view = self.layout.lock().insert(version);
            latest.router.throttle.acquire(view.window.memory_bytes() as u64).await;
            if view.window.extent.contains(wanted.start) {
                return Ok(view);
            }
        }
        Err(Error::protocol("a different part than requested"))
    }

    /// Finds the chunk that contains `offset`, which is relative to `part`.
    async fn chunk_at(&self, part: &Part, offset: u64) -> Result<Arc<Chunk>, Error> {
        let version = &part.fetcher.version;
        let cached = || self.layout.lock().chunk_at(version.version, offset);
        if let Some(chunk) = cached() {
            return Ok(chunk);
        }
        let _turn = self.wait_for_lookup().await;
        if let Some(chunk) = cached() {
            return Ok(chunk);
        }
        // The first page may only reveal the chunk size.
        for _ in 0..2 {
            let index = u32::try_from(offset / part.chunk_bytes.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
            let page =
                version.page_with_busy_limit(index, PAGE_CHUNKS, version.router.transfer_retry_timeout()).await?;
            part.chunk_bytes.store(page.chunk_bytes, Ordering::Relaxed);
            let mut layout = self.layout.lock();
            layout.insert_chunks(version.version, page.chunks);
            if let Some(chunk) = layout.chunk_at(version.version, offset) {
                return Ok(chunk);
            }
        }
        Err(Error::protocol("a manifest without the requested chunk"))
    }

    async fn wait_for_lookup(&self) -> Option<MutexGuard<'_, ()>> {
        self.opened.router.settings.seams.clock.timeout(LOOKUP_WAIT_MAX, self.lookup.lock()).await
    }
}
