//! Sends the queue in rounds.
//!
//! A round takes everything that is queued, and sends it in four steps: the log of names in order, the content of
//! files in parallel, hard links, and then attributes. Invariant: rounds do not overlap, so after a round the servers
//! have the names that the tree had when the round began. Only an edit that waits for its cluster outlasts its round.
//!
//! A refused file, link or attribute affects only itself. Any other refusal leaves the tree different from the
//! servers'. An exclusive mount then fails, and any other one gives up its delegations.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use prost::Message;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::metadata::MODIFIED_NANOS;
use proto::mounts::{REQUEST_BYTES_MAX, v1 as wire};

use super::Publisher;
use super::links::QueuedLink;
use super::stalled::Queued;
use crate::context::changes::Announcement;
use crate::error::{Errno, Error, Result};
use crate::state::State;
use crate::state::node::{Body, NodeId};
use crate::state::queue::{Queue, TakenChanges};
use crate::state::unsent::Subject;
use crate::upload::job::{Job, attribute_action};

/// The supernodes also limit the decoded size of a request, so each metadata entry counts as this much more.
const METADATA_ENTRY_BYTES: usize = 112;
/// How long a change waits for others to join it.
const ROUND_DELAY: Duration = Duration::from_millis(500);
/// A closed file waits at least this long, because programs often rename it or set its attributes next.
const SETTLE_TIME: Duration = Duration::from_millis(20);
/// Calls wait while the queue has this many changes (P10).
const CHANGES_MAX: usize = 8192;
const BATCHES_IN_FLIGHT_MAX: usize = 2;
const UPLOADS_IN_FLIGHT_MAX: usize = 64;
/// The room that a request keeps for the framing of its changes.
const FRAMING_BYTES: usize = 1024;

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

impl Publisher {
    /// Makes the next round look at the node. Does nothing unless its changes are queued.
    pub(crate) fn enqueue(&self, state: &mut State, id: NodeId) {
        if !state.tree.policy(id).queues_changes() {
            return;
        }
        if state.queue.add_node(id) {
            state.tree.hold(id);
        }
    }

