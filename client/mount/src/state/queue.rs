//! The changes that the mount has accepted but not yet sent, and the space that they may use.
//!
//! `publish/rounds.rs` sends them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use proto::mounts::v1 as wire;
use tokio::sync::{Notify, watch};

use super::node::{EntryName, NodeId};

/// Directories and metadata count towards the owner's limit on entries too.
pub(crate) const ENTRIES_PER_CHANGE: u64 = 2;
/// Queued changes must leave this many entries of that limit.
const SPARE_ENTRIES: u64 = 64;
/// How many moves the queue remembers. The steps of a save follow each other closely.
const MOVES_MAX: usize = 64;
/// A queue of this size is sent without a delay.
const EARLY_CHANGES: usize = 256;
const EARLY_BYTES: u64 = 16 << 20;
/// A round asks for the free space unless that is this many times the size of its files.
const AMPLE_SPACE_FACTOR: u64 = 8;

#[derive(Default)]
pub(crate) struct Queue {
    /// New directories, and the renames and removals of stored entries, in order.
    log: Vec<wire::Change>,
    /// The nodes that the next round looks at. Each holds a reference.
    nodes: BTreeSet<NodeId>,
    /// The changes of the running round.
    running: RunningRound,
    /// The number of hard links that were queued since the last round began.
    links: usize,
    /// The sizes of the queued files, and of those in the running round.
    bytes: u64,
    bytes_in_flight: u64,
    changes_in_flight: usize,
    /// The number of the last round that has begun.
    round: u64,
    /// The number of the last round that has ended.
    ended: watch::Sender<u64>,
    /// Whether a call waits for the next round.
    is_awaited: bool,
    /// The number of tasks that wait for an empty queue. New changes wait for them.
    pauses: u32,
    /// The stored files that were moved last, with their former names.
    moves: VecDeque<(NodeId, EntryName)>,
    /// The last known free space, apart from the quotas of directories.
    space: wire::Space,
    /// Wakes the task that sends the rounds.
    queued: Arc<Notify>,
}

#[derive(Default)]
struct RunningRound {
    log: Vec<wire::Change>,
    nodes: BTreeSet<NodeId>,
    /// The nodes whose pending attributes the round sends.
    edited: BTreeSet<NodeId>,
}

/// The changes that a round has taken from the queue.
pub(crate) struct TakenChanges {
    pub(crate) round: u64,
    pub(crate) log: Vec<wire::Change>,
    pub(crate) nodes: BTreeSet<NodeId>,
    pub(crate) is_awaited: bool,
}

impl Queue {
    pub(crate) fn add_change(&mut self, change: wire::Change) {
        self.log.push(change);
    }

    /// Returns whether the node is new in the queue.
    pub(crate) fn add_node(&mut self, id: NodeId) -> bool {
        let is_new = self.nodes.insert(id);
        if self.nodes.len() == 1 || self.is_large() {
            self.queued.notify_one();
        }
        is_new
    }

    pub(crate) const fn add_bytes(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// Counts a hard link to a file of `size` bytes.
    pub(crate) const fn add_link(&mut self, size: u64) {
        self.bytes += size;
        self.links += 1;
    }

    pub(crate) fn remember_move(&mut self, id: NodeId, from: &EntryName) {
        self.moves.truncate(MOVES_MAX - 1);
        self.moves.push_front((id, from.clone()));
    }

    pub(crate) fn former_names(&self, id: NodeId) -> impl Iterator<Item = &EntryName> {
        self.moves.iter().filter(move |(moved, _)| *moved == id).map(|(_, name)| name)
    }

    pub(crate) fn has_node(&self, id: NodeId) -> bool {
        self.nodes.contains(&id)
    }

    /// The log, with that of the running round.
    pub(super) fn unfinished_log(&self) -> impl Iterator<Item = &wire::Change> {
        self.running.log.iter().chain(&self.log)
    }

    /// The queued nodes, with those of the running round.
    pub(super) fn unfinished_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.running.nodes.union(&self.nodes).copied()
    }

    pub(crate) fn record_edit_in_flight(&mut self, id: NodeId) {
        self.running.edited.insert(id);
    }

    pub(super) fn has_edit_in_flight(&self, id: NodeId) -> bool {
        self.running.edited.contains(&id)
    }

    pub(crate) const fn has_content(&self) -> bool {
        self.bytes + self.bytes_in_flight > 0
    }

    /// The number of changes that wait for the next round.
    pub(crate) fn len(&self) -> usize {
        self.log.len() + self.nodes.len() + self.links
    }

