//! The status of the installation, and the details from which its health is derived.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::NodeId;
use common::units::ByteCount;
use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use super::domains::{DomainKind, FailureDomain, QuorumDependency};
use super::links::{self, BrokenLink};
use super::shard_spread::{ShardVoters, count_misplaced_shards, list_shard_voters};
use super::space::SpaceStatus;
use crate::access::AccessStatus;
use crate::backup::{BackupStatus, Divergence};
use crate::erasure::ErasureStatus;
use crate::error::Error;
use crate::handles::Monitoring;
use crate::json;
use crate::kv::{StoreState, StoreSummary};
use crate::losses::LossStatus;
use crate::machines::{Machine, ServerRole};
use crate::model::{ClusterState, GroupState, Member, REPORT_AGE_MAX};
use crate::names::{GatewayState, GatewayStatus, Replication, Survey};
use crate::overlay::OverlayStatus;
use crate::replication::ReplicationStatus;
use crate::tier::TierStatus;
use crate::webhooks::WebhookStatus;

/// Everything that the servers report about the installation.
#[derive(Clone, PartialEq, Debug, Default, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Report {
    /// The supernodes' Raft group.
    pub names: GroupState,
    /// All clusters.
    pub clusters: Vec<ClusterState>,
    /// The cost of the loss of each named site and each cluster. Empty while the supernodes have no leader.
    pub failure_domains: Vec<FailureDomain>,
    #[serde(skip)]
    pub(crate) quorum_dependency: Option<QuorumDependency>,
    /// False if the caller is not an administrator.
    #[serde(skip)]
    pub(crate) has_synchronous_buckets: bool,
    /// The number of files.
    pub files: u64,
    /// The total size of all files, each counted once.
    #[serde(rename = "logical_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// The number of open uploads.
    pub uploads_open: u64,
    /// The number of buckets that keep a single copy of each file. These buckets lose files if one disk fails.
    pub buckets_with_one_copy: u64,
    /// The number of requests waiting for admission at the supernode that answered (the leader, if there is one).
    pub requests_queued: u64,
    /// More details, by cluster name.
    #[serde(skip)]
    pub safety: BTreeMap<String, Safety>,
    /// Whether the supernodes have `voters: 0`, so that their number of voters follows their number of members.
    #[serde(skip)]
    pub supernodes_have_automatic_voters: bool,
    /// One message for each running Raft group that the installation refuses. A group is refused if it was founded
    /// twice or belongs to another installation.
    #[serde(skip)]
    pub group_conflicts: Vec<String>,
    /// The names of the retired clusters, which cannot be used again.
    #[serde(skip)]
    pub retired_clusters: Vec<String>,
    /// The totals of access control and auditing. Null for non-administrators.
    pub access: Option<AccessStatus>,
    /// The state of backups and recoveries. Null for non-administrators.
    pub backup: Option<BackupStatus>,
    /// The unconfirmed divergences, each with its `group`, `member` (or null), `detail` and `found_wall_millis`. Empty
    /// for non-administrators.
    pub divergences: Vec<Divergence>,
    /// The amount of lost content. Null for non-administrators.
    pub losses: Option<LossStatus>,
    /// The progress of replication. Null for non-administrators.
    pub replication: Option<ReplicationStatus>,
    /// The snapshots of all buckets. Null for non-administrators.
    pub snapshots: Option<SnapshotStatus>,
    /// The appends and small writes that the supernodes hold. Null for non-administrators.
    pub patches: Option<PatchStatus>,
    /// Empty if the caller is not an administrator.
    #[serde(skip)]
    pub(crate) stuck_folds: Vec<wire::StuckFold>,
    /// The room for new files, and what holds the space. Null for an access key that may not write, and until a cluster
    /// has reported its disks.
    pub space: Option<SpaceStatus>,
    /// The buckets whose trash is in the way of writers who may not purge it. Only for their owners and administrators.
    #[serde(skip)]
    pub(crate) refused_writes: Vec<wire::RefusedWrites>,
    /// The gateways that have registered with the supernodes, in order of name. A gateway that stops cleanly is
    /// removed. Empty while the supernodes have no leader.
    pub gateways: Vec<GatewayStatus>,
    /// Each direction in which connections to a running server fail.
    pub broken_links: Vec<BrokenLink>,
    /// The servers whose metadata disk hangs, for example `supernode s1`.
    #[serde(skip)]
    pub(crate) stalled_servers: Vec<String>,
    /// The servers whose metadata disk has less free space than its reserve.
    #[serde(skip)]
    pub(crate) full_servers: Vec<String>,
    /// While there is no leader: the supernodes that answered this client.
    #[serde(skip)]
    pub answering_supernodes: Vec<NodeId>,
    /// Those of them that have the latest log, if that is known.
    #[serde(skip)]
    pub(crate) latest_supernodes: Vec<NodeId>,
    /// The key-value stores, in order of name. Empty for non-administrators.
    pub stores: Vec<StoreSummary>,
    /// The number of dropped stores that can be restored. 0 if the caller is not an administrator.
    #[serde(skip)]
    pub dropped_stores: u64,
    /// The addresses at which nodes serve the Redis protocol with TLS. Empty if the caller is not an administrator.
    #[serde(skip)]
    pub redis_tls_addresses: BTreeSet<String>,
    /// The links between the clusters, and their read caches.
    pub overlay: OverlayStatus,
    /// The S3 tiers, in order of name. Empty for non-administrators. `health` is `degraded` if a tier has problems or
    /// damaged chunks, or is read-only.
    pub tiers: Vec<TierStatus>,
    /// The webhooks, in order of name. Empty for non-administrators. `health` is `degraded` if one fails, is paused, is
    /// over an hour behind or has missed events.
    pub webhooks: Vec<WebhookStatus>,
    /// The state of each cluster that uses erasure coding. Empty for non-administrators.
    pub erasure: Vec<ErasureStatus>,
    /// The machines that run `dbfs server`, in order of name, as of their last report.
    pub machines: Vec<Machine>,
    /// Why a setting is not in effect on a machine, with the machine's name.
    #[serde(skip)]
    pub(crate) settings_notices: Vec<(String, wire::SettingsNotice)>,
    /// Empty, unless the caller stores the result of [`crate::handles::Machines::compare_supernode_settings`] here.
    #[serde(skip)]
    pub settings_differences: Vec<String>,
}

