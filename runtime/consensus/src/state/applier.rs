//! The only thread that writes the state machine. It applies many entries in one transaction.
//!
//! A proposer gets its reply when its entry is applied, before SQLite commits. That is safe: the entry is in the logs
//! of a majority, and if a crash loses the transaction, the entry is replayed from there. Queries run inside the
//! transaction or wait for its commit ([`Shared::query`]), so that they see everything that was acknowledged. Any error
//! fails the member, because otherwise its state would diverge from that of the other members.
//!
//! Rejected alternatives: `synchronous=OFF` risks a corrupt database. In-memory state would have to fit in RAM.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use common::encryption::Cipher;
use common::ids::{ClusterId, Epoch, LogIndex, NodeId};
use common::time::ClusterTime;
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use rusqlite::{Connection, Transaction};
use tokio::sync::mpsc;

use crate::blocking::spawn_thread;
use crate::engine::{self, ApplyResult, Entry, JoinRefusal, Outcome, Payload, SnapshotMeta, StoredMembership};
use crate::error::Error;
use crate::history::fingerprints::Link;
use crate::history::{self, records};
use crate::log::entry_bytes;
use crate::machine::{CommandContext, FeatureLevel, Machine};
use crate::schema::{self, Kind, Leadership, Membership, Position, STATE_FORMAT, Step};
use crate::simulation::{self, Bug};
use crate::sqlite::{self, failure, with_suffix};
use crate::state::job::{Done, Entries, Job};
use crate::state::level_cache::LevelCache;
use crate::state::member_row::{MemberRow, all_support};
use crate::state::query::{QueuedQuery, with_time_limits};
use crate::state::shared::{AppliedPosition, Shared};
use crate::state::snapshot_file::SnapshotFile;
use crate::state::tables;

pub(crate) struct Applier<M> {
    machine: M,
    connection: Connection,
    cluster: ClusterId,
    position: Position,
    membership: Membership,
    /// Whether the WAL has grown since the last checkpoint.
    needs_checkpoint: bool,
}

/// A transaction is committed once it has this many entries. One large batch may exceed this limit.
const TRANSACTION_ENTRIES_MAX: usize = 2048;
/// The same limit in bytes of entries. It keeps the changed pages within the page cache.
const TRANSACTION_BYTES_MAX: usize = 4 << 20;

/// The changes that a batch made to this crate's tables.
#[derive(Default)]
struct Changes {
    membership: bool,
    members: bool,
    history: bool,
    /// Number of entries that change none of the layer's tables, and leave the group idle.
    ticks: usize,
    /// The fingerprints of the entries.
    links: Vec<Link>,
}

impl<M: Machine> Applier<M> {
    pub(crate) fn open(machine: M, writer: Connection, cluster: ClusterId, create: bool) -> io::Result<Self> {
        let mut connection = with_time_limits(writer)?;
        let tx = connection.transaction().map_err(failure)?;
        tx.execute_batch(schema::STATE_TABLES).map_err(failure)?;
        let (position, membership) = match tables::load(&tx)? {
            Some(found) => found,
            None if create => {
                let position = Position {
                    format: STATE_FORMAT,
                    cluster: cluster.bytes().to_vec().into(),
                    level: FeatureLevel::FIRST.get(),
                    ..Position::default()
                };
                tables::create(&tx, &position).map_err(failure)?;
                machine.create(&tx).map_err(failure)?;
                (position, Membership::default())
            }
            None => return Err(schema::invalid("the state machine is empty")),
        };
        if position.cluster.as_ref() != cluster.bytes() {
            return Err(schema::invalid("the state machine belongs to another group"));
        }
        check_level(&machine, position.level)?;
        machine.check(&tx).map_err(failure)?;
        tx.commit().map_err(failure)?;
        Ok(Self { machine, connection, cluster, position, membership, needs_checkpoint: true })
    }

