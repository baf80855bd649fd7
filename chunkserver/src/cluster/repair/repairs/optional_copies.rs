//! Holds the plans for the copies that nodes make only while no repair is waiting: rebalancing moves, extra copies of
//! hot chunks, and new fragments.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::ids::{AttemptId, NodeId};
use common::time::{ClusterTime, Instant};
use proto::erasure::Code;
use proto::erasure::v1::{ClusterReport, Tolerance};
use proto::names::v1::BalanceStatus;

use super::Repairs;
use crate::cluster::repair::moves::{CopyTarget, Move};
use crate::cluster::store::overview::Overview;

/// Rebalancing moves.
impl Repairs {
    pub(crate) fn record_balance(&self, summary: BalanceStatus) {
        self.state.lock().moves.evenness = summary;
    }

    /// Replaces the planned moves.
    pub(crate) fn offer_moves(&self, moves: BTreeMap<AttemptId, Move>) {
        self.state.lock().moves.planned = moves;
    }

    pub(crate) fn planned_moves(&self) -> BTreeMap<AttemptId, Move> {
        self.state.lock().moves.planned.clone()
    }

    /// Forgets the moves of the chunks in `ended`. Returns whether any moves remain.
    pub(crate) fn end_moves(&self, ended: &[AttemptId]) -> bool {
        let planned = &mut self.state.lock().moves.planned;
        for attempt in ended {
            planned.remove(attempt);
        }
        !planned.is_empty()
    }
}

/// Extra copies of hot chunks.
impl Repairs {
    pub(crate) fn record_hot(&self, attempts: Vec<AttemptId>, now: Instant) {
        self.state.lock().hot.record(attempts, now);
    }

    /// Whether the chunk keeps its extra copies.
    pub(crate) fn is_hot(&self, attempt: AttemptId) -> bool {
        self.state.lock().hot.contains(attempt)
    }

    pub(crate) fn count_hot(&self) -> usize {
        self.state.lock().hot.count()
    }

    /// Returns the chunks that were reported as hot within `span`.
    pub(crate) fn hot_within(&self, span: Duration, now: Instant) -> Vec<AttemptId> {
        self.state.lock().hot.reported_within(span, now)
    }

    /// Forgets the chunks that were not reported as hot within `span`.
    pub(crate) fn forget_cold(&self, span: Duration, now: Instant) {
        self.state.lock().hot.forget_cold(span, now);
    }

    /// Whether chunks have become cold since the last call.
    pub(crate) fn take_cooled(&self) -> bool {
        self.state.lock().hot.take_cooled()
    }

    /// Returns whether a hot chunk may get extra copies. If so, it counts towards their limit until it is cold.
    pub(crate) fn admit_hot(&self, attempt: AttemptId, length: u64) -> bool {
        self.state.lock().hot.admit(attempt, length)
    }

    /// Replaces the planned extra copies.
    pub(crate) fn offer_hot_copies(&self, copies: BTreeMap<AttemptId, CopyTarget>) {
        self.state.lock().hot.waiting = copies;
    }
}

/// Conversions between replicas and fragments.
impl Repairs {
    /// Call this before reading the tables for [`Repairs::offer_fragments`].
    pub(crate) fn begin_conversion_plan(&self) {
        self.state.lock().conversions.begin_planning();
    }

    /// Replaces the planned fragments, and forgets the leases of the chunks that are not `continued`.
    pub(crate) fn offer_fragments(&self, fragments: BTreeMap<AttemptId, CopyTarget>, continued: &BTreeSet<AttemptId>) {
        self.state.lock().conversions.replace_plan(fragments, continued);
    }

    /// Records why conversions are suspended, if they are. Returns whether there is a new reason.
    pub(crate) fn record_conversion_hold(&self, reason: Option<&str>) -> bool {
        let conversions = &mut self.state.lock().conversions;
        let is_new = reason.is_some() && reason != conversions.held_because.as_deref();
        conversions.held_because = reason.map(str::to_owned);
        is_new
    }

    /// For each chunk that is being coded, how many of its fragments were leased.
    pub(crate) fn fragment_leases(&self) -> BTreeMap<AttemptId, u32> {
        self.state.lock().conversions.leases.clone()
    }

    /// Records that the stripe of `chunk` could not be verified, which counts as another lease of each fragment.
    pub(crate) fn record_stripe_failure(&self, chunk: AttemptId, code: Code) {
        *self.state.lock().conversions.leases.entry(chunk).or_default() += code.width();
    }

    /// When each node last failed to write a fragment.
    pub(crate) fn fragment_failures(&self) -> BTreeMap<NodeId, Instant> {
        self.state.lock().conversions.failed_at.clone()
    }

    /// Records the result of a complete scan, which is `None` if no chunk is coded.
    pub(crate) fn record_tolerance(&self, lowest: Option<Tolerance>) {
        self.state.lock().conversions.tolerance = lowest;
    }

    /// Records the result of a partial scan, which can only lower that of the last complete one.
    pub(crate) fn lower_tolerance(&self, found: Tolerance) {
        let conversions = &mut self.state.lock().conversions;
        conversions.tolerance = conversions.tolerance.map(|previous| previous.lowest(found));
    }

    /// `None` if erasure coding is not in use.
    pub(crate) fn erasure_report(&self, overview: &Overview, now: ClusterTime) -> Option<ClusterReport> {
        self.state.lock().conversions.report(overview, now)
    }
}