/// Details about the safety of one cluster's data. The fields that give reasons are empty for users who are not
/// administrators.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Safety {
    /// Why misplaced chunks are not being moved; empty if they are being moved or none are misplaced.
    pub misplaced_held_because: String,
    /// Why the drain of a disk is blocked, by node and directory.
    pub blocked_disk_drains: BTreeMap<(NodeId, String), String>,
    /// The setting `chunkserver.voters` of the cluster's leader; 0 for automatic. `None` without a report.
    pub voters_configured: Option<u32>,
    /// Whether an erasure code or a replication factor promises to survive two failures. Only for administrators.
    pub promises_two_failures: bool,
    /// For each key-value store that has any, the number of shards whose quorum depends on one host or zone although
    /// the live nodes allow better. Only for administrators.
    pub misplaced_shards: BTreeMap<String, u64>,
    /// Whether the cluster has `durability: automatic`.
    pub automatic_durability: bool,
    /// The nodes without chunk directories.
    pub arbiters: BTreeSet<NodeId>,
    /// The chunks with a replication factor of 1 that a slow scan has found so far. Only for administrators.
    pub(crate) unreplicated_chunks: u64,
    /// The groups of the key-value stores. Only for administrators.
    pub(crate) shards: BTreeSet<ShardVoters>,
}

/// The snapshots of all buckets.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct SnapshotStatus {
    /// The number of snapshots.
    pub count: u64,
    /// The size of the versions that only snapshots hold.
    pub held_bytes: u64,
    /// The names of the buckets whose schedule should have taken a snapshot ten minutes ago.
    pub overdue_buckets: Vec<String>,
    /// The names of the buckets with an unfinished restore.
    pub restoring_buckets: Vec<String>,
}

impl From<wire::SnapshotStatus> for SnapshotStatus {
    fn from(wire: wire::SnapshotStatus) -> Self {
        let wire::SnapshotStatus { snapshots, held_bytes, overdue_buckets, restoring_buckets } = wire;
        Self { count: snapshots, held_bytes, overdue_buckets, restoring_buckets }
    }
}

/// The appends and small writes that the supernodes hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct PatchStatus {
    /// The files whose patches wait to be folded into chunks.
    pub files: u64,
    /// The space that patches take on each supernode.
    pub bytes: u64,
    /// The limit on `bytes`.
    pub bytes_max: u64,
    /// The files whose latest fold has failed.
    pub failing_files: u64,
}

impl From<wire::PatchStatus> for PatchStatus {
    fn from(wire: wire::PatchStatus) -> Self {
        let wire::PatchStatus { files, bytes, bytes_max, failing_files } = wire;
        Self { files, bytes, bytes_max, failing_files }
    }
}

impl Report {
    /// The details of the cluster `name`.
    pub fn safety_of(&self, name: &str) -> Safety {
        self.safety.get(name).cloned().unwrap_or_default()
    }