    pub(crate) fn position_and_members(&self) -> io::Result<(AppliedPosition, Arc<[MemberRow]>)> {
        let applied = applied_position(&self.position, Arc::new(engine::stored_membership(&self.membership)?));
        Ok((applied, tables::members(&self.connection)?))
    }

    fn load_history(&self, shared: &Shared) -> io::Result<()> {
        *shared.fingerprints.lock() = history::tables::load(&self.connection, &self.position).map_err(failure)?;
        shared.publish_history(&self.position);
        Ok(())
    }

    pub(crate) fn spawn(self, jobs: mpsc::Receiver<Job>, shared: Arc<Shared>) -> io::Result<()> {
        self.load_history(&shared)?;
        spawn_thread("raft-apply", async move || self.run(jobs, &shared).await)
    }

    async fn run(mut self, mut jobs: mpsc::Receiver<Job>, shared: &Shared) {
        let mut next = None;
        while let Some(job) = if next.is_some() { next.take() } else { Job::receive(&mut jobs).await } {
            match job {
                Job::Apply { entries, done } => next = self.transaction(entries, done, &mut jobs, shared).await,
                Job::Install { meta, snapshot, done } => {
                    let outcome = self.install(&meta, *snapshot, shared);
                    finish(outcome, "replaced by a snapshot", done, shared);
                }
                Job::Query { query, slot: _slot } => answer_query(&self.connection, query, shared),
                // No transaction is open here: any open transaction was committed when this job arrived.
                Job::FlushApplied => shared.asked.store(false, Ordering::SeqCst),
                Job::Idle if shared.health.reason().is_none() => {
                    if let Err(error) = self.checkpoint_and_shrink(shared) {
                        shared.health.fail(format!("the state machine could not be shrunk: {error}"));
                    }
                }
                Job::ReadersDrained if shared.readers.gate.is_held() && shared.health.reason().is_none() => {
                    self.empty_wal(shared);
                }
                Job::Idle | Job::ReadersDrained => {}
                Job::Close { done } => {
                    drop(self.connection);
                    let _ = done.send(());
                    return;
                }
            }
        }
    }

    /// Applies `entries` and all further batches in one transaction, and answers queries in it, until another kind of
    /// job arrives or the transaction is full. Returns the job that ended the transaction, if any.
    async fn transaction(
        &mut self,
        entries: Entries,
        done: Done,
        jobs: &mut mpsc::Receiver<Job>,
        shared: &Shared,
    ) -> Option<Job> {
        self.needs_checkpoint = true;
        let tx = match begin(&mut self.connection, shared) {
            Ok(tx) => tx,
            Err(error) => {
                finish(Err(error), "applied", done, shared);
                return None;
            }
        };
        let mut batch = Batch::new(&mut self.machine, &tx, &mut self.position, &mut self.membership);
        let mut next = Some(Job::Apply { entries, done });
        shared.opened.send_modify(|count| *count += 1);
        shared.writer_lane.record_new_transaction();
        loop {
            match next {
                Some(Job::Apply { entries, done }) => finish(batch.apply(entries, shared), "applied", done, shared),
                Some(Job::Query { query, slot: _slot }) => answer_query(&tx, query, shared),
                _ => break,
            }
            if shared.health.reason().is_some() {
                return None;
            }
            if batch.is_complete() {
                next = None;
                break;
            }
            next = Job::receive(jobs).await;
        }
        // Clear the flag now, so that a request made during this commit triggers another commit.
        shared.asked.store(false, Ordering::SeqCst);
        let membership = batch.membership_changed;
        let shown = self.position.applied.map(|applied| applied.index);
        let committed = commit(tx, &self.position, membership.then_some(&self.membership));
        match committed {
            Ok(()) => {
                shared.visible.send_replace(shown);
            }
            Err(error) => shared.health.fail(format!("the state machine could not be committed: {error}")),
        }
        self.enforce_wal_limit(shared);
        next
    }

