//! Offers work to the nodes, and tracks each copy operation from its lease to its end.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{AttemptId, NodeId, ReplicaId};
use common::time::{Clock, Instant};
use proto::erasure::Fragment;

use super::{Repairs, Search, State};
use crate::cluster::repair::queue::{CopyOperation, QueuePosition};

/// How long a node is not offered work after the queue had nothing for it.
const IDLE: Duration = Duration::from_secs(5);
/// A request that waits longer for its turn gets no work. If it timed out after its commit instead, its copies would
/// be stuck until their leases expire.
const PICKING_WAIT_MAX: Duration = Duration::from_secs(1);

impl Repairs {
    /// Runs `pick` while no other node picks its work. Returns `None` without running it if the wait is too long.
    pub(crate) async fn pick_in_turn<T>(&self, clock: &Clock, pick: impl Future<Output = T>) -> Option<T> {
        let _turn = clock.timeout(PICKING_WAIT_MAX, self.picking.lock()).await?;
        Some(pick.await)
    }

    /// Waits for the nodes that are picking their work, and runs `action` before any other node picks.
    pub(crate) async fn between_picks<T>(&self, action: impl Future<Output = T>) -> T {
        let _turn = self.picking.lock().await;
        action.await
    }

    /// Whether an under-replicated chunk can be copied now.
    pub(crate) fn has_ready_chunks(&self, now: Instant) -> bool {
        self.state.lock().queue.has_work(now)
    }

    /// Whether there are waiting chunks that `node` may be able to copy.
    pub(crate) fn has_work_for(&self, node: NodeId, now: Instant) -> bool {
        let mut state = self.state.lock();
        if state.queue.has_work(now) {
            state.searches.get(&node).and_then(|search| search.idle_until).is_none_or(|until| now >= until)
        } else {
            !state.optional_copies_for(node).is_empty()
        }
    }

    /// Returns the first `limit` chunks after `after` that can be copied now, in priority order.
    pub(crate) fn ready_chunks(&self, after: Option<QueuePosition>, limit: usize, now: Instant) -> Vec<QueuePosition> {
        self.state.lock().queue.ready_chunks(after, limit, now)
    }

    /// Returns the moves, extra copies of hot chunks and new fragments that `node` may make, with the disk for each.
    pub(crate) fn optional_copies_for(&self, node: NodeId) -> BTreeMap<AttemptId, i64> {
        self.state.lock().optional_copies_for(node)
    }

    /// Returns only the new fragments that `node` may write, with the disk for each.
    pub(crate) fn new_fragments_for(&self, node: NodeId) -> BTreeMap<AttemptId, i64> {
        self.state.lock().conversions.waiting_for(node)
    }

    /// Where the search for chunks that `node` may copy continues.
    pub(crate) fn search_position(&self, node: NodeId) -> Option<QueuePosition> {
        self.state.lock().searches.get(&node).and_then(|search| search.after)
    }

    /// Records the result of a search. `after` is the last chunk examined, or `None` at the end of the queue.
    pub(crate) fn record_search(&self, node: NodeId, after: Option<QueuePosition>, has_found: bool, now: Instant) {
        let search = match (has_found, after) {
            (true, _) => Search::default(),
            (false, Some(_)) => Search { after, idle_until: None },
            (false, None) => Search { after: None, idle_until: Some(now + IDLE) },
        };
        self.state.lock().searches.insert(node, search);
    }

    /// Leases a copy operation to its node. The new replica must already be committed.
    pub(crate) fn begin_lease(&self, copy: CopyOperation, now: Instant) {
        let mut state = self.state.lock();
        state.queue.lease(copy.replica, copy.node, copy.deficit, now);
        state.moves.mark_started(copy.replica.attempt());
        state.conversions.mark_started(copy.replica.attempt());
    }

    pub(crate) fn renew_leases(&self, node: NodeId, copies: &[ReplicaId], now: Instant) {
        self.state.lock().queue.renew(node, copies, now);
    }

    /// Records the results of the copy operations of `node`. They must already be committed.
    pub(crate) fn end_leases(&self, node: NodeId, stored: &[ReplicaId], failed: &[ReplicaId], now: Instant) {
        let mut state = self.state.lock();
        if failed.iter().any(|copy| Fragment::from_id(copy.attempt()).is_some()) {
            state.conversions.failed_at.insert(node, now);
        }
        stored.iter().for_each(|copy| state.queue.finish_copy(*copy, true, now));
        failed.iter().for_each(|copy| state.queue.finish_copy(*copy, false, now));
    }

    pub(crate) fn expired_leases(&self, now: Instant) -> BTreeMap<NodeId, Vec<ReplicaId>> {
        self.state.lock().queue.expired(now)
    }

    /// Returns the copy operations in progress: all of them, or only the rebalancing moves.
    pub(crate) fn leases(&self, only_moves: bool) -> BTreeMap<NodeId, Vec<ReplicaId>> {
        self.state.lock().queue.leased(only_moves)
    }

    /// Call this before reading the tables for [`Repairs::adopt_leases`].
    pub(crate) fn begin_adoption(&self) {
        self.state.lock().queue.begin_adoption();
    }

    /// Leases the copy operations that an earlier leader planned, unless they are already leased or have ended.
    pub(crate) fn adopt_leases(&self, copies: Vec<CopyOperation>, now: Instant) {
        let queue = &mut self.state.lock().queue;
        for copy in copies {
            queue.adopt(copy.replica, copy.node, copy.deficit, now);
        }
    }
}

impl State {
    fn optional_copies_for(&self, node: NodeId) -> BTreeMap<AttemptId, i64> {
        let mut waiting = self.moves.waiting_for(node);
        waiting.extend(self.hot.waiting_for(node));
        waiting.extend(self.conversions.waiting_for(node));
        waiting
    }
}
