//! Collects the facts from which [`crate::stores::core::store_placement`] chooses a cluster.

use common::error::Kind;
use common::ids::ClusterId;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::{NodeState, NodeStatus};
use proto::no_key;

use crate::context::memory::cluster_reports::ReportView;
use crate::context::{Context, encryption_rule};
use crate::core::refusal::Refusal;
use crate::model::buckets::{dropped_store, kv_store};
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::stores::core::store_placement::{self, Candidate, Report, STARTUP_MAX};

/// Checks the cluster named `wanted`, or chooses among all clusters if `wanted` is empty.
pub(super) async fn choose(
    context: &Context,
    wanted: String,
    shards: u32,
    replicas: u32,
) -> Result<ClusterId, RpcError> {
    let (ours, policy) = (context.require_leader()?, context.policy());
    let (mut clusters, stores) =
        context.read_local(|tables| Ok((condition::all(tables)?, kv_store::all(tables)?))).await?;
    clusters.retain(|cluster| wanted.is_empty() || cluster.name == wanted);
    if clusters.is_empty() && !wanted.is_empty() {
        return Err(Refusal::no_cluster(&wanted).into());
    }
    let reports = context.reports.all(policy);
    let requires_keys = encryption_rule::is_in_force(context).await?;
    let is_excluded = |cluster: &ClusterCondition| {
        requires_keys && reports.get(&cluster.id).is_some_and(|report| encryption_rule::excludes(&report.status))
    };
    if let Some(cluster) = clusters.first().filter(|_| clusters.iter().all(is_excluded)) {
        let message = format!("cluster {} accepts no stores: {}", cluster.name, no_key::CLUSTER);
        return Err(Refusal::new(Kind::Conflict, ErrorCode::MasterKey, message).hint(no_key::REMEDY).into());
    }
    clusters.retain(|cluster| !is_excluded(cluster));
    let dropped = context.read_local(|tables| Ok(dropped_store::all(tables)?)).await?;
    let candidate = |cluster: ClusterCondition| {
        let recent = reports.get(&cluster.id).filter(|report| report.age <= policy.silence_max);
        let own = stores.iter().filter(|store| store.cluster == cluster.number);
        let dropped = dropped.iter().filter(|store| store.cluster == cluster.number);
        Candidate {
            id: cluster.id,
            name: cluster.name,
            draining: cluster.draining,
            replicas: own.map(|store| u64::from(store.shards) * u64::from(store.replicas)).sum(),
            dropped_replicas: dropped.map(|store| u64::from(store.shards) * u64::from(store.replicas)).sum(),
            report: recent.map(|report| summarize(report, requires_keys)),
            starting: context.reports.silence(ours, cluster.id) <= STARTUP_MAX,
        }
    };
    let candidates: Vec<Candidate> = clusters.into_iter().map(candidate).collect();
    Ok(store_placement::choose(&candidates, shards, replicas)?)
}

fn summarize(report: &ReportView, requires_keys: bool) -> Report {
    let nodes = || report.status.nodes.iter().filter(|node| !(requires_keys && encryption_rule::lacks_key(node)));
    // A new leader knows that a node is live before it knows whether the node has a key.
    let is_ready = |node: &&NodeStatus| node.state() == NodeState::Live && (node.encrypted || !requires_keys);
    let is_pending = |node: &&NodeStatus| {
        let silent_millis = node.heartbeat_age_millis.map_or(report.reporting_for.as_millis(), u128::from);
        let may_become_ready = matches!(node.state(), NodeState::Joining | NodeState::Suspect | NodeState::Live);
        may_become_ready && !is_ready(node) && silent_millis <= STARTUP_MAX.as_millis()
    };
    Report {
        nodes_live: nodes().filter(is_ready).count() as u64,
        nodes_pending: nodes().filter(is_pending).count() as u64,
        is_growing: report.status.automatic_durability && report.status.nodes.len() < 3,
    }
}
