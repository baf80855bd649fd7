//! The Raft log: a SQLite file, one writer thread, and a cache of the latest entries.
//!
//! Invariants:
//! - An entry or vote is reported to openraft as durable only after a transaction with `synchronous=FULL` has
//!   committed it.
//! - Writes take effect in the order of their requests, votes included.
//! - Entries can be read as soon as `append` returns, before they are durable.
//! - Only entries that the state machine has durably applied (`durable`) are purged.
//! - The checksum of every row is verified when it is read.
//!
//! This module does not interpret entries. That happens in `state/applier.rs`.

mod content;
pub(crate) mod end_mark;
pub(crate) mod rows;
pub(crate) mod wal;
mod writer;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use common::encryption::Cipher;
use common::time::Clock;
use futures::stream::{self, Stream};
use openraft::alias::VoteOf;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::blocking::blocking;
use crate::engine::{self, Entry, LogId, Types, Vote};
use crate::figures::Count;
use crate::free_pages::FreePages;
use crate::health::Health;
pub(crate) use crate::log::content::entry_bytes;
use crate::log::content::{Shared, View};
use crate::log::end_mark::EndMark;
use crate::log::rows::{OpenedLog, Row, Rows};
use crate::log::writer::Write;
use crate::schema;

/// The maximum number of writes queued for the writer thread.
const WRITES_WAITING_MAX: usize = 4096;
/// The maximum bytes of entries that one read returns, for replication or for applying.
pub(crate) const READ_BYTES_MAX: usize = 1 << 20;
/// The maximum number of entries that one read returns for applying.
const READ_ENTRIES_MAX: u64 = 2048;

/// A handle to the log of one member. Cloning it is cheap.
#[derive(Clone)]
pub(crate) struct LogStore {
    writes: mpsc::Sender<Write>,
    shared: Arc<Shared>,
}

impl LogStore {
    /// Opens the log at `path`. With `create`, first creates it for `owner` if it does not exist.
    pub(crate) fn open(
        (path, cipher): (&Path, &Cipher),
        owner: schema::Owner,
        create: bool,
        cache_bytes_max: usize,
        durable: Arc<AtomicU64>,
        health: Health,
        clock: Clock,
    ) -> io::Result<Self> {
        let (rows, opened, connection) = Rows::open(path, cipher, &owner, create)?;
        let mark = EndMark::create(path, rows::end(&connection)?)?;
        let OpenedLog { first, last, purged, vote, committed } = opened;
        let flushed = last.map_or(0, |last| last.index());
        let shared = Arc::new(Shared {
            view: Mutex::new(View { first, last, purged, vote, committed, flushed, ..View::default() }),
            rows,
            health: health.clone(),
            cache_bytes_max,
            durable,
            appended_bytes: AtomicU64::new(0),
            is_awaited: AtomicBool::new(false),
            fsyncs: Count::default(),
            fsync_micros: Count::default(),
            reads_begun: Count::default(),
            reads_ended: Count::default(),
            free_pages: FreePages::default(),
        });
        let (writes, waiting) = mpsc::channel(WRITES_WAITING_MAX);
        writer::spawn(connection, mark, waiting, Arc::clone(&shared), health, clock)?;
        Ok(Self { writes, shared })
    }

    /// Whether nothing was ever written.
    pub(crate) fn is_pristine(&self) -> bool {
        let view = self.shared.view.lock();
        view.last.is_none() && view.vote.is_none()
    }

