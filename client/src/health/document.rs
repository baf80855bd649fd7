//! The JSON document of `dbfs status`, which gateways serve too.

use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::tolerance::within_clusters;
use super::{Health, MayFail};
use crate::names::Report;

/// The status of the installation, with the health that follows from it.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct StatusDocument {
    /// `healthy`, `degraded` or `unavailable`.
    health: Health,
    /// The largest single failure that the installation survives now: `nothing`, `process`, `disk`, `machine`,
    /// `zone`, `cluster` or `site`.
    #[schema(value_type = String)]
    may_fail: MayFail,
    /// The largest single failure that every cluster survives by itself: `nothing`, `process`, `disk`, `machine` or
    /// `zone`.
    #[schema(value_type = String)]
    may_fail_in_each_cluster: MayFail,
    /// `may_fail` in words, with the reason and advice. While recent files are being copied, it may name a larger
    /// failure with a reservation. The wording may change.
    may_fail_text: String,
    /// One sentence per problem.
    problems: Vec<String>,
    #[serde(flatten)]
    report: Report,
}

impl From<Report> for StatusDocument {
    fn from(report: Report) -> Self {
        let (health, problems) = report.assess();
        let tolerance = report.fault_tolerance();
        let may_fail_in_each_cluster = within_clusters(&report).may_fail;
        Self {
            health,
            may_fail: tolerance.may_fail,
            may_fail_in_each_cluster,
            may_fail_text: tolerance.to_string(),
            problems,
            report,
        }
    }
}

impl Report {
    /// The JSON form of the installation with its health. `more` lists additional problems that the caller found.
    pub fn to_json(&self, more: &[String]) -> Value {
        let mut document = StatusDocument::from(self.clone());
        document.problems.extend_from_slice(more);
        json!(document)
    }
}
