//! A client's view of the nodes of one cluster: which ones to avoid, their latency and load, and the budget for hedged
//! requests.
//!
//! Invariant (P10): hedging does not double the load on a cluster that is slow as a whole. After a burst of
//! [`HEDGES_AT_ONCE_MAX`], at most one request in [`REQUESTS_PER_HEDGE`] is repeated at another node (Dean and Barroso,
//! "The Tail at Scale").

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use common::ids::NodeId;
use common::random::Random;
use common::time::Instant;
use parking_lot::Mutex;

/// How long a node is avoided after it did not answer.
const AVOIDED_FOR: Duration = Duration::from_secs(10);
/// The number of latency samples used as the baseline.
const ANSWERS: usize = 128;
/// The minimum wait before a request counts as late and may be hedged.
const LATE_AFTER_MIN: Duration = Duration::from_millis(150);
const REQUESTS_PER_HEDGE: u32 = 10;
const HEDGES_AT_ONCE_MAX: u32 = 32;
/// After a replica hint has failed, this many are ignored. That limits the wasted requests where most hints are
/// outdated, as in a bucket with erasure coding.
const HINTS_SKIPPED: u32 = 10;
/// How long the latency of a node's last answer predicts that of its next one.
const LATENCY_VALID_FOR: Duration = Duration::from_secs(20);
/// A little more than a read from a spinning disk takes.
const SWITCH_GAIN_MIN: Duration = Duration::from_millis(100);

pub(crate) struct NodeHealth(Mutex<State>);

/// Why a node is avoided.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum NodeProblem {
    /// Another node answered sooner. Reads try this node last.
    Late,
    /// The node does not answer at all. Uploads also avoid it for new chunks.
    Down,
}

#[derive(Default)]
struct State {
    /// The nodes that are avoided, and until when.
    avoided: BTreeMap<NodeId, (NodeProblem, Instant)>,
    /// The time to first byte of recent requests.
    answers: VecDeque<Duration>,
    /// The hedging budget. Each request earns 1, and each hedge costs [`REQUESTS_PER_HEDGE`].
    budget: u32,
    hints_to_skip: u32,
    /// The time to first byte of each node's last answer, and when that arrived.
    latencies: BTreeMap<NodeId, (Duration, Instant)>,
    /// The number of reads in progress at each node that has any.
    reads: BTreeMap<NodeId, u32>,
    /// The number of frames that all reads have received.
    frames: u64,
    /// How long the last stored chunk took.
    store_time: Option<Duration>,
}

impl NodeHealth {
    pub(super) fn new() -> Self {
        let budget = HEDGES_AT_ONCE_MAX * REQUESTS_PER_HEDGE;
        Self(Mutex::new(State { budget, ..State::default() }))
    }

    /// Avoids `node` for a while.
    pub(crate) fn avoid(&self, node: NodeId, problem: NodeProblem, now: Instant) {
        let mut state = self.0.lock();
        let known = state.avoided.get(&node).filter(|(_, until)| now < *until);
        let worst = known.map_or(problem, |(known, _)| problem.max(*known));
        state.avoided.insert(node, (worst, now + AVOIDED_FOR));
    }

    /// Returns the avoided nodes whose problem is at least as severe as the given one.
    pub(crate) fn avoided_nodes(&self, problem: NodeProblem, now: Instant) -> Vec<NodeId> {
        let mut state = self.0.lock();
        state.avoided.retain(|_, (_, until)| now < *until);
        let found = state.avoided.iter().filter(|(_, (known, _))| *known >= problem);
        found.map(|(node, _)| *node).collect()
    }

    /// Records that a node has stored a chunk after `took`.
    pub(crate) fn record_chunk_stored(&self, took: Duration) {
        let mut state = self.0.lock();
        state.add_hedge_budget();
        state.store_time = Some(took);
    }

    /// How long the last stored chunk took; `None` before the first.
    pub(crate) fn store_time(&self) -> Option<Duration> {
        self.0.lock().store_time
    }

