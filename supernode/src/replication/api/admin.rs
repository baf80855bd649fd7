//! The administrator's requests about copies across clusters.

use common::human;
use common::ids::VersionId;
use proto::error::RpcError;
use proto::names::v1 as names;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_replication::Change;
use proto::names_log::v1::command::Body as Command;
use proto::replication::v1 as wire;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::{Context, convert};
use crate::model::buckets::bucket;
use crate::model::clusters::backlog::{self, TaskKind, Total};
use crate::model::clusters::condition;
use crate::model::clusters::overview::{Overview, ShortPlace};
use crate::model::clusters::reconcile::StoredFile;
use crate::replication::apply::change_replication::validate as validate_replication_change;

const PAGE_ENTRIES_MAX: u32 = 1000;

pub(crate) async fn drain(
    call: Call,
    request: wire::DrainClusterRequest,
) -> Result<names::ReplicationStatus, RpcError> {
    if !request.cancel {
        authorize(&call).await?;
        crate::stores::stranded::require_none_in(&call.context, &request.name).await?;
    }
    let change = if request.cancel { Change::CancelDrain(request.name) } else { Change::Drain(request.name) };
    commit(&call, change, request.dry_run).await?;
    read_status(&call).await
}

pub(crate) async fn limit(
    call: Call,
    request: wire::LimitReplicationRequest,
) -> Result<names::ReplicationStatus, RpcError> {
    // In the log, 0 means no limit. Turn a requested limit of 0 into 1, so that it is refused as too low.
    let rate = request.bytes_per_second_max.map_or(0, |rate| rate.max(1));
    commit(&call, Change::BytesPerSecondMax(rate), false).await?;
    read_status(&call).await
}

pub(crate) async fn link(call: Call, request: wire::LinkClustersRequest) -> Result<wire::LinkClustersReply, RpcError> {
    let wire::LinkClustersRequest { first, second, unlink, dry_run } = request;
    let call = call.with_reply(&wire::LinkClustersReply {});
    commit(&call, Change::Link(log::LinkClusters { first, second, unlink }), dry_run).await?;
    Ok(wire::LinkClustersReply {})
}

pub(crate) async fn set_site(
    call: Call,
    request: wire::SetClusterSiteRequest,
) -> Result<wire::SetClusterSiteReply, RpcError> {
    let wire::SetClusterSiteRequest { cluster, site, dry_run } = request;
    let call = call.with_reply(&wire::SetClusterSiteReply {});
    commit(&call, Change::Site(log::SetClusterSite { cluster, site }), dry_run).await?;
    Ok(wire::SetClusterSiteReply {})
}

pub(crate) async fn get(call: Call, _: wire::GetReplicationRequest) -> Result<names::ReplicationStatus, RpcError> {
    authorize(&call).await?;
    read_status(&call).await
}

pub(crate) async fn list_backlog(
    call: Call,
    request: wire::ListBacklogRequest,
) -> Result<wire::ListBacklogReply, RpcError> {
    authorize(&call).await?;
    let (after, now) = (VersionId::new(convert::check_number(request.after)?), call.context.now());
    let list = move |tables: &Connection| {
        let (page, clusters) = (backlog::page(tables, after, PAGE_ENTRIES_MAX)?, condition::all(tables)?);
        let next = page.last().filter(|_| page.len() == PAGE_ENTRIES_MAX as usize).map(|last| last.version.get());
        let mut entries = Vec::new();
        for task in page.into_iter().filter(|task| task.need.lacks_copy()) {
            let Some(file) = StoredFile::find(tables, task.version)? else { continue };
            let holders = clusters.iter().filter(|one| file.locations.iter().any(|held| held.cluster == one.number));
            entries.push(wire::BacklogEntry {
                version: task.version.get(),
                bucket: bucket::by_id(tables, file.bucket)?.map(|bucket| bucket.name).unwrap_or_default(),
                size: task.size_bytes,
                age_millis: now.as_millis().saturating_sub(task.since.as_millis()),
                clusters: holders.map(|one| one.name.clone()).collect(),
            });
        }
        Ok(wire::ListBacklogReply { entries, next })
    };
    call.scan(list).await
}

async fn authorize(call: &Call) -> Result<LoginSession, RpcError> {
    let session = LoginSession::authenticate(call).await?;
    session.require_admin(&call.context, "manage the replication between clusters").await?;
    Ok(session)
}

/// Commits `change`, or only checks it.
pub(crate) async fn commit(call: &Call, change: Change, dry_run: bool) -> Result<(), RpcError> {
    let context = &call.context;
    let session = authorize(call).await?;
    if dry_run {
        return call.read(move |tables| validate_replication_change(tables, &change).map(drop)).await;
    }
    *context.copies.changed_at.lock() = context.clock.now();
    let command = log::ChangeReplication { caller: Some(session.to_log_caller()), change: Some(change) };
    session.propose(call, Command::ChangeReplication(command)).await.map(drop)
}

