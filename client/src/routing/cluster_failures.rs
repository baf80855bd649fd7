//! The recent failures of clusters, which all transfers and logins of a process share.
//!
//! A failure is only a hint, and is forgotten after [`AVOIDED_FOR`], so that the cluster is tried again.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use common::ids::ClusterId;
use common::time::Instant;
use parking_lot::Mutex;

/// How long transfers prefer other clusters after a cluster has failed.
const AVOIDED_FOR: Duration = Duration::from_secs(30);
/// How long uploads expect a further refusal after one was refused for lack of clusters.
const SHORTAGE_EXPECTED_FOR: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct ClusterFailures {
    /// Guards the time at which each cluster last failed in any way. A late answer to a read suffices.
    failed: Mutex<BTreeMap<ClusterId, Instant>>,
    /// Guards the time at which each cluster was last found silent for some seconds.
    unreachable: Mutex<BTreeMap<ClusterId, Instant>>,
    failovers: AtomicU64,
    /// Guards whether there were other clusters when the latest upload was opened.
    has_other_clusters: Mutex<Option<bool>>,
    /// Guards the time at which an upload was last refused for lack of clusters.
    shortage: Mutex<Option<Instant>>,
}

impl ClusterFailures {
    /// Makes reads prefer other clusters.
    pub(super) fn record_failure(&self, id: ClusterId, now: Instant) {
        insert(&mut self.failed.lock(), id, now);
    }

    /// Makes reads and uploads prefer other clusters.
    pub(crate) fn record_unreachable(&self, id: ClusterId, now: Instant) {
        self.record_failure(id, now);
        insert(&mut self.unreachable.lock(), id, now);
    }

    /// Forgets the failures of a cluster that has stored a chunk, or has answered a probe for a manifest.
    pub(crate) fn record_recovery(&self, id: ClusterId) {
        self.failed.lock().remove(&id);
        self.unreachable.lock().remove(&id);
    }

    /// Counts an upload that leaves its cluster. The cluster `to` is its best choice, even if that has failed before.
    pub(crate) fn record_failover(&self, to: ClusterId) {
        self.unreachable.lock().remove(&to);
        self.failovers.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn recent_failure(&self, id: ClusterId, now: Instant) -> Option<Instant> {
        self.failed.lock().get(&id).copied().filter(|at| is_recent(*at, now))
    }

    /// The clusters that uploads avoid.
    pub(crate) fn unreachable(&self, now: Instant) -> Vec<ClusterId> {
        let unreachable = self.unreachable.lock();
        unreachable.iter().filter(|(_, at)| is_recent(**at, now)).map(|(id, _)| *id).collect()
    }

    pub(crate) fn record_shortage(&self, now: Instant) {
        *self.shortage.lock() = Some(now);
    }

    pub(crate) fn expects_shortage(&self, now: Instant) -> bool {
        self.shortage.lock().is_some_and(|at| now < at + SHORTAGE_EXPECTED_FOR)
    }

    pub(crate) fn record_other_clusters(&self, exist: bool) {
        *self.has_other_clusters.lock() = Some(exist);
    }

    pub(crate) fn may_fail_over(&self) -> Option<bool> {
        *self.has_other_clusters.lock()
    }

    pub(crate) fn failovers(&self) -> u64 {
        self.failovers.load(Ordering::Relaxed)
    }
}

fn insert(times: &mut BTreeMap<ClusterId, Instant>, id: ClusterId, now: Instant) {
    times.retain(|_, at| is_recent(*at, now));
    times.insert(id, now);
}

fn is_recent(at: Instant, now: Instant) -> bool {
    now < at + AVOIDED_FOR
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortage_is_expected_only_shortly_after_a_refusal() {
        let failures = ClusterFailures::default();
        let now = Instant::default();
        assert!(!failures.expects_shortage(now));
        failures.record_shortage(now);
        assert!(failures.expects_shortage(now));
        assert!(!failures.expects_shortage(now + SHORTAGE_EXPECTED_FOR));
    }

    #[test]
    fn uploads_avoid_only_unreachable_clusters_and_only_for_a_while() {
        let failures = ClusterFailures::default();
        let [late, silent] = [1, 2].map(|byte| ClusterId::new([byte; 16]));
        let now = Instant::default();
        failures.record_failure(late, now);
        failures.record_unreachable(silent, now);
        assert_eq!([late, silent].map(|id| failures.recent_failure(id, now)), [Some(now); 2]);
        assert_eq!(failures.unreachable(now), [silent]);
        assert_eq!(failures.recent_failure(silent, now + AVOIDED_FOR), None);
        assert!(failures.unreachable(now + AVOIDED_FOR).is_empty());
        failures.record_failover(silent);
        assert!(failures.unreachable(now).is_empty());
        failures.record_recovery(late);
        assert_eq!(failures.recent_failure(late, now), None);
    }
}