    /// Keeps the WAL below its size limit. SQLite can reset the WAL only while no reader is active, so when the WAL
    /// exceeds the limit, new queries wait until the running ones have ended. This thread does not wait for the
    /// queries.
    fn enforce_wal_limit(&mut self, shared: &Shared) {
        let path = with_suffix(&shared.files.current(), "-wal");
        let bytes = std::fs::metadata(path).map_or(0, |metadata| metadata.len());
        shared.wal_bytes.store(bytes, Ordering::Relaxed);
        let large = bytes > shared.limits.wal_bytes_max;
        if large && shared.readers.gate.hold() {
            self.empty_wal(shared);
        } else if !large {
            shared.readers.gate.release();
        }
    }

    /// Empties the WAL and shrinks the database. If a reader blocks the checkpoint, this function only counts the free
    /// pages.
    fn checkpoint_and_shrink(&mut self, shared: &Shared) -> io::Result<()> {
        if self.needs_checkpoint {
            self.empty_wal(shared);
        }
        if shared.free_pages.measure(&self.connection)? && !self.needs_checkpoint {
            shared.free_pages.shrink(&self.connection)?;
            self.needs_checkpoint = true;
            self.empty_wal(shared);
        }
        Ok(())
    }

    fn empty_wal(&mut self, shared: &Shared) {
        let checkpoint = || {
            let complete = sqlite::checkpoint(&self.connection)?;
            if complete {
                shared.wal_bytes.store(0, Ordering::Relaxed);
            }
            io::Result::Ok(complete)
        };
        match shared.readers.gate.run_checkpoint(checkpoint) {
            Ok(true) => self.needs_checkpoint = false,
            // The checkpoint is retried when the last query ends, after the next commit, or when the member is idle.
            Ok(false) => {}
            Err(error) => shared.health.fail(format!("the state machine could not be checkpointed: {error}")),
        }
    }

    fn install(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile, shared: &Shared) -> io::Result<()> {
        let received = snapshot.into_file(shared.files.directory())?;
        check_snapshot(received.path(), shared.files.cipher(), self.cluster, meta)?;
        let (generation, path) = shared.files.stage_next(received.path())?;
        let writer = sqlite::open_state_writer(&path, shared.files.cipher(), shared.limits.state_cache_bytes)?;
        let mut connection = with_time_limits(writer)?;
        let tx = connection.transaction().map_err(failure)?;
        let (position, membership) =
            tables::load(&tx)?.ok_or_else(|| schema::invalid("the snapshot holds no position"))?;
        check_level(&self.machine, position.level)?;
        self.machine.check(&tx).map_err(failure)?;
        tx.commit().map_err(failure)?;
        sqlite::checkpoint(&connection)?;
        // Keeps other threads from opening or syncing the old file until it is removed.
        let _held = shared.files.hold();
        shared.files.switch(generation)?;
        self.connection = connection;
        self.position = position;
        self.membership = membership;
        let (applied, members) = self.position_and_members()?;
        self.load_history(shared)?;
        shared.readers.move_to(path);
        shared.readers.gate.release();
        shared.visible.send_replace(applied.log_id.map(|id| id.index()));
        shared.durable.store(applied.index().get(), Ordering::SeqCst);
        shared.members.send_replace(members);
        shared.events.snapshots_installed.add(1);
        tracing::info!(applied = applied.index().get(), "a snapshot was installed");
        shared.position.send_replace(applied);
        // Cancel outgoing snapshots of the old state. Their files are removed below, and this member no longer has the
        // log entries that a receiver would need next.
        shared.transfers.abandon();
        shared.files.remove_leftovers()
    }
}

/// The published form of `position`. Its last entry counts as a change.
fn applied_position(position: &Position, membership: Arc<StoredMembership>) -> AppliedPosition {
    let time = ClusterTime::from_millis(position.cluster_time);
    AppliedPosition {
        log_id: position.applied.map(engine::log_id),
        time,
        leadership: position.leadership,
        level: FeatureLevel::new(position.level),
        membership,
        changed: (LogIndex::new(position.applied.map_or(0, |applied| applied.index)), time),
    }
}

