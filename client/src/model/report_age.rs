//! How old a cluster's report may be.

use std::time::Duration;

use super::installation::ClusterState;

/// A cluster whose last report is older than this counts as unavailable.
pub(crate) const REPORT_AGE_MAX: Duration = Duration::from_secs(10);
/// See [`ClusterState::has_fresh_report`].
const FRESH_REPORT_AGE_MAX: Duration = Duration::from_secs(5);

impl ClusterState {
    /// Whether the report is recent enough for a decision. An older one may be from before a restart or a recovery.
    pub fn has_fresh_report(&self) -> bool {
        self.report_age.is_some_and(|age| age <= FRESH_REPORT_AGE_MAX)
    }
}
