//! One query on its way from the caller to a connection, with the time limits for waiting and for running.

use std::any::Any;
use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::time::{Clock, Instant};
use rusqlite::Connection;
use tokio::sync::oneshot;

use crate::error::Error;
use crate::health::Health;
use crate::settings::Settings;
use crate::sqlite::{failure, is_damage};
use crate::state::level_cache::LevelCache;
use crate::state::step_limit::{self, STEPS_PER_CHECK};

pub(crate) type AnyResult = Box<dyn Any + Send>;
pub(crate) type AnyQuery = Box<dyn FnOnce(&Connection) -> rusqlite::Result<AnyResult> + Send>;
pub(super) type Outcome = Result<AnyResult, Error>;

pub(crate) struct QueuedQuery {
    query: AnyQuery,
    reply: oneshot::Sender<Outcome>,
    /// Set by whichever happens first: the query starts, or its caller times out.
    decided: Arc<AtomicBool>,
}

impl QueuedQuery {
    /// Passes the query to `run` and replies, unless the caller has given up. `run` returns `None` after a panic.
    pub(super) fn answer(self, run: impl FnOnce(AnyQuery) -> Option<Outcome>) {
        if self.reply.is_closed() || self.decided.swap(true, Ordering::SeqCst) {
            return;
        }
        if let Some(outcome) = run(self.query) {
            let _ = self.reply.send(outcome);
        }
    }
}

/// Enforces the time limits of queries, and fails the member if one finds damage.
#[derive(Clone)]
pub(super) struct QueryRunner {
    clock: Clock,
    health: Health,
    queue_timeout: Duration,
    run_timeout: Duration,
}

impl QueryRunner {
    pub(super) fn new(settings: &Settings, health: Health) -> Self {
        Self {
            clock: settings.clock.clone(),
            health,
            queue_timeout: settings.timings.read_timeout,
            run_timeout: settings.timings.query_timeout,
        }
    }

    /// Passes `query` to `enqueue` and waits for its outcome.
    ///
    /// # Errors
    /// [`Error::Busy`] if it stays queued for too long, [`Error::Closed`] if the queue drops it, [`Error::Query`].
    pub(super) async fn submit(&self, query: AnyQuery, enqueue: impl FnOnce(QueuedQuery)) -> Outcome {
        let (reply, mut answer) = oneshot::channel();
        let decided = Arc::new(AtomicBool::new(false));
        enqueue(QueuedQuery { query, reply, decided: Arc::clone(&decided) });
        let answer = match self.clock.timeout(self.queue_timeout, &mut answer).await {
            Some(answer) => answer,
            None if !decided.swap(true, Ordering::SeqCst) => return Err(Error::Busy),
            None => answer.await,
        };
        answer.unwrap_or_else(|_| match decided.load(Ordering::SeqCst) {
            true => Err(Error::Query { reason: "the query panicked".to_owned() }),
            false => Err(Error::Closed),
        })
    }

    /// Runs `query` on one snapshot of the tables: in the connection's open transaction, or else in a new one. The
    /// connection must come from [`with_time_limits`].
    pub(super) fn run(&self, connection: &Connection, query: AnyQuery) -> Outcome {
        let run = || {
            let _snapshot = connection.is_autocommit().then(|| connection.unchecked_transaction()).transpose()?;
            let _limit = TimeLimit::set(&self.clock, self.run_timeout);
            let _level = LevelCache::enable(connection);
            query(connection)
        };
        run().map_err(|error| {
            if is_damage(&error) {
                self.health.fail(format!("the state machine cannot be read: {error}"));
            }
            Error::Query { reason: error.to_string() }
        })
    }
}

thread_local! {
    /// The deadline of the query that this thread runs. It is not part of the connection's progress handler, because
    /// rusqlite cannot replace that during a transaction.
    static DEADLINE: RefCell<Option<(Clock, Instant)>> = const { RefCell::new(None) };
}

/// Makes `connection` interrupt queries that exceed their time limit or step limit. Other statements have no limit.
pub(super) fn with_time_limits(mut connection: Connection) -> io::Result<Connection> {
    let is_late = || DEADLINE.with_borrow(|deadline| deadline.as_ref().is_some_and(|(clock, at)| clock.now() > *at));
    connection.progress_handler(STEPS_PER_CHECK, Some(move || step_limit::charge() || is_late())).map_err(failure)?;
    Ok(connection)
}

/// Sets this thread's deadline. A guard, so that no deadline remains after a panic.
struct TimeLimit;

impl TimeLimit {
    fn set(clock: &Clock, limit: Duration) -> Self {
        DEADLINE.set(Some((clock.clone(), clock.now() + limit)));
        Self
    }
}

impl Drop for TimeLimit {
    fn drop(&mut self) {
        DEADLINE.set(None);
    }
}
