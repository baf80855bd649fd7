//! The read methods of a [`Group`]. They differ in freshness and in whether they run as short queries or as scans.
//!
//! Invariant: no query sees tables below [`Machine::FLOOR`]. It fails with [`Error::BelowFloor`] instead.

use common::ids::{Epoch, LogEntryId, LogIndex};
use futures::TryFutureExt;
use futures::future::BoxFuture;

use super::Group;
use crate::engine::log_id_to_schema;
use crate::error::Error;
use crate::machine::Machine;
use crate::simulation::{self, Bug};
use crate::state::{AnyQuery, AnyResult, QueryKind};

/// A function that reads the tables, on whichever thread runs it.
pub trait Query<T>: FnOnce(&rusqlite::Connection) -> rusqlite::Result<T> + Send + 'static {}

impl<T, F: FnOnce(&rusqlite::Connection) -> rusqlite::Result<T> + Send + 'static> Query<T> for F {}

/// The commands that a query is guaranteed to see.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Freshness {
    /// Every command that any member has acknowledged.
    Linearizable,
    /// Every command that this member has applied.
    Applied,
    /// Every command that an earlier query saw, or that was applied more than a few milliseconds ago.
    Lagging,
}

impl<M: Machine> Group<M> {
    /// Checks that this member's tables have reached [`Machine::FLOOR`].
    ///
    /// # Errors
    /// [`Error::BelowFloor`].
    pub fn check_floor(&self) -> Result<(), Error> {
        self.inner.state.shared.check_floor()
    }

    /// Runs `query` as a linearizable read, on any member. The query sees every command that any member acknowledged
    /// before this call. It costs one round of heartbeats, which all waiting reads share.
    ///
    /// The query may run on the thread that applies commands. It must read a bounded number of rows, and must not
    /// block or write.
    ///
    /// # Errors
    /// [`Error::Retry`] if there is no quorum or no leader, [`Error::Busy`], [`Error::Query`].
    pub fn read<T: Send + 'static>(&self, query: impl Query<T>) -> BoxFuture<'_, Result<T, Error>> {
        self.query(Freshness::Linearizable, QueryKind::Rows, query)
    }

    /// Like [`Group::read`], but for a query that reads many rows. Scans have their own concurrency limit, so that they
    /// do not delay short queries.
    pub fn scan<T: Send + 'static>(&self, query: impl Query<T>) -> BoxFuture<'_, Result<T, Error>> {
        self.query(Freshness::Linearizable, QueryKind::Scan, query)
    }

    /// Like [`Group::read_local`], but for a query that reads many rows.
    pub fn scan_local<T: Send + 'static>(&self, query: impl Query<T>) -> BoxFuture<'_, Result<T, Error>> {
        self.query(Freshness::Applied, QueryKind::Scan, query)
    }

    /// Returns once this member has applied every command that any member acknowledged before this call. One barrier
    /// followed by several [`Group::read_local`] calls is as fresh as using [`Group::read`] each time, and cheaper.
    pub async fn barrier(&self) -> Result<(), Error> {
        self.inner.proposer.member_view.health.check()?;
        let index = self.inner.reads.index().await?;
        let mut position = self.inner.state.shared.position.subscribe();
        let applied =
            position.wait_for(|applied| applied.index().get() >= index || simulation::has_bug(Bug::EarlyRead));
        let limit = self.inner.settings.timings.read_timeout + self.delay_allowance();
        match self.inner.settings.clock.timeout(limit, applied).await {
            Some(Ok(_)) => {}
            Some(Err(_)) => return Err(self.inner.state.shared.health.stopped_error()),
            None => return Err(Error::retry("this member lags behind")),
        }
        self.check_floor()
    }

    /// Runs `query` on the state that this member has applied, without asking the leader. The result includes every
    /// command that this member has acknowledged. It may lack commands acknowledged by others. After a restart, a query
    /// may see an older state than earlier queries saw.
    ///
    /// # Errors
    /// [`Error::Busy`], [`Error::Query`].
    pub fn read_local<T: Send + 'static>(&self, query: impl Query<T>) -> BoxFuture<'_, Result<T, Error>> {
        self.query(Freshness::Applied, QueryKind::Rows, query)
    }

    /// Runs `query` on tables that may lack the entries applied in the last few milliseconds. Use it only if the caller
    /// checks the result again before acting on it. The query sees everything that an earlier query saw, and seldom
    /// waits for the applying thread.
    pub fn read_lagging<T: Send + 'static>(&self, query: impl Query<T>) -> BoxFuture<'_, Result<T, Error>> {
        self.query(Freshness::Lagging, QueryKind::Rows, query)
    }

    /// The latest epoch that this member has applied. After a linearizable read, it is the epoch of [`Group::now`].
    pub fn applied_epoch(&self) -> Epoch {
        let leadership = self.inner.state.shared.position.borrow().leadership;
        Epoch::new(leadership.map_or(0, |leadership| leadership.epoch))
    }

    /// The last entry that this member has, whether or not it is committed.
    pub fn last_entry(&self) -> Option<LogEntryId> {
        // After a snapshot was installed, the log may still end before the snapshot's position.
        let last = self.inner.log.last().max(self.inner.state.shared.position.borrow().log_id)?;
        let last = log_id_to_schema(&last);
        Some(LogEntryId { term: last.term, index: LogIndex::new(last.index) })
    }

    fn query<T: Send + 'static>(
        &self,
        freshness: Freshness,
        kind: QueryKind,
        query: impl Query<T>,
    ) -> BoxFuture<'_, Result<T, Error>> {
        let query: AnyQuery = Box::new(|tables| Ok(Box::new(query(tables)?)));
        let typed = |result: AnyResult| *result.downcast().expect("the query has returned this type");
        Box::pin(self.run_query(freshness, kind, query).map_ok(typed))
    }

    /// Boxed and not generic over the query, so that it is compiled once, and not for each caller
    /// (`docs/contributing.md#build-time`).
    fn run_query(
        &self,
        freshness: Freshness,
        kind: QueryKind,
        query: AnyQuery,
    ) -> BoxFuture<'_, Result<AnyResult, Error>> {
        Box::pin(async move {
            match freshness {
                Freshness::Linearizable => self.barrier().await?,
                Freshness::Applied | Freshness::Lagging => self.check_floor()?,
            }
            match freshness {
                Freshness::Linearizable | Freshness::Applied => self.inner.state.shared.query(kind, query).await,
                Freshness::Lagging => self.inner.state.shared.query_lagging(kind, query).await,
            }
        })
    }
}
