//! Status of the whole installation: groups, leaders, nodes, space. Only the leader has the reports of the clusters. A
//! follower redirects callers to the leader, and answers by itself only when there is no leader.
//!
//! Every user sees the health of the installation and their own usage. Only administrators see the usage of other
//! users, and the load and disks of nodes, which change with every upload (P9).

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{ClusterId, NodeId, VersionId};
use common::time::ClusterTime;
use consensus::VotePolicy;
use proto::error::RpcError;
use proto::names::v1 as wire;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use super::gateways;
use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::memory::cluster_reports::ReportView;
use crate::core::permission::{Action, check};
use crate::enrollment;
use crate::erasure::policies::Policies;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::clusters::holders::Holdings;
use crate::model::clusters::overview::Overview;
use crate::model::clusters::{cluster_link, location, policy};
use crate::model::error::ApplyError;
use crate::model::names::subtree_totals;
use crate::model::patches::{chain, stuck};
use crate::model::totals::{AccessTotals, Total, UPLOADS_COUNTED_MAX, access_totals, installation};
use crate::model::uploads::session::open_count;
use crate::replication;
use crate::space::view;
use crate::status::{broken_links, domains};
use crate::stores::stranded;
use crate::tiers::tier_status;

struct StatusRows {
    clusters: Vec<Cluster>,
    /// Read together with `replication`, because clients compare the counts of the two.
    holdings: Holdings,
    /// False unless the caller is an administrator.
    has_synchronous_buckets: bool,
    /// The whole installation's totals if the caller is an administrator, otherwise the caller's own totals.
    total: Total,
    /// The number of open uploads; `None` if the caller is not an administrator.
    uploads_open: Option<u64>,
    /// Has the same scope as `total`.
    buckets_with_one_copy: u64,
    /// Only for administrators.
    access: Option<AccessTotals>,
    /// Only for administrators.
    replication: Option<Overview>,
    /// Empty unless the caller is an administrator.
    tiers: tier_status::Rows,
    /// Only for administrators.
    snapshots: Option<wire::SnapshotStatus>,
    /// Only for administrators.
    erasure: Option<Policies>,
    /// Only for administrators.
    patches: Option<wire::PatchStatus>,
    space: Option<view::Rows>,
}

impl StatusRows {
    const fn is_admin(&self) -> bool {
        self.uploads_open.is_some()
    }
}

pub(crate) async fn handle(call: Call, _: wire::StatusRequest) -> Result<wire::StatusReply, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    // Redirect only while this supernode sees a quorum. Otherwise the leader has long been silent and may be gone, so
    // this supernode answers instead.
    if let Err(error) = context.require_leader()
        && error.leader.is_some()
        && context.group.sees_quorum()
    {
        return Err(error);
    }
    let wall_millis = context.clock.wall().as_millis();
    let asked = context.now();
    let facts = call.scan_local(move |tables| read_status_rows(tables, session, asked, wall_millis)).await??;
    let is_admin = facts.is_admin();
    let mut reports = context.reports.all(context.policy());
    let clusters = facts.clusters.iter().filter(|cluster| !cluster.retired).map(|cluster| {
        let erasure = facts.erasure.and_then(|policies| policies.status(reports.get(&cluster.id)));
        wire::ClusterStatus { erasure, ..cluster_status(cluster, &mut reports, is_admin) }
    });
    let mut clusters = resolve_moved_version_ids(context, clusters.collect()).await?;
    let dropped_stores = crate::stores::api::list::hide_dropped(context, &mut clusters).await?;
    // While a voter's metadata disk is nearly full, no upload can be opened, so no cluster receives files.
    if let Err(consensus::Error::Full { name, .. }) = context.group.check_space() {
        for cluster in &mut clusters {
            (cluster.accepts_files, cluster.refuses_because) = (false, proto::no_space::supernode_metadata(&name));
        }
    }
    let unrecorded = || context.group.epoch().map_or(0, |ours| context.sessions.count(ours));
    let uploads_open = facts.uploads_open.map_or(0, |recorded| recorded + unrecorded());
    let requests_queued = if is_admin { count_queued_requests(context) } else { 0 };
    let names = group_status(context);
    let failure_domains = describe_domains(context, &facts, &names);
    Ok(wire::StatusReply {
        backup: if is_admin { Some(context.backup_status().await?) } else { None },
        stranded_stores: if is_admin { stranded::all(context).await? } else { Vec::new() },
        dropped_stores: if is_admin { dropped_stores } else { 0 },
        losses: if is_admin { Some(crate::losses::status::read(context).await?) } else { None },
        snapshots: facts.snapshots,
        space: facts.space.and_then(|rows| rows.status(context)),
        refused_writes: view::refused_writes(context, session).await?,
        patches: facts.patches.map(|status| wire::PatchStatus { bytes_max: context.patch_bytes_max(), ..status }),
        stuck_folds: if is_admin { find_stuck_folds(context).await? } else { Vec::new() },
        failure_domains,
        broken_links: broken_links::collect(context, &names, is_admin),
        names: Some(names),
        clusters,
        files: facts.total.files,
        logical_bytes: facts.total.bytes,
        uploads_open,
        buckets_with_one_copy: facts.buckets_with_one_copy,
        requests_queued,
        replication: facts.replication.map(|overview| replication::api::admin::status(context, &overview)),
        gateways: gateways::status(context, is_admin),
        links: context.read_local(|tables| Ok(cluster_link::all(tables)?)).await?,
        machines: context.read_local(move |tables| Ok(enrollment::status::read(tables, is_admin)?)).await?,
        answered_by: context.group.status().node_id.get(),
        tiers: facts.tiers.status(context),
        webhooks: if is_admin { crate::webhooks::status::read(context).await? } else { Vec::new() },
        retired_clusters: facts.clusters.iter().filter(|one| one.retired).map(|one| one.name.clone()).collect(),
        group_conflicts: context.conflicts.current(),
        access: facts.access.map(
            |AccessTotals { buckets, groups, grants, access_keys, audit_bytes, public_grants: _ }| {
                let audit_bytes_max = context.config.limits.audit_bytes_max.get();
                wire::AccessStatus { buckets, groups, grants, access_keys, audit_bytes, audit_bytes_max }
            },
        ),
        divergences: if is_admin { context.divergences().await? } else { Vec::new() },
    })
}