async fn read_status(call: &Call) -> Result<names::ReplicationStatus, RpcError> {
    let overview = call.read(|tables| Ok(Overview::read_for_status(tables)?)).await?;
    Ok(status(&call.context, &overview))
}

pub(crate) fn status(context: &Context, overview: &Overview) -> names::ReplicationStatus {
    names::ReplicationStatus {
        replicated_buckets: overview.replicated_buckets,
        files_behind: overview.files(TaskKind::Copy),
        bytes_behind: overview.bytes_behind(),
        oldest_age_millis: overview.lag_millis(context.now()),
        files_lost: overview.files(TaskKind::Lost),
        files_surplus: overview.files(TaskKind::Release) + overview.files(TaskKind::Verify),
        files_misplaced: overview.files_misplaced(),
        files_rebalancing: overview.files_rebalancing(),
        buckets_in_one_site: overview.buckets_in_one_site.clone(),
        move_problems: move_problems(context, overview),
        files_blocking_drain: overview.blocking_drain,
        // A verification may find that a file needs another copy.
        scanning: overview.scanning || overview.files(TaskKind::Verify) > overview.files_weaker(),
        bytes_per_second: context.copies.bytes_per_second(context.clock.now()),
        bytes_per_second_max: overview.bytes_per_second_max,
        routes: overview.with_need(TaskKind::Copy).map(|total| route(context, overview, total)).collect(),
        draining: overview.clusters.iter().filter(|one| one.draining).map(|one| one.name.clone()).collect(),
        files_to_drain: overview.totals.iter().map(|total| total.draining).sum(),
    }
}

/// Clients recognize this problem by its first four words (`client/src/health/replication.rs`).
pub(crate) fn describe_short_place(short: &ShortPlace) -> String {
    let ShortPlace { bucket, place, usable, wanted } = short;
    let state = match usable {
        0 => "no usable cluster".to_owned(),
        _ => format!("{usable} of the {} clusters that it needs", wanted.clusters),
    };
    let effect = if *usable == 0 || wanted.waits_for_copies() { "uploads are refused" } else { "files lack copies" };
    let fewer = if *usable == 0 { String::new() } else { format!(" or `--clusters {usable}`") };
    format!(
        "the place of bucket {bucket} ({}) has {state}, so {effect}: give a cluster a site of the place with \
         `dbfs cluster set NAME --site SITE`, or run `dbfs bucket set {bucket}` with `--place LIST|any`{fewer}",
        place.names().join(",")
    )
}

fn move_problems(context: &Context, overview: &Overview) -> Vec<String> {
    let mut problems = Vec::from_iter(overview.short_places.iter().map(describe_short_place));
    for route in overview.with_need(TaskKind::Move).map(|total| route(context, overview, total)) {
        let why = if route.target.is_empty() { "their bucket's place has too few clusters" } else { &route.problem };
        if !why.is_empty() {
            problems.push(format!("the move of {} waits: {why}", human::count(route.files, "file")));
        }
    }
    if overview.files_without_drain_target() > 0 {
        problems.push(format!(
            "the drain of {} waits, because too few clusters or sites would remain: add a cluster, or say where the \
             files belong with `dbfs bucket set NAME --clusters N --place PLACE`",
            human::count(overview.files_without_drain_target(), "file")
        ));
    }
    if overview.files_weaker() > 0 {
        let buckets =
            if overview.weaker_buckets.is_empty() { "NAME".to_owned() } else { overview.weaker_buckets.join(" ") };
        problems.push(format!(
            "the old copy of {} stays, because the new one survives fewer failures of nodes, hosts or zones: wait for \
             repair or erasure coding, add nodes to the new cluster, or run \
             `dbfs bucket set {buckets} --accept-lower-tolerance on`",
            human::count(overview.files_weaker(), "file")
        ));
    }
    problems.extend(overview.without_partner.iter().map(|name| {
        format!(
            "cluster {name} is nearly full, and its files have nowhere to move: give it and a cluster with room the \
             same site with `dbfs cluster set NAME --site SITE`"
        )
    }));
    problems
}

fn route(context: &Context, overview: &Overview, total: &Total) -> names::ReplicationRoute {
    let ends = [total.source, total.target].map(|number| overview.clusters.iter().find(|one| one.number == number));
    let problem = match ends {
        [None, _] => "the source cluster is retired".to_owned(),
        [_, None] => "no further cluster exists".to_owned(),
        [Some(one), _] | [_, Some(one)] if !one.reports => format!("cluster {} sends no heartbeats", one.name),
        [_, Some(target)] if !target.accepts_copies() => format!("cluster {} accepts no new files", target.name),
        [_, Some(target)] => context.copies.recent_error(target.id, context.clock.now()).unwrap_or_default(),
    };
    let [source, target] = ends.map(|end| end.map(|one| one.name.clone()).unwrap_or_default());
    names::ReplicationRoute { source, target, files: total.files, bytes: total.bytes, problem }
}
