//! Caches the parts, windows and chunk locations that a reader has looked up.
//!
//! Invariant (P3): a window is returned only with the part of its own reply, and a chunk only for its own part.
//! Invariant (P10): all windows but a reader's newest count against a budget that the readers of a client share.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use common::ids::VersionId;
use proto::mounts::WINDOW_BYTES_MAX;
use tokio::sync::OwnedSemaphorePermit;

use crate::download::fetch::Fetcher;
use crate::download::manifest::{Chunk, FIRST_WINDOW_BYTES, Version};
use crate::download::options::DownloadOptions;
use crate::download::range::Extent;
use crate::download::window::Window;
use crate::error::BadCopy;

const CHUNKS_MAX: usize = 4096;
const PARTS_MAX: usize = 256;

pub(super) struct Part {
    pub(super) fetcher: Fetcher,
    /// `u64::MAX` until a manifest has been read, so that every offset maps to the first page.
    pub(super) chunk_bytes: AtomicU64,
}

/// The content of one reply of the supernodes.
#[derive(Clone)]
pub(super) struct View {
    pub(super) window: Arc<Window>,
    pub(super) part: Arc<Part>,
}

/// The request for a window that is not cached.
pub(super) struct WindowRequest {
    pub(super) start: u64,
    pub(super) patch_bytes_max: u32,
}

pub(super) struct Layout {
    /// The version of the latest reply. It differs from the opened one if that is gone.
    pub(super) latest: Arc<Version>,
    newest: Option<View>,
    /// The oldest first.
    earlier: VecDeque<(View, OwnedSemaphorePermit)>,
    earlier_max: usize,
    /// The oldest first.
    parts: VecDeque<Arc<Part>>,
    /// By their part, and their offset in it.
    chunks: BTreeMap<(VersionId, u64), Arc<Chunk>>,
    /// The size of the last request for a window; 0 before the first.
    window_bytes: u64,
    options: DownloadOptions,
}

impl Layout {
    /// Keeps up to `earlier_max` windows besides the newest.
    pub(super) fn new(version: Version, options: DownloadOptions, earlier_max: usize) -> Self {
        let mut layout = Self {
            latest: Arc::new(version.direct()),
            newest: None,
            earlier: VecDeque::new(),
            earlier_max,
            parts: VecDeque::new(),
            chunks: BTreeMap::new(),
            window_bytes: 0,
            options,
        };
        layout.insert(version);
        layout
    }

    /// The usable views, the newest first.
    fn views(&self) -> impl Iterator<Item = &View> {
        let all = self.newest.iter().chain(self.earlier.iter().rev().map(|(view, _)| view));
        all.filter(|view| !view.part.fetcher.version.is_outdated())
    }

    pub(super) fn view_at(&self, offset: u64) -> Option<View> {
        self.views().find(|view| view.window.extent.contains(offset)).cloned()
    }

    /// The first request is small, because a reader of a busy file often reads only once. Later ones grow, and also
    /// cover the bytes before `wanted`.
    pub(super) fn plan_request(&mut self, wanted: Extent) -> WindowRequest {
        let lead = if self.latest.has_patches { self.window_bytes / 2 } else { 0 };
        let ends = self.views().map(|view| view.window.extent.end).filter(|end| *end <= wanted.start);
        let start = ends.fold(wanted.start.saturating_sub(lead), u64::max);
        let bytes = wanted.length().max(4 * self.window_bytes);
        self.window_bytes = bytes.clamp(FIRST_WINDOW_BYTES.into(), WINDOW_BYTES_MAX.into());
        WindowRequest { start, patch_bytes_max: self.window_bytes as u32 }
    }

    pub(super) fn insert(&mut self, mut version: Version) -> View {
        let window = version.take_window();
        version.prefer_home(&self.options);
        self.latest = Arc::new(version);
        let view = View { window, part: self.part_of_latest() };
        if let Some(previous) = self.newest.replace(view.clone()) {
            self.keep(previous);
        }
        view
    }

    fn keep(&mut self, view: View) {
        let bytes = u32::try_from(view.window.memory_bytes()).unwrap_or(u32::MAX);
        loop {
            if self.earlier.len() < self.earlier_max
                && let Ok(permit) = Arc::clone(&self.latest.router.window_cache_bytes).try_acquire_many_owned(bytes)
            {
                return self.earlier.push_back((view, permit));
            }
            if self.earlier.pop_front().is_none() {
                return;
            }
        }
    }

    fn part_of_latest(&mut self) -> Arc<Part> {
        let is_same = |known: &Version| known.is_same_part(&self.latest) && !known.is_outdated();
        if let Some(part) = self.parts.iter().find(|part| is_same(&part.fetcher.version)) {
            return Arc::clone(part);
        }
        let fetcher = Fetcher::new(Arc::clone(&self.latest), self.options.progress.clone(), None);
        let part = Arc::new(Part { fetcher, chunk_bytes: AtomicU64::new(u64::MAX) });
        if self.parts.len() >= PARTS_MAX {
            self.parts.pop_front();
        }
        self.parts.push_back(Arc::clone(&part));
        part
    }

    /// `offset` is relative to `part`.
    pub(super) fn chunk_at(&self, part: VersionId, offset: u64) -> Option<Arc<Chunk>> {
        let (_, chunk) = self.chunks.range((part, 0)..=(part, offset)).next_back()?;
        (offset - chunk.offset < chunk.length).then(|| Arc::clone(chunk))
    }

    pub(super) fn insert_chunks(&mut self, part: VersionId, chunks: Vec<Arc<Chunk>>) {
        if self.chunks.len() >= CHUNKS_MAX {
            self.clear_chunks();
        }
        self.chunks.extend(chunks.into_iter().map(|chunk| ((part, chunk.offset), chunk)));
    }

    pub(super) fn clear_chunks(&mut self) {
        self.chunks.clear();
    }

    /// Omits outdated parts, whose copies may have been dropped on purpose.
    pub(super) fn bad_copies(&self) -> Vec<BadCopy> {
        let current = self.parts.iter().filter(|part| !part.fetcher.version.is_outdated());
        current.flat_map(|part| part.fetcher.bad_copies()).collect()
    }
}
