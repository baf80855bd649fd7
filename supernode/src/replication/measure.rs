//! Asks clusters how they store versions: on disks or in a tier, and how many failures they survive.

use std::collections::BTreeMap;

use common::ids::{ClusterId, VersionId};
use proto::backup::v1::cluster_request::Question;
use proto::backup::v1::{Measurement, Versions};
use raft_server::cluster_levels;

use crate::context::Context;
use crate::model::clusters::cluster::Cluster;
use crate::model::clusters::location::Location;

/// By the id under which the cluster stores the version.
pub(super) type Measurements = BTreeMap<VersionId, Measurement>;

/// Whether the cluster reports, and knows the questions that precede a release.
pub(super) fn can_answer(context: &Context, cluster: ClusterId) -> bool {
    let policy = context.policy();
    let report = context.reports.all(policy).remove(&cluster);
    report.is_some_and(|report| report.level >= cluster_levels::VERIFIED_COPIES && report.age <= policy.silence_max)
}

/// Measures up to 1000 `locations` per cluster. The result lacks those whose cluster does not answer.
pub(super) async fn ask_all(context: &Context, clusters: &[Cluster], locations: &[Location]) -> Measurements {
    let mut measurements = Measurements::new();
    for cluster in clusters {
        let ids =
            Vec::from_iter(locations.iter().filter(|it| it.cluster == cluster.number).map(|it| it.stored_as.get()));
        if ids.is_empty() || !can_answer(context, cluster.id) {
            continue;
        }
        match context.ask_cluster(cluster, Question::Measure(Versions { ids: ids.clone() })).await {
            Ok(reply) => {
                let asked = reply.measurements.into_iter().filter(|it| ids.contains(&it.id));
                measurements.extend(asked.map(|it| (VersionId::new(it.id), it)));
            }
            Err(error) => tracing::warn!(cluster = cluster.name, %error, "cannot measure copies; retrying"),
        }
    }
    measurements
}
