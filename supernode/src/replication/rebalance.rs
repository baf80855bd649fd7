//! Chooses the old files that leave a nearly full cluster, oldest first. `core/rebalance.rs` has the limits.
//!
//! The tables have the moves in progress and the clusters that are nearly full, so a new leader continues both. Only
//! its search for files begins again.

use std::sync::Arc;

use common::ids::{ClusterId, Epoch, VersionId};
use proto::erasure::v1::Tolerance;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use raft_server::row::{self, sql};
use rusqlite::Connection;
use server::background::Step;

use crate::context::Context;
use crate::context::memory::cluster_reports::ReportView;
use crate::context::memory::copy_progress::LastRound;
use crate::core::layout::Layout;
use crate::core::rebalance::{File, Fill, Round, Target, in_own_files};
use crate::core::room;
use crate::model::buckets::{bucket, settings};
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::clusters::condition::ClusterCondition;
use crate::model::clusters::location::Location;
use crate::model::clusters::overview::Overview;
use crate::model::clusters::reconcile::StoredFile;
use crate::model::clusters::{backlog, place};
use crate::model::safeguard;
use crate::replication::measure;

/// The number of versions that one round looks at.
const SEARCHED_MAX: u32 = 20_000;

struct Candidate {
    /// Its copy in the nearly full cluster.
    location: Location,
    /// As far as the supernodes know it without a measurement.
    file: File<ClusterId>,
}

struct Search {
    candidates: Vec<Candidate>,
    /// The next search continues after this version.
    last: VersionId,
}

/// `None` unless the report shows all the room of its cluster.
fn fill(context: &Context, report: &ReportView) -> Option<Fill> {
    let policy = context.policy();
    Fill::of(&report.status, policy).filter(|_| room::is_complete(&report.status, report.age, policy))
}

pub(super) fn is_nearly_full(context: &Context, report: Option<&ReportView>, was_full: bool) -> bool {
    let fill = report.and_then(|report| fill(context, report));
    fill.map_or(was_full, |fill| fill.is_nearly_full(context.config.placement.rebalance_percent, was_full))
}

pub(crate) async fn advance(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let overview = context.copies.overview.lock().clone();
    let sources = Vec::from_iter(overview.iter().flat_map(Overview::nearly_full).cloned());
    for source in &sources {
        relieve(&context, epoch, source).await?;
    }
    Ok(Step::Idle)
}

async fn relieve(context: &Context, epoch: Epoch, source: &ClusterCondition) -> Result<(), RpcError> {
    let full = source.clone();
    let read = move |tables: &Connection| {
        let overview = Overview::read(tables)?;
        let may_release = safeguard::allows(tables, safeguard::Target::SurplusCopy)?;
        let partners = if may_release { overview.partners_with_room(tables, &full)? } else { Vec::new() };
        Ok((overview, partners))
    };
    let (overview, partners) = context.read_local(read).await?;
    let number = source.number;
    let earlier = context.copies.rebalanced.lock().get(&source.id).copied().unwrap_or_default();
    let mut next = LastRound { moving_bytes: overview.departing(|total| total.source == number).bytes, ..earlier };
    // The cluster's report may not show the files that have left since the last round.
    let leaving_bytes = next.moving_bytes.max(earlier.moving_bytes);
    let round = plan_round(context, &overview, source, &partners, leaving_bytes);
    if let Some(mut round) = round.filter(|round| round.files_left() > 0) {
        let limit = round.files_left() as usize;
        let read = move |tables: &Connection| {
            Ok((search(tables, number, &partners, earlier.after, limit)?, cluster::all(tables)?))
        };
        let (found, clusters) = context.scan_local(read).await?;
        let locations = Vec::from_iter(found.candidates.iter().map(|candidate| candidate.location));
        let measurements = measure::ask_all(context, &clusters, &locations).await;
        let mut rebalances = Vec::new();
        next.after = found.last;
        for Candidate { location, mut file } in found.candidates {
            let Some(measured) = measurements.get(&location.stored_as).filter(|_| round.files_left() > 0) else {
                next.after = VersionId::new(location.version.get().saturating_sub(1));
                break;
            };
            // A version in a tier has no tolerance, and moving it would free nothing.
            let Some(tolerance) = measured.tolerance else { continue };
            file.tolerance = tolerance;
            file.copies = file.copies.max(measured.copies);
            if let Some(target) = round.assign(&file) {
                next.moving_bytes = next.moving_bytes.saturating_add(file.size_bytes);
                rebalances.push(log::Rebalance {
                    version: location.version.get(),
                    source_id: source.id.bytes().to_vec().into(),
                    target_id: target.bytes().to_vec().into(),
                });
            }
        }
        if !rebalances.is_empty() {
            context
                .propose_in(epoch, Command::PlanCopies(log::PlanCopies { rebalances, ..Default::default() }))
                .await?;
            context.copies.backlog_changed.notify_waiters();
        }
    }
    context.copies.rebalanced.lock().insert(source.id, next);
    Ok(())
}

