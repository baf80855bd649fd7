//! Handles tiers in the cluster's heartbeat: commits the tier definitions that the supernodes send, and reports on each
//! tier.
//!
//! Invariant (P6): a tier that holds data is never forgotten, even if the supernodes no longer list it after a restore
//! from a backup. Instead, the tier's chunks are copied back to the cluster's disks.

use proto::cluster_log::v1::command::Command as C;
use proto::cluster_log::v1::reply::Reply;
use proto::error::RpcError;
use proto::tier::v1 as wire;
use proto::tier_log::v1::{self as log, step::Step};

use super::handle::Cluster;
use super::leadership::Leadership;
use super::store::tiering::chunks::Task;
use super::store::tiering::summary::{Summary, TierRow};

impl Cluster {
    pub(crate) async fn commit_tier_step(&self, leadership: &Leadership, step: Step) -> Result<Reply, RpcError> {
        self.commit(leadership.epoch, C::Tier(log::Step { step: Some(step) })).await
    }
}

pub(super) async fn commit_definitions(
    cluster: &Cluster,
    leadership: &Leadership,
    offered: Option<wire::Definitions>,
) -> Result<(), RpcError> {
    let Some(mut wanted) = offered else { return Ok(()) };
    let overview = cluster.overview.current().await?;
    let known = &overview.tiering;
    for tier in known.tiers.iter().filter(|tier| !known.is_unused(tier)) {
        if wanted.tiers.iter().all(|definition| definition.id != tier.id) {
            // Nobody can take over a tier that the supernodes do not list. The cluster deletes its objects there only
            // if it was not rebuilt itself.
            let owner = tier.definition.0.owner.unwrap_or_default();
            let owner = Some(wire::Owner { names_timeline: overview.names_timeline, ..owner });
            wanted.tiers.push(wire::Definition { removing: true, owner, ..tier.definition.0.clone() });
        }
    }
    wanted.tiers.sort_by_key(|definition| definition.id);
    let is_same = wanted.tiers.iter().eq(known.tiers.iter().map(|tier| &tier.definition.0));
    let needs_policies = !wanted.tiers.is_empty() || overview.stripes.is_in_use();
    if !is_same
        || wanted.uses_erasure != overview.stripes.has_policies
        || (needs_policies && wanted.policy_revision != known.policy_revision)
    {
        cluster.commit_tier_step(leadership, Step::Define(wanted)).await?;
    }
    Ok(())
}

/// `None` if there are no tiers.
pub(super) fn report(cluster: &Cluster, leadership: &Leadership, summary: &Summary) -> Option<wire::ClusterReport> {
    let (health, encrypts) = (leadership.tiers.lock(), cluster.encrypts_tiers());
    let warning = |id: u64| match health.unreplicated.get(&id).map(|objects| objects.count()) {
        Some(1..) if summary.has_moves_due(id, cluster.group.now()) => {
            "chunks keep their replicas until the provider has copied their objects to the replica bucket".to_owned()
        }
        _ => health.retained.get(&id).map(|(_, retained)| retained.to_string()).unwrap_or_default(),
    };
    let of_tier = |tier: &TierRow| wire::TierReport {
        id: tier.id,
        removing: tier.definition.0.removing,
        usage: Some(wire::Usage {
            archived_objects: health.count_archived(tier.id),
            unreplicated_objects: health.count_replica_faults(tier.id),
            ..summary.usage(tier)
        }),
        unused: summary.is_unused(tier),
        moving: summary.has_moves_due(tier.id, cluster.group.now())
            || !health.rewrites_of(tier.id).is_empty()
            || encrypts && summary.unencrypted.contains(&tier.id),
        problem: health.problem(tier.id).cloned().unwrap_or_default(),
        survey: health.surveys.get(&tier.id).copied(),
        warning: warning(tier.id),
    };
    let recalls = summary.tiers_with(Task::Recall).chain(summary.tiers_with(Task::Release)).next().is_some();
    (!summary.tiers.is_empty()).then(|| wire::ClusterReport {
        policy_revision: summary.policy_revision,
        busy: summary.has_unassigned || recalls,
        tiers: summary.tiers.iter().map(of_tier).collect(),
    })
}
