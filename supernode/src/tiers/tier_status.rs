//! Builds the status of each S3 tier from the tier's row and the clusters' reports.

use common::ids::ClusterId;
use proto::tier::v1 as wire;
use rusqlite::Connection;

use crate::context::Context;
use crate::context::memory::cluster_reports::{REPORT_AGE_MAX, ReportView};
use crate::model::buckets::tier_ownership;
use crate::model::buckets::tier_table::{self, Tier};
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::counter::TIER_POLICY;

const RESTORE_ARCHIVED: &str = "remove the rule that archives objects, restore them, copy them to an online storage \
                                class, and run";

#[derive(Default)]
pub(crate) struct Rows {
    /// Each tier with the number of buckets that use it.
    tiers: Vec<(Tier, u64)>,
    /// The ids of the tiers that wait for a takeover.
    read_only: Vec<u64>,
    /// The clusters that are not retired.
    clusters: Vec<Cluster>,
    pub(crate) policy_revision: u64,
}

impl Rows {
    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        let counted = |tier: Tier| tier_table::count_buckets(tables, tier.id).map(|buckets| (tier, buckets));
        let tiers: Vec<_> = tier_table::all(tables)?.into_iter().map(counted).collect::<rusqlite::Result<_>>()?;
        if tiers.is_empty() {
            return Ok(Self::default());
        }
        let clusters = cluster::all(tables)?.into_iter().filter(|cluster| !cluster.retired).collect();
        let mut read_only = Vec::new();
        for (tier, _) in &tiers {
            read_only.extend(tier_ownership::rebuilt_groups(tables, tier.id)?.first().map(|_| tier.id));
        }
        Ok(Self { tiers, read_only, clusters, policy_revision: TIER_POLICY.get(tables)? })
    }

    /// Each cluster's name, with its report if that is recent.
    fn reports(&self, context: &Context) -> Vec<(&str, Option<ReportView>)> {
        let mut reports = context.reports.all(context.policy());
        reports.retain(|_, report| report.age <= REPORT_AGE_MAX);
        self.clusters.iter().map(|cluster| (cluster.name.as_str(), reports.remove(&cluster.id))).collect()
    }

    /// The id of a tier that is being removed, and that every cluster has reported as unused.
    pub(crate) fn removable(&self, context: &Context) -> Option<u64> {
        let reports = self.reports(context);
        let is_unused = |id: u64, report: &ReportView| {
            let is_current =
                report.status.tiers.as_ref().is_some_and(|all| all.policy_revision == self.policy_revision);
            is_current && tier_report(report, id).is_some_and(|it| it.removing && it.unused)
        };
        let mut removing = self.tiers.iter().filter(|(tier, _)| tier.removing).map(|(tier, _)| tier.id);
        removing.find(|id| reports.iter().all(|(_, report)| report.as_ref().is_some_and(|it| is_unused(*id, it))))
    }

    pub(crate) fn status(&self, context: &Context) -> Vec<wire::TierStatus> {
        let (reports, backup_problem) = (self.reports(context), context.backups.tier_problem.lock().clone());
        let backup_warnings = context.backups.tier_warnings.lock().clone();
        let of_tier = |(tier, buckets): &(Tier, u64)| {
            let verification = wire::Verification { order: tier.verify_order, ..wire::Verification::default() };
            let mut status = wire::TierStatus {
                name: tier.name.clone(),
                location: Some(without_secrets(&tier.location.0)),
                removing: tier.removing,
                verify_order: tier.verify_order,
                buckets: *buckets,
                usage: Some(wire::Usage { verification: Some(verification), ..wire::Usage::default() }),
                problems: backup_problem.iter().filter(|_| tier.name == context.config.backup.tier).cloned().collect(),
                warnings: backup_warnings.iter().filter(|_| tier.name == context.config.backup.tier).cloned().collect(),
                settled: true,
                report_age_millis: 0,
                read_only: self.read_only.contains(&tier.id),
            };
            reports.iter().for_each(|(cluster, report)| self.add(&mut status, tier, cluster, report.as_ref()));
            if let Some(archived @ 1..) = status.usage.map(|usage| usage.archived_objects) {
                let objects = common::human::count(archived, "object");
                status.problems.push(format!(
                    "the S3 provider has archived {objects}; {RESTORE_ARCHIVED} `dbfs tier verify {}`",
                    tier.name
                ));
            }
            if let Some(unreplicated @ 1..) = status.usage.map(|usage| usage.unreplicated_objects) {
                status.problems.push(format!(
                    "the replica bucket has no intact copy of {}; repair the provider's replication, and run `dbfs \
                     tier verify {}`",
                    common::human::count(unreplicated, "object"),
                    tier.name
                ));
            }
            status.problems.extend(context.backups.tier_secrets.lock().get(&tier.id).and_then(|it| it.problem.clone()));
            status
        };
        self.tiers.iter().map(of_tier).collect()
    }

    /// Adds the report of `cluster` to the status of `tier`.
    fn add(&self, status: &mut wire::TierStatus, tier: &Tier, cluster: &str, report: Option<&ReportView>) {
        let own = report.and_then(|report| tier_report(report, tier.id));
        let usage = own.and_then(|own| own.usage).unwrap_or_default();
        let all = report.and_then(|report| report.status.tiers.as_ref());
        let is_current = all.is_some_and(|all| all.policy_revision == self.policy_revision && !all.busy);
        status.settled &= is_current && own.is_some_and(|own| !own.moving) && usage.waiting_chunks == 0;
        status.report_age_millis = status.report_age_millis.max(report.map_or(0, |it| it.age.as_millis() as u64));
        add_usage(status.usage.get_or_insert_default(), &usage);
        // Add no problem for a cluster without a report, because the installation's status already lists it as silent.
        if let Some(own) = own.filter(|own| !own.problem.is_empty()) {
            status.problems.push(format!("cluster {cluster}: {}", own.problem));
        }
        if let Some(own) = own.filter(|own| !own.warning.is_empty() && !status.warnings.contains(&own.warning)) {
            status.warnings.push(own.warning.clone());
        }
    }
}