    /// The last entry of the log. If all entries are purged, the last purged one.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.shared.view.lock().last
    }

    /// The last vote; `None` before the first.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.shared.view.lock().vote
    }

    /// The term of the last vote; 0 before the first.
    pub(crate) fn term(&self) -> u64 {
        self.vote().map_or(0, |vote| vote.leader_id.term)
    }

    /// The last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.shared.view.lock().committed
    }

    /// Bytes of payload appended since the log was opened.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.shared.appended_bytes.load(Ordering::Relaxed)
    }

    /// The number of transactions committed since the log was opened, and their total duration.
    pub(crate) fn fsyncs(&self) -> (u64, Duration) {
        (self.shared.fsyncs.get(), Duration::from_micros(self.shared.fsync_micros.get()))
    }

    /// If a write is unfinished, returns the number of the transaction that it waits for.
    pub(crate) fn pending_transaction(&self) -> Option<u64> {
        let view = self.shared.view.lock();
        let has_unflushed = view.cache.back().is_some_and(|entry| entry.index() > view.flushed);
        (has_unflushed || self.shared.is_awaited.load(Ordering::Relaxed)).then(|| self.shared.fsyncs.get())
    }

    /// If entries are being read from the file, returns a number that changes when a read ends.
    pub(crate) fn pending_read(&self) -> Option<u64> {
        let ended = self.shared.reads_ended.get();
        (self.shared.reads_begun.get() > ended).then_some(ended)
    }

    /// If the log has more than `bytes` of payload, returns the index up to which it must be purged to fit.
    pub(crate) async fn purge_index_for(&self, bytes: u64) -> io::Result<Option<u64>> {
        let shared = Arc::clone(&self.shared);
        blocking(move || shared.rows.purge_index_for(bytes)).await
    }

    /// The index up to which one transaction should purge on the way to `upto`, so that it frees about `bytes` at most.
    pub(crate) async fn purge_step(&self, upto: u64, bytes: u64) -> io::Result<u64> {
        let shared = Arc::clone(&self.shared);
        blocking(move || shared.rows.purge_step(upto, bytes)).await
    }

    pub(crate) fn free_pages(&self) -> &FreePages {
        &self.shared.free_pages
    }

    /// Tells the writer thread that the member is idle, so that it can checkpoint and shrink the file.
    pub(crate) fn on_idle(&self, is_space_tight: bool) {
        // If the queue is full, the member is not idle.
        let _ = self.writes.try_send(Write::Idle { committed: self.committed(), is_space_tight });
    }

    /// Stops the writer thread after all queued writes. Returns when the file is closed.
    pub(crate) async fn close(&self) {
        let (done, closed) = oneshot::channel();
        if self.writes.send(Write::Close { committed: self.committed(), done }).await.is_ok() {
            let _ = closed.await;
        }
    }

    async fn write<T>(&self, make: impl FnOnce(oneshot::Sender<io::Result<T>>) -> Write) -> io::Result<T> {
        let (done, outcome) = oneshot::channel();
        self.writes.send(make(done)).await.map_err(|_| self.shared.stopped_error())?;
        self.shared.is_awaited.store(true, Ordering::Relaxed);
        let outcome = outcome.await;
        self.shared.is_awaited.store(false, Ordering::Relaxed);
        outcome.map_err(|_| self.shared.stopped_error())?
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (start, end) = bounds(&range);
        self.shared.read(start, end, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.shared.read(start, end, READ_BYTES_MAX).await
    }

    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let shared = Arc::clone(&self.shared);
        let begin = (shared, bounds(&range), VecDeque::new());
        stream::unfold(begin, |(shared, (start, end), mut ready)| async move {
            if ready.is_empty() && start < end {
                let upto = end.min(start.saturating_add(READ_ENTRIES_MAX));
                match shared.read(start, upto, READ_BYTES_MAX).await {
                    Ok(entries) => ready.extend(entries),
                    Err(error) => return Some((Err(error), (shared, (end, end), ready))),
                }
            }
            let entry: Entry = ready.pop_front()?;
            let next = entry.index() + 1;
            Some((Ok(entry), (shared, (next, end), ready)))
        })
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.shared.view.lock().vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let view = self.shared.view.lock();
        Ok(LogState { last_purged_log_id: view.purged, last_log_id: view.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let stored = engine::vote_to_schema(vote);
        self.write(|done| Write::Vote { vote: stored, done }).await?;
        self.shared.view.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else {
            return Ok(());
        };
        self.shared.view.lock().committed = Some(committed);
        // The commit index is written with a later batch. It is stored only so that a restarted member does not
        // answer queries from an older state than before.
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.view.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let rows: Vec<Row> = entries.iter().map(Row::from_entry).collect();
        let bytes: usize = rows.iter().map(|row| row.payload.len()).sum();
        self.shared.appended_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        {
            let mut view = self.shared.view.lock();
            entries.into_iter().for_each(|entry| view.push(entry));
        }
        let write = Write::Append { rows, committed: self.committed(), done: callback };
        self.writes.send(write).await.map_err(|_| self.shared.stopped_error())
    }

    async fn truncate_after(&mut self, after: Option<LogId>) -> io::Result<()> {
        self.shared.view.lock().truncate_after(after);
        let kept = after.map(|after| after.index());
        self.write(|done| Write::Truncate { after: kept, done }).await?;
        // The writer may have reported truncated entries as flushed in the meantime.
        let mut view = self.shared.view.lock();
        view.flushed = view.flushed.min(kept.unwrap_or(0));
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let durable = self.shared.durable.load(Ordering::SeqCst);
        if upto.index() > durable {
            let reason = format!(
                "cannot purge the log up to {}: the state machine is only durable up to {durable}",
                upto.index()
            );
            self.shared.health.fail(&reason);
            return Err(io::Error::other(reason));
        }
        let stored = engine::log_id_to_schema(&upto);
        // Removes the entries from `view` first, then from the file, because a reader that finds a row missing checks
        // `view` again.
        self.shared.view.lock().purge(upto);
        self.write(|done| Write::Purge { upto: stored, done }).await
    }
}
