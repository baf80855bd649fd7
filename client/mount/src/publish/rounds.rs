//! Sends the queue in rounds.
//!
//! A round takes everything that is queued, and sends it in four steps: the log of names in order, the content of
//! files in parallel, hard links, and then attributes. Invariant: rounds do not overlap, so after a round the servers
//! have the names that the tree had when the round began.
//!
//! A refused file, link or attribute affects only itself. Any other refusal leaves the tree different from the
//! servers'. An exclusive mount then fails, and any other one gives up its delegations.

use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use prost::Message;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::metadata::MODIFIED_NANOS;
use proto::mounts::{REQUEST_BYTES_MAX, v1 as wire};

use super::job::{Job, attribute_action};
use super::links::QueuedLink;
use crate::error::{Errno, Error, Result};
use crate::filesystem::{ChangeInFlight, Filesystem};
use crate::state::State;
use crate::state::node::{Body, NodeId};

/// The supernodes also limit the decoded size of a request, so each metadata entry counts as this much more.
const METADATA_ENTRY_BYTES: usize = 112;
/// How long a change waits for others to join it.
const ROUND_DELAY: Duration = Duration::from_millis(500);
/// A closed file waits at least this long, because programs often rename it or set its attributes next.
const SETTLE_TIME: Duration = Duration::from_millis(20);
/// A queue of this size is sent without the delay.
const EARLY_CHANGES: usize = 256;
const EARLY_BYTES: u64 = 16 << 20;
/// Calls wait while the queue has this many changes (P10).
const CHANGES_MAX: usize = 8192;
const BATCHES_IN_FLIGHT_MAX: usize = 2;
const UPLOADS_IN_FLIGHT_MAX: usize = 64;
/// A round asks for the free space unless that is this many times the size of its files.
const AMPLE_SPACE_FACTOR: u64 = 8;
/// The room that a request keeps for the framing of its changes.
const FRAMING_BYTES: usize = 1024;

/// A file that a round publishes.
struct Queued {
    id: NodeId,
    job: Job,
    _change: ChangeInFlight,
}

#[derive(Default)]
struct Round {
    number: u64,
    log: Vec<wire::Change>,
    files: Vec<Queued>,
    links: Vec<QueuedLink>,
    attributes: Vec<wire::Change>,
    /// Each holds a reference.
    nodes: Vec<NodeId>,
}

impl Filesystem {
    /// Makes the next round look at the node. Does nothing unless its changes are queued.
    pub(crate) fn enqueue(&self, state: &mut State, id: NodeId) {
        if !state.tree.policy(id).queues_changes() {
            return;
        }
        if state.queue.nodes.insert(id) {
            state.tree.hold(id);
        }
        if state.queue.nodes.len() == 1 || is_large(state) {
            self.queued.notify_one();
        }
    }

    /// Waits until everything that is queued has been sent.
    pub(crate) async fn drain(&self) -> Result<()> {
        let awaited = {
            let queue = &mut self.working_state()?.queue;
            queue.is_awaited |= queue.len() > 0;
            queue.round + u64::from(queue.len() > 0)
        };
        if *self.rounds.borrow() < awaited {
            self.queued.notify_one();
            self.rounds.subscribe().wait_for(|ended| *ended >= awaited).await.map_err(|_| Error::STOPPED)?;
        }
        self.working_state().map(drop)
    }

    /// Call this before a change of the node is queued.
    pub(crate) async fn wait_for_room_in_queue(&self, id: NodeId) -> Result<()> {
        self.confirm_policy(id).await?;
        self.wait_for_state(|state| state.queue.pauses == 0).await?;
        if self.working_state()?.queue.len() >= CHANGES_MAX { self.drain().await } else { Ok(()) }
    }

    pub(crate) async fn send_rounds(&self) {
        while self.working_state().is_ok() {
            self.wait_until(|state| state.queue.len() > 0).await;
            self.clock.timeout(SETTLE_TIME, self.wait_until(|state| state.queue.is_awaited)).await;
            self.clock.timeout(ROUND_DELAY, self.wait_until(|state| state.queue.is_awaited || is_large(state))).await;
            let round = self.begin_round();
            if let Err(reason) = self.send_round(round).await {
                self.fail(reason);
            }
        }
    }

