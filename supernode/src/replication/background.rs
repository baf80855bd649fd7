//! Commits changes in the availability, load and damage of clusters. Drives the scans that decide which files to copy
//! between clusters.

use std::sync::Arc;
use std::time::Duration;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use server::background::Step;

use crate::context::Context;
use crate::context::memory::cluster_reports::ReportView;
use crate::core::layout::Layout;
use crate::model::clusters::condition::ClusterCondition;
use crate::model::clusters::observation::Observation;
use crate::model::clusters::overview::Overview;
use crate::model::clusters::reconcile::Reconciler;
use crate::model::clusters::{location, scan};
use crate::replication::first_report;
use crate::replication::rebalance::is_nearly_full;

/// Versions per command. The limit is small, so that the command does not delay requests.
const VERSIONS_PER_STEP: u32 = 500;
/// A scan pauses if a cluster has been silent for this long but is still recorded as reporting.
const SILENCE_MAX: Duration = Duration::from_secs(3);

pub(crate) async fn plan(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let overview = context.read_local(|tables| Ok(Overview::read(tables)?)).await?;
    *context.copies.overview.lock() = Some(overview.clone());
    context.reports.enter_epoch(epoch);
    let failed = Box::pin(first_report::find_failed(&context, epoch, &overview.clusters)).await?;
    // Record when a cluster falls silent and returns, even if replication is idle, because the safeguard reads that.
    let is_unavailable = |cluster: &ClusterCondition| {
        cluster.weight == 0
            || failed.contains(&cluster.id)
            || context.reports.silence(epoch, cluster.id) > context.policy().silence_max
    };
    let reports = context.reports.all(context.policy());
    let crosses_threshold = |cluster: &ClusterCondition| {
        let was_full = overview.observation(cluster).nearly_full;
        overview.enforces_sites && is_nearly_full(&context, reports.get(&cluster.id), was_full) != was_full
    };
    if !overview.is_active() && !overview.clusters.iter().any(|one| is_unavailable(one) || crosses_threshold(one)) {
        return Ok(Step::Idle);
    }
    let age_max = context.clock.now().since(*context.copies.changed_at.lock()).min(SILENCE_MAX);
    let (mut conditions, mut scans) = (Vec::new(), overview.scanning);
    for known in &overview.clusters {
        let report = reports.get(&known.id);
        let recorded = overview.observation(known);
        let mut seen = observe(&context, epoch, known, recorded, report, failed.contains(&known.id)).await?;
        let has_news = overview.enforces_sites && add_observation(&context, &mut seen, recorded, report);
        seen.dead &= overview.verifies_copies;
        if overview.scanning && !overview.verifies_copies {
            // The scan may not have reached a surplus location yet, which this report would release.
            seen.damaged.clear();
        }
        // A scan chooses the locations that remain. Scan only if every cluster that counts as alive has sent a report
        // since the administrator's last change.
        scans &= seen.damaged.is_empty() && (!seen.reports || report.is_some_and(|report| report.age < age_max));
        let has_other_load = seen.weight.abs_diff(known.weight) > seen.weight.min(known.weight) / 2;
        if (seen.reports, seen.dead) != (known.reports, known.dead)
            || has_other_load
            || has_news
            || !seen.damaged.is_empty()
        {
            conditions.push(seen);
        }
    }
    if scans && !overview.verifies_copies {
        scans = conditions.is_empty() && !scan_releases_unread(&context).await?;
    }
    if scans || !conditions.is_empty() {
        let scan_limit = if scans { VERSIONS_PER_STEP } else { 0 };
        let command = log::PlanCopies { conditions, scan_limit, ..Default::default() };
        context.propose_in(epoch, Command::PlanCopies(command)).await?;
        context.copies.backlog_changed.notify_waiters();
    }
    Ok(if scans { Step::More } else { Step::Idle })
}

/// Whether the scan must wait for the end of a rolling upgrade (P6).
async fn scan_releases_unread(context: &Context) -> Result<bool, RpcError> {
    let now = context.now();
    let read = move |tables: &rusqlite::Connection| {
        Ok(scan::releases_unread(tables, &Reconciler::new(tables, now)?, VERSIONS_PER_STEP)?)
    };
    context.scan_local(read).await
}

/// Adds the cluster's layout and fullness to `seen`. Returns whether committing it would change `recorded`.
fn add_observation(
    context: &Context,
    seen: &mut log::ClusterCondition,
    recorded: Observation,
    report: Option<&ReportView>,
) -> bool {
    let layout = report.map(|report| Layout::of(&report.status)).filter(|layout| *layout != recorded.layout());
    seen.layout = layout.map(|Layout { nodes, hosts, zones }| log::ClusterLayout { nodes, hosts, zones });
    seen.nearly_full = is_nearly_full(context, report, recorded.nearly_full);
    layout.is_some() || seen.nearly_full != recorded.nearly_full || seen.reports == recorded.silent_since.is_some()
}

async fn observe(
    context: &Context,
    epoch: Epoch,
    known: &ClusterCondition,
    recorded: Observation,
    report: Option<&ReportView>,
    has_failed: bool,
) -> Result<log::ClusterCondition, RpcError> {
    let silent = log::ClusterCondition { cluster_id: known.id.bytes().to_vec().into(), ..Default::default() };
    let silence = context.reports.silence(epoch, known.id);
    if has_failed || silence > context.policy().silence_max {
        // A new leader measures `silence` from its own start.
        let committed = recorded.silent_since.map_or(Duration::ZERO, |since| context.now().since(since));
        let dead = known.dead || silence.max(committed) > context.config.placement.cluster_dead_after.get();
        return Ok(log::ClusterCondition { dead, ..silent });
    }
    let Some(report) = report else {
        // This leader is new, and the first report may still arrive.
        return Ok(log::ClusterCondition { reports: known.reports, dead: known.dead, weight: known.weight, ..silent });
    };
    let weight = match report.refuses_because {
        None => (report.strength * 100.0).ceil() as u32,
        Some(_) if report.refuses_briefly => known.weight,
        Some(_) => 0,
    };
    let reported = report.status.repair.as_ref().map(|repair| repair.damaged_versions.clone()).unwrap_or_default();
    let (number, has_damage) = (known.number, !reported.is_empty());
    let unrecorded = move |tables: &rusqlite::Connection| {
        let found = reported.into_iter().filter_map(|id| location::newly_damaged(tables, number, id).transpose());
        found.take(VERSIONS_PER_STEP as usize).map(|location| Ok(location?.stored_as.get())).collect()
    };
    let damaged = if has_damage { context.scan_local(unrecorded).await? } else { Vec::new() };
    Ok(log::ClusterCondition { reports: true, weight, damaged, ..silent })
}
