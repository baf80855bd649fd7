//! The only thread that writes `log.db`. It commits all queued writes in one transaction, with one fsync.
//!
//! An fsync of a file that has grown must also commit its length and its new blocks. The writer therefore checkpoints
//! early and keeps the write-ahead log's file, so that small appends overwrite existing blocks.

use std::io;
use std::sync::Arc;

use common::time::Clock;
use openraft::storage::IOFlushed;
use rusqlite::Connection;
use tokio::sync::{mpsc, oneshot};

use crate::blocking::{receive, spawn_thread};
use crate::engine::{self, LogId, Types};
use crate::health::Health;
use crate::log::content::Shared;
use crate::log::end_mark::{EndMark, LogEnd};
use crate::log::rows::{self, Row};
use crate::schema::{self, meta_key};
use crate::simulation::{self, Bug, Worker};
use crate::sqlite::{self, failure};

/// The maximum number of writes in one transaction.
const BATCH_WRITES_MAX: usize = 1024;
/// The maximum bytes of entries in one transaction. A single larger write is still accepted.
const BATCH_BYTES_MAX: usize = 16 << 20;

/// Limit on the lag of the stored commit index, in entries. Some lag is allowed because each update writes a page.
const COMMITTED_LAG_MAX: u64 = 256;
/// The number of transactions after which the WAL is written from its start again.
pub(super) const WAL_TRANSACTIONS_MAX: u32 = 256;
/// An idle member truncates a WAL that is longer than this.
const IDLE_WAL_BYTES_MAX: u64 = 4 << 20;

/// A request to the writer thread, with the channel for its result.
///
/// `committed` is the commit index at the time of the request. The writer must not read a later one from memory,
/// because that may name an entry that is still in the queue.
pub(crate) enum Write {
    Append {
        rows: Vec<Row>,
        committed: Option<LogId>,
        done: IOFlushed<Types>,
    },
    Vote {
        vote: schema::Vote,
        done: Done,
    },
    Truncate {
        after: Option<u64>,
        done: Done,
    },
    Purge {
        upto: schema::LogId,
        done: Done,
    },
    /// The member is idle.
    Idle {
        committed: Option<LogId>,
        is_space_tight: bool,
    },
    Close {
        committed: Option<LogId>,
        done: oneshot::Sender<()>,
    },
}

type Done = oneshot::Sender<io::Result<()>>;

pub(super) fn spawn(
    connection: Connection,
    mark: EndMark,
    waiting: mpsc::Receiver<Write>,
    shared: Arc<Shared>,
    health: Health,
    clock: Clock,
) -> io::Result<()> {
    let committed_written = shared.view.lock().committed;
    let writer = Writer { connection, mark, shared, health, clock, committed_written, wal_transactions: 0 };
    spawn_thread("raft-log", async move || writer.run(waiting).await)
}

struct Writer {
    connection: Connection,
    mark: EndMark,
    shared: Arc<Shared>,
    health: Health,
    clock: Clock,
    /// The commit index in the file.
    committed_written: Option<LogId>,
    /// The number of transactions since the last checkpoint.
    wal_transactions: u32,
}

impl Writer {
    async fn run(mut self, mut waiting: mpsc::Receiver<Write>) {
        while let Some(first) = receive(&mut waiting).await {
            let mut batch = Batch::default();
            batch.push(first);
            while batch.has_room()
                && let Ok(next) = waiting.try_recv()
            {
                batch.push(next);
            }
            if simulation::has_bug(Bug::EarlyAcknowledgement)
                && let Some(Write::Append { done, .. }) = batch.writes.first_mut()
            {
                std::mem::replace(done, IOFlushed::noop()).io_completed(Ok(()));
            }
            simulation::wait_for_disk(Worker::LogWriter).await;
            let outcome = self.write(&batch);
            if let Err(error) = &outcome {
                self.health.fail(format!("the Raft log cannot be written: {error}"));
            } else if let Some(index) = batch.last_index() {
                self.shared.mark_flushed(index);
            }
            let Batch { is_idle, is_space_tight, .. } = batch;
            if let Some(closed) = batch.complete(&outcome) {
                self.shared.rows.close();
                drop(self.connection);
                let _ = closed.send(());
                return;
            }
            let tidied = match outcome {
                Ok(()) if is_idle => self.checkpoint_and_shrink(is_space_tight),
                Ok(()) if self.wal_transactions >= WAL_TRANSACTIONS_MAX => self.rewind_wal(),
                Ok(()) | Err(_) => Ok(()),
            };
            if let Err(error) = tidied {
                self.health.fail(format!("the Raft log cannot be written: {error}"));
            }
        }
    }

    fn rewind_wal(&mut self) -> io::Result<()> {
        self.wal_transactions = 0;
        sqlite::rewind_wal(&self.connection)
    }

