//! The replicated state machine: one SQLite file with the tables of the layer and of this crate, one thread that
//! writes, and connections that read.
//!
//! Invariants:
//! - The effects of entries, the position and the membership change in one transaction.
//! - A proposer gets its reply as soon as its entry is applied. Short queries see it from then on
//!   (`writer_lane.rs`), and reader connections after the SQLite commit. A commit covers the entries of [`GATHER`], and
//!   happens at once if a reader is waiting ([`Shared::flush_applied`]).
//! - `durable` is an index up to which the file would survive a power cut. The log is never purged beyond it.
//! - A snapshot replaces the whole file: the new generation is complete and durable before `state.current` names it.
//!
//! This module does not decide what commands mean ([`crate::Machine`]) or when snapshots are made
//! (`background/maintenance.rs`).

mod applier;
mod digests;
mod files;
mod job;
mod level_cache;
mod member_row;
mod new_timeline;
mod outgoing;
mod query;
mod query_lane;
mod reader_gate;
mod readers;
mod shared;
mod snapshot;
mod snapshot_file;
mod step_limit;
mod tables;
mod writer_lane;

#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use common::encryption::Cipher;
use common::ids::{ClusterId, Digest};
use common::task;
use common::time::Clock;
use futures::{Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder, Snapshot};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use crate::blocking::blocking;
use crate::engine::{self, LogId, SnapshotMeta, StoredMembership, Types};
use crate::figures::Events;
use crate::free_pages::FreePages;
use crate::health::Health;
use crate::machine::Machine;
use crate::schema;
use crate::settings::Settings;
use crate::sqlite::{failure, open_state_writer};
use crate::state::applier::Applier;
pub(crate) use crate::state::files::{Files, remove_if_exists};
use crate::state::job::Job;
pub(crate) use crate::state::member_row::{MemberRow, all_support};
pub(crate) use crate::state::new_timeline::{StagedState, stored_members, stored_voters};
pub(crate) use crate::state::outgoing::{OutgoingSnapshot, Transfers};
use crate::state::query::QueryRunner;
pub(crate) use crate::state::query::{AnyQuery, AnyResult};
pub(crate) use crate::state::readers::{QueryKind, Readers};
pub(crate) use crate::state::shared::{AppliedPosition, Shared};
pub(crate) use crate::state::snapshot::{TemporaryFile, check_space, digest_of};
pub(crate) use crate::state::snapshot_file::SnapshotFile;
pub use crate::state::step_limit::within_steps;
pub(crate) use crate::state::tables::migrate;
pub use crate::state::tables::{former_addresses, is_rebuilt_elsewhere, level_of_tables, set_level_of_tables};
use crate::state::writer_lane::WriterLane;

/// Jobs queued for the applying thread.
const JOBS_WAITING_MAX: usize = 16;
/// Entries in one batch for the applying thread.
const BATCH_ENTRIES_MAX: usize = 2048;
/// How long a transaction stays open for further entries while no reader waits for it.
const GATHER: Duration = Duration::from_millis(100);

type SnapshotOf = Snapshot<engine::Leader, engine::Membership, SnapshotFile>;

/// Bytes of entries in one batch for the applying thread.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// A handle to the state machine of one member; implements openraft's storage trait. Cloning it is cheap.
#[derive(Clone)]
pub(crate) struct StateMachine {
    jobs: mpsc::Sender<Job>,
    pub(crate) shared: Arc<Shared>,
}

impl StateMachine {
    /// Opens the state machine in `settings.directory` and fsyncs it, so that it is durable up to its position.
    pub(crate) fn open<M: Machine>(
        settings: &Settings,
        cipher: &Cipher,
        cluster: ClusterId,
        machine: M,
        create: bool,
    ) -> io::Result<Self> {
        let files = Files::open(&settings.directory, cipher, create)?;
        let writer = open_state_writer(&files.current(), cipher, settings.limits.state_cache_bytes)?;
        let applier = Applier::open(machine, writer, cluster, create)?;
        files.sync_current()?;
        let (applied, members) = applier.position_and_members()?;
        let durable = Arc::new(AtomicU64::new(applied.index().get()));
        let health = Health::default();
        let (jobs, waiting) = mpsc::channel(JOBS_WAITING_MAX);
        let to_ask = jobs.downgrade();
        let runner = QueryRunner::new(settings, health.clone());
        let readers = Readers::new(&files, settings, runner.clone(), move || {
            if let Some(jobs) = to_ask.upgrade() {
                // If the queue is full, a commit follows soon, and that commit also attempts a checkpoint.
                let _ = jobs.try_send(Job::ReadersDrained);
            }
        });
        let shared = Arc::new(Shared {
            files,
            readers,
            writer_lane: WriterLane::new(settings.clock.clone()),
            runner,
            visible: watch::Sender::new(applied.log_id.map(|id| id.index())),
            asked: AtomicBool::new(false),
            opened: watch::Sender::new(0),
            jobs: jobs.downgrade(),
            position: watch::Sender::new(applied),
            wal_bytes: AtomicU64::new(0),
            free_pages: FreePages::default(),
            limits: settings.limits,
            floor: M::FLOOR,
            members: watch::Sender::new(members),
            fingerprints: Mutex::default(),
            divergences: watch::Sender::default(),
            compared: Mutex::default(),
            digest: Mutex::default(),
            digesting: Arc::default(),
            durable,
            health,
            transfers: Transfers::default(),
            events: Events::default(),
        });
        applier.spawn(waiting, Arc::clone(&shared))?;
        task::spawn(run_commit_timer(shared.opened.subscribe(), jobs.downgrade(), settings.clock.clone()));
        Ok(Self { jobs, shared })
    }

