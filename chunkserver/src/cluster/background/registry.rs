//! The cluster's heartbeat to the names group: sends state and load, receives releases and aborted uploads.
//!
//! Invariant: a release is committed here before it is acknowledged to the names group. Uploads that this cluster
//! abandoned are reported until the names group confirms that it has recorded them (P8).

use std::sync::atomic::Ordering;

use common::ids::UploadId;
use common::lifecycle::Upload;
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::command::Command as C;
use proto::cluster_log::v1::reply::Reply;
use proto::error::RpcError;
use proto::names::v1::{ClusterSpace, ClusterStatus};
use proto::registry::v1 as wire;
use proto::trace::TraceParent;
use proto::trace_span;
use server::background::Step;
use tracing::{Instrument, Span};

use crate::cluster::admin_orders;
use crate::cluster::api::status;
use crate::cluster::divergences;
use crate::cluster::kv_stores;
use crate::cluster::leadership::Leadership;
use crate::cluster::store::{space, upload};
use crate::cluster::tiers;
use crate::cluster::{Cluster, Leader};

/// How many outcomes of orders a leader keeps for retries.
const RECENT_ORDERS_MAX: usize = 256;
/// Limit on uploads, and on releases, in one message and in one command.
const BATCH_MAX: usize = 1000;
/// Limit on aborted uploads in one command. Any user can abort many uploads, and a large command would delay other
/// users' seals.
const ABANDONS_PER_COMMAND_MAX: usize = 100;

/// Sends one heartbeat and applies the reply. If the reply has new releases, the next heartbeat follows at once,
/// because more may be waiting.
pub(super) async fn send_heartbeat(Leader { cluster, leadership }: Leader) -> Result<Step, RpcError> {
    if cluster.supernodes.is_empty() {
        tracing::warn!("no supernode is configured: nothing can be published (chunkserver.supernodes)");
        return Ok(Step::Done);
    }
    let overview = cluster.overview.current().await?;
    let releases_recorded = overview.releases_recorded;
    let abandoned = match overview.has_unreported_abandons {
        true => cluster.read_local(|connection| upload::abandons_unreported(connection, BATCH_MAX as u32)).await?,
        false => Vec::new(),
    };
    // Read before the nodes' reports, so that space which is no longer being reclaimed is free in them.
    let space = read_space(&cluster, &leadership).await?;
    let status = status::build(&cluster, &leadership).await?;
    // A new leader accepts files only once it has heard from enough nodes. It then says so without delay.
    let is_new = cluster.clock.now().since(leadership.since) < cluster.config.timings.suspect_after.get();
    let pause = if is_new && !status.accepts_files { Step::NotYet } else { Step::Idle };
    *leadership.last_status.lock() = status.clone();
    let stores_dropped = leadership.stores_dropped.lock().clone();
    let request = wire::HeartbeatRequest {
        affiliation: Some(cluster.affiliation().await?),
        foreign_supernodes: cluster.supernodes.foreign(),
        cluster_id: cluster.cluster_id().bytes().to_vec().into(),
        epoch: leadership.epoch.get(),
        status: Some(ClusterStatus { space: Some(space), ..status }),
        written_bytes: Default::default(),
        stored_bytes: leadership.space.stored.take().collect(),
        refused_uploads: leadership.space.take_refusals(),
        feature_level: cluster.group.level().get(),
        releases_recorded,
        stores_dropped,
        last_order: Some(leadership.recent_orders.lock().back().cloned().unwrap_or_default()),
        abandoned_uploads: abandoned.iter().map(|upload| upload.get()).collect(),
        names_marks: divergences::names_marks(&leadership, overview.names_mark),
        cluster_mark: cluster.group.mark(),
    };
    let reply = cluster.supernodes.heartbeat(&request, cluster.group.delay_allowance()).await?;
    divergences::check_reply(&cluster, &leadership, &reply).await?;
    cluster.follow_names_timeline(leadership.epoch, &reply).await?;
    cluster.bind_names_group(leadership.epoch, reply.names_group_id).await?;
    leadership.replicates.send_replace(reply.replicates);
    leadership.has_patches.send_replace(reply.has_patches);
    leadership.moves_wait.store(reply.moves_wait, Ordering::Relaxed);
    let promises = reply.promises_two_failures == Some(true) || overview.stripes.promises_two_failures();
    cluster.group.set_promises_two_failures(promises);
    // A release counts as new only if it has the next expected sequence number. If the cluster or the names group has
    // lost state, every reply repeats the same releases, and none of them can be recorded.
    let released = reply.releases.iter().any(|release| release.sequence == releases_recorded + 1);
    commit_releases(&cluster, &leadership, reply.releases).await?;
    if !reply.abandoned_recorded.is_empty() {
        let command = log::AbandonsReported { upload_ids: reply.abandoned_recorded };
        cluster.commit(leadership.epoch, C::AbandonsReported(command)).await?;
    }
    abort(&cluster, &leadership, reply.aborted_uploads).await?;
    let ordered = execute(&cluster, &leadership, reply.order).await?;
    kv_stores::apply_store_orders(&cluster, &leadership, reply.stores, &reply.earlier_stores, reply.dropped_stores)
        .await?;
    tiers::commit_definitions(&cluster, &leadership, reply.tiers).await?;
    Ok(if released || ordered { Step::More } else { pause })
}