    async fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        while !condition(&self.state.lock()) {
            self.queued.notified().await;
        }
    }

    fn begin_round(&self) -> Round {
        let state = &mut *self.state.lock();
        let now = self.now();
        let is_awaited = std::mem::take(&mut state.queue.is_awaited);
        state.queue.round += 1;
        let mut round =
            Round { number: state.queue.round, log: std::mem::take(&mut state.queue.log), ..Round::default() };
        let mut nodes = std::mem::take(&mut state.queue.nodes);
        let mut directories = Vec::new();
        state.queue.bytes = 0;
        state.queue.links = 0;
        while let Some(id) = nodes.pop_first() {
            match state.tree.file(id).map(|file| file.ready()) {
                Ok(Some(ready)) if !is_awaited && now.since(ready.taken_at) < SETTLE_TIME => {
                    state.queue.nodes.insert(id);
                    state.queue.bytes += ready.content.size;
                    continue;
                }
                Ok(Some(_)) => directories.extend(self.add_file(state, id, &mut round)),
                Ok(None) => round.attributes.extend(take_attributes(state, id)),
                Err(_) => directories.push(id),
            }
            round.links.extend(self.take_links(state, id));
            round.nodes.push(id);
        }
        directories.extend(round.links.iter().map(|link| link.entry.parent));
        directories.sort_unstable();
        directories.dedup();
        round.attributes.extend(directories.into_iter().filter_map(|id| take_attributes(state, id)));
        state.queue.bytes_in_flight = round.files.iter().map(|file| file.job.content.size).sum();
        state.queue.bytes_in_flight += round.links.iter().map(|link| link.size).sum::<u64>();
        state.queue.changes_in_flight = round.log.len() + round.files.len() + round.links.len();
        round
    }

    /// Returns the file's directory if the publication adds a name to it, which changes the directory's stored time.
    fn add_file(&self, state: &mut State, id: NodeId, round: &mut Round) -> Option<NodeId> {
        let was_stored = state.tree.file(id).ok()?.stored.exists();
        let job = self.take_job(state, id).ok()??;
        round.files.push(Queued { id, job, _change: self.begin_change(state, id) });
        state.tree.node(id).ok().map(|node| node.parent).filter(|_| !was_stored)
    }

    /// Returns why the mount cannot continue.
    async fn send_round(&self, round: Round) -> Result<(), String> {
        let Round { number, log, files, links, attributes, nodes } = round;
        let adds_entries = !log.is_empty() || !links.is_empty() || files.iter().any(|file| !file.job.stored.exists());
        self.send_in_order(log, |error| self.record_refused_name(error)).await?;
        // A `Put` cannot merge with the changes that follow the loss of a delegation.
        let may_merge = |job: &Job| {
            let content = &job.content;
            job.is_shared()
                && (content.uses_base() || content.has_only_appends() || (content.is_emptied() && content.size == 0))
        };
        let (inline, uploaded): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|file| self.fits_inline(&file.job) && !may_merge(&file.job));
        let inline = stream::iter(batches(inline, |file| put_bytes_max(&file.job)));
        tokio::join!(
            FutureExt::boxed(inline.for_each_concurrent(BATCHES_IN_FLIGHT_MAX, |batch| self.send_inline(batch))),
            FutureExt::boxed(
                stream::iter(uploaded).for_each_concurrent(UPLOADS_IN_FLIGHT_MAX, |file| self.send_upload(file))
            ),
        );
        for batch in batches(links, |link| link.change.encoded_len()) {
            self.send_links(&batch).await.map_err(|error| format!("cannot send queued links: {error}"))?;
        }
        let report = |error: Error| {
            // A file is absent if its content was refused.
            if error.errno != Errno::NOENT {
                self.state.lock().unreported = Some(error);
            }
            Ok(())
        };
        self.send_in_order(attributes, report).await?;
        if adds_entries || !self.charge_ample_space() {
            self.refresh_space().await;
        }
        let state = &mut *self.state.lock();
        state.queue.bytes_in_flight = 0;
        state.queue.changes_in_flight = 0;
        for id in nodes {
            state.tree.end_round(id, number);
            let tick = state.tree.tick();
            if let Ok(directory) = state.tree.directory(id)
                && directory.removed.extract_if(|_, round| *round <= number).count() > 0
            {
                directory.forgotten_at = tick;
            }
            state.tree.release_to_cache(id);
        }
        self.rounds.send_modify(|ended| *ended = number.max(*ended));
        Ok(())
    }

    /// Subtracts the round's files from the known space, if so much is free that the estimate does no harm.
    fn charge_ample_space(&self) -> bool {
        let state = &mut *self.state.lock();
        let is_ample = state.space.free_bytes / AMPLE_SPACE_FACTOR > state.queue.bytes_in_flight;
        if is_ample {
            state.space.free_bytes -= state.queue.bytes_in_flight;
        }
        is_ample
    }

    fn record_refused_name(&self, error: Error) -> Result<(), String> {
        let state = &mut *self.state.lock();
        // A file is absent if its content was refused. Without a lease, another client may also have claimed it first.
        if error.errno == Errno::NOENT {
            if !state.tree.is_leased() {
                state.unreported.get_or_insert(error);
            }
            return Ok(());
        }
        if state.tree.is_leased() {
            return Err(format!("a queued change was refused: {}", error.reason()));
        }
        tracing::warn!(error = error.reason(), "a queued change was refused");
        state.counts.refused_changes += 1;
        state.unreported = Some(error);
        self.give_up_delegations(state);
        Ok(())
    }

    /// Without a lease, or on a full disk, the failure of the whole request counts as a refusal of each change.
    pub(super) async fn send_queued(&self, changes: Vec<wire::Change>) -> Result<Vec<Result<wire::Outcome>>> {
        let count = changes.len();
        match self.send(changes).await {
            Ok(outcomes) => Ok(outcomes.into_iter().map(|it| it.map_err(|error| self.to_error(&error))).collect()),
            Err(error) if self.options.exclusive && error.errno != Errno::NOSPC => Err(error),
            Err(error) => Ok(vec![Err(error); count]),
        }
    }

    async fn send_in_order(
        &self,
        changes: Vec<wire::Change>,
        on_refusal: impl Fn(Error) -> Result<(), String>,
    ) -> Result<(), String> {
        for batch in batches(changes, change_bytes) {
            let outcomes =
                self.send_queued(batch).await.map_err(|error| format!("cannot send queued changes: {error}"))?;
            outcomes.into_iter().filter_map(Result::err).try_for_each(&on_refusal)?;
        }
        Ok(())
    }

    async fn send_upload(&self, file: Queued) {
        let _turn = self.take_turn(Some(file.id)).await;
        self.finish_job(file.id, &file.job, self.store(&file.job).await).ok();
    }

    async fn send_inline(&self, batch: Vec<Queued>) {
        let mut files = Vec::new();
        for file in batch {
            match self.read_small_file(&file.job).await {
                Ok(small) => files.push((file, small)),
                Err(error) => drop(self.finish_job(file.id, &file.job, Err(error))),
            }
        }
        let changes: Vec<_> = files.iter().map(|(file, small)| small.to_change(&file.job)).collect();
        let outcomes = if changes.is_empty() { Ok(Vec::new()) } else { self.send(changes).await };
        let mut outcomes = outcomes.map(Vec::into_iter);
        let mut completions = Vec::new();
        for (file, small) in files {
            let outcome = outcomes.as_mut().map(Iterator::next).map_err(|error| error.clone());
            completions.push(async move {
                let published = async { self.finish_small_file(&file.job, small, outcome?).await };
                self.finish_job(file.id, &file.job, Box::pin(published).await).ok();
            });
        }
        futures::future::join_all(completions).await;
    }
}