/// `None` if the room of `source` is unknown, or it has reached the goal.
fn plan_round(
    context: &Context,
    overview: &Overview,
    source: &ClusterCondition,
    partners: &[ClusterCondition],
    leaving_bytes: u64,
) -> Option<Round<ClusterId>> {
    let threshold = context.config.placement.rebalance_percent;
    let reports = context.reports.all(context.policy());
    let report = reports.get(&source.id)?;
    let full = fill(context, report).filter(|fill| fill.is_nearly_full(threshold, true))?;
    let target = |partner: &ClusterCondition| {
        let report = reports.get(&partner.id).filter(|report| report.refuses_because.is_none())?;
        let arriving = overview.departing(|total| total.target == partner.number);
        let spare_bytes = fill(context, report)?.spare(threshold, full).saturating_sub(arriving.bytes);
        let target = Target { id: partner.id, spare_bytes, layout: Layout::of(&report.status) };
        measure::can_answer(context, partner.id).then_some(target)
    };
    let excess_bytes = in_own_files(&report.status, full.excess(threshold)).saturating_sub(leaving_bytes);
    // A copy that waits to be coded takes no bandwidth, and may wait for long.
    let moving = overview.departing(|total| total.source == source.number && !total.weaker);
    Some(Round::new(excess_bytes, moving, partners.iter().filter_map(target).collect()))
}

/// Finds up to `limit` versions after `after` that could move from `source` to one of its `partners`.
fn search(
    tables: &Connection,
    source: ClusterNumber,
    partners: &[ClusterCondition],
    after: VersionId,
    limit: usize,
) -> rusqlite::Result<Search> {
    let query = "SELECT v.version_id, v.size_bytes > 0 AND (v.cluster = ?2
                     OR EXISTS (SELECT 1 FROM locations l WHERE l.version_id = v.version_id AND l.cluster = ?2))
                 FROM versions v WHERE v.version_id > ?1 ORDER BY v.version_id LIMIT ?3";
    let page: Vec<(VersionId, bool)> = row::all(tables, query, (sql(after), sql(source), SEARCHED_MAX))?;
    let mut candidates = Vec::new();
    for &(id, _) in page.iter().filter(|(_, is_in_source)| *is_in_source) {
        candidates.extend(examine(tables, id, source, partners)?);
        if candidates.len() >= limit {
            return Ok(Search { candidates, last: id });
        }
    }
    let last_of_full_page = page.last().filter(|_| page.len() == SEARCHED_MAX as usize);
    Ok(Search { candidates, last: last_of_full_page.map(|(id, _)| *id).unwrap_or_default() })
}

fn examine(
    tables: &Connection,
    id: VersionId,
    source: ClusterNumber,
    partners: &[ClusterCondition],
) -> rusqlite::Result<Option<Candidate>> {
    let Some(stored) = StoredFile::find(tables, id)? else { return Ok(None) };
    let place = place::of(tables, stored.bucket)?;
    let possible = partners.iter().filter(|one| one.is_in(&place) && !stored.is_in(one.number));
    let possible = Vec::from_iter(possible.map(|one| one.id));
    if possible.is_empty() || backlog::find(tables, id)?.is_some() {
        return Ok(None);
    }
    let file = File {
        size_bytes: stored.size_bytes,
        tolerance: Tolerance::default(),
        copies: bucket::by_id(tables, stored.bucket)?.map_or(proto::COPIES_DEFAULT, |bucket| bucket.copies),
        code: settings::of_bucket(tables, stored.bucket)?.erasure.and_then(|policy| policy.code),
        possible,
    };
    Ok(stored.locations.iter().find(|it| it.cluster == source).map(|&location| Candidate { location, file }))
}