async fn read_space(cluster: &Cluster, leadership: &Leadership) -> Result<ClusterSpace, RpcError> {
    let mut space = cluster.read_local(space::read).await?;
    // Read after the tables, because a drop leaves them once its node has reported it.
    let topology = cluster.topology.view().await?;
    space.reclaiming_bytes = space.reclaiming_bytes.saturating_add(leadership.nodes.reclaiming_bytes(&topology));
    leadership.space.set_reclaiming(space.reclaiming_bytes > 0);
    let timings = &cluster.config.timings;
    Ok(ClusterSpace {
        reclaim_millis: timings.mark_undo_window.as_millis().saturating_add(timings.drop_delay.as_millis()),
        metadata_bytes: space.metadata_bytes * cluster.group.status().members.len() as u64,
        ..space
    })
}

async fn commit_releases(
    cluster: &Cluster,
    leadership: &Leadership,
    mut releases: Vec<wire::Release>,
) -> Result<(), RpcError> {
    releases.sort_by_key(|release| release.sequence);
    for batch in releases.chunks(BATCH_MAX) {
        let releases =
            batch.iter().map(|release| log::Release { sequence: release.sequence, version: release.version });
        let command = log::ReleaseVersions { releases: releases.collect() };
        let reply = cluster.commit(leadership.epoch, C::ReleaseVersions(command)).await?;
        if let Reply::Released(done) = reply {
            tracing::debug!(recorded = done.recorded, unknown = done.unknown, "releases recorded");
            if done.contradictions > 0 {
                tracing::error!(
                    contradictions = done.contradictions,
                    "the names group released versions that it had refused; these releases are ignored"
                );
            }
        }
        leadership.reclaimable.notify_one();
    }
    Ok(())
}

/// Executes an administrator's order. Returns whether there is a new outcome to report.
async fn execute(
    cluster: &Cluster,
    leadership: &Leadership,
    order: Option<wire::ClusterOrder>,
) -> Result<bool, RpcError> {
    let reported = leadership.recent_orders.lock().back().map(|outcome| outcome.number);
    let Some(order) = order.filter(|order| Some(order.number) != reported) else {
        return Ok(false);
    };
    let trace = TraceParent::parse(&order.trace_parent).map(|trace| trace.child(&cluster.random));
    let span = trace.map_or_else(Span::none, |trace| trace_span!(INFO, "order", trace));
    // A retry through the next leader of the supernodes must not undo an order that came in between (P4).
    let known = leadership.recent_orders.lock().iter().find(|outcome| outcome.number == order.number).cloned();
    let outcome = match known {
        Some(outcome) => outcome,
        None => admin_orders::execute(cluster, leadership, order).instrument(span).await?,
    };
    let mut recent = leadership.recent_orders.lock();
    if recent.len() == RECENT_ORDERS_MAX {
        recent.pop_front();
    }
    recent.push_back(outcome);
    Ok(true)
}

/// Abandons the uploads that the names group aborted. Skips sealed uploads, because their publication will be refused.
async fn abort(cluster: &Cluster, leadership: &Leadership, aborted: Vec<u64>) -> Result<(), RpcError> {
    if aborted.is_empty() {
        return Ok(());
    }
    let unsealed = move |tables: &rusqlite::Connection| {
        let mut open = Vec::new();
        for upload in aborted.into_iter().take(BATCH_MAX).map(UploadId::new) {
            if upload::find(tables, upload)?.is_none_or(|row| row.state != Upload::Sealed) {
                open.push(upload);
            }
        }
        Ok(open)
    };
    let open = cluster.read_local(unsealed).await?;
    for batch in open.chunks(ABANDONS_PER_COMMAND_MAX) {
        let upload_ids = batch.iter().map(|upload| upload.get()).collect();
        let command = log::AbandonUploads { upload_ids, silent_since_millis: None };
        cluster.commit(leadership.epoch, C::AbandonUploads(command)).await?;
        for upload in batch {
            leadership.uploads.record_end(*upload, cluster.clock.now());
            cluster.metrics.abandoned.inc();
        }
    }
    Ok(())
}