fn begin<'a>(connection: &'a mut Connection, shared: &Shared) -> io::Result<Transaction<'a>> {
    match shared.health.reason() {
        Some(reason) => Err(io::Error::other(reason)),
        None => connection.transaction().map_err(failure),
    }
}

fn commit(tx: Transaction<'_>, position: &Position, membership: Option<&Membership>) -> io::Result<()> {
    tables::save_position(&tx, position).map_err(failure)?;
    if let Some(membership) = membership {
        tables::save_membership(&tx, membership).map_err(failure)?;
    }
    common::fail::point("raft.apply:before");
    tx.commit().map_err(failure)?;
    common::fail::point("raft.apply:after");
    Ok(())
}

fn answer_query(connection: &Connection, query: QueuedQuery, shared: &Shared) {
    query.answer(|query| {
        // A failed member may have rolled back entries that it has acknowledged.
        let run = || shared.health.check().and_then(|()| shared.runner.run(connection, query));
        shared.writer_lane.run(connection, run).unwrap_or_else(|error| {
            shared.health.fail(&error);
            Some(Err(Error::fatal(error)))
        })
    });
}

fn finish(outcome: io::Result<()>, verb: &str, done: Done, shared: &Shared) {
    if let Err(error) = &outcome {
        shared.health.fail(format!("the state machine could not be {verb}: {error}"));
    }
    // Raft may have stopped in the meantime.
    let _ = done.send(outcome);
}

/// Fails if this build does not know the feature level `level`.
pub(super) fn check_level<M: Machine>(machine: &M, level: u32) -> io::Result<()> {
    let known = machine.level().get();
    if level <= known {
        return Ok(());
    }
    Err(schema::invalid(format!(
        "the group is at feature level {level}, but this build supports only up to {known}: upgrade this member"
    )))
}

/// Checks that the file at `path` is a state machine of `cluster` at the position that `meta` names.
fn check_snapshot(path: &Path, cipher: &Cipher, cluster: ClusterId, meta: &SnapshotMeta) -> io::Result<()> {
    let connection = sqlite::open_reader(path, cipher)?;
    let (position, _) = tables::load(&connection)?.ok_or_else(|| schema::invalid("the snapshot holds no position"))?;
    if position.cluster.as_ref() != cluster.bytes() {
        return Err(schema::invalid("the snapshot belongs to another group"));
    }
    if position.applied.map(engine::log_id) != meta.last_log_id {
        return Err(schema::invalid("the snapshot's position does not match its metadata"));
    }
    Ok(())
}

/// Applies `entries` to the tables of a stopped member.
pub(super) fn apply_offline<M: Machine>(
    machine: &mut M,
    tx: &Transaction<'_>,
    position: &mut Position,
    membership: &mut Membership,
    entries: Vec<Entry>,
) -> io::Result<()> {
    let mut batch = Batch::new(machine, tx, position, membership);
    entries.into_iter().try_for_each(|entry| batch.apply_entry(entry, false).map(drop))
}

/// An open transaction.
struct Batch<'a, M> {
    machine: &'a mut M,
    tx: &'a Transaction<'a>,
    position: &'a mut Position,
    membership: &'a mut Membership,
    /// The changes of the current batch of entries.
    changes: Changes,
    /// Whether any entry of this transaction changed the membership.
    membership_changed: bool,
    /// Number of entries in this transaction.
    entries: usize,
    /// Their total size.
    bytes: usize,
}

impl<'a, M: Machine> Batch<'a, M> {
    fn new(
        machine: &'a mut M,
        tx: &'a Transaction<'a>,
        position: &'a mut Position,
        membership: &'a mut Membership,
    ) -> Self {
        let changes = Changes::default();
        Self { machine, tx, position, membership, changes, membership_changed: false, entries: 0, bytes: 0 }
    }