    /// Checkpoints the write-ahead log and shrinks the files. If a reader blocks the checkpoint, the writer retries at
    /// the next idle notification.
    fn checkpoint_and_shrink(&mut self, is_space_tight: bool) -> io::Result<()> {
        let can_shrink = self.shared.free_pages.measure(&self.connection)?;
        if !can_shrink && !is_space_tight && sqlite::wal_bytes(&self.connection) <= IDLE_WAL_BYTES_MAX {
            return self.rewind_wal();
        }
        self.wal_transactions = 0;
        // The truncation may have freed the space that a rewrite needs.
        if sqlite::checkpoint(&self.connection)? && self.shared.free_pages.measure(&self.connection)? {
            self.shared.free_pages.shrink(&self.connection)?;
            sqlite::checkpoint(&self.connection)?;
        }
        Ok(())
    }

    /// The commit index of `batch`, if it is time to store it.
    fn due_commit_index(&self, batch: &Batch) -> Option<LogId> {
        let committed = batch.committed.filter(|_| batch.committed > self.committed_written)?;
        let lag = committed.index().saturating_sub(self.committed_written.map_or(0, |written| written.index()));
        (batch.is_idle || batch.closing.is_some() || lag >= COMMITTED_LAG_MAX).then_some(committed)
    }

    fn write(&mut self, batch: &Batch) -> io::Result<()> {
        // After a failed write the content of the file is uncertain: no further write is attempted.
        if let Some(reason) = self.health.reason() {
            return Err(io::Error::other(reason));
        }
        let due = self.due_commit_index(batch);
        if batch.writes.is_empty() && due.is_none() {
            return Ok(());
        }
        let tx = self.connection.transaction().map_err(failure)?;
        let mut end = LogEnd::default();
        for write in &batch.writes {
            match write {
                Write::Append { rows, .. } => {
                    rows::insert(&tx, rows)?;
                    end.last = rows.last().map_or(end.last, |row| (row.term, row.index));
                }
                Write::Vote { vote, .. } => {
                    rows::put_meta(&tx, meta_key::VOTE, vote)?;
                    end.vote_term = vote.term;
                }
                Write::Truncate { after, .. } => {
                    self.mark.clear_last_entry()?;
                    rows::truncate(&tx, *after)?;
                    end.last = (0, 0);
                }
                Write::Purge { upto, .. } => {
                    // Clear the end mark if the purge removes the whole log. The log is then replaced by a snapshot,
                    // whose term may be lower than the term in the mark.
                    if upto.index >= end.last.1.max(self.mark.last_index()) {
                        self.mark.clear_last_entry()?;
                        end.last = (0, 0);
                    }
                    rows::purge(&tx, upto)?;
                }
                Write::Idle { .. } | Write::Close { .. } => {}
            }
        }
        if let Some(committed) = due {
            rows::put_meta(&tx, meta_key::COMMITTED, &engine::log_id_to_schema(&committed))?;
        }
        common::fail::point("raft.log:before");
        let begun = self.clock.now();
        tx.commit().map_err(failure)?;
        let took = self.clock.now().since(begun);
        self.shared.fsyncs.add(1);
        self.shared.fsync_micros.add(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        common::fail::point("raft.log:after");
        self.mark.advance(end);
        self.committed_written = due.or(self.committed_written);
        self.wal_transactions += 1;
        Ok(())
    }
}

/// The writes of one transaction.
#[derive(Default)]
struct Batch {
    writes: Vec<Write>,
    committed: Option<LogId>,
    is_idle: bool,
    is_space_tight: bool,
    closing: Option<oneshot::Sender<()>>,
    bytes: usize,
}

impl Batch {
    fn has_room(&self) -> bool {
        self.closing.is_none() && self.bytes < BATCH_BYTES_MAX && self.writes.len() < BATCH_WRITES_MAX
    }

    fn push(&mut self, write: Write) {
        if let Write::Append { committed, .. } | Write::Idle { committed, .. } | Write::Close { committed, .. } = &write
        {
            self.committed = self.committed.max(*committed);
        }
        match write {
            Write::Idle { is_space_tight, .. } => {
                self.is_idle = true;
                self.is_space_tight = is_space_tight;
            }
            Write::Close { done, .. } => self.closing = Some(done),
            Write::Append { .. } | Write::Vote { .. } | Write::Truncate { .. } | Write::Purge { .. } => {
                if let Write::Append { rows, .. } = &write {
                    self.bytes += rows.iter().map(|row| row.payload.len()).sum::<usize>();
                }
                self.writes.push(write);
            }
        }
    }

    /// The index of the last entry that this batch appends, if any.
    fn last_index(&self) -> Option<u64> {
        self.writes.iter().rev().find_map(|write| match write {
            Write::Append { rows, .. } => rows.last().map(|row| row.index),
            _ => None,
        })
    }

    /// Sends the outcome to every waiter of this batch. Returns the channel of a close request, if there was one.
    fn complete(self, outcome: &io::Result<()>) -> Option<oneshot::Sender<()>> {
        let copy = || match outcome {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        };
        for write in self.writes {
            match write {
                Write::Append { done, .. } => done.io_completed(copy()),
                Write::Vote { done, .. } | Write::Truncate { done, .. } | Write::Purge { done, .. } => {
                    // The caller may have given up.
                    let _ = done.send(copy());
                }
                Write::Idle { .. } | Write::Close { .. } => {}
            }
        }
        self.closing
    }
}
