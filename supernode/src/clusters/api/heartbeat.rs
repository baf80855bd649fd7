//! Handles a cluster's heartbeat. The leader keeps liveness and load in memory, and commits all other changes. The
//! reply carries releases (versions that the cluster may reclaim), aborted uploads and key-value stores.
//!
//! Invariant: the supernode acknowledges a report only after committing it. It resends releases and aborted uploads
//! until the cluster reports them as committed. A report lists the releases that the cluster has recorded and
//! the uploads that it has abandoned. If either list cannot be committed, the rest of the report is still processed and
//! the cluster still gets its reply.

use common::error::Kind;
use common::ids::{ClusterGeneration, ClusterId, Epoch};
use common::time::ClusterTime;
use consensus::FeatureLevel;
use proto::backup::v1::HistoryMark;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::ClusterStatus;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;
use proto::names_log::v1::reply::Body as Reply;
use proto::registry::v1 as wire;
use proto::release;
use raft_server::cluster_levels::PREVIOUS_LEVEL;
use raft_server::witness::MARKS_MAX;
use rusqlite::Connection;

use crate::clusters::succession;
use crate::context::call::Call;
use crate::context::names_group::{group_error, unexpected_reply};
use crate::context::{affiliation, convert, encryption_rule};
use crate::core::refusal::Refusal;
use crate::model::backups::timeline_proof;
use crate::model::buckets::tier_table;
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::clusters::overview::Overview;
use crate::model::clusters::{founding, site};
use crate::model::counter::PATCH_BYTES;
use crate::model::error::ApplyError;
use crate::model::uploads::session;
use crate::stores::api::heartbeat;
use crate::uploads;

/// Maximum number of releases in one reply.
const RELEASES_MAX: u32 = 1000;
/// Maximum number of aborted uploads in one reply, and of abandoned uploads in one request.
const UPLOADS_MAX: usize = 1000;

pub(crate) async fn handle(call: Call, request: wire::HeartbeatRequest) -> Result<wire::HeartbeatReply, RpcError> {
    let context = &call.context;
    let mut status = request.status.unwrap_or_default();
    call.require_cluster(&status.name)?;
    check_release(&status, request.feature_level)?;
    affiliation::check_group(context, &status.name, request.affiliation.as_ref()).await?;
    affiliation::require_group(context, request.affiliation.as_ref())?;
    let ours = context.require_leader()?;
    let id = convert::parse_cluster_id(&request.cluster_id)?;
    if request.abandoned_uploads.len() > UPLOADS_MAX {
        return Err(RpcError::new(
            Kind::Invalid,
            ErrorCode::TooMany,
            format!("at most {UPLOADS_MAX} abandoned uploads in one report"),
        ));
    }
    let epoch = Epoch::new(request.epoch);
    context.reports.check_epoch(ours, id, epoch)?;
    // A new cluster without keys must not prevent the rule from starting, so update the rule first.
    let requires_keys = encryption_rule::update(context, ours).await?;
    let registered = register(&call, ours, id, &status, request.affiliation.as_ref()).await?;
    check_histories(&call, ours, id, &status, request.names_marks).await?;
    context.conflicts.set_fence(None);
    affiliation::record_foreign(context, &request.foreign_supernodes);
    let level = FeatureLevel::new(request.feature_level);
    let recorded = registered.releases_recorded;
    let replication = context.read_local(|tables| Ok(Overview::read(tables)?)).await?;
    let may_copy = !requires_keys || encryption_rule::admits(&status);
    if requires_keys && encryption_rule::excludes(&status) {
        (status.accepts_files, status.refuses_because) = (false, proto::no_key::CLUSTER.to_owned());
    }
    if replication.clusters.iter().any(|cluster| cluster.id == id && cluster.draining) {
        (status.accepts_files, status.refuses_because) = (false, "it is draining".to_owned());
    }
    context.encryption.record_cluster(id, &status.nodes);
    context.reports.record_report(ours, epoch, level, status, registered)?;
    if context.upload_reports.record(request.stored_bytes.into_iter(), &request.refused_uploads) {
        context.purge_due.notify_one();
    }
    let replicates = replication.is_active();
    if replicates {
        context.copies.plan_due.notify_one();
    }
    context.losses.notice_report();
    if request.releases_recorded > recorded {
        let command =
            log::ReleasesRecorded { cluster_id: id.bytes().to_vec().into(), sequence: request.releases_recorded };
        // Even if its report contradicts the tables, the cluster needs the rest of the reply.
        if let Err(error) = context.propose(Command::ReleasesRecorded(command), None).await {
            tracing::error!(cluster = %id, %error, "cannot commit recorded releases; they are sent again");
        }
    }
    let abandoned = match record_abandoned(&call, id, request.abandoned_uploads).await {
        Ok(abandoned) => abandoned,
        Err(error) => {
            tracing::warn!(cluster = %id, %error, "cannot commit abandoned uploads; the cluster reports them again");
            Vec::new()
        }
    };
    let (stores, earlier_stores, dropped_stores) = heartbeat::exchange(context, id, &request.stores_dropped).await?;
    let replicates = replicates && may_copy;
    let order = context.cluster_orders.next(id, &request.last_order.unwrap_or_default());
    Ok(wire::HeartbeatReply {
        cluster_marks: context.reports.record_mark(ours, id, request.cluster_mark),
        order,
        replicates,
        stores,
        earlier_stores,
        dropped_stores,
        ..reply(&call, id, abandoned).await?
    })
}

