//! Admits short queries to the applying thread, which runs them inside its open transaction.
//!
//! A reader connection sees an entry only after the SQLite commit. A client that alternates writes and reads would
//! force one commit per write, and each commit also empties the readers' page caches. The open transaction holds only
//! entries that Raft has committed, and queries run between entries, so its content is safe to show (P2).
//!
//! Queries here delay entries. The lane therefore takes few at a time, and closes for a while after a slow one. A query
//! that is not admitted waits for a commit and runs on a reader connection.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use common::time::{Clock, Instant};
use parking_lot::Mutex;
use rusqlite::Connection;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Queries that are queued or running.
const QUERIES_MAX: usize = 8;
/// A query that takes longer closes the lane.
const SLOW_QUERY: Duration = Duration::from_millis(5);
/// The lane closes for this multiple of a slow query's duration, so slow queries take under 5 % of the thread's time.
const CLOSED_FACTOR: u32 = 20;
/// How long a lagging query may miss an applied entry.
const LAG_MAX: Duration = Duration::from_millis(20);

pub(super) struct WriterLane {
    clock: Clock,
    slots: Arc<Semaphore>,
    closed_until: Mutex<Instant>,
    /// Until this time, lagging queries may ignore the open transaction.
    may_lag_until: Mutex<Instant>,
}

impl WriterLane {
    pub(super) fn new(clock: Clock) -> Self {
        let slots = Arc::new(Semaphore::new(QUERIES_MAX));
        Self { clock, slots, closed_until: Mutex::default(), may_lag_until: Mutex::default() }
    }

    pub(super) fn try_admit(&self) -> Option<OwnedSemaphorePermit> {
        if self.clock.now() < *self.closed_until.lock() {
            return None;
        }
        Arc::clone(&self.slots).try_acquire_owned().ok()
    }

    pub(super) fn record_new_transaction(&self) {
        *self.may_lag_until.lock() = self.clock.now() + LAG_MAX;
    }

    /// Makes all further queries see the open transaction.
    pub(super) fn end_lag(&self) {
        *self.may_lag_until.lock() = Instant::default();
    }

    /// Whether the open transaction is recent, and no query has seen it.
    pub(super) fn may_lag(&self) -> bool {
        self.clock.now() < *self.may_lag_until.lock()
    }

    /// Runs `query`, which uses the writer's `connection`. Returns `None` if it panics.
    ///
    /// # Errors
    /// The query changed rows, or SQLite rolled the transaction back, as it may after an I/O error. The member must
    /// then fail. `PRAGMA query_only` cannot prevent the former, because setting it discards all prepared statements.
    pub(super) fn run<T>(&self, connection: &Connection, query: impl FnOnce() -> T) -> io::Result<Option<T>> {
        self.end_lag();
        let write_state = || (connection.total_changes(), connection.is_autocommit());
        let before = write_state();
        let begun = self.clock.now();
        let outcome = catch_unwind(AssertUnwindSafe(query));
        let took = self.clock.now().since(begun);
        if took > SLOW_QUERY {
            *self.closed_until.lock() = begun + took + took.saturating_mul(CLOSED_FACTOR);
        }
        if write_state() != before {
            return Err(io::Error::other("a query changed or ended the open transaction"));
        }
        Ok(outcome.ok())
    }
}

#[cfg(test)]
mod tests;
