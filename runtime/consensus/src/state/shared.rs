//! The state that the applying thread shares with queries, snapshots and watchers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use common::ids::LogIndex;
use common::time::ClusterTime;
use parking_lot::Mutex;
use proto::backup::v1::{Divergence, HistoryMark};
use tokio::sync::{mpsc, watch};

use crate::blocking::blocking;
use crate::engine::{LogId, StoredMembership};
use crate::error::Error;
use crate::figures::Events;
use crate::free_pages::FreePages;
use crate::health::Health;
use crate::history::digest::SliceDigest;
use crate::history::fingerprints::{Fingerprints, Link, Verdict};
use crate::machine::FeatureLevel;
use crate::schema::{CompareTables, Leadership, Position};
use crate::settings::Limits;
use crate::state::files::Files;
use crate::state::job::Job;
use crate::state::member_row::MemberRow;
use crate::state::outgoing::Transfers;
use crate::state::query::{AnyQuery, Outcome, QueryRunner};
use crate::state::readers::{QueryKind, Readers};
use crate::state::writer_lane::WriterLane;

pub(crate) struct Shared {
    pub(crate) files: Files,
    pub(crate) readers: Readers,
    pub(super) writer_lane: WriterLane,
    pub(super) runner: QueryRunner,
    /// The position of the last applied entry, even if SQLite has not committed it yet.
    pub(crate) position: watch::Sender<AppliedPosition>,
    /// The index up to which SQLite has committed, and up to which readers see entries; `None` before the first entry.
    pub(super) visible: watch::Sender<Option<u64>>,
    /// Whether a commit has been requested but has not begun yet.
    pub(super) asked: AtomicBool,
    /// Number of transactions begun.
    pub(super) opened: watch::Sender<u64>,
    /// Weak, so that the thread ends when the last handle is dropped.
    pub(super) jobs: mpsc::WeakSender<Job>,
    /// The length of the WAL after the last commit.
    pub(crate) wal_bytes: AtomicU64,
    pub(crate) free_pages: FreePages,
    pub(crate) limits: Limits,
    /// See [`crate::Machine::FLOOR`].
    pub(crate) floor: FeatureLevel,
    /// The committed members, by id.
    pub(crate) members: watch::Sender<Arc<[MemberRow]>>,
    /// Guards the history of the applied entries. It is never behind `position`.
    pub(crate) fingerprints: Mutex<Fingerprints>,
    pub(crate) divergences: watch::Sender<Vec<Divergence>>,
    /// Guards the slice of the latest comparison.
    pub(crate) compared: Mutex<CompareTables>,
    /// Guards the latest digest, and the log index of its entry.
    pub(super) digest: Mutex<Option<(u64, SliceDigest)>>,
    /// Held while a digest has the database open.
    pub(super) digesting: Arc<tokio::sync::Mutex<()>>,
    pub(crate) durable: Arc<AtomicU64>,
    pub(crate) health: Health,
    pub(crate) transfers: Transfers,
    pub(crate) events: Events,
}

/// The position of the state machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct AppliedPosition {
    pub(crate) log_id: Option<LogId>,
    pub(crate) time: ClusterTime,
    pub(crate) leadership: Option<Leadership>,
    pub(crate) level: FeatureLevel,
    pub(crate) membership: Arc<StoredMembership>,
    /// The log index and time of the last change. Only `Tick` entries have been applied since.
    pub(crate) changed: (LogIndex, ClusterTime),
}

impl AppliedPosition {
    pub(crate) fn index(&self) -> LogIndex {
        LogIndex::new(self.log_id.map_or(0, |id| id.index()))
    }
}

impl Shared {
    /// Fails while the tables are below the floor. Levels never fall, so every later query sees the floor.
    pub(crate) fn check_floor(&self) -> Result<(), Error> {
        let level = self.position.borrow().level;
        if level < self.floor { Err(Error::BelowFloor { level, floor: self.floor }) } else { Ok(()) }
    }

    pub(crate) async fn wait_for_floor(&self) {
        // Never an error: `self` has the sender.
        let _ = self.position.subscribe().wait_for(|position| position.level >= self.floor).await;
    }