/// In the damage reports, replaces the upload ids of moved and copied files with their version ids. A cluster knows
/// such a file only by the id of the upload that stored it there, and reports damage under that id.
async fn resolve_moved_version_ids(
    context: &Context,
    mut clusters: Vec<wire::ClusterStatus>,
) -> Result<Vec<wire::ClusterStatus>, RpcError> {
    let repairs = clusters.iter_mut().filter_map(|cluster| cluster.repair.as_mut());
    for repair in repairs.filter(|repair| !repair.damaged_versions.is_empty()) {
        let reported = std::mem::take(&mut repair.damaged_versions);
        let name = move |tables: &Connection| {
            let version = |number| Ok(location::version_of(tables, VersionId::new(number))?.get());
            reported.into_iter().filter(|number| *number <= NUMBER_MAX).map(version).collect()
        };
        repair.damaged_versions = context.read_local(name).await?;
    }
    let reports = clusters.iter_mut().filter_map(|cluster| cluster.repair.as_mut()?.damage.as_mut());
    for report in reports.filter(|report| !report.copies.is_empty()) {
        let reported = std::mem::take(&mut report.copies);
        let name = move |tables: &Connection| {
            let named = |copy: wire::DamagedCopy| {
                let version = location::version_of(tables, VersionId::new(copy.version))?.get();
                Ok(wire::DamagedCopy { version, ..copy })
            };
            reported.into_iter().filter(|copy| copy.version <= NUMBER_MAX).map(named).collect()
        };
        report.copies = context.read_local(name).await?;
    }
    Ok(clusters)
}

fn count_queued_requests(context: &Context) -> u64 {
    let lanes = [
        &context.clients,
        &context.lookups,
        &context.changes,
        &context.clusters,
        &context.scans,
        &context.directory_reads,
    ];
    lanes.iter().map(|lane| lane.queued()).sum()
}

/// `None` without a leader, because only the leader knows which clusters and supernodes answer.
fn describe_domains(context: &Context, facts: &StatusRows, names: &wire::GroupStatus) -> Option<wire::FailureDomains> {
    names.leader_node_id?;
    let mut described = domains::describe(&facts.holdings, &context.reports.all(context.policy()), &names.members);
    described.has_synchronous_buckets = facts.has_synchronous_buckets;
    if !facts.is_admin() {
        domains::hide_usage(&mut described);
    }
    Some(described)
}

async fn find_stuck_folds(context: &Context) -> Result<Vec<wire::StuckFold>, RpcError> {
    let now = context.now();
    context.read_local(move |tables| Ok(stuck::find(tables, now)?)).await
}

fn read_status_rows(
    tables: &Connection,
    session: LoginSession,
    now: ClusterTime,
    wall_millis: u64,
) -> Result<StatusRows, ApplyError> {
    let (user, caller) = session.user(tables)?;
    let clusters = cluster::all(tables)?;
    let holdings = Holdings::read(tables)?;
    let space = view::Rows::read(ApplyContext::new(tables, now, u64::MAX), caller)?;
    if check(caller, Action::Administer("see the usage of other users")).is_ok() {
        return Ok(StatusRows {
            clusters,
            holdings,
            has_synchronous_buckets: policy::any_synchronous(tables)?,
            total: installation(tables)?,
            uploads_open: Some(open_count(tables, UPLOADS_COUNTED_MAX)?),
            buckets_with_one_copy: bucket::count_with_one_copy(tables)?,
            access: Some(access_totals(tables)?),
            replication: Some(Overview::read_for_status(tables)?),
            tiers: tier_status::Rows::read(tables)?,
            snapshots: Some(crate::snapshots::read::status(tables, wall_millis)?),
            erasure: Some(Policies::read(tables)?),
            patches: Some(chain::status(tables)?),
            space,
        });
    }
    let (mut total, mut buckets_with_one_copy) = (Total::default(), 0);
    // A caller with an access key sees no usage.
    if caller.controls(user.id) {
        total.bytes = user.used_bytes;
        for own in bucket::of_owner(tables, user.id)? {
            total.files += subtree_totals::of(tables, own.directory)?.files;
            buckets_with_one_copy += u64::from(own.copies == 1);
        }
    }
    Ok(StatusRows {
        clusters,
        holdings,
        has_synchronous_buckets: false,
        total,
        uploads_open: None,
        buckets_with_one_copy,
        access: None,
        replication: None,
        tiers: tier_status::Rows::default(),
        snapshots: None,
        erasure: None,
        patches: None,
        space,
    })
}