    /// Whether any cluster has a site.
    pub fn has_sites(&self) -> bool {
        self.clusters.iter().any(|cluster| !cluster.site.is_empty())
    }

    /// The named site that the supernode `member` fails with.
    pub fn site_of_supernode<'a>(&'a self, member: &'a Member) -> Option<&'a str> {
        let names_cluster = self.clusters.iter().any(|cluster| cluster.site.is_empty() && cluster.name == member.site);
        if !member.site.is_empty() && !names_cluster {
            return Some(&member.site);
        }
        let mut sites = self.failure_domains.iter().filter(|domain| domain.kind == DomainKind::Site);
        sites.find(|site| site.supernodes.contains(&member.name)).map(|site| site.name.as_str())
    }

    /// The silent sites that have clusters, and the silent clusters outside them. Empty unless some other
    /// cluster reports.
    pub(crate) fn outages(&self) -> Vec<&FailureDomain> {
        let domains = || self.failure_domains.iter();
        if !domains().any(|domain| domain.kind == DomainKind::Cluster && !domain.silent) {
            return Vec::new();
        }
        let is_in_silent_site = |cluster: &FailureDomain| {
            domains().any(|it| it.kind == DomainKind::Site && it.silent && it.clusters.contains(&cluster.name))
        };
        let silent = domains().filter(|it| it.silent && !it.clusters.is_empty());
        silent.filter(|it| it.kind == DomainKind::Site || !is_in_silent_site(it)).collect()
    }

    /// All clusters, except those that are silent while another one reports.
    pub fn clusters_outside_outages(&self) -> impl Iterator<Item = &ClusterState> {
        let outages = self.outages();
        self.clusters.iter().filter(move |cluster| outages.iter().all(|it| !it.clusters.contains(&cluster.name)))
    }

    /// A copy without the silent clusters and their silent supernodes, for checks that would wait for each server.
    #[must_use]
    pub fn without_outages(&self) -> Self {
        let outages = self.outages();
        let mut reachable = Self { clusters: self.clusters_outside_outages().cloned().collect(), ..self.clone() };
        reachable.names.members.retain(|member| {
            member.replication == Replication::UpToDate
                || outages.iter().all(|it| !it.supernodes.contains(&member.name))
        });
        reachable
    }

    /// Drops the silent gateways of removed machines, which each supernode remembers for some more minutes.
    pub(crate) fn without_removed_gateways(mut self) -> Self {
        let with_gateway = self.machines.iter().filter(|machine| machine.roles.contains(&ServerRole::Gateway));
        let known = BTreeSet::from_iter(with_gateway.map(Machine::gateway_name));
        let is_removed =
            |name: &String| !self.machines.is_empty() && name.ends_with("-gateway") && !known.contains(name);
        self.gateways.retain(|gateway| gateway.state == GatewayState::Live || !is_removed(&gateway.name));
        self
    }
}

fn notices_of(machine: &wire::MachineStatus) -> impl Iterator<Item = (String, wire::SettingsNotice)> {
    machine.notices.iter().map(|notice| (machine.name.clone(), notice.clone()))
}