    /// Whether to commit now. Changes of the members are not deferred, because a restart finds its peers through them.
    fn is_complete(&self) -> bool {
        let is_full = self.entries >= TRANSACTION_ENTRIES_MAX || self.bytes >= TRANSACTION_BYTES_MAX;
        is_full || self.changes.members || self.changes.membership
    }

    /// Applies entries, publishes the new position, and sends the replies to the proposers.
    fn apply(&mut self, entries: Entries, shared: &Shared) -> io::Result<()> {
        if let Some(reason) = shared.health.reason() {
            return Err(io::Error::other(reason));
        }
        let count = entries.len();
        self.entries += count;
        self.changes = Changes::default();
        let mut answers = Vec::new();
        let skipped = usize::from(simulation::has_bug(Bug::SkippedEntry) && count > 4);
        for (entry, responder) in entries.into_iter().skip(skipped) {
            self.bytes += entry_bytes(&entry);
            let answer = self.apply_entry(entry, responder.is_some())?;
            shared.events.entries_applied.add(1);
            if let Some(responder) = responder {
                answers.push((responder, answer));
            }
        }
        shared.extend_history(&self.changes.links);
        if self.changes.history || self.changes.members {
            shared.publish_history(self.position);
        }
        if self.changes.members {
            shared.members.send_replace(tables::members(self.tx)?);
        }
        let membership = match self.changes.membership {
            true => Arc::new(engine::stored_membership(self.membership)?),
            false => Arc::clone(&shared.position.borrow().membership),
        };
        self.membership_changed |= self.changes.membership;
        let mut applied = applied_position(self.position, membership);
        if self.changes.ticks == count {
            applied.changed = shared.position.borrow().changed;
        }
        if shared.position.borrow().level.get() != self.position.level {
            shared.writer_lane.end_lag();
        }
        shared.position.send_replace(applied);
        for (responder, answer) in answers {
            responder.send(answer);
        }
        Ok(())
    }

    fn apply_entry(&mut self, entry: Entry, awaited: bool) -> io::Result<ApplyResult> {
        let log_id = entry.log_id();
        let index = log_id.index();
        let within = |error: io::Error| io::Error::new(error.kind(), format!("log entry {index}: {error}"));
        self.changes.links.push(history::tables::append(self.tx, self.position, &entry).map_err(failure)?);
        let answer = match entry.payload {
            EntryPayload::Blank => ApplyResult::Applied,
            EntryPayload::Membership(membership) => {
                *self.membership = engine::membership_to_schema(Some(&log_id), &membership);
                self.changes.membership = true;
                ApplyResult::Applied
            }
            EntryPayload::Normal(Payload(payload)) => {
                let entry = schema::decode_entry(&payload).map_err(within)?;
                self.position.cluster_time = self.position.cluster_time.max(entry.cluster_time);
                let kind =
                    entry.kind.ok_or_else(|| schema::invalid("a log entry of an unknown kind: upgrade this member"))?;
                self.apply_kind(kind, engine::log_id_to_schema(&log_id), awaited).map_err(within)?
            }
        };
        self.position.applied = Some(engine::log_id_to_schema(&log_id));
        Ok(answer)
    }