/// Refuses a leader from before the previous release, and defers a cluster until it has reached that release's level.
fn check_release(status: &ClusterStatus, level: u32) -> Result<(), RpcError> {
    // A heartbeat names no release, but the previous release is the first that sends this field.
    if status.space.is_none() {
        return Err(release::refusal(&format!("the leader of cluster {}", status.name), None, "the installation"));
    }
    if FeatureLevel::new(level) < PREVIOUS_LEVEL {
        let message =
            format!("cluster {} is at feature level {level}, and must reach level {PREVIOUS_LEVEL}", status.name);
        return Err(RpcError::new(Kind::Retry, ErrorCode::Starting, message));
    }
    Ok(())
}

/// Holds content if the supernodes lack one of the `marks`, or if the cluster reports a new divergence of its own. This
/// precedes the rest of the report, so that rolled-back supernodes send the cluster neither uploads nor releases.
async fn check_histories(
    call: &Call,
    ours: Epoch,
    id: ClusterId,
    status: &ClusterStatus,
    mut marks: Vec<HistoryMark>,
) -> Result<(), RpcError> {
    let context = &call.context;
    marks.truncate(MARKS_MAX);
    context.group.check_marks(&format!("cluster {}", status.name), &marks).await.map_err(group_error)?;
    let Some(latest) = status.divergences.iter().rfind(|record| record.group == status.name) else { return Ok(()) };
    context.reports.forget_marks(ours, id);
    let previous = context.reports.all(context.policy()).remove(&id);
    if previous.is_none_or(|report| !report.status.divergences.contains(latest)) {
        let step = Some(Step::ClusterDiverged(log::Done {}));
        let command = log::Recovery { cluster_id: id.bytes().to_vec().into(), step };
        context.propose(Command::Recovery(command), None).await?;
    }
    Ok(())
}

/// Registers the cluster, or commits changes to its registration. Returns its row.
async fn register(
    call: &Call,
    ours: Epoch,
    id: ClusterId,
    status: &ClusterStatus,
    said: Option<&wire::Affiliation>,
) -> Result<Cluster, RpcError> {
    let context = &call.context;
    let reported_site = status.site.clone();
    let query = move |tables: &Connection| {
        let known = cluster::by_id(tables, id)?;
        let site = known.as_ref().map(|known| site::after_report(tables, known, &reported_site)).transpose()?;
        Ok((known, site))
    };
    let (known, site) = context.read_local(query).await?;
    let members = context.storable_members(members(status));
    if let Some(retired) = known.as_ref().filter(|known| known.retired) {
        return Err(Refusal::retired(&retired.name).into());
    }
    if let Some(known) = &known {
        call.require_member(ours, known)?;
        succession::update_timeline(context, ours, known, said).await?;
        // Refuse a higher generation. Raising a cluster's generation is not supported yet, and recording a higher one
        // would lock out all nodes that report the current generation.
        let reported = ClusterGeneration::new(status.generation);
        if reported > known.generation {
            return Err(Refusal::stale_generation(&known.name, known.generation, reported).into());
        }
    }
    let is_new = known.is_none();
    if is_new {
        affiliation::check_unregistered(context, &status.name, said).await?;
        check_founder(call, status).await?;
    }
    if let Some(known) = known
        && known.name == status.name
        && known.generation.get() == status.generation
        && site.is_some_and(|site| site == known.site)
        && (known.members.0.members == members || members.is_empty())
    {
        return Ok(known);
    }
    let command = log::RegisterCluster {
        cluster_id: id.bytes().to_vec().into(),
        name: status.name.clone(),
        generation: status.generation,
        site: status.site.clone(),
        members,
    };
    let outcome = context.propose(Command::RegisterCluster(command), None).await;
    if outcome.as_ref().is_err_and(|error| error.code == ErrorCode::ClusterExists) {
        affiliation::record_second_cluster(context, &status.name, id);
    }
    outcome?;
    if is_new {
        tracing::info!(cluster = status.name, %id, "cluster registered");
    }
    context.cluster(id).await
}

