//! Decides whether a cluster's report reflects the current erasure policies.

use proto::erasure::v1::ClusterReport;
use rusqlite::Connection;

use crate::context::memory::cluster_reports::{REPORT_AGE_MAX, ReportView};
use crate::model::counter::{ERASURE_BUCKETS, TIER_POLICY};

/// A summary of the policies of all buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Policies {
    pub(crate) revision: u64,
    pub(crate) uses_erasure: bool,
}

impl Policies {
    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        Ok(Self { revision: TIER_POLICY.get(tables)?, uses_erasure: ERASURE_BUCKETS.get(tables)? > 0 })
    }

    /// A cluster's state for the status. The cluster is busy unless a recent `report` has the current revision.
    pub(crate) fn status(self, report: Option<&ReportView>) -> Option<ClusterReport> {
        let reported = report.and_then(|report| report.status.erasure.clone());
        let is_current = reported.as_ref().is_some_and(|it| it.policy_revision == self.revision);
        let mut status = reported.or_else(|| self.uses_erasure.then(ClusterReport::default))?;
        status.busy |= !is_current || report.is_none_or(|report| report.age > REPORT_AGE_MAX);
        Some(status)
    }
}