    /// Counts a read at `node`, until [`NodeHealth::end_read`].
    pub(crate) fn begin_read(&self, node: NodeId) {
        *self.0.lock().reads.entry(node).or_default() += 1;
    }

    pub(crate) fn end_read(&self, node: NodeId) {
        let reads = &mut self.0.lock().reads;
        if let Some(count) = reads.remove(&node).filter(|count| *count > 1) {
            reads.insert(node, count - 1);
        }
    }

    pub(crate) fn record_frame(&self) {
        self.0.lock().frames += 1;
    }

    /// The number of frames that all reads have received.
    pub(crate) fn frames(&self) -> u64 {
        self.0.lock().frames
    }

    /// The index of the node to read from. The first of `nodes` probably has the chunk in memory, so another one must
    /// promise a gain of [`SWITCH_GAIN_MIN`]. The estimates are blurred, so that clients do not all choose alike.
    pub(crate) fn choose_for_read(&self, nodes: &[NodeId], random: &Random, now: Instant) -> usize {
        let wait = |(index, node): (usize, &NodeId)| {
            let expected = self.expected_wait(*node, now).mul_f64(0.8 + 0.4 * random.unit());
            (if index == 0 { expected } else { expected + SWITCH_GAIN_MIN }, index)
        };
        nodes.iter().enumerate().map(wait).min().map_or(0, |(_, index)| index)
    }

    /// Estimates how long another read at `node` would wait for its first frame. A node without a recent answer is
    /// assumed to be as fast as all nodes have been on average.
    fn expected_wait(&self, node: NodeId, now: Instant) -> Duration {
        let state = self.0.lock();
        let own = state.latencies.get(&node).filter(|(_, at)| now.since(*at) < LATENCY_VALID_FOR);
        let mean = || state.answers.iter().sum::<Duration>().checked_div(state.answers.len() as u32);
        let latency = own.map(|(latency, _)| *latency).or_else(mean).unwrap_or_default();
        latency * (1 + state.reads.get(&node).copied().unwrap_or(0))
    }

    /// Records that `node` answered a request after `waited`.
    pub(crate) fn record_response(&self, node: NodeId, waited: Duration, now: Instant) {
        let mut state = self.0.lock();
        state.avoided.remove(&node);
        state.add_hedge_budget();
        state.latencies.insert(node, (waited, now));
        state.answers.push_back(waited);
        if state.answers.len() > ANSWERS {
            state.answers.pop_front();
        }
    }

    /// How long a node may be silent before a hedged request is sent: the p95 of recent latencies.
    pub(crate) fn hedge_delay(&self) -> Duration {
        let mut answers: Vec<Duration> = self.0.lock().answers.iter().copied().collect();
        answers.sort_unstable();
        answers.get(answers.len() * 19 / 20).copied().unwrap_or_default().max(LATE_AFTER_MIN)
    }

    /// Whether a read should follow a replica hint to `node`. Such a read ends as soon as it is late, so the usual
    /// latency must be known.
    pub(crate) fn take_hint(&self, node: NodeId, now: Instant) -> bool {
        let mut state = self.0.lock();
        if state.hints_to_skip > 0 {
            state.hints_to_skip -= 1;
            return false;
        }
        !state.answers.is_empty() && state.avoided.get(&node).is_none_or(|(_, until)| now >= *until)
    }

    pub(crate) fn record_failed_hint(&self) {
        self.0.lock().hints_to_skip = HINTS_SKIPPED;
    }

    /// Spends budget on one extra request (a hedge or a probe). Returns false if the budget is exhausted.
    pub(crate) fn take_hedge(&self) -> bool {
        let mut state = self.0.lock();
        let left = state.budget.checked_sub(REQUESTS_PER_HEDGE);
        state.budget = left.unwrap_or(state.budget);
        left.is_some()
    }
}