/// Refuses a new cluster whose name is reserved for another machine, which may have founded its own group already.
async fn check_founder(call: &Call, status: &ClusterStatus) -> Result<(), RpcError> {
    let name = status.name.clone();
    let planned = call.context.read_local(move |tables| Ok(founding::by_name(tables, &name)?)).await?;
    let Some(founder) = planned.map(|it| it.founder).filter(|it| !it.is_empty()) else { return Ok(()) };
    if status.nodes.iter().filter_map(|node| node.member.as_ref()).any(|member| member.host == founder) {
        return Ok(());
    }
    let message = format!("only machine {founder} may found cluster {}", status.name);
    Err(RpcError::new(Kind::Retry, ErrorCode::ClusterExists, message)
        .hint(format!("choose another name, or run `dbfs node decommission --host {founder} --force`")))
}

fn members(status: &ClusterStatus) -> Vec<log::Member> {
    let known = status.nodes.iter().filter_map(|node| node.member.as_ref());
    let mut members: Vec<log::Member> = known
        .map(|member| log::Member {
            node_id: member.node_id,
            control: member.control.clone(),
            data: member.data.clone(),
            public_keys: member.public_keys.clone(),
            host: member.host.clone(),
        })
        .collect();
    members.sort_by_key(|member| member.node_id);
    members
}

async fn record_abandoned(call: &Call, id: ClusterId, upload_ids: Vec<u64>) -> Result<Vec<u64>, RpcError> {
    if upload_ids.is_empty() {
        return Ok(upload_ids);
    }
    let command = log::AbandonedUploads { cluster_id: id.bytes().to_vec().into(), upload_ids };
    match call.context.propose(Command::AbandonedUploads(command), None).await? {
        Reply::Recorded(recorded) => Ok(recorded.upload_ids),
        _ => Err(unexpected_reply()),
    }
}

/// Releases and aborted uploads that the cluster has not recorded yet.
struct PendingNotices {
    releases: Vec<wire::Release>,
    aborted: Vec<u64>,
    releases_forgotten: u64,
    reclaim_paused: bool,
    divergence: u64,
    timeline_proof: u64,
    tiers: proto::tier::v1::Definitions,
}

fn read_pending_notices(tables: &Connection, id: ClusterId, now: ClusterTime) -> Result<PendingNotices, ApplyError> {
    let cluster = cluster::by_id(tables, id)?.ok_or_else(Refusal::unknown_cluster)?;
    let releases = cluster::pending_releases(tables, cluster.number, cluster.releases_recorded, RELEASES_MAX)?;
    let mut aborted = session::aborted_unrecorded(tables, cluster.number, UPLOADS_MAX as u32)?;
    // The cluster abandons these uploads unless it has sealed them. Their sessions end when the cluster reports the
    // uploads as abandoned.
    aborted.extend(uploads::read::stranded(tables, cluster.number, now)?);
    aborted.truncate(UPLOADS_MAX);
    Ok(PendingNotices {
        tiers: tier_table::definitions(tables, &cluster)?,
        releases_forgotten: cluster.releases_recorded,
        reclaim_paused: raft_server::recovery::is_reclaim_paused(tables)?,
        divergence: raft_server::recovery::DIVERGENCE.get(tables)?,
        timeline_proof: timeline_proof::create(tables)?,
        releases: releases
            .into_iter()
            .map(|(sequence, version)| wire::Release { sequence, version: version.get() })
            .collect(),
        aborted: aborted.into_iter().map(|upload| upload.get()).collect(),
    })
}

async fn reply(call: &Call, id: ClusterId, abandoned: Vec<u64>) -> Result<wire::HeartbeatReply, RpcError> {
    let now = call.context.now();
    let unrecorded = call.context.read_local(move |tables| read_pending_notices(tables, id, now)).await?;
    let search = call.context.tolerance_search.lock().clone();
    let search = call.context.read_local(move |tables| Ok(search.advance(tables)?)).await?;
    call.context.tolerance_search.lock().clone_from(&search);
    Ok(wire::HeartbeatReply {
        releases: unrecorded.releases,
        abandoned_recorded: abandoned,
        aborted_uploads: unrecorded.aborted,
        order: None,
        names_timeline: call.context.group.timeline().get(),
        names_proof: unrecorded.timeline_proof,
        releases_forgotten: unrecorded.releases_forgotten,
        reclaim_paused: unrecorded.reclaim_paused,
        replicates: false,
        stores: Vec::new(),
        earlier_stores: Vec::new(),
        dropped_stores: Vec::new(),
        tiers: Some(unrecorded.tiers),
        names_group_id: affiliation::own_group(&call.context).bytes().to_vec().into(),
        has_patches: call.context.read_local(|tables| Ok(PATCH_BYTES.get(tables)? > 0)).await?,
        promises_two_failures: search.found,
        moves_wait: call.context.has_moves_for(id).await?,
        names_mark: call.context.group.mark(),
        cluster_marks: Vec::new(),
        names_divergence: unrecorded.divergence,
    })
}
