//! Under-replicated chunks, and the copy operations in progress. Soft state of a leader.
//!
//! The chunk with the fewest copies comes first, then the oldest. Nodes lease work when they have capacity (work
//! stealing). If a node neither ends nor renews a lease in time, the chunk is queued again, with a delay that grows
//! after each failure. A copy is committed as `Writing` before its node learns of it, so the next leader finds the
//! current leases in the log.
//!
//! Invariants: the queue is bounded (P10). The repair scan (survey) pauses when the queue is full, and resumes once
//! there is room. A chunk that cannot currently be copied does not block others. Such a chunk has no readable copy, or
//! its replication factor exceeds the number of eligible nodes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use common::ids::{AttemptId, NodeId, ReplicaId};
use common::time::Instant;
use proto::erasure::chunk_of;
use proto::names::v1::RepairStep;

const WAITING_MAX: usize = 100_000;
/// How long a lease lasts without renewal.
pub(crate) const LEASE: Duration = Duration::from_secs(20);
/// Retry delay after a chunk's first failure. It doubles with each further failure.
const RETRY_FIRST: Duration = Duration::from_secs(1);
/// Limit on the doublings of the retry delay.
const RETRIES_GROWING: u32 = 6;
/// Limit on the doublings for a chunk without a good copy: the delay grows to 17 minutes. This limit is higher than
/// `RETRIES_GROWING` because each failed try may read most of the chunk.
const RETRIES_GROWING_OF_DAMAGED: u32 = 10;
/// After this many failures, a chunk without a good copy counts as unreadable. It is still retried, because another
/// damaged copy may hold the missing blocks and be only temporarily unreachable.
const RETRIES_OF_DAMAGED: u32 = 5;
/// The time over which the rate of copying is measured.
const RATE_WINDOW: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ReplicaDeficit {
    /// Good copies that can be read now.
    pub(crate) copies: u32,
    /// Whether there is any source to copy from, even a damaged one.
    pub(crate) has_source: bool,
    /// Whether the only good copy is in a tier. An outage of that tier must not block other repairs or drains.
    pub(crate) needs_tier: bool,
    /// The replication factor.
    pub(crate) wanted: u32,
    /// The number of copies to make. This exceeds `wanted - copies` if a copy is on a draining node. It is 0 for a
    /// rebalancing move.
    pub(crate) missing: u32,
    /// Nodes that may hold another copy.
    pub(crate) places: u32,
    pub(crate) length: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkDeficit {
    pub(crate) attempt: AttemptId,
    pub(crate) deficit: ReplicaDeficit,
}

/// A replica that `node` is writing, and the deficit of its chunk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CopyOperation {
    pub(crate) replica: ReplicaId,
    pub(crate) node: NodeId,
    pub(crate) deficit: ReplicaDeficit,
}

/// A chunk's place in the priority order: fewest copies first, then the oldest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct QueuePosition {
    copies: u32,
    pub(crate) attempt: AttemptId,
}

#[derive(Debug)]
struct Lease {
    node: NodeId,
    until: Instant,
    deficit: ReplicaDeficit,
}

#[derive(Clone, Copy, Debug)]
struct Failures {
    count: u32,
    /// When the chunk may be copied again.
    until: Instant,
}

#[derive(Debug, Default)]
pub(super) struct RepairQueue {
    waiting: BTreeMap<AttemptId, ReplicaDeficit>,
    /// Chunks that may be copied now, in priority order.
    order: BTreeSet<QueuePosition>,
    /// Chunks that wait after a failure, ordered by the end of the delay.
    delayed: BTreeSet<(Instant, AttemptId)>,
    failures: BTreeMap<AttemptId, Failures>,
    /// Chunks that currently have no readable source or no eligible target. The survey finds them again when disks
    /// return or nodes join, so entries beyond the limit can be omitted.
    stuck: BTreeMap<AttemptId, ReplicaDeficit>,
    /// Chunks whose missing copy is on a disk that may return soon. They are counted, but not copied yet.
    deferred: BTreeMap<AttemptId, ReplicaDeficit>,
    leases: BTreeMap<ReplicaId, Lease>,
    /// Copy operations that have ended since [`RepairQueue::begin_adoption`]. Rows read in the meantime may still show
    /// them as in progress.
    just_ended: BTreeSet<ReplicaId>,
    /// The end time and the size of each recent copy operation. The copy rate is computed from these.
    recent: VecDeque<(Instant, u64)>,
}