    /// Tells the applying thread that the member is idle, so that it can checkpoint and shrink the file.
    pub(crate) fn on_idle(&self) {
        // If the queue is full, the member is not idle.
        let _ = self.jobs.try_send(Job::Idle);
    }

    /// Stops the applying thread after all queued work. Returns when the file is closed.
    pub(crate) async fn close(&self) {
        let _digesting = self.shared.digesting.lock().await;
        let (done, closed) = oneshot::channel();
        if self.jobs.send(Job::Close { done }).await.is_ok() {
            let _ = closed.await;
        }
        self.shared.readers.close();
    }

    /// Pins the current state with a read transaction, for a snapshot; `None` if nothing was applied yet.
    ///
    /// Fsyncs the state after pinning it, because openraft purges the log up to the snapshot. A purge happens after
    /// openraft builds a snapshot, and also after it obtains one at startup.
    async fn pin(&self) -> io::Result<Option<Arc<OutgoingSnapshot>>> {
        self.shared.flush_applied().await?;
        let shared = Arc::clone(&self.shared);
        let pinned = blocking(move || {
            let _held = shared.files.hold();
            snapshot::pin(&shared.files, shared.limits.disk_reserve_bytes)
        });
        let pinned = pinned.await?;
        self.shared.make_durable().await?;
        Ok(pinned.map(|(meta, pinned)| OutgoingSnapshot::new(meta, pinned)))
    }

    /// Copies the current state to an unlinked file. Also returns the file's length and digest.
    pub(crate) async fn export(&self) -> io::Result<(std::fs::File, u64, Digest)> {
        let pinned = self.pin().await?.ok_or_else(|| failure("nothing was applied yet"))?;
        let copy = pinned.copy().await?;
        Ok((std::fs::File::open(copy.file.path())?, copy.length, copy.digest))
    }

    async fn run<T>(&self, make: impl FnOnce(oneshot::Sender<io::Result<T>>) -> Job) -> io::Result<T> {
        let (done, outcome) = oneshot::channel();
        self.jobs.send(make(done)).await.map_err(|_| self.shared.stopped_error())?;
        outcome.await.map_err(|_| self.shared.stopped_error())?
    }
}

/// Commits each transaction once it has been open for [`GATHER`], even if no query waits for it.
async fn run_commit_timer(mut opened: watch::Receiver<u64>, jobs: mpsc::WeakSender<Job>, clock: Clock) {
    while opened.changed().await.is_ok() {
        clock.sleep(GATHER).await;
        let Some(jobs) = jobs.upgrade() else {
            return;
        };
        if jobs.send(Job::FlushApplied).await.is_err() {
            return;
        }
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let applied = self.shared.position.borrow().clone();
        Ok((applied.log_id, applied.membership.as_ref().clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            if let openraft::EntryPayload::Normal(payload) = &entry.payload {
                bytes += payload.0.len();
            }
            let index = entry.index();
            let step = engine::history_step(&entry);
            batch.push((entry, responder));
            if step.is_some() || batch.len() >= BATCH_ENTRIES_MAX || bytes >= BATCH_BYTES_MAX {
                let entries = std::mem::take(&mut batch);
                bytes = 0;
                self.run(|done| Job::Apply { entries, done }).await?;
            }
            if let Some(schema::Step::CompareTables(slice)) = step {
                digests::begin(&self.shared, index, slice).await;
            }
        }
        if batch.is_empty() {
            return Ok(());
        }
        self.run(|done| Job::Apply { entries: batch, done }).await
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        let (meta, snapshot) = (meta.clone(), Box::new(snapshot));
        self.run(|done| Job::Install { meta, snapshot, done }).await
    }

    /// Openraft calls this to send a snapshot to a member. A snapshot that is being sent already is reused.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf>> {
        let transfers = &self.shared.transfers;
        let outgoing = match transfers.in_progress() {
            Some(outgoing) => Some(outgoing),
            None => self.pin().await?.inspect(|pinned| transfers.begin(pinned)),
        };
        Ok(outgoing
            .map(|outgoing| Snapshot { meta: outgoing.meta.clone(), snapshot: SnapshotFile::Outgoing(outgoing) }))
    }
}

/// Here, openraft's "building a snapshot" means fsyncing the state machine. The file itself is the snapshot, and it is
/// copied only when a peer needs it.
impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf> {
        Ok(match self.pin().await? {
            Some(outgoing) => Snapshot { meta: outgoing.meta.clone(), snapshot: SnapshotFile::Outgoing(outgoing) },
            None => Snapshot { meta: SnapshotMeta::default(), snapshot: SnapshotFile::Nothing },
        })
    }
}

/// Converts the metadata of a snapshot to its stored form.
pub(crate) fn meta_to_schema(meta: &SnapshotMeta) -> schema::SnapshotMeta {
    schema::SnapshotMeta {
        format: schema::STATE_FORMAT,
        applied: meta.last_log_id.as_ref().map(engine::log_id_to_schema),
        membership: Some(engine::membership_to_schema(
            meta.last_membership.log_id().as_ref(),
            meta.last_membership.membership(),
        )),
    }
}

/// The inverse of [`meta_to_schema`].
pub(crate) fn meta(stored: &schema::SnapshotMeta) -> io::Result<SnapshotMeta> {
    if stored.format > schema::STATE_FORMAT {
        return Err(schema::invalid(format!(
            "the snapshot has format {}, this build reads up to {}",
            stored.format,
            schema::STATE_FORMAT
        )));
    }
    let membership = stored.membership.as_ref().ok_or_else(|| failure("a snapshot names no members"))?;
    Ok(SnapshotMeta {
        last_log_id: stored.applied.map(engine::log_id),
        last_membership: engine::stored_membership(membership)?,
    })
}
