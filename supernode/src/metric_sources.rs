//! Computes the metrics that are evaluated at scrape time. Only the leader exports the metrics of clusters and users.

use std::sync::Arc;
use std::time::Duration;

use common::site;
use prometheus::Registry;
use proto::load::v1::GetLoadReply;
use proto::load::{Amounts, RATE_SCALE};
use proto::names::v1::DomainKind;
use server::metrics::{MetricTable, PrometheusError, ReadGauge, register_queue};

use crate::context::Context;
use crate::metrics::{
    BackupMetrics, CensusMetrics, ClusterMetrics, ErasureMetrics, GatewayMetrics, LoadMetrics, LossMetrics,
    ReplicationMetrics, SiteMetrics, TierMetrics, WebhookMetrics,
};
use crate::model::clusters::backlog::TaskKind;
use crate::model::totals::UsageStats;
use crate::status::api::installation::group_status;
use crate::status::{broken_links, domains};

/// Older rates are from before a pause of their loop.
const LOAD_AGE_MAX: Duration = Duration::from_secs(30);

/// Registers the scrape-time metrics.
pub(crate) fn register(registry: &Registry, context: &Arc<Context>) -> Result<(), PrometheusError> {
    let lanes = [
        ("client_requests", &context.clients),
        ("client_lookups", &context.lookups),
        ("client_changes", &context.changes),
        ("cluster_requests", &context.clusters),
        ("upload_waits", &context.waits),
        ("parked_requests", &context.parked),
        ("delegation_polls", &context.polls),
        ("change_watchers", &context.watches),
        ("load_queries", &context.load_queries),
        ("scans", &context.scans),
        ("directory_reads", &context.directory_reads),
    ];
    for (name, lane) in lanes {
        let lane = lane.clone();
        register_queue(registry, name, move || lane.usage())?;
    }
    // Prometheus sees the first join as an increase only if the series has existed before.
    for outcome in ["ok", "bad_token", "refused"] {
        context.metrics.machine_joins.with_label_values(&[outcome]);
    }
    let shared = Arc::clone(context);
    BackupMetrics::read_with(registry, &[], move |metrics| set_backup_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    ClusterMetrics::read_with(registry, &[], move |metrics| set_cluster_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    SiteMetrics::read_with(registry, &[], move |metrics| set_site_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    ReplicationMetrics::read_with(registry, &[], move |metrics| set_replication_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    LossMetrics::read_with(registry, &[], move |metrics| set_loss_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    TierMetrics::read_with(registry, &[], move |metrics| set_tier_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    WebhookMetrics::read_with(registry, &[], move |metrics| set_webhook_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    ErasureMetrics::read_with(registry, &[], move |metrics| set_erasure_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    GatewayMetrics::read_with(registry, &[], move |metrics| set_gateway_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    LoadMetrics::read_with(registry, &[], move |metrics| set_load_metrics(metrics, &shared))?;
    let shared = Arc::clone(context);
    CensusMetrics::read_with(registry, &[], move |metrics| {
        let census = shared.census.lock();
        if let Some(census) = census.as_ref().filter(|_| shared.group.epoch().is_some()) {
            set_census_metrics(metrics, census);
        }
    })
}

fn set_cluster_metrics(metrics: &ClusterMetrics, context: &Context) {
    if context.group.epoch().is_none() {
        return;
    }
    let policy = context.policy();
    let reports = context.reports.all(policy);
    for cluster in context.census.lock().iter().flat_map(|census| &census.holdings.clusters) {
        let name = &cluster.name;
        let is_reporting = reports.values().any(|it| it.status.name == *name && it.age <= policy.silence_max);
        metrics.silent.set([name], f64::from(u8::from(!is_reporting)));
    }
    for report in reports.into_values() {
        let (name, load) = ([report.status.name.as_str()], report.status.load.unwrap_or_default());
        metrics.report_age.set(name, report.age.as_secs_f64());
        metrics.accepts_files.set(name, f64::from(u8::from(report.refuses_because.is_none())));
        metrics.level.set(name, f64::from(report.level.get()));
        metrics.cpu.set(name, f64::from(load.cpu_permille) / 1000.0);
        metrics.memory.set(name, f64::from(load.memory_permille) / 1000.0);
        metrics.capacity.set(name, load.capacity_bytes as f64);
        metrics.used.set(name, load.used_bytes as f64);
        metrics.free.set(name, load.free_bytes as f64);
        metrics.reserve.set(name, policy.reserve_bytes(&load) as f64);
        metrics.in_flight.set(name, load.in_flight_bytes as f64);
    }
}

fn set_site_metrics(metrics: &SiteMetrics, context: &Context) {
    let holdings = context.census.lock().as_ref().map(|census| census.holdings.clone());
    let Some(holdings) = holdings.filter(|_| context.group.epoch().is_some()) else { return };
    for cluster in &holdings.clusters {
        metrics.cluster_site.set([cluster.name.as_str(), site::domain(&cluster.name, &cluster.site)], 1.0);
    }
    let supernodes = group_status(context).members;
    let described = domains::describe(&holdings, &context.reports.all(context.policy()), &supernodes);
    for domain in &described.domains {
        let name = [domain.name.as_str()];
        let sole_files = if domain.kind() == DomainKind::Site {
            metrics.silent.set(name, f64::from(u8::from(domain.silent)));
            metrics.voters.set(name, f64::from(domain.voters));
            &metrics.sole_files
        } else {
            metrics.cluster_redundant.set(name, f64::from(u8::from(domain.redundant == Some(true))));
            &metrics.cluster_sole_files
        };
        if let Some(content) = domain.sole_content {
            sole_files.set(name, content.files as f64);
        }
    }
    if let Some(dependency) = &described.quorum_dependency {
        let kind = match dependency.kind() {
            DomainKind::Site => "site",
            DomainKind::Zone => "zone",
            DomainKind::Cluster | DomainKind::Unspecified => "cluster",
        };
        metrics.critical_voters.set([kind, dependency.name.as_str()], f64::from(dependency.voters));
    }
}

fn set_census_metrics(metrics: &CensusMetrics, census: &UsageStats) {
    metrics.files.set([], census.total.files as f64);
    metrics.file_bytes.set([], census.total.bytes as f64);
    metrics.inline_bytes.set([], census.inline_bytes as f64);
    metrics.change_feed_bytes.set([], census.change_feed_bytes as f64);
    metrics.patch_bytes.set([], census.patches.bytes as f64);
    metrics.patched_files.set([], census.patches.files as f64);
    metrics.failing_folds.set([], census.patches.failing_files as f64);
    metrics.uploads_open.set([], census.uploads_open as f64);
    metrics.mounts.set([], census.mounts as f64);
    metrics.leases.set([], census.leases as f64);
    for (kind, count) in ["read", "create", "write-back"].into_iter().zip(census.delegations) {
        metrics.delegations.set([kind], count as f64);
    }
    metrics.users.set([], census.users as f64);
    metrics.near_quota.set([], census.users_near_quota as f64);
    metrics.directories_near_quota.set([], census.directories_near_quota as f64);
    metrics.buckets.set([], census.access.buckets as f64);
    metrics.groups.set([], census.access.groups as f64);
    metrics.grants.set([], census.access.grants as f64);
    metrics.public_grants.set([], census.access.public_grants as f64);
    metrics.access_keys.set([], census.access.access_keys as f64);
    metrics.audit_bytes.set([], census.access.audit_bytes as f64);
    if let Some(space) = &census.space {
        metrics.room.set([], space.room_bytes as f64);
        metrics.room_capacity.set([], space.capacity_bytes as f64);
        for (part, bytes) in [
            ("files", space.file_bytes),
            ("versions", space.history_bytes),
            ("trash", space.trash_bytes),
            ("snapshots", space.snapshot_bytes),
            ("uploads", space.part_bytes),
            ("redundancy", space.redundancy_bytes),
            ("reclaiming", space.reclaiming_bytes),
            ("metadata", space.metadata_bytes),
        ] {
            metrics.space.set([part], bytes as f64);
        }
    }
    metrics.snapshots.set([], census.snapshots.snapshots as f64);
    metrics.snapshot_bytes.set([], census.snapshots.held_bytes as f64);
    metrics.schedules_overdue.set([], census.snapshots.overdue_buckets.len() as f64);
    metrics.restores.set([], census.snapshots.restoring_buckets.len() as f64);
    for user in &census.largest {
        metrics.used.set([&user.name], user.used_bytes as f64);
        if let Some(quota) = user.quota_bytes {
            metrics.quota.set([&user.name], quota as f64);
        }
    }
}

fn set_replication_metrics(metrics: &ReplicationMetrics, context: &Context) {
    if let Some(overview) = context.copies.overview.lock().as_ref().filter(|_| context.group.epoch().is_some()) {
        metrics.buckets.set([], overview.replicated_buckets as f64);
        metrics.files_behind.set([], overview.files(TaskKind::Copy) as f64);
        metrics.bytes_behind.set([], overview.bytes_behind() as f64);
        metrics.lag.set([], overview.lag_millis(context.now()).unwrap_or(0) as f64 / 1000.0);
        metrics.files_lost.set([], overview.files(TaskKind::Lost) as f64);
        metrics.files_unverified.set([], overview.files(TaskKind::Verify) as f64);
        metrics.files_misplaced.set([], overview.files_misplaced() as f64);
        metrics.files_rebalancing.set([], overview.files_rebalancing() as f64);
    }
}

fn set_backup_metrics(metrics: &BackupMetrics, context: &Context) {
    if let Some(status) = context.backups.last_status.lock().as_ref().filter(|_| context.group.epoch().is_some()) {
        metrics.age.set([], status.age_millis.unwrap_or(context.now().as_millis()) as f64 / 1000.0);
        metrics.exists.set([], f64::from(u8::from(status.age_millis.is_some())));
        metrics.overdue.set([], f64::from(u8::from(status.overdue)));
        metrics.key_missing.set([], f64::from(u8::from(status.key_without_backup.is_some())));
        for (store, is_stranded) in context.backups.stranded_stores.lock().iter() {
            metrics.stranded.set([store.as_str()], f64::from(u8::from(*is_stranded)));
        }
        metrics.unconfirmed.set([], status.unconfirmed.len() as f64);
        metrics.divergences.set([], *context.backups.divergences.lock() as f64);
    }
}

fn set_loss_metrics(metrics: &LossMetrics, context: &Context) {
    if let Some(status) = context.losses.status.lock().as_ref().filter(|_| context.group.epoch().is_some()) {
        metrics.versions.set([], status.versions as f64);
        metrics.bytes.set([], status.bytes as f64);
        metrics.checks.set([], status.checking.len() as f64);
    }
}

fn set_gateway_metrics(metrics: &GatewayMetrics, context: &Context) {
    let Some(ours) = context.group.epoch() else { return };
    let gateways = context.gateways.list(ours, context.clock.now());
    for (state, live) in [("live", true), ("silent", false)] {
        metrics.gateways.set([state], gateways.iter().filter(|gateway| gateway.live == live).count() as f64);
    }
    let links = broken_links::collect(context, &group_status(context), true);
    for (port, is_data) in [("control", false), ("data", true)] {
        let count = links.iter().filter(|link| !link.unconfirmed && link.is_data == is_data).count();
        metrics.broken_links.set([port], count as f64);
    }
}

fn set_load_metrics(metrics: &LoadMetrics, context: &Context) {
    let now = context.clock.now();
    *context.load_surveys.scraped.lock() = Some(now);
    let busiest = context.load_surveys.busiest.lock();
    let current = busiest.as_ref().filter(|it| context.group.epoch().is_some() && now.since(it.as_of) <= LOAD_AGE_MAX);
    let Some(busiest) = current else { return };
    let per_second = |rate: u64| rate as f64 / RATE_SCALE as f64;
    let set_requests = |gauge: &ReadGauge, reply: &GetLoadReply| {
        for (name, rates) in named_rates(reply) {
            gauge.set([name], per_second(rates.requests));
        }
    };
    let set_bytes = |gauge: &ReadGauge, reply: &GetLoadReply| {
        for (name, rates) in named_rates(reply) {
            gauge.set([name, "read"], per_second(rates.read_bytes));
            gauge.set([name, "written"], per_second(rates.written_bytes));
        }
    };
    set_requests(&metrics.user_requests, &busiest.users_by_requests);
    set_bytes(&metrics.user_bytes, &busiest.users_by_bytes);
    set_requests(&metrics.bucket_requests, &busiest.buckets_by_requests);
    set_bytes(&metrics.bucket_bytes, &busiest.buckets_by_bytes);
    metrics.uncounted_servers.set([], busiest.users_by_bytes.uncounted_servers.len() as f64);
}

/// The rows of users or of buckets, followed by the rest of the load.
fn named_rates(reply: &GetLoadReply) -> impl Iterator<Item = (&str, Amounts)> {
    let rows = reply.rows.iter().map(|row| {
        let name = if row.user.is_empty() { &row.bucket } else { &row.user };
        (name.as_str(), row.amounts)
    });
    let rest = [("(others)", reply.others), ("(unattributed)", reply.unattributed)];
    rows.chain(rest).map(|(name, rates)| (name, rates.unwrap_or_default()))
}

fn set_tier_metrics(metrics: &TierMetrics, context: &Context) {
    for tier in context.tiers.lock().iter().filter(|_| context.group.epoch().is_some()) {
        let (name, usage) = ([tier.name.as_str()], tier.usage.unwrap_or_default());
        metrics.failing.set(name, f64::from(u8::from(!tier.problems.is_empty() || usage.damaged_chunks > 0)));
        metrics.read_only.set(name, f64::from(u8::from(tier.read_only)));
        metrics.bytes.set(name, usage.bytes as f64);
        metrics.moved_bytes.set(name, usage.moved_bytes as f64);
        metrics.waiting_bytes.set(name, usage.waiting_bytes as f64);
    }
}

fn set_webhook_metrics(metrics: &WebhookMetrics, context: &Context) {
    for webhook in context.webhooks.lock().iter() {
        let name = [webhook.name.as_str()];
        metrics.failing.set(name, f64::from(u8::from(!webhook.problem.is_empty())));
        metrics.lag.set(name, webhook.lag_millis as f64 / 1000.0);
        metrics.missed_buckets.set(name, webhook.missed_buckets.len() as f64);
        metrics.paused.set(name, f64::from(u8::from(webhook.paused)));
    }
}

fn set_erasure_metrics(metrics: &ErasureMetrics, context: &Context) {
    for report in context.reports.all(context.policy()).values().filter(|_| context.group.epoch().is_some()) {
        let (name, erasure) = (report.status.name.as_str(), report.status.erasure.clone().unwrap_or_default());
        metrics.coded.set([name], erasure.coded_bytes as f64);
        metrics.saved.set([name], erasure.replica_bytes.saturating_sub(erasure.fragment_bytes) as f64);
        metrics.waiting.set([name], erasure.waiting_bytes as f64);
        metrics.reverting.set([name], erasure.reverting_bytes as f64);
        metrics.held.set([name], f64::from(u8::from(!erasure.held_because.is_empty())));
        let domains = erasure.tolerance.map(|it| [("node", it.nodes), ("host", it.hosts), ("zone", it.zones)]);
        for (domain, failures) in domains.into_iter().flatten() {
            metrics.tolerated.set([name, domain], f64::from(failures));
        }
    }
}