/// Totals over the under-replicated chunks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Backlog {
    /// Chunks with fewer readable copies than they should have.
    pub(crate) chunks: u64,
    /// Of those, chunks with a single copy, or none.
    pub(crate) at_risk: u64,
    /// Bytes of all chunks that are to be copied, those on draining nodes included.
    pub(crate) bytes: u64,
    /// Copies that are being made.
    pub(crate) copying: u64,
    /// Recent copy rate in bytes per second.
    pub(crate) rate: u64,
    /// Whether some chunk is under-replicated although every eligible node has a copy.
    pub(crate) needs_nodes: bool,
}

impl RepairQueue {
    /// Whether the queue accepts more chunks.
    pub(crate) fn has_room(&self) -> bool {
        self.waiting.len() < WAITING_MAX
    }

    /// The number of chunks known to be under-replicated.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + self.stuck.len() + self.deferred.len() + self.leases.len()
    }

    /// The number of chunks that are waiting or being copied.
    pub(crate) fn active(&self) -> usize {
        self.waiting.len() + self.leases.len()
    }

    /// Whether no chunk is waiting or being copied. Stuck and deferred chunks do not count.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.leases.is_empty()
    }

    /// Whether a chunk can be copied now.
    pub(crate) fn has_work(&mut self, now: Instant) -> bool {
        self.requeue_due(now);
        !self.order.is_empty()
    }

    /// Adds a chunk, or updates its deficit.
    pub(crate) fn add(&mut self, attempt: AttemptId, deficit: ReplicaDeficit, now: Instant) {
        self.remove(attempt);
        let is_given_up = (deficit.copies == 0 || deficit.needs_tier) && self.failures(attempt) >= RETRIES_OF_DAMAGED;
        let is_blocked = !deficit.has_source || deficit.places == 0;
        // Readable chunks must leave room for unreadable ones, which are reported as lost content.
        let stuck_max = if deficit.copies == 0 { 2 * WAITING_MAX } else { WAITING_MAX };
        if !is_blocked && !is_given_up {
            self.waiting.insert(attempt, deficit);
        } else if self.stuck.len() < stuck_max {
            self.stuck.insert(attempt, deficit);
        } else {
            return;
        }
        if is_blocked {
            return;
        }
        match self.failures.get(&attempt).filter(|failures| failures.until > now) {
            Some(failures) => self.delayed.insert((failures.until, attempt)),
            None => self.order.insert(QueuePosition { copies: deficit.copies, attempt }),
        };
    }

    /// Counts a chunk as under-replicated without offering it to any node yet. If the chunk has no good copy or was
    /// already added, this behaves like [`RepairQueue::add`].
    pub(crate) fn defer(&mut self, attempt: AttemptId, deficit: ReplicaDeficit, now: Instant) {
        if deficit.copies == 0 || self.was_added(attempt) {
            self.add(attempt, deficit, now);
        } else if self.deferred.len() < WAITING_MAX {
            self.deferred.insert(attempt, deficit);
        }
    }

    /// Updates a chunk that is in the queue and not leased. `None` means that the chunk was deleted.
    pub(crate) fn refresh(&mut self, attempt: AttemptId, deficit: Option<ReplicaDeficit>, now: Instant) {
        match deficit.filter(|deficit| deficit.missing > 0) {
            None => self.remove(attempt),
            Some(deficit) if self.was_added(attempt) || self.deferred.contains_key(&attempt) => {
                self.defer(attempt, deficit, now);
            }
            Some(_) => {}
        }
    }

    /// Whether the chunk is stuck because no node can take it.
    pub(crate) fn lacks_target(&self, attempt: AttemptId) -> bool {
        self.stuck.get(&attempt).is_some_and(|deficit| deficit.places == 0)
    }

    fn was_added(&self, attempt: AttemptId) -> bool {
        self.waiting.contains_key(&attempt) || self.stuck.contains_key(&attempt)
    }

    /// Returns the first `limit` chunks after `after` that are in the queue and not leased, sorted.
    pub(crate) fn attempts_after(&self, after: Option<AttemptId>, limit: usize) -> Vec<AttemptId> {
        use std::ops::Bound::{Excluded, Unbounded};
        let from = after.map_or(Unbounded, Excluded);
        let mut first: BTreeSet<AttemptId> = BTreeSet::new();
        for chunks in [&self.waiting, &self.stuck, &self.deferred] {
            first.extend(chunks.range((from, Unbounded)).take(limit).map(|(attempt, _)| *attempt));
        }
        first.into_iter().take(limit).collect()
    }

    /// Whether repair is still trying to restore a chunk that has only damaged copies.
    pub(crate) fn is_recovering(&self) -> bool {
        let leased = self.leases.values().map(|lease| &lease.deficit);
        self.waiting.values().chain(leased).any(|deficit| deficit.copies == 0)
    }

    /// Removes a chunk that is fully replicated again, or that a node has leased.
    pub(crate) fn remove(&mut self, attempt: AttemptId) {
        self.deferred.remove(&attempt);
        let stuck = self.stuck.remove(&attempt);
        if let Some(deficit) = self.waiting.remove(&attempt).or(stuck) {
            self.order.remove(&QueuePosition { copies: deficit.copies, attempt });
            if let Some(failures) = self.failures.get(&attempt) {
                self.delayed.remove(&(failures.until, attempt));
            }
        }
    }

    /// Forgets the stuck and deferred chunks after a disk has returned or a node has joined. The survey examines them
    /// again, and they are retried without delay.
    pub(crate) fn forget_stuck(&mut self) {
        self.deferred.clear();
        let stuck: Vec<AttemptId> = self.stuck.keys().copied().collect();
        for attempt in stuck {
            self.remove(attempt);
            if let Some(failures) = self.failures.get_mut(&attempt) {
                failures.until = Instant::default();
            }
        }
    }

    /// Returns the first `limit` chunks after `after` that can be copied now, in priority order.
    pub(crate) fn ready_chunks(
        &mut self,
        after: Option<QueuePosition>,
        limit: usize,
        now: Instant,
    ) -> Vec<QueuePosition> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.requeue_due(now);
        let from = after.map_or(Unbounded, Excluded);
        self.order.range((from, Unbounded)).take(limit).copied().collect()
    }

    /// The chunks that currently have no readable copy, sorted.
    pub(crate) fn unreadable(&self) -> Vec<AttemptId> {
        let stuck = self.stuck.iter().map(|(attempt, deficit)| (*attempt, deficit.copies));
        let leased = self.leases.iter().map(|(copy, lease)| (copy.attempt(), lease.deficit.copies));
        let retried = leased.filter(|(attempt, _)| self.failures(*attempt) >= RETRIES_OF_DAMAGED);
        let unreadable = stuck.chain(retried).filter(|(_, copies)| *copies == 0).map(|(attempt, _)| chunk_of(attempt));
        unreadable.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The number of consecutive failures to copy a chunk.
    pub(crate) fn failures(&self, attempt: AttemptId) -> u32 {
        self.failures.get(&attempt).map_or(0, |failures| failures.count)
    }

    /// Records that `node` is making a copy.
    pub(crate) fn lease(&mut self, copy: ReplicaId, node: NodeId, deficit: ReplicaDeficit, now: Instant) {
        self.remove(copy.attempt());
        self.leases.insert(copy, Lease { node, until: now + LEASE, deficit });
    }

    /// Call this first, then read the copies in progress from the tables and pass them to [`RepairQueue::adopt`].
    pub(crate) fn begin_adoption(&mut self) {
        self.just_ended.clear();
    }

    /// Leases a copy operation that an earlier leader planned, unless it is already leased or has ended. `deficit` must
    /// count this operation as in progress.
    pub(crate) fn adopt(&mut self, copy: ReplicaId, node: NodeId, deficit: ReplicaDeficit, now: Instant) {
        if !self.leases.contains_key(&copy) && !self.just_ended.contains(&copy) {
            self.lease(
                copy,
                node,
                ReplicaDeficit { missing: deficit.missing + 1, places: deficit.places + 1, ..deficit },
                now,
            );
        }
    }

    /// Renews the leases of `node` on `copies`.
    pub(crate) fn renew(&mut self, node: NodeId, copies: &[ReplicaId], now: Instant) {
        for copy in copies {
            if let Some(lease) = self.leases.get_mut(copy).filter(|lease| lease.node == node) {
                lease.until = now + LEASE;
            }
        }
    }

    /// Records that a copy operation succeeded or failed. The result must already be committed. After a failure the
    /// chunk is queued again.
    pub(crate) fn finish_copy(&mut self, copy: ReplicaId, is_stored: bool, now: Instant) {
        let attempt = copy.attempt();
        self.just_ended.insert(copy);
        let Some(Lease { mut deficit, .. }) = self.leases.remove(&copy) else {
            return;
        };
        if is_stored {
            (deficit.copies, deficit.missing) = (deficit.copies + 1, deficit.missing.saturating_sub(1));
            deficit.places = deficit.places.saturating_sub(1);
            self.failures.remove(&attempt);
            self.recent.push_back((now, deficit.length));
        } else if deficit.missing > 0 {
            let count = self.failures(attempt).saturating_add(1);
            let doublings = if deficit.copies == 0 { RETRIES_GROWING_OF_DAMAGED } else { RETRIES_GROWING };
            let until = now + RETRY_FIRST * 2_u32.pow((count - 1).min(doublings));
            self.failures.insert(attempt, Failures { count, until });
        }
        if deficit.missing > 0 {
            self.add(attempt, deficit, now);
        }
    }

    /// Returns the copy operations whose leases have expired, by node.
    pub(crate) fn expired(&self, now: Instant) -> BTreeMap<NodeId, Vec<ReplicaId>> {
        self.leases_by_node(|lease| lease.until <= now)
    }

    /// Returns the copy operations in progress by node: all of them, or only the rebalancing moves.
    pub(crate) fn leased(&self, only_moves: bool) -> BTreeMap<NodeId, Vec<ReplicaId>> {
        self.leases_by_node(|lease| !only_moves || lease.deficit.missing == 0)
    }

    fn leases_by_node(&self, is_meant: impl Fn(&Lease) -> bool) -> BTreeMap<NodeId, Vec<ReplicaId>> {
        let mut copies: BTreeMap<NodeId, Vec<ReplicaId>> = BTreeMap::new();
        for (copy, lease) in self.leases.iter().filter(|(_, lease)| is_meant(lease)) {
            copies.entry(lease.node).or_default().push(*copy);
        }
        copies
    }

    /// Groups the chunks by urgency, in the order in which they are copied. Those that cannot be copied come last.
    pub(crate) fn plan(&self) -> Vec<RepairStep> {
        let leased = self.leases.values().map(|lease| &lease.deficit).filter(|deficit| deficit.missing > 0);
        let possible =
            self.waiting.values().chain(self.deferred.values()).chain(leased).map(|deficit| (false, deficit));
        let mut steps = BTreeMap::new();
        for (is_blocked, deficit) in possible.chain(self.stuck.values().map(|deficit| (true, deficit))) {
            let ReplicaDeficit { copies, wanted, .. } = *deficit;
            let empty = RepairStep { copies, wanted, chunks: 0, bytes: 0, blocked: is_blocked };
            let step = steps.entry((is_blocked, copies, wanted)).or_insert(empty);
            step.chunks += 1;
            step.bytes += deficit.length * u64::from(deficit.missing);
        }
        steps.into_values().collect()
    }

    pub(crate) fn backlog(&mut self, now: Instant) -> Backlog {
        self.recent.retain(|(at, _)| now.since(*at) <= RATE_WINDOW);
        let rate = self.recent.iter().map(|(_, bytes)| bytes).sum::<u64>() / RATE_WINDOW.as_secs();
        let leased = || self.leases.values().map(|lease| &lease.deficit).filter(|deficit| deficit.missing > 0);
        let mut sum = Backlog { copying: leased().count() as u64, rate, ..Backlog::default() };
        for deficit in self.waiting.values().chain(self.stuck.values()).chain(self.deferred.values()).chain(leased()) {
            sum.chunks += u64::from(deficit.copies < deficit.wanted);
            sum.at_risk += u64::from(deficit.copies < deficit.wanted.min(2));
            let needs_nodes = deficit.copies > 0 && deficit.places == 0;
            sum.needs_nodes |= needs_nodes;
            sum.bytes += if needs_nodes { 0 } else { deficit.length };
        }
        sum
    }

    /// Requeues the chunks whose retry delay has passed.
    fn requeue_due(&mut self, now: Instant) {
        while let Some((until, attempt)) = self.delayed.first().copied()
            && until <= now
        {
            self.delayed.pop_first();
            if let Some(deficit) = self.waiting.get(&attempt).or_else(|| self.stuck.get(&attempt)) {
                self.order.insert(QueuePosition { copies: deficit.copies, attempt });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use common::ids::{Epoch, Generation};

    use super::*;

    const DEFICIT: ReplicaDeficit =
        ReplicaDeficit { copies: 1, has_source: true, needs_tier: false, wanted: 2, missing: 1, places: 1, length: 10 };

    fn attempt(sequence: u64) -> AttemptId {
        AttemptId::new(Epoch::new(1), sequence)
    }

    fn copy(sequence: u64) -> ReplicaId {
        ReplicaId::new(attempt(sequence), Generation::new(2))
    }

    fn order(queue: &mut RepairQueue, now: Instant) -> Vec<u64> {
        queue.ready_chunks(None, 9, now).iter().map(|position| position.attempt.sequence()).collect()
    }

    #[test]
    fn the_fewest_copies_come_first_then_the_oldest() {
        let (mut queue, now) = (RepairQueue::default(), Instant::default());
        for (sequence, copies) in [(1, 2), (2, 1), (3, 0), (4, 1)] {
            queue.add(attempt(sequence), ReplicaDeficit { copies, has_source: copies > 0, ..DEFICIT }, now);
        }
        assert_eq!(order(&mut queue, now), [2, 4, 1], "unreadable chunks must not block others");
        queue.add(attempt(2), ReplicaDeficit { copies: 2, ..DEFICIT }, now);
        assert_eq!(order(&mut queue, now), [4, 1, 2]);
        let backlog = queue.backlog(now);
        assert_eq!(backlog, Backlog { chunks: 2, at_risk: 2, bytes: 40, ..Backlog::default() });
        assert_eq!(queue.unreadable(), [attempt(3)]);
        let plan: Vec<_> = queue.plan().iter().map(|step| (step.copies, step.bytes, step.blocked)).collect();
        assert_eq!(plan, [(1, 10, false), (2, 20, false), (0, 10, true)]);
        queue.forget_stuck();
        assert_eq!(queue.backlog(now).chunks, 1);
    }

    #[test]
    fn deferred_chunks_are_counted_once_and_not_copied() {
        let (mut queue, now) = (RepairQueue::default(), Instant::default());
        for sequence in [1, 2, 2, 3] {
            queue.defer(attempt(sequence), DEFICIT, now);
        }
        queue.defer(attempt(3), ReplicaDeficit { copies: 0, has_source: false, ..DEFICIT }, now);
        queue.refresh(attempt(2), Some(DEFICIT), now);
        assert!(!queue.has_work(now) && queue.is_empty());
        assert_eq!((queue.backlog(now).chunks, queue.unreadable()), (3, vec![attempt(3)]));
        queue.add(attempt(2), DEFICIT, now);
        assert_eq!((queue.backlog(now).chunks, order(&mut queue, now)), (3, vec![2]));
        assert_eq!(queue.attempts_after(Some(attempt(1)), 1), [attempt(2)]);
        queue.refresh(attempt(2), Some(ReplicaDeficit { copies: 2, missing: 0, ..DEFICIT }), now);
        queue.refresh(attempt(3), None, now);
        queue.refresh(attempt(4), Some(DEFICIT), now);
        assert_eq!(queue.attempts_after(None, 9), [attempt(1)]);
    }

    #[test]
    fn copy_with_an_expired_lease_is_taken_over() {
        let (node, start) = (NodeId::new(1), Instant::default());
        let mut queue = RepairQueue::default();
        for sequence in 1..=3 {
            queue.add(attempt(sequence), DEFICIT, start);
            queue.lease(copy(sequence), node, DEFICIT, start);
        }
        assert!(!queue.has_work(start) && !queue.is_empty());
        let later = start + LEASE / 2;
        queue.renew(node, &[copy(1)], later);
        queue.renew(NodeId::new(2), &[copy(2)], later);
        queue.finish_copy(copy(3), true, later);
        assert!(queue.expired(later).is_empty());
        assert_eq!(queue.expired(start + LEASE), BTreeMap::from([(node, vec![copy(2)])]));
        queue.finish_copy(copy(2), false, later);
        queue.finish_copy(copy(2), false, later);
        let backlog = queue.backlog(later);
        let expected = Backlog { chunks: 2, at_risk: 2, bytes: 20, copying: 1, rate: 2, ..Backlog::default() };
        assert_eq!(backlog, expected);
        assert_eq!(queue.backlog(later + RATE_WINDOW * 2).rate, 0);
    }

    #[test]
    fn damaged_copies_are_tried_and_given_up() {
        let (node, mut now) = (NodeId::new(1), Instant::default());
        let mut queue = RepairQueue::default();
        let damaged = ReplicaDeficit { copies: 0, missing: 2, ..DEFICIT };
        queue.add(attempt(1), damaged, now);
        queue.add(attempt(2), DEFICIT, now);
        assert_eq!(order(&mut queue, now), [1, 2]);
        queue.remove(attempt(2));
        for _ in 0..RETRIES_OF_DAMAGED {
            assert_eq!(order(&mut queue, now), [1]);
            queue.lease(copy(1), node, damaged, now);
            queue.finish_copy(copy(1), false, now);
            now = now + Duration::from_secs(60);
        }
        assert!(queue.is_empty() && queue.backlog(now).at_risk == 1);
        queue.add(attempt(1), DEFICIT, now);
        assert_eq!(order(&mut queue, now), [1], "a good copy has returned");
    }

    #[test]
    fn an_unreadable_chunk_with_damaged_copies_is_retried() {
        let (node, now) = (NodeId::new(1), Instant::default());
        let mut queue = RepairQueue::default();
        let damaged = ReplicaDeficit { copies: 0, missing: 2, ..DEFICIT };
        for _ in 0..RETRIES_OF_DAMAGED {
            queue.lease(copy(1), node, damaged, now);
            queue.finish_copy(copy(1), false, now);
        }
        assert!(!queue.has_work(now));
        let later = now + Duration::from_secs(16);
        assert_eq!(order(&mut queue, later), [1]);
        queue.lease(copy(1), node, damaged, later);
        assert_eq!(queue.unreadable(), [attempt(1)], "the chunk stays unreadable during the retry");
        queue.finish_copy(copy(1), false, later);
        assert!(!queue.has_work(later));
        queue.forget_stuck();
        queue.add(attempt(1), damaged, later);
        assert_eq!(order(&mut queue, later), [1], "a disk has returned");
        queue.lease(copy(1), node, damaged, later);
        queue.finish_copy(copy(1), true, later);
        assert!(queue.unreadable().is_empty());
    }

    #[test]
    fn chunk_in_a_failing_tier_is_retried_without_blocking_the_queue() {
        let (mut queue, now) = (RepairQueue::default(), Instant::default());
        for _ in 0..RETRIES_OF_DAMAGED {
            queue.lease(copy(1), NodeId::new(1), ReplicaDeficit { needs_tier: true, ..DEFICIT }, now);
            queue.finish_copy(copy(1), false, now);
        }
        assert!(queue.is_empty() && queue.unreadable().is_empty());
        assert!(queue.has_work(now + Duration::from_secs(60)));
    }

    #[test]
    fn chunk_that_needs_more_nodes_than_exist_creates_no_work() {
        let (node, now) = (NodeId::new(1), Instant::default());
        let mut queue = RepairQueue::default();
        let deficit = ReplicaDeficit { copies: 2, wanted: 5, missing: 3, ..DEFICIT };
        queue.add(attempt(1), deficit, now);
        assert!(queue.has_work(now) && !queue.backlog(now).needs_nodes);
        queue.lease(copy(1), node, deficit, now);
        queue.finish_copy(copy(1), true, now);
        assert!(!queue.has_work(now) && queue.is_empty(), "every node has a copy");
        let backlog = queue.backlog(now);
        assert_eq!((backlog.chunks, backlog.bytes, backlog.needs_nodes), (1, 0, true));
    }

    #[test]
    fn unreadable_chunk_is_reported_however_many_readable_ones_are_stuck() {
        let (mut queue, now) = (RepairQueue::default(), Instant::default());
        for sequence in 2..WAITING_MAX as u64 + 9 {
            queue.add(attempt(sequence), ReplicaDeficit { places: 0, ..DEFICIT }, now);
        }
        queue.add(attempt(1), ReplicaDeficit { copies: 0, has_source: false, ..DEFICIT }, now);
        assert_eq!((queue.unreadable(), queue.len()), (vec![attempt(1)], WAITING_MAX + 1));
    }

    #[test]
    fn a_chunk_waits_longer_after_each_failure() {
        let (node, mut now) = (NodeId::new(1), Instant::default());
        let mut queue = RepairQueue::default();
        queue.add(attempt(1), DEFICIT, now);
        for wait in [1, 2, 4] {
            assert_eq!(order(&mut queue, now), [1]);
            queue.lease(copy(1), node, DEFICIT, now);
            queue.finish_copy(copy(1), false, now);
            assert!(!queue.has_work(now + Duration::from_millis(wait * 1000 - 1)) && !queue.is_empty());
            now = now + Duration::from_secs(wait);
        }
        assert_eq!((order(&mut queue, now), queue.failures(attempt(1))), (vec![1], 3));
        queue.lease(copy(1), node, DEFICIT, now);
        queue.finish_copy(copy(1), true, now);
        assert!(queue.is_empty() && queue.failures(attempt(1)) == 0);
    }

    #[test]
    fn a_copy_that_ends_while_the_tables_are_read_is_not_adopted() {
        let (mut queue, node, now) = (RepairQueue::default(), NodeId::new(1), Instant::default());
        let copy = ReplicaId::first(AttemptId::MIN);
        let deficit = ReplicaDeficit { length: 9, ..DEFICIT };
        queue.lease(copy, node, deficit, now);
        queue.begin_adoption();
        queue.finish_copy(copy, true, now);
        queue.adopt(copy, node, ReplicaDeficit { missing: 0, ..deficit }, now);
        assert!(queue.is_empty());
    }
}
