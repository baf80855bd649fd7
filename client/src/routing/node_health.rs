//! A client's view of the nodes of one cluster: which ones to avoid, their usual latency, and the budget for hedged
//! requests.
//!
//! Invariant (P10): hedging does not double the load on a cluster that is slow as a whole. After a burst of
//! [`HEDGES_AT_ONCE_MAX`], at most one request in [`REQUESTS_PER_HEDGE`] is repeated at another node (Dean and Barroso,
//! "The Tail at Scale").

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use common::ids::NodeId;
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

pub(crate) struct NodeHealth(Mutex<State>);

/// Why a node is avoided.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum NodeProblem {
    /// Another node answered sooner. Reads try this node last.
    Late,
    /// The node does not answer at all. Uploads also avoid it for new chunks.
    Down,
}

struct State {
    /// The nodes that are avoided, and until when.
    avoided: BTreeMap<NodeId, (NodeProblem, Instant)>,
    /// The time to first byte of recent requests.
    answers: VecDeque<Duration>,
    /// The hedging budget. Each request earns 1, and each hedge costs [`REQUESTS_PER_HEDGE`].
    budget: u32,
    hints_to_skip: u32,
}

impl NodeHealth {
    pub(super) fn new() -> Self {
        let budget = HEDGES_AT_ONCE_MAX * REQUESTS_PER_HEDGE;
        Self(Mutex::new(State { avoided: BTreeMap::new(), answers: VecDeque::new(), budget, hints_to_skip: 0 }))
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

    /// Records that a node has stored a chunk.
    pub(crate) fn record_chunk_stored(&self) {
        self.0.lock().add_hedge_budget();
    }

    /// Records that `node` answered a request after `waited`.
    pub(crate) fn record_response(&self, node: NodeId, waited: Duration) {
        let mut state = self.0.lock();
        state.avoided.remove(&node);
        state.add_hedge_budget();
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
        (0..100).for_each(|_| health.record_response(NODE, Duration::ZERO));
        assert_eq!(hedges(), 10);
        (0..10_000).for_each(|_| health.record_response(NODE, Duration::ZERO));
        assert_eq!(hedges(), HEDGES_AT_ONCE_MAX as usize);
    }

    #[test]
    fn hints_are_ignored_at_first_after_a_failure_and_for_an_avoided_node() {
        let health = NodeHealth::new();
        let now = Instant::default();
        assert!(!health.take_hint(NODE, now));
        health.record_response(NODE, Duration::ZERO);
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
        (0..ANSWERS).for_each(|_| health.record_response(NODE, Duration::from_millis(700)));
        assert_eq!(health.hedge_delay(), Duration::from_millis(700));
        (0..6).for_each(|_| health.record_response(NODE, Duration::from_secs(9)));
        assert_eq!(health.hedge_delay(), Duration::from_millis(700), "outliers must not change the p95");
        (0..ANSWERS).for_each(|_| health.record_response(NODE, Duration::from_millis(1)));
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
        health.record_response(NODE, Duration::ZERO);
        assert_eq!(health.avoided_nodes(NodeProblem::Late, now), []);
        health.avoid(NODE, NodeProblem::Late, now);
        assert_eq!(health.avoided_nodes(NodeProblem::Late, now), [NODE]);
        assert_eq!(health.avoided_nodes(NodeProblem::Down, now), []);
        assert_eq!(health.avoided_nodes(NodeProblem::Late, now + AVOIDED_FOR), []);
    }
}
