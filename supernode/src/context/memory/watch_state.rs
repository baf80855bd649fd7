//! The soft state of the leader's search for lost content.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::{ClusterId, VersionId};
use parking_lot::Mutex;
use proto::loss::v1::LossStatus;
use tokio::sync::Notify;

/// The signs in a cluster's report of losses that the report does not list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct UnlistedDamage {
    /// The number of unreadable chunks if the list of their versions is truncated, otherwise 0.
    pub(crate) chunks: u64,
    /// Whether the cluster's database was replaced by an older one.
    pub(crate) has_lost_state: bool,
}

#[derive(Default)]
pub(crate) struct WatchState {
    /// Wakes the loop that advances the checks.
    pub(crate) check_due: Arc<Notify>,
    /// Wakes the loop that follows the clusters' reports.
    pub(crate) watch_due: Arc<Notify>,
    /// Guards the status that the metrics show.
    pub(crate) status: Mutex<Option<LossStatus>>,
    /// Guards the last recorded blob that was verified again.
    pub(crate) verified_up_to: Mutex<VersionId>,
    /// Guards the signs for which this supernode last began a check of each cluster.
    pub(crate) checked_for: Mutex<BTreeMap<ClusterId, UnlistedDamage>>,
}

impl WatchState {
    /// Verifies lost content again as soon as a cluster reports, because reads are refused until then.
    pub(crate) fn notice_report(&self) {
        if self.status.lock().as_ref().is_some_and(|status| status.versions > 0) {
            self.watch_due.notify_one();
        }
    }
}