    fn apply_kind(&mut self, kind: Kind, at: schema::LogId, awaited: bool) -> io::Result<ApplyResult> {
        match kind {
            Kind::Commands(commands) => return self.apply_commands(commands, at, awaited),
            Kind::LeaderStarted(started) => {
                if started.term == at.term {
                    self.position.leadership = Some(Leadership { epoch: at.index, term: at.term, node: started.node });
                }
            }
            Kind::Join(join) => {
                if let Err(reason) = self.check_member_level(&join) {
                    return Ok(ApplyResult::Joined(Err(JoinRefusal::Other(reason))));
                }
                self.changes.members = true;
                let joined = tables::join(self.tx, at.index, self.position.timeline, join).map_err(failure)?;
                if let Ok(node) = joined {
                    records::record_join(self.position, node);
                }
                return Ok(ApplyResult::Joined(joined.map(NodeId::new)));
            }
            Kind::Announce(announce) => {
                self.changes.members = true;
                let announced = tables::announce(self.tx, announce).map_err(failure)?;
                return Ok(ApplyResult::Announced(announced));
            }
            Kind::Deactivate(aside) => {
                self.changes.members = true;
                tables::deactivate(self.tx, aside.node, self.position.cluster_time).map_err(failure)?;
            }
            Kind::Forget(forget) => {
                self.changes.members = true;
                let votes = self.membership.configs.iter().any(|voters| voters.nodes.contains(&forget.node));
                // A member that has come back in the meantime keeps its record.
                if forget.retired && !votes {
                    tables::retire(self.tx, forget.node).map_err(failure)?;
                } else if !self.membership.nodes.contains(&forget.node) {
                    tables::forget(self.tx, forget.node).map_err(failure)?;
                }
            }
            Kind::SetVotePolicy(set) => {
                self.changes.members = true;
                tables::set_vote_policy(self.tx, set.node, set.policy).map_err(failure)?;
            }
            Kind::RaiseLevel(raise) => {
                // Checked again here, because a member may have joined since the entry was proposed.
                let level = FeatureLevel::new(raise.level);
                if all_support(level, self.membership.nodes.iter().copied(), &tables::members(self.tx)?) {
                    self.raise_level(level)?;
                }
            }
            Kind::ForceLevel(raise) => self.raise_level(FeatureLevel::new(raise.level))?,
            Kind::History(history) => {
                if let Some(step) = history.step {
                    self.changes.history = true;
                    self.changes.ticks += usize::from(!matches!(step, Step::Record(_)));
                    records::apply(self.machine, self.tx, self.position, self.membership, at.index, step)
                        .map_err(failure)?;
                }
                return Ok(ApplyResult::AppliedAt(at.index));
            }
            Kind::Tick(_) => self.changes.ticks += 1,
        }
        Ok(ApplyResult::Applied)
    }

    /// Checks that the joiner's build knows the group's feature level; otherwise returns the reason for the refusal.
    fn check_member_level(&self, join: &schema::Join) -> Result<(), String> {
        let known = join.record.as_ref().map_or(0, |record| record.level);
        let level = self.position.level;
        if known >= level {
            return Ok(());
        }
        Err(format!("it is at feature level {level}, but this build supports only up to {known}: upgrade it first"))
    }

    fn raise_level(&mut self, to: FeatureLevel) -> io::Result<()> {
        if FeatureLevel::new(self.position.level) >= to {
            return Ok(());
        }
        check_level(self.machine, to.get())?;
        tables::migrate(self.machine, self.tx, self.position, to).map_err(failure)?;
        tracing::info!(level = to.get(), "the group's feature level was raised");
        Ok(())
    }

    fn apply_commands(
        &mut self,
        commands: schema::Commands,
        at: schema::LogId,
        awaited: bool,
    ) -> io::Result<ApplyResult> {
        let epoch = self.position.leadership.map_or(0, |leadership| leadership.epoch);
        let mut outcomes = Vec::new();
        let _level = LevelCache::enable(self.tx);
        for command in commands.commands {
            if command.epoch.is_some_and(|asked| asked != epoch) {
                if awaited {
                    outcomes.push(Outcome::Stale);
                }
                continue;
            }
            self.position.sequence += 1;
            let applying = CommandContext {
                index: LogIndex::new(at.index),
                sequence: self.position.sequence,
                epoch: Epoch::new(epoch),
                now: ClusterTime::from_millis(self.position.cluster_time),
            };
            let command = schema::decode_command(command.body)?;
            let reply = self.machine.apply(self.tx, &applying, command).map_err(failure)?;
            if awaited {
                outcomes.push(Outcome::Applied(reply));
            }
        }
        Ok(ApplyResult::Commands(Box::new(outcomes)))
    }
}
