//! The content of the log, including entries that are not durable yet: the index range, the vote, a cache of the latest
//! entries, and the file that backs the cache.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use openraft::entry::RaftEntry;
use parking_lot::Mutex;

use crate::blocking::blocking;
use crate::engine::{Entry, LogId, Vote};
use crate::figures::Count;
use crate::free_pages::FreePages;
use crate::health::Health;
use crate::log::rows::Rows;

pub(super) struct Shared {
    pub(super) view: Mutex<View>,
    pub(super) rows: Rows,
    pub(super) health: Health,
    pub(super) cache_bytes_max: usize,
    /// The index up to which the state machine is durable. If the log were purged beyond this index, a power cut would
    /// lose entries.
    pub(super) durable: Arc<AtomicU64>,
    /// Bytes of payload appended since the log was opened.
    pub(super) appended_bytes: AtomicU64,
    /// Whether Raft waits for a vote, a truncation or a purge to be written.
    pub(super) is_awaited: AtomicBool,
    /// Transactions committed since the log was opened, and their total duration in microseconds.
    pub(super) fsyncs: Count,
    pub(super) fsync_micros: Count,
    /// Reads of entries from the file.
    pub(super) reads_begun: Count,
    pub(super) reads_ended: Count,
    pub(super) free_pages: FreePages,
}

/// The content of the log, durable or not.
#[derive(Default)]
pub(super) struct View {
    /// The index of the first entry, if there is one.
    pub(super) first: u64,
    pub(super) last: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    /// The latest entries, up to `last`, without a gap.
    pub(super) cache: VecDeque<Entry>,
    pub(super) cache_bytes: usize,
    /// Entries up to this index are in the file; later ones are only in the cache.
    pub(super) flushed: u64,
    /// The number of truncations so far. A read of the file is repeated if a truncation happened during the read.
    pub(super) truncations: u64,
}

impl Shared {
    pub(super) fn stopped_error(&self) -> io::Error {
        let reason = self.health.reason();
        io::Error::other(reason.unwrap_or_else(|| "the log is closed".to_owned()))
    }

    /// The writer calls this when entries up to `index` are in the file.
    pub(super) fn mark_flushed(&self, index: u64) {
        let mut view = self.view.lock();
        view.flushed = view.flushed.max(index);
        view.evict(self.cache_bytes_max);
    }

    /// Reads the entries `start..end`: at most `bytes_max` bytes, but at least one entry if there is one.
    pub(super) async fn read(self: &Arc<Self>, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        'again: loop {
            let truncations = self.view.lock().truncations;
            let mut entries = Vec::new();
            let mut next = start;
            let mut bytes_left = bytes_max;
            // The cache may evict entries while the file is being read. The next iteration reads them from the file.
            loop {
                let range = {
                    let view = self.view.lock();
                    let (from, end) = view.clamp(next, end);
                    if view.truncations != truncations || (from > next && !entries.is_empty()) {
                        continue 'again;
                    }
                    if from >= end {
                        return Ok(entries);
                    }
                    if from >= view.first_cached_index() {
                        entries.extend(view.cached(from, end, bytes_left));
                        return Ok(entries);
                    }
                    from..end.min(view.first_cached_index())
                };
                let read = self.read_file(range.clone(), bytes_left).await;
                {
                    let view = self.view.lock();
                    if view.truncations != truncations || view.first > range.start {
                        continue 'again;
                    }
                }
                let (more, bytes) =
                    read.inspect_err(|error| self.health.fail(format!("the Raft log cannot be read: {error}")))?;
                next = range.start + more.len() as u64;
                entries.extend(more);
                if next < range.end || bytes >= bytes_left {
                    return Ok(entries);
                }
                bytes_left -= bytes;
            }
        }
    }

    async fn read_file(self: &Arc<Self>, range: Range<u64>, bytes_max: usize) -> io::Result<(Vec<Entry>, usize)> {
        let shared = Arc::clone(self);
        self.reads_begun.add(1);
        blocking(move || {
            let read = shared.rows.read(range, bytes_max);
            shared.reads_ended.add(1);
            read
        })
        .await
    }
}

impl View {
    /// Limits `start..end` to the entries that the log contains.
    pub(super) fn clamp(&self, start: u64, end: u64) -> (u64, u64) {
        let after = self.last.map_or(0, |last| last.index() + 1);
        (start.max(self.first), end.min(after))
    }

    pub(super) fn first_cached_index(&self) -> u64 {
        let after = self.last.map_or(0, |last| last.index() + 1);
        after - self.cache.len() as u64
    }

    pub(super) fn cached(&self, start: u64, end: u64, bytes_max: usize) -> Vec<Entry> {
        let skip = usize::try_from(start - self.first_cached_index()).unwrap_or(usize::MAX);
        let count = usize::try_from(end - start).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let mut entries = Vec::new();
        for entry in self.cache.iter().skip(skip).take(count) {
            bytes += entry_bytes(entry);
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        entries
    }

    pub(super) fn push(&mut self, entry: Entry) {
        if self.last.is_none() {
            self.first = entry.index();
        }
        self.last = Some(entry.log_id());
        self.cache_bytes += entry_bytes(&entry);
        self.cache.push_back(entry);
    }

    pub(super) fn evict(&mut self, bytes_max: usize) {
        while self.cache_bytes > bytes_max
            && let Some(entry) = self.cache.pop_front_if(|entry| entry.index() <= self.flushed)
        {
            self.cache_bytes -= entry_bytes(&entry);
        }
    }

    pub(super) fn truncate_after(&mut self, after: Option<LogId>) {
        if after.map(|after| after.index()) >= self.last.map(|last| last.index()) {
            return;
        }
        let kept = after.map_or(0, |after| after.index() + 1);
        while let Some(entry) = self.cache.pop_back_if(|entry| entry.index() >= kept) {
            self.cache_bytes -= entry_bytes(&entry);
        }
        self.last = after.or(self.purged);
        self.flushed = self.flushed.min(after.map_or(0, |after| after.index()));
        self.truncations += 1;
    }

    pub(super) fn purge(&mut self, upto: LogId) {
        while let Some(entry) = self.cache.pop_front_if(|entry| entry.index() <= upto.index()) {
            self.cache_bytes -= entry_bytes(&entry);
        }
        self.purged = Some(upto);
        self.first = upto.index() + 1;
        if self.last < Some(upto) {
            self.last = Some(upto);
            self.cache.clear();
            self.cache_bytes = 0;
        }
    }
}

pub(crate) fn entry_bytes(entry: &Entry) -> usize {
    // 64 bytes of overhead per entry, beside its payload.
    64 + match &entry.payload {
        openraft::EntryPayload::Normal(payload) => payload.0.len(),
        openraft::EntryPayload::Blank => 1,
        openraft::EntryPayload::Membership(membership) => 16 * membership.nodes().count(),
    }
}