    /// Like [`Queue::len`], with the changes of the running round.
    pub(crate) fn count_unfinished(&self) -> u64 {
        (self.len() + self.changes_in_flight) as u64
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.len() == 0 && *self.ended.borrow() >= self.round
    }

    pub(crate) fn is_large(&self) -> bool {
        self.len() >= EARLY_CHANGES || self.bytes >= EARLY_BYTES
    }

    pub(crate) const fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    pub(crate) const fn next_round(&self) -> u64 {
        self.round + 1
    }

    /// Asks for a round at once. The result ends when everything that is queued now has been sent.
    pub(crate) fn request_drain(&mut self) -> Option<impl Future<Output = ()> + use<>> {
        self.is_awaited |= self.len() > 0;
        let awaited = self.round + u64::from(self.len() > 0);
        if *self.ended.borrow() >= awaited {
            return None;
        }
        self.queued.notify_one();
        let mut ended = self.ended.subscribe();
        Some(async move { drop(ended.wait_for(|ended| *ended >= awaited).await) })
    }

    pub(crate) const fn pause(&mut self) {
        self.pauses += 1;
    }

    pub(crate) const fn resume(&mut self) {
        self.pauses -= 1;
    }

    pub(crate) const fn is_paused(&self) -> bool {
        self.pauses > 0
    }

    /// Notified when the queue becomes non-empty, large or awaited.
    pub(crate) fn wake_ups(&self) -> Arc<Notify> {
        Arc::clone(&self.queued)
    }

    pub(crate) fn begin_round(&mut self) -> TakenChanges {
        self.round += 1;
        self.bytes = 0;
        self.links = 0;
        self.running = RunningRound { log: self.log.clone(), nodes: self.nodes.clone(), edited: BTreeSet::new() };
        TakenChanges {
            round: self.round,
            log: std::mem::take(&mut self.log),
            nodes: std::mem::take(&mut self.nodes),
            is_awaited: std::mem::take(&mut self.is_awaited),
        }
    }

    /// Leaves a file of `size` bytes, which the running round has taken, to the next one.
    pub(crate) fn postpone(&mut self, id: NodeId, size: u64) {
        self.nodes.insert(id);
        self.bytes += size;
    }

    pub(crate) const fn record_in_flight(&mut self, changes: usize, bytes: u64) {
        self.changes_in_flight = changes;
        self.bytes_in_flight = bytes;
    }

    pub(crate) fn end_round(&mut self, number: u64) {
        self.record_in_flight(0, 0);
        self.running = RunningRound::default();
        self.ended.send_modify(|ended| *ended = number.max(*ended));
    }

    /// Ends all waits for a round, because the mount has failed.
    pub(crate) fn abandon(&self) {
        self.ended.send_replace(u64::MAX);
    }

    pub(crate) const fn space(&self) -> &wire::Space {
        &self.space
    }

    pub(crate) fn set_space(&mut self, space: wire::Space) {
        // Versioning cannot be turned off, and replies can overtake each other.
        let keeps_history = self.space.keeps_history || space.keeps_history;
        self.space = wire::Space { keeps_history, quotas: None, ..space };
    }

    /// The size of the files that wait for the next round.
    pub(crate) const fn waiting_bytes(&self) -> u64 {
        self.bytes
    }

    /// The bytes that are free once the queue is sent.
    pub(crate) const fn room_in_quota(&self) -> u64 {
        self.space.free_bytes.saturating_sub(self.bytes + self.bytes_in_flight)
    }

    /// Whether the limit on entries cannot refuse one more queued change.
    pub(crate) fn has_spare_entries(&self) -> bool {
        self.space.free_entries > ENTRIES_PER_CHANGE * self.count_unfinished() + SPARE_ENTRIES
    }

    /// Subtracts a change that has bypassed the queue from the known space.
    pub(crate) const fn charge_space(&mut self, bytes: u64, entries: u64) {
        self.space.free_bytes = self.space.free_bytes.saturating_sub(bytes);
        self.space.free_entries = self.space.free_entries.saturating_sub(entries);
    }

    /// Subtracts the running round's files from the known space, if so much is free that the estimate does no harm.
    pub(crate) const fn charge_ample_space(&mut self) -> bool {
        let is_ample = self.space.free_bytes / AMPLE_SPACE_FACTOR > self.bytes_in_flight;
        if is_ample {
            self.space.free_bytes -= self.bytes_in_flight;
        }
        is_ample
    }
}