fn is_large(state: &State) -> bool {
    state.queue.len() >= EARLY_CHANGES || state.queue.bytes >= EARLY_BYTES
}

/// The change that sends the node's pending attributes. A directory's time is always sent, because the publication of
/// a file may have changed it.
fn take_attributes(state: &mut State, id: NodeId) -> Option<wire::Change> {
    let node = state.tree.node(id).ok().filter(|node| node.is_named() && !node.has_unpublished_content())?;
    let mut edit = node.take_pending();
    if matches!(node.body, Body::Directory(_)) {
        edit.insert(MODIFIED_NANOS.to_owned(), Some(node.properties.modified.to_string()));
    }
    (!edit.is_empty())
        .then(|| wire::Change { time_nanos: node.properties.changed, action: Some(attribute_action(node, &edit)) })
}

fn change_bytes(change: &wire::Change) -> usize {
    let entries = match &change.action {
        Some(wire::change::Action::SetAttributes(edit)) => edit.set.len() + edit.remove.len(),
        Some(wire::change::Action::MakeDirectory(new)) => new.metadata.len(),
        _ => 0,
    };
    change.encoded_len() + entries * METADATA_ENTRY_BYTES
}

/// An upper bound on the size of the change that stores a small file.
fn put_bytes_max(job: &Job) -> usize {
    let metadata: usize = job.metadata.iter().map(|pair| pair.encoded_len() + METADATA_ENTRY_BYTES).sum();
    job.content.size as usize + metadata + job.target.encoded_len() + 100
}

/// Splits `items` into requests, in order.
fn batches<T>(items: Vec<T>, size_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut batches = Vec::<Vec<T>>::new();
    let mut bytes = 0;
    for item in items {
        let size = size_of(&item);
        bytes += size;
        match batches.last_mut() {
            Some(last) if last.len() < ITEMS_PER_REQUEST_MAX && bytes + FRAMING_BYTES <= REQUEST_BYTES_MAX => {
                last.push(item)
            }
            _ => {
                batches.push(vec![item]);
                bytes = size;
            }
        }
    }
    batches
}