impl TryFrom<wire::StatusReply> for Report {
    type Error = Error;
    fn try_from(mut wire: wire::StatusReply) -> Result<Self, Error> {
        let safety = wire.clusters.iter().map(|cluster| (cluster.name.clone(), Safety::from(cluster))).collect();
        let stranded = wire.stranded_stores.iter().filter_map(|store| Some((&store.cluster, store.status.as_ref()?)));
        let mut stores = Vec::from_iter(stranded.clone().map(|(cluster, status)| StoreSummary::new(cluster, status)));
        let stranded = Vec::from_iter(stranded.map(|(_, status)| status.store_id));
        for cluster in &mut wire.clusters {
            cluster.stores.retain(|status| !stranded.contains(&status.store_id));
        }
        stores.extend(wire.clusters.iter().flat_map(stores_of));
        stores.sort_by(|a, b| a.name.cmp(&b.name));
        let with_tls = wire.clusters.iter().flat_map(|cluster| &cluster.stores).filter(|store| store.resp_tls);
        let redis_tls_addresses = with_tls.flat_map(|store| store.resp.iter().cloned()).collect();
        let erasure =
            wire.clusters.iter().filter_map(|it| Some(ErasureStatus::new(&it.name, it.erasure.as_ref()?))).collect();
        let domains = wire.failure_domains.take().unwrap_or_default();
        Ok(Self {
            failure_domains: domains.domains.into_iter().map(FailureDomain::from).collect(),
            quorum_dependency: domains.quorum_dependency.map(QuorumDependency::from),
            has_synchronous_buckets: domains.has_synchronous_buckets,
            safety,
            stores,
            redis_tls_addresses,
            erasure,
            overlay: OverlayStatus::from(&wire),
            broken_links: links::confirmed(&wire),
            stalled_servers: links::servers_with(&wire, |member| member.disk_stalled),
            full_servers: links::servers_with(&wire, |member| member.disk_full),
            supernodes_have_automatic_voters: wire.names.as_ref().is_some_and(|names| names.automatic_voters),
            settings_notices: wire.machines.iter().flat_map(notices_of).collect(),
            names: wire.names.unwrap_or_default().into(),
            clusters: wire.clusters.into_iter().map(ClusterState::try_from).collect::<Result<_, _>>()?,
            files: wire.files,
            size: ByteCount::new(wire.logical_bytes),
            uploads_open: wire.uploads_open,
            buckets_with_one_copy: wire.buckets_with_one_copy,
            requests_queued: wire.requests_queued,
            group_conflicts: wire.group_conflicts,
            retired_clusters: wire.retired_clusters,
            access: wire.access.map(AccessStatus::from),
            backup: wire.backup.map(BackupStatus::from),
            divergences: wire.divergences.into_iter().map(Divergence::from).collect(),
            losses: wire.losses.map(LossStatus::from),
            replication: wire.replication.map(ReplicationStatus::from),
            snapshots: wire.snapshots.map(SnapshotStatus::from),
            patches: wire.patches.map(PatchStatus::from),
            stuck_folds: wire.stuck_folds,
            space: wire.space.map(SpaceStatus::from),
            refused_writes: wire.refused_writes,
            gateways: wire.gateways.into_iter().map(GatewayStatus::from).collect(),
            dropped_stores: wire.dropped_stores,
            tiers: wire.tiers.into_iter().map(TierStatus::from).collect(),
            webhooks: wire.webhooks.into_iter().map(WebhookStatus::from).collect(),
            machines: wire.machines.into_iter().map(Machine::from).collect(),
            answering_supernodes: Vec::new(),
            latest_supernodes: Vec::new(),
            settings_differences: Vec::new(),
        })
    }
}

fn stores_of(cluster: &wire::ClusterStatus) -> impl Iterator<Item = StoreSummary> {
    let is_recent = cluster.report_age_millis.is_some_and(|age| u128::from(age) <= REPORT_AGE_MAX.as_millis());
    cluster.stores.iter().map(move |status| {
        let summary = StoreSummary::new(&cluster.name, status);
        if is_recent { summary } else { StoreSummary { state: StoreState::Unknown, usage_known: false, ..summary } }
    })
}

impl From<&wire::ClusterStatus> for Safety {
    fn from(wire: &wire::ClusterStatus) -> Self {
        let repair = wire.repair.clone().unwrap_or_default();
        let drains = repair.blocked_disk_drains.into_iter();
        let stores = wire.stores.iter().filter(|store| !store.dropped);
        let arbiters = wire.nodes.iter().filter(|node| node.arbiter).filter_map(|node| node.member.as_ref());
        let misplaced = stores.clone().map(|store| (store.name.clone(), count_misplaced_shards(wire, store)));
        Self {
            voters_configured: wire.voters_configured,
            promises_two_failures: wire.promises_two_failures,
            misplaced_shards: misplaced.filter(|(_, shards)| *shards > 0).collect(),
            automatic_durability: wire.automatic_durability,
            arbiters: arbiters.map(|member| NodeId::new(member.node_id)).collect(),
            unreplicated_chunks: repair.unreplicated_chunks,
            shards: stores.flat_map(list_shard_voters).collect(),
            misplaced_held_because: repair.misplaced_held_because,
            blocked_disk_drains: drains.map(|one| ((NodeId::new(one.node_id), one.path), one.reason)).collect(),
        }
    }
}

impl Monitoring<'_> {
    /// Returns the status of the whole installation: groups, leaders, nodes, space and effective durability.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn status(self) -> Result<Report, Error> {
        self.0.survey_supernodes().await?.reply.try_into()
    }

    /// Like [`Monitoring::status`], but also tries to reach the members that may be down or cut off, so that it finds
    /// their broken links. That can take 1.5 s.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn report(self) -> Result<Report, Error> {
        let Survey { mut reply, answering_supernodes, latest_supernodes } = self.0.survey_supernodes().await?;
        self.confirm_links(&mut reply).await;
        Ok(Report { answering_supernodes, latest_supernodes, ..reply.try_into()? }.without_removed_gateways())
    }
}