impl State {
    fn add_hedge_budget(&mut self) {
        self.budget = (self.budget + 1).min(HEDGES_AT_ONCE_MAX * REQUESTS_PER_HEDGE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::new(1);

    #[test]
    fn budget_limits_hedged_requests() {
        let health = NodeHealth::new();
        let hedges = || (0..1_000).filter(|_| health.take_hedge()).count();
        assert_eq!(hedges(), HEDGES_AT_ONCE_MAX as usize);
        (0..100).for_each(|_| health.record_response(NODE, Duration::ZERO, Instant::default()));
        assert_eq!(hedges(), 10);
        (0..10_000).for_each(|_| health.record_response(NODE, Duration::ZERO, Instant::default()));
        assert_eq!(hedges(), HEDGES_AT_ONCE_MAX as usize);
    }

    #[test]
    fn read_leaves_the_preferred_node_only_for_a_real_gain() {
        let other = NodeId::new(2);
        let now = Instant::default();
        let choice = |millis: [u64; 2], reads| {
            let health = NodeHealth::new();
            health.record_response(NODE, Duration::from_millis(millis[0]), now);
            health.record_response(other, Duration::from_millis(millis[1]), now);
            (0..=reads).for_each(|_| health.begin_read(NODE));
            health.end_read(NODE);
            health.choose_for_read(&[NODE, other], &Random::seeded(1), now)
        };
        assert_eq!(choice([9, 1], 3), 0, "a fast node keeps its readers, and its cache");
        assert_eq!(choice([2000, 500], 0), 1, "other clients keep the node busy");
        assert_eq!(choice([500, 500], 2), 1, "this client keeps it busy");
        assert_eq!(choice([500, 1000], 0), 0);
    }

    #[test]
    fn hints_are_ignored_at_first_after_a_failure_and_for_an_avoided_node() {
        let health = NodeHealth::new();
        let now = Instant::default();
        assert!(!health.take_hint(NODE, now));
        health.record_response(NODE, Duration::ZERO, Instant::default());
        health.record_failed_hint();
        assert_eq!((0..100).find(|_| health.take_hint(NODE, now)), Some(HINTS_SKIPPED));
        health.avoid(NODE, NodeProblem::Late, now);
        assert!(!health.take_hint(NODE, now));
        assert!(health.take_hint(NODE, now + AVOIDED_FOR));
    }

    #[test]
    fn late_threshold_follows_typical_latency() {
        let health = NodeHealth::new();
        assert_eq!(health.hedge_delay(), LATE_AFTER_MIN);
        (0..ANSWERS).for_each(|_| health.record_response(NODE, Duration::from_millis(700), Instant::default()));
        assert_eq!(health.hedge_delay(), Duration::from_millis(700));
        (0..6).for_each(|_| health.record_response(NODE, Duration::from_secs(9), Instant::default()));
        assert_eq!(health.hedge_delay(), Duration::from_millis(700), "outliers must not change the p95");
        (0..ANSWERS).for_each(|_| health.record_response(NODE, Duration::from_millis(1), Instant::default()));
        assert_eq!(health.hedge_delay(), LATE_AFTER_MIN);
    }

    #[test]
    fn a_node_is_avoided_until_it_answers_or_for_a_while() {
        let (health, now) = (NodeHealth::new(), Instant::default());
        health.avoid(NODE, NodeProblem::Down, now);
        health.avoid(NODE, NodeProblem::Late, now);
        assert_eq!(
            health.avoided_nodes(NodeProblem::Down, now),
            [NODE],
            "a milder problem does not replace a worse one"
        );
        health.record_response(NODE, Duration::ZERO, Instant::default());
        assert_eq!(health.avoided_nodes(NodeProblem::Late, now), []);
        health.avoid(NODE, NodeProblem::Late, now);
        assert_eq!(health.avoided_nodes(NodeProblem::Late, now), [NODE]);
        assert_eq!(health.avoided_nodes(NodeProblem::Down, now), []);
        assert_eq!(health.avoided_nodes(NodeProblem::Late, now + AVOIDED_FOR), []);
    }
}
