//! The conversions between replicas and fragments that are in progress. Soft state of a leader, which
//! [`crate::erasure`] maintains.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::ids::{AttemptId, NodeId};
use common::time::{ClusterTime, Instant};
use proto::erasure::chunk_of;
use proto::erasure::v1::{ClusterReport, Tolerance};

use super::moves::CopyTarget;
use crate::cluster::store::overview::Overview;
use crate::cluster::store::stripe::Task;

/// How long the report waits for drop orders that are due. Dead nodes and other deletions leave orders too.
const DROPS_AWAITED: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Conversions {
    /// The node and the disk for each fragment that is not leased yet.
    waiting: BTreeMap<AttemptId, CopyTarget>,
    /// The fragments that were leased while the next plan was being made.
    just_started: Vec<AttemptId>,
    /// For each chunk that is being coded, how many of its fragments were leased.
    pub(super) leases: BTreeMap<AttemptId, u32>,
    /// When each node last failed to write a fragment.
    pub(super) failed_at: BTreeMap<NodeId, Instant>,
    pub(super) held_because: Option<String>,
    pub(super) tolerance: Option<Tolerance>,
}

impl Conversions {
    /// Call this before reading the tables for [`Conversions::replace_plan`].
    pub(super) fn begin_planning(&mut self) {
        self.just_started.clear();
    }

    /// Also forgets the leases of the chunks that are not `continued`.
    pub(super) fn replace_plan(&mut self, waiting: BTreeMap<AttemptId, CopyTarget>, continued: &BTreeSet<AttemptId>) {
        self.waiting = waiting;
        for attempt in &self.just_started {
            self.waiting.remove(attempt);
        }
        self.leases.retain(|chunk, _| continued.contains(chunk));
    }

    /// Returns the fragments that `node` may write now, and the disk for each.
    pub(super) fn waiting_for(&self, node: NodeId) -> BTreeMap<AttemptId, i64> {
        let own = self.waiting.iter().filter(|(_, target)| target.node == node);
        own.map(|(attempt, target)| (*attempt, target.disk)).collect()
    }

    /// Records that a node has leased `attempt`, if it is a planned fragment.
    pub(super) fn mark_started(&mut self, attempt: AttemptId) {
        if self.waiting.remove(&attempt).is_some() {
            *self.leases.entry(chunk_of(attempt)).or_default() += 1;
            self.just_started.push(attempt);
        }
    }

    /// `None` if erasure coding is not in use.
    pub(super) fn report(&self, overview: &Overview, now: ClusterTime) -> Option<ClusterReport> {
        let (stripes, mut report) = (&overview.stripes, ClusterReport::default());
        let is_dropping = overview.has_drop_orders && stripes.settles > ClusterTime::default();
        let is_settling = now < stripes.settles || is_dropping && now < stripes.settles + DROPS_AWAITED;
        for total in stripes.totals.iter().filter(|total| total.replaced_copies > 0) {
            report.coded_chunks += total.chunks;
            report.coded_bytes += total.bytes;
            report.replica_bytes += total.bytes * u64::from(total.replaced_copies);
            report.fragment_bytes +=
                total.code.0.map_or(0, |code| total.bytes * u64::from(code.width()) / u64::from(code.data()));
        }
        (report.waiting_chunks, report.waiting_bytes) = stripes.sum(&[Task::Begin, Task::Finish]);
        (report.reverting_chunks, report.reverting_bytes) = stripes.sum(&[Task::Revert, Task::Release]);
        let is_counting = report.coded_chunks > 0 && self.tolerance.is_none();
        (stripes.is_in_use() || is_settling).then(|| ClusterReport {
            policy_revision: overview.tiering.policy_revision,
            busy: overview.tiering.has_unassigned || stripes.has_work(now) || is_settling || is_counting,
            frees_in_millis: stripes.settles.as_millis().saturating_sub(now.as_millis()),
            held_because: self.held_because.clone().unwrap_or_default(),
            tolerance: self.tolerance.filter(|_| report.coded_chunks > 0),
            ..report
        })
    }
}