/// The survey of the read-only tier `id` in a recent report of `cluster`.
pub(super) fn survey(context: &Context, cluster: ClusterId, id: u64) -> Option<wire::Survey> {
    let report = context.reports.all(context.policy()).remove(&cluster).filter(|it| it.age <= REPORT_AGE_MAX)?;
    tier_report(&report, id)?.survey
}

fn tier_report(report: &ReportView, id: u64) -> Option<&wire::TierReport> {
    report.status.tiers.as_ref()?.tiers.iter().find(|tier| tier.id == id)
}

fn add_usage(total: &mut wire::Usage, part: &wire::Usage) {
    let (found, all) = (part.verification.unwrap_or_default(), total.verification.get_or_insert_default());
    all.order = all.order.min(found.order);
    for (total, part) in [
        (&mut all.objects, found.objects),
        (&mut all.missing, found.missing),
        (&mut all.damaged, found.damaged),
        (&mut total.objects, part.objects),
        (&mut total.bytes, part.bytes),
        (&mut total.waiting_chunks, part.waiting_chunks),
        (&mut total.waiting_bytes, part.waiting_bytes),
        (&mut total.moved_chunks, part.moved_chunks),
        (&mut total.moved_bytes, part.moved_bytes),
        (&mut total.damaged_chunks, part.damaged_chunks),
        (&mut total.archived_objects, part.archived_objects),
        (&mut total.unreplicated_objects, part.unreplicated_objects),
    ] {
        *total = total.saturating_add(part);
    }
}

fn without_secrets(location: &wire::Location) -> wire::Location {
    let public = |bucket: &wire::S3Bucket| wire::S3Bucket {
        access_key_id: String::new(),
        secret_access_key: String::new(),
        ..bucket.clone()
    };
    wire::Location {
        primary: location.primary.as_ref().map(public),
        replica: location.replica.as_ref().map(public),
        prefix: location.prefix.clone(),
        ca_pem: String::new(),
    }
}