fn cluster_status(
    cluster: &Cluster,
    reports: &mut BTreeMap<ClusterId, ReportView>,
    sees_all: bool,
) -> wire::ClusterStatus {
    let Some(report) = reports.remove(&cluster.id) else {
        return status_without_report(cluster);
    };
    let mut status = wire::ClusterStatus::clone(&report.status);
    (status.report_age_millis, status.tiers) = (Some(millis(report.age)), None);
    status.site.clone_from(&cluster.site);
    status.divergences.clear();
    status.space = None;
    status.accepts_files = report.refuses_because.is_none();
    status.refuses_because = report.refuses_because.unwrap_or_default();
    if !sees_all {
        (status.load, status.chunks, status.uploads_open) = (None, 0, 0);
        (status.repair, status.balance) = (None, None);
        status.stores.clear();
        status.promises_two_failures = false;
        // Reveal only whether under-replicated or misplaced chunks exist, not how many.
        status.under_replicated_chunks = status.under_replicated_chunks.min(1);
        status.misplaced_chunks = status.misplaced_chunks.map(|chunks| chunks.min(1));
        for node in &mut status.nodes {
            (node.load, node.disks, node.copies) = (None, Vec::new(), 0);
            node.needed_because.clear();
        }
    }
    status
}

fn status_without_report(cluster: &Cluster) -> wire::ClusterStatus {
    let node = |member: &proto::names_log::v1::Member| wire::NodeStatus {
        member: Some(wire::GroupMember {
            node_id: member.node_id,
            control: member.control.clone(),
            data: member.data.clone(),
            ..wire::GroupMember::default()
        }),
        ..wire::NodeStatus::default()
    };
    wire::ClusterStatus {
        cluster_id: cluster.id.bytes().to_vec().into(),
        name: cluster.name.clone(),
        generation: cluster.generation.get(),
        nodes: cluster.members.0.members.iter().map(node).collect(),
        report_age_millis: None,
        refuses_because: "the answering supernode has no report from it yet".to_owned(),
        site: cluster.site.clone(),
        ..wire::ClusterStatus::default()
    }
}

pub(crate) fn group_status(context: &Context) -> wire::GroupStatus {
    let (status, mut reach) = (context.group.status(), context.group.reach());
    let sites = context.group.sites();
    let member = |member: &consensus::Member| {
        let reach = reach.remove(&member.node_id);
        let faults = context.group.member_faults(member.node_id);
        let is_to_vote = [VotePolicy::Automatic, VotePolicy::Preferred].contains(&member.vote_policy);
        wire::GroupMember {
            node_id: member.node_id.get(),
            name: member.name.clone(),
            control: member.control.clone(),
            data: member.data.clone(),
            site: sites.of(member.node_id).to_owned(),
            zone: member.zone.clone(),
            host: member.host.clone(),
            voter: member.voter,
            state: reach.map_or(wire::MemberState::Unspecified, |reach| reach.condition.into()).into(),
            silent_millis: reach.map(|reach| millis(reach.silent_for)),
            lag_entries: reach.and_then(|reach| reach.lag_entries),
            public_keys: Vec::new(),
            vote_policy: member.vote_policy.into(),
            needed_because: if is_to_vote { String::new() } else { shutdown_blocker(context, member.node_id) },
            unreachable_members: faults.unreachable.iter().map(|node| node.get()).collect(),
            disk_stalled: faults.disk_stalled,
            disk_full: context.group.is_short_of_space(member.node_id),
            calls_leader: faults.is_calling,
        }
    };
    // A leader without a quorum cannot commit anything, so it is not reported as leader.
    let leader = status.leader.as_ref().filter(|_| context.group.sees_quorum());
    let last_entry = context.group.last_entry().unwrap_or_default();
    wire::GroupStatus {
        term: status.term,
        last_log_term: last_entry.term,
        last_log_index: last_entry.index.get(),
        leader_node_id: leader.map(|leader| leader.node_id.get()),
        members: status.members.iter().map(member).collect(),
        voters_wanted: context.group.voters_wanted() as u32,
        automatic_voters: context.config.voters == 0,
        spreads_voters: true,
    }
}

/// For a supernode that is meant to stop voting, returns why it cannot be switched off yet. Empty if it can be.
fn shutdown_blocker(context: &Context, node: NodeId) -> String {
    let reason = match context.group.epoch() {
        Some(_) => context.group.needed_because(node),
        None => Some("the names group has no leader"),
    };
    reason.unwrap_or_default().to_owned()
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