    /// Call this before a change of `subject` is queued, and keep the result until then.
    pub(crate) async fn wait_for_room_in_queue(&self, subject: Subject) -> Result<Announcement<'_>> {
        let announcement = self.context.announce(subject).await?;
        self.context.wait_for_state(|state| !state.queue.is_paused()).await?;
        if self.context.working_state()?.queue.len() >= CHANGES_MAX {
            self.context.drain().await?;
        }
        Ok(announcement)
    }

    pub(super) async fn send_rounds(self: &Arc<Self>) {
        while self.context.working_state().is_ok() {
            self.wait_until(|queue| queue.len() > 0).await;
            self.context.clock.timeout(SETTLE_TIME, self.wait_until(Queue::is_awaited)).await;
            self.context
                .clock
                .timeout(ROUND_DELAY, self.wait_until(|queue| queue.is_awaited() || queue.is_large()))
                .await;
            let round = self.begin_round();
            if let Err(reason) = self.send_round(round).await {
                self.context.fail(reason, false);
            }
        }
    }

    async fn wait_until(&self, condition: impl Fn(&Queue) -> bool) {
        let queued = self.context.state().queue.wake_ups();
        while !condition(&self.context.state().queue) {
            queued.notified().await;
        }
    }

    fn begin_round(&self) -> Round {
        let state = &mut *self.context.state();
        let now = self.context.now();
        let TakenChanges { round: number, log, nodes, is_awaited } = state.queue.begin_round();
        let mut round = Round { number, log, ..Round::default() };
        let mut directories = Vec::new();
        for id in nodes {
            if state.tree.node(id).is_ok_and(|node| node.bypasses_queue) {
                round.nodes.push(id);
                continue;
            }
            match state.tree.file(id).map(|file| file.ready()) {
                Ok(Some(ready)) if !is_awaited && now.since(ready.taken_at) < SETTLE_TIME => {
                    state.queue.postpone(id, ready.content.size);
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
        let file_bytes: u64 = round.files.iter().map(|file| file.job.content.size).sum();
        let link_bytes: u64 = round.links.iter().map(|link| link.size).sum();
        state.queue.record_in_flight(round.log.len() + round.files.len() + round.links.len(), file_bytes + link_bytes);
        round
    }

    /// Returns the file's directory if the publication adds a name to it, which changes the directory's stored time.
    fn add_file(&self, state: &mut State, id: NodeId, round: &mut Round) -> Option<NodeId> {
        let was_stored = state.tree.file(id).ok()?.stored.exists();
        let job = self.take_job(state, id).ok()??;
        round.files.push(Queued { id, job, _change: self.context.begin_change(state, id) });
        state.tree.node(id).ok().map(|node| node.parent).filter(|_| !was_stored)
    }

    /// Returns why the mount cannot continue.
    async fn send_round(self: &Arc<Self>, round: Round) -> Result<(), String> {
        let Round { number, log, files, links, attributes, nodes } = round;
        let adds_entries = !log.is_empty() || !links.is_empty() || files.iter().any(|file| !file.job.stored.exists());
        self.send_in_order(log, |error| self.record_refused_name(error)).await?;
        // A `Put` cannot merge with the changes that follow the loss of a delegation.
        let may_merge = |job: &Job| {
            let content = &job.content;
            job.is_shared()
                && (content.uses_base() || content.has_only_appends() || (content.is_emptied() && content.size == 0))
        };
        // The rest of a truncated file may have to come from a cluster.
        let may_stall = |job: &Job| job.content.uses_base() && job.content.base.size > job.content.size;
        let is_batched = |job: &Job| self.uploader.fits_inline(job) && !may_merge(job) && !may_stall(job);
        let (inline, uploaded): (Vec<_>, Vec<_>) = files.into_iter().partition(|file| is_batched(&file.job));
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
                *self.unreported.lock() = Some(error);
            }
            Ok(())
        };
        self.send_in_order(attributes, report).await?;
        if adds_entries || !self.context.state().queue.charge_ample_space() {
            self.refresh_space().await;
        }
        let state = &mut *self.context.state();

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
        state.queue.end_round(number);
        Ok(())
    }

    fn record_refused_name(&self, error: Error) -> Result<(), String> {
        let state = &mut *self.context.state();
        // A file is absent if its content was refused. Without a lease, another client may also have claimed it first.
        if error.errno == Errno::NOENT {
            if !state.tree.is_leased() {
                self.unreported.lock().get_or_insert(error);
            }
            return Ok(());
        }
        if state.tree.is_leased() {
            return Err(format!("a queued change was refused: {}", error.reason()));
        }
        tracing::warn!(error = error.reason(), "a queued change was refused");
        self.context.counts.lock().refused_changes += 1;
        *self.unreported.lock() = Some(error);
        self.context.give_up_delegations(state);
        Ok(())
    }

    /// Without a lease, or on a full disk, the failure of the whole request counts as a refusal of each change.
    pub(super) async fn send_queued(&self, changes: Vec<wire::Change>) -> Result<Vec<Result<wire::Outcome>>> {
        let count = changes.len();
        match self.servers.send_batch(changes).await {
            Ok(outcomes) => {
                Ok(outcomes.into_iter().map(|it| it.map_err(|error| self.servers.to_error(&error))).collect())
            }
            Err(error) if self.context.options.exclusive && error.errno != Errno::NOSPC => Err(error),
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

    async fn send_inline(&self, batch: Vec<Queued>) {
        let mut files = Vec::new();
        for file in batch {
            match self.uploader.read_small_file(&file.job).await {
                Ok(small) => files.push((file, small)),
                Err(error) => drop(self.finish_job(file.id, &file.job, Err(error))),
            }
        }
        let changes: Vec<_> = files.iter().map(|(file, small)| small.to_change(&file.job)).collect();
        let outcomes = if changes.is_empty() { Ok(Vec::new()) } else { self.servers.send_batch(changes).await };
        let mut outcomes = outcomes.map(Vec::into_iter);
        let mut completions = Vec::new();
        for (file, small) in files {
            let outcome = outcomes.as_mut().map(Iterator::next).map_err(|error| error.clone());
            completions.push(async move {
                let published = async { self.uploader.finish_small_file(&file.job, small, outcome?).await };
                self.finish_job(file.id, &file.job, Box::pin(published).await).ok();
            });
        }
        futures::future::join_all(completions).await;
    }
}

/// The change that sends the node's pending attributes. A directory's time is always sent, because the publication of
/// a file may have changed it.
fn take_attributes(state: &mut State, id: NodeId) -> Option<wire::Change> {
    let node = state.tree.node(id).ok().filter(|node| node.is_named() && !node.has_unpublished_content())?;
    let mut edit = node.take_pending();
    if !edit.is_empty() {
        state.queue.record_edit_in_flight(id);
    }
    if matches!(node.body, Body::Directory(_)) {
        edit.insert(MODIFIED_NANOS.to_owned(), Some(node.properties.modified.to_string()));
    }
    (!edit.is_empty()).then(|| wire::Change {
        time_nanos: node.properties.changed,
        action: Some(attribute_action(node, &edit)),
        lock_epoch: 0,
    })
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
