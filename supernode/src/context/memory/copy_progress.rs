//! The leader's soft state for copies across clusters: recent rates and errors, and the signals that wake its loops.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{ClusterId, VersionId};
use common::time::Instant;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::model::clusters::backlog::Position;
use crate::model::clusters::overview::Overview;

/// The rate is averaged over at most this time.
const RATE_WINDOW: Duration = Duration::from_secs(10);
const SAMPLE_PERIOD: Duration = Duration::from_secs(1);
/// How long a cluster's last error is shown.
const ERROR_LIFETIME: Duration = Duration::from_secs(60);
const ERROR_CHARS_MAX: usize = 300;

#[derive(Clone, Copy, Default)]
pub(crate) struct LastRound {
    /// The search for files continues after this version.
    pub(crate) after: VersionId,
    /// The size of the files that were moving when the round ended.
    pub(crate) moving_bytes: u64,
}

#[derive(Default)]
pub(crate) struct CopyProgress {
    /// Wakes the clusters' polls when the backlog may have changed.
    pub(crate) backlog_changed: Notify,
    /// Wakes the planning loop.
    pub(crate) plan_due: Arc<Notify>,
    /// Guards the time of the last change by an administrator.
    pub(crate) changed_at: Mutex<Instant>,
    /// Guards the planning loop's last overview, for metrics.
    pub(crate) overview: Mutex<Option<Overview>>,
    /// Guards the first pending verification that the clusters are asked about.
    pub(crate) verifying_from: Mutex<Position>,
    /// Guards the same for the pending surveys.
    pub(crate) surveying_from: Mutex<Position>,
    /// Guards the version after which the search for restored replicas outside a place continues.
    pub(crate) resurveying_after: Mutex<VersionId>,
    /// Guards the last round of rebalancing for each nearly full cluster.
    pub(crate) rebalanced: Mutex<BTreeMap<ClusterId, LastRound>>,
    /// Guards the number of bytes that the target clusters received in each recent second.
    samples: Mutex<VecDeque<(Instant, u64)>>,
    /// Guards the last error of each target cluster.
    errors: Mutex<BTreeMap<ClusterId, (Instant, String)>>,
}

impl CopyProgress {
    pub(crate) fn record(&self, target: ClusterId, bytes: u64, error: &str, now: Instant) {
        if !error.is_empty() {
            self.errors.lock().insert(target, (now, error.chars().take(ERROR_CHARS_MAX).collect()));
        }
        let mut samples = self.samples.lock();
        samples.retain(|(at, _)| now.since(*at) < RATE_WINDOW);
        match samples.back_mut() {
            Some((at, sum)) if now.since(*at) < SAMPLE_PERIOD => *sum = sum.saturating_add(bytes),
            _ if bytes > 0 => samples.push_back((now, bytes)),
            _ => {}
        }
    }

    pub(crate) fn bytes_per_second(&self, now: Instant) -> u64 {
        let mut samples = self.samples.lock();
        samples.retain(|(at, _)| now.since(*at) < RATE_WINDOW);
        // Add one period, because the first sample counts the bytes of the second before its timestamp.
        let elapsed = samples.front().map_or(Duration::ZERO, |(at, _)| now.since(*at)) + SAMPLE_PERIOD;
        (samples.iter().map(|(_, bytes)| *bytes as f64).sum::<f64>() / elapsed.as_secs_f64()) as u64
    }

    pub(crate) fn recent_error(&self, target: ClusterId, now: Instant) -> Option<String> {
        self.errors
            .lock()
            .get(&target)
            .filter(|(at, _)| now.since(*at) < ERROR_LIFETIME)
            .map(|(_, error)| error.clone())
    }
}