    pub(crate) fn mark(&self) -> Option<HistoryMark> {
        self.fingerprints.lock().mark()
    }

    pub(crate) fn check_mark(&self, mark: &HistoryMark) -> Verdict {
        self.fingerprints.lock().check(mark)
    }

    pub(crate) fn digest_at(&self, index: u64) -> Option<SliceDigest> {
        self.digest.lock().clone().filter(|(at, _)| *at == index).map(|(_, digest)| digest)
    }

    pub(super) fn extend_history(&self, links: &[Link]) {
        let mut fingerprints = self.fingerprints.lock();
        links.iter().for_each(|link| fingerprints.push(*link));
    }

    pub(super) fn publish_history(&self, position: &Position) {
        let history = position.history.clone().unwrap_or_default();
        *self.compared.lock() = history.compared.unwrap_or_default();
        if *self.divergences.borrow() != history.divergences {
            self.divergences.send_replace(history.divergences);
        }
    }

    /// Runs `query` on tables that have everything that was applied before this call.
    pub(crate) async fn query(&self, kind: QueryKind, query: AnyQuery) -> Outcome {
        let applied = self.position.borrow().log_id.map(|id| id.index());
        let is_visible = *self.visible.borrow() >= applied;
        if !is_visible {
            if kind == QueryKind::Rows
                && let Some(slot) = self.writer_lane.try_admit()
                && let Some(room) = self.jobs.upgrade().and_then(|jobs| jobs.try_reserve_owned().ok())
            {
                return self.runner.submit(query, |query| drop(room.send(Job::Query { query, slot }))).await;
            }
            self.flush_applied().await.map_err(|_| self.health.stopped_error())?;
        }
        self.health.check()?;
        self.readers.run(kind, query).await
    }

    /// Like [`Shared::query`], but the tables may lack recent entries that no query has seen.
    pub(crate) async fn query_lagging(&self, kind: QueryKind, query: AnyQuery) -> Outcome {
        if !self.writer_lane.may_lag() {
            return self.query(kind, query).await;
        }
        self.health.check()?;
        self.readers.run(kind, query).await
    }

    /// Waits until readers see everything that was applied before this call. Returns the last visible index.
    pub(crate) async fn flush_applied(&self) -> io::Result<Option<u64>> {
        let wanted = self.position.borrow().log_id.map(|id| id.index());
        let mut visible = self.visible.subscribe();
        let shown = *visible.borrow_and_update();
        if shown >= wanted {
            return Ok(shown);
        }
        // Room is reserved first, so that a caller that gives up cannot leave `asked` set without a request. If there
        // is no queue, the member is stopping, which is checked below.
        if !self.asked.load(Ordering::SeqCst)
            && let Some(jobs) = self.jobs.upgrade()
            && let Ok(room) = jobs.reserve().await
            && !self.asked.swap(true, Ordering::SeqCst)
        {
            room.send(Job::FlushApplied);
        }
        let shown = tokio::select! {
            shown = visible.wait_for(|shown| *shown >= wanted) => shown.map(|shown| *shown).ok(),
            () = self.health.failed() => None,
        };
        shown.ok_or_else(|| self.stopped_error())
    }

    pub(super) fn stopped_error(&self) -> io::Error {
        let reason = self.health.reason();
        io::Error::other(reason.unwrap_or_else(|| "the state machine is closed".to_owned()))
    }

    /// Returns when everything that was applied before this call is durable.
    pub(crate) async fn make_durable(self: &Arc<Self>) -> io::Result<()> {
        let shared = Arc::clone(self);
        let shown = self.flush_applied().await?.unwrap_or_default();
        let synced = blocking(move || {
            // A commit that precedes the fsync is in the file or in its WAL, and the fsync covers both.
            common::fail::point("raft.durable:before");
            shared.files.sync_current()?;
            shared.durable.fetch_max(shown, Ordering::SeqCst);
            common::fail::point("raft.durable:after");
            Ok(())
        });
        let outcome = synced.await;
        if let Err(error) = &outcome {
            self.health.fail(format!("the state machine cannot be synced: {error}"));
        }
        outcome
    }
}
