//! `dbfs cluster drain` and `dbfs cluster retire`: remove a cluster from the installation.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Client;
use client::losses::{Reference, Selection};
use client::names::{ClusterState, Report};
use client::replication::ReplicationStatus;
use proto::backup::v1::ReconcileRequest;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::losses::{self, Preview};
use crate::commands::next_step::{self, POLL_PERIOD, SILENCE_MIN};
use crate::commands::preflight::{self, print_planned};
use crate::commands::{lost_machines, replication};
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;

/// A cluster whose last report is younger than this is certainly running.
const RUNNING_REPORT_AGE_MAX: Duration = Duration::from_secs(2);
/// The supernodes count at most this many lost versions that block a drain.
const BLOCKING_COUNTED_MAX: u64 = 1000;
/// Limit on the files in the JSON document of a dry run. The text names all.
const JSON_FILES_MAX: usize = 10_000;
const RETIRE_MACHINE: &str = "retire a machine without a cluster with `dbfs node decommission --host NAME --force`";

#[derive(Clone, Debug, clap::Args)]
pub struct DrainArgs {
    /// The cluster's name, as `dbfs status` shows it
    name: String,
    /// Wait until the cluster stores no file
    #[arg(long)]
    wait: bool,
    /// Let the cluster store files again. Files that have moved stay where they are
    #[arg(long, conflicts_with = "wait")]
    cancel: bool,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct RetireArgs {
    /// The names of the clusters, as `dbfs status` shows them
    #[arg(value_name = "NAME", required_unless_present = "site")]
    names: Vec<String>,
    /// Retire all clusters of this site
    #[arg(long, value_name = "SITE", conflicts_with = "names", value_parser = preflight::parse_name)]
    site: Option<String>,
    /// Retire the cluster although an S3 tier may still hold files that a restore of the cluster would save
    #[arg(long)]
    discard_tiered: bool,
    /// Print the files that would be lost
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn drain(context: &Context, args: DrainArgs) -> Result<(), Failure> {
    let (console, client, name) = (&context.console, &context.connection(None).await?.client, &args.name);
    let mut status = client.clusters().set_draining(name, !args.cancel, args.dry_run).await?;
    if args.dry_run {
        let action = if args.cancel { "cancel the drain of" } else { "move all files out of" };
        return print_planned(console, name, &format!("{action} cluster {name}"));
    }
    if args.wait {
        let has_ended = |it: &ReplicationStatus| it.is_drained(name) || !it.is_draining(name) || is_blocked(it);
        status = replication::wait_until(context, client, status, has_ended).await?;
        if !status.is_draining(name) {
            let failure =
                Failure::of(ErrorCode::NodeNotDrained, format!("cluster {name} is not being drained any more"));
            return Err(failure.hint("`dbfs audit` shows who cancelled the drain or retired the cluster"));
        }
    }
    if args.wait && is_blocked(&status) {
        let versions = human::count(status.files_blocking_drain, "version");
        let failure =
            Failure::of(ErrorCode::ContentLost, format!("the drain is blocked: the content of {versions} is lost"));
        return Err(failure.hint("`dbfs heal status --files` names the files; `dbfs heal write-off` deletes them"));
    }
    let (state, advice) = match (status.is_drained(name), status.is_draining(name)) {
        (true, _) => ("drained", ": it can be retired"),
        (false, true) => ("draining", ": `dbfs replication status` shows the progress"),
        (false, false) => ("active", ""),
    };
    console.answer(&json!({ "cluster": name, "state": state }), || format!("cluster {name} is {state}{advice}"))
}

/// Whether only lost versions are left to drain, as far as the supernodes count them.
fn is_blocked(status: &ReplicationStatus) -> bool {
    !status.scanning && status.files_blocking_drain >= status.files_to_drain.clamp(1, BLOCKING_COUNTED_MAX)
}

/// The content that only the clusters store.
#[derive(Default)]
struct Loss {
    preview: Preview,
    /// The first files, for `--json`.
    files: Vec<Reference>,
    /// The number of files whose bucket has a tier, by tier.
    tiered: BTreeMap<String, u64>,
    stores: Vec<String>,
}

pub(super) async fn retire(context: &Context, args: RetireArgs) -> Result<(), Failure> {
    let RetireArgs { discard_tiered, dry_run, .. } = args;
    let (console, client) = (&context.console, &context.connection(None).await?.client);
    preflight::require_admin(client).await?;
    let report = wait_until_certain(context, client, &args).await?;
    let names = select(&report, &args)?;
    let active = Vec::from_iter(report.clusters.iter().filter(|cluster| names.contains(&cluster.name.as_str())));
    let mut stopped = names.clone();
    stopped.retain(|name| !active.iter().any(|cluster| cluster.name == *name && is_running(cluster)));
    let lost_site = args.site.as_deref().filter(|_| stopped == names);
    let machines = lost_machines::find(&report, &stopped, lost_site);
    let subject = describe_clusters(&names);
    if active.is_empty() && machines.is_empty() && (dry_run || (console.can_ask() && !context.options.yes)) {
        return Err(Failure::of(ErrorCode::ClusterNotFound, format!("{subject}: already retired")));
    }
    let lost = Vec::from_iter(active.iter().filter(|it| !is_drained(&report, it)).map(|it| it.name.clone()));
    let loss = Box::pin(find_loss(console, client, &report, lost, dry_run)).await?;
    let machine_names = Vec::from_iter(machines.iter().map(|machine| machine.name.as_str()));
    let effect = describe_loss(&loss, &report, &machine_names);
    if dry_run {
        let planned = json!({
            "path": names.join(","), "dry_run": true, "lost_files": loss.preview.files,
            "lost_bytes": loss.preview.bytes, "tiered_files": loss.tiered.values().sum::<u64>(), "files": loss.files,
            "stores": loss.stores, "machines": machine_names,
        });
        return console.answer(&planned, || human::plain(&format!("would retire {subject} permanently. {effect}")));
    }
    if may_be_tiered(&loss, &report) && !discard_tiered {
        let failure = Failure::of(ErrorCode::TierHoldsFiles, format!("did not retire {subject}. {effect}"));
        return Err(failure.hint("restore the cluster, or give up these files with --discard-tiered"));
    }
    context.confirm(human::plain(&format!("Retire {subject} permanently? {effect}"))).await?;
    for name in &names {
        client.clusters().retire(name).await?;
    }
    if loss.preview.files > 0 {
        console.note(&format!("{} lost: `dbfs heal status --files` names them", loss.preview.summary()));
    }
    if !machines.is_empty() {
        // A machine may have returned while the question was open.
        let current = Box::new(client.monitoring().report().await?);
        let mut still_lost = lost_machines::find(&current, &stopped, lost_site);
        still_lost.retain(|machine| machine_names.contains(&machine.name.as_str()));
        let mut repeat = format!("run `dbfs cluster retire {}` again to retire the machines", names.join(" "));
        if still_lost.iter().any(|machine| machine.cluster.is_empty()) {
            repeat = format!("{repeat}; {RETIRE_MACHINE}");
        }
        lost_machines::retire(context, client, &current, &still_lost).await.map_err(|failure| failure.hint(repeat))?;
    }
    let verb = if names.len() == 1 { "is" } else { "are" };
    console.answer(&json!({ "retired": names.join(",") }), || human::plain(&format!("{subject} {verb} retired")))?;
    console.flush()?;
    Box::pin(next_step::print_after_retirement(console, client)).await;
    Ok(())
}

fn describe_clusters(names: &[&str]) -> String {
    format!("{} {}", if names.len() == 1 { "cluster" } else { "clusters" }, names.join(", "))
}

/// The names of the selected clusters. Some may be retired already.
fn select<'a>(report: &'a Report, args: &'a RetireArgs) -> Result<Vec<&'a str>, Failure> {
    if let Some(site) = &args.site {
        let clusters = report.clusters.iter().filter(|cluster| cluster.site == *site);
        let names = Vec::from_iter(clusters.map(|cluster| cluster.name.as_str()));
        let unknown = || Failure::of(ErrorCode::ClusterNotFound, format!("no cluster has the site {site:?}"));
        let hint = || format!("`dbfs status` shows the sites of the clusters that are not retired; {RETIRE_MACHINE}");
        return if names.is_empty() { Err(unknown().hint(hint())) } else { Ok(names) };
    }
    let mut names = Vec::new();
    for name in &args.names {
        if !report.retired_clusters.contains(name) && report.clusters.iter().all(|cluster| cluster.name != *name) {
            return Err(Failure::of(ErrorCode::ClusterNotFound, format!("there is no cluster {name:?}")));
        }
        if !names.contains(&name.as_str()) {
            names.push(name.as_str());
        }
    }
    Ok(names)
}

/// Returns the status once the selected clusters have been silent for so long that they, and each of their machines,
/// would have been heard if they ran. Fails if one of them runs and is not drained.
async fn wait_until_certain(context: &Context, client: &Client, args: &RetireArgs) -> Result<Box<Report>, Failure> {
    let clock = &context.seams.clock;
    let began = clock.now();
    loop {
        let report = Box::new(client.monitoring().report().await?);
        let names = select(&report, args)?;
        let mut is_certain = true;
        for cluster in &report.clusters {
            let name = cluster.name.as_str();
            if !names.contains(&name) || is_drained(&report, cluster) {
                continue;
            }
            if is_running(cluster) {
                let message = format!("cluster {name} still reports and is not drained");
                return Err(Failure::of(ErrorCode::ClusterAlive, message).hint(format!(
                    "move its files first: `dbfs cluster drain {name} --wait`; if it is lost, stop all its nodes"
                )));
            }
            is_certain &= has_long_been_silent(&report, cluster);
        }
        if is_certain || clock.now().since(began) >= SILENCE_MIN {
            return Ok(report);
        }
        clock.sleep(POLL_PERIOD).await;
    }
}

/// A leader without a report from the cluster does not say how long it has waited for one. The silence of the
/// supernodes in the cluster's site shows that, because it is measured from the election at the earliest.
fn has_long_been_silent(report: &Report, cluster: &ClusterState) -> bool {
    if let Some(age) = cluster.report_age {
        return age >= SILENCE_MIN || report.machines.is_empty();
    }
    let site = common::site::domain(&cluster.name, &cluster.site);
    let supernodes = report.names.members.iter().filter(|member| member.site == site);
    let shortest = supernodes.map(|member| member.silent_for.unwrap_or_default()).min();
    report.names.leader.is_some() && shortest.is_some_and(|silence| silence >= SILENCE_MIN)
}

fn is_drained(report: &Report, cluster: &ClusterState) -> bool {
    report.replication.as_ref().is_some_and(|status| status.is_drained(&cluster.name))
}

fn is_running(cluster: &ClusterState) -> bool {
    cluster.accepts_files || cluster.report_age.is_some_and(|age| age < RUNNING_REPORT_AGE_MAX)
}

fn is_unconfirmed(report: &Report) -> bool {
    report.backup.as_ref().is_some_and(|backup| !backup.unconfirmed.is_empty())
}

/// Has the supernodes record the copies in the reporting clusters that a rebuild has made them forget. This is the
/// first step of `dbfs backup report`, and releases nothing.
async fn record_forgotten_copies(client: &Client, report: &Report, lost: &[String]) -> Result<(), Failure> {
    for cluster in &report.clusters {
        let reports = cluster.report_age.is_some_and(|age| age < SILENCE_MIN) && !lost.contains(&cluster.name);
        let mut next = reports.then(|| ReconcileRequest { cluster: cluster.name.clone(), ..Default::default() });
        while let Some(request) = next {
            next = client.backups().reconcile(request).await?.next;
        }
    }
    Ok(())
}

/// Counts and names the files that only the clusters `lost` store. A dry run prints all of them.
async fn find_loss(
    console: &Console,
    client: &Client,
    report: &Report,
    lost: Vec<String>,
    dry_run: bool,
) -> Result<Loss, Failure> {
    let mut loss = Loss::default();
    if lost.is_empty() {
        return Ok(loss);
    }
    if is_unconfirmed(report) {
        record_forgotten_copies(client, report, &lost).await?;
    }
    let mut listing = client.losses().references(Selection::OnlyIn(lost.clone()));
    while let Some(page) = listing.next_page().await? {
        for reference in page {
            loss.preview.add(console, &reference, dry_run);
            if let Some(tier) = &reference.tier {
                *loss.tiered.entry(tier.clone()).or_default() += 1;
            }
            if dry_run && !console.is_json() {
                console.line(&losses::describe(console, &reference))?;
            } else if dry_run && loss.files.len() < JSON_FILES_MAX {
                loss.files.push(reference);
            }
        }
    }
    let stores = client.stores().list().await?;
    loss.stores = stores.into_iter().filter(|store| lost.contains(&store.cluster)).map(|store| store.name).collect();
    Ok(loss)
}

/// Whether a tier may hold chunks of the files. A tier that is being removed has no buckets, but may have chunks.
fn may_be_tiered(loss: &Loss, report: &Report) -> bool {
    let is_recalling = loss.preview.files > 0 && report.tiers.iter().any(|tier| tier.removing);
    !loss.tiered.is_empty() || is_recalling
}

fn describe_loss(loss: &Loss, report: &Report, machines: &[&str]) -> String {
    let mut sentences = vec![match loss.preview.files {
        0 => "No file is affected.".to_owned(),
        _ => format!("{} will be lost, because no other cluster has a copy.", loss.preview.summary()),
    }];
    if is_unconfirmed(report) {
        sentences.push(
            "A recovery is unconfirmed, so this omits the files that the supernodes have forgotten: `dbfs backup \
             confirm` recovers only those that another cluster stores."
                .to_owned(),
        );
    }
    if !machines.is_empty() {
        let machines = machines.join(", ");
        sentences.push(format!("These silent machines are retired too, and their keys are revoked: {machines}."));
    }
    if !loss.stores.is_empty() {
        sentences.push(format!("These key-value stores will be lost: {}.", loss.stores.join(", ")));
    }
    let tiered = loss.tiered.iter();
    sentences
        .extend(tiered.map(|(tier, files)| format!("Tier {tier} may still hold {}.", human::count(*files, "file"))));
    if loss.tiered.is_empty() && may_be_tiered(loss, report) {
        sentences.push("A tier may still hold some of the files.".to_owned());
    }
    if loss.preview.files > 0 {
        let latest = report.backup.as_ref().and_then(|backup| backup.age_millis).map_or_else(
            || "no backup is recorded".to_owned(),
            |age| format!("the latest is {} old", human::span(Duration::from_secs(age / 1000))),
        );
        sentences.push(format!(
            "Restoring the cluster instead (`dbfs backup restore DIR --config FILE`, on new machines if need be) saves \
             the files from before the backup that a tier or a surviving disk holds; {latest}. A retired cluster cannot \
             be restored."
        ));
    }
    sentences.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::installation;

    #[test]
    fn cluster_without_a_report_has_been_silent_as_long_as_the_supernodes_of_its_site() {
        let mut report = installation();
        report.clusters[0].report_age = None;
        report.clusters[0].site = "lyon".into();
        let is_certain = |report: &Report| has_long_been_silent(report, &report.clusters[0]);
        report.names.members[0].silent_for = Some(SILENCE_MIN);
        assert!(!is_certain(&report), "the site has no supernode");
        report.names.members[0].site = "lyon".into();
        assert!(is_certain(&report));
        report.names.members[1].site = "lyon".into();
        report.names.members[1].silent_for = Some(SILENCE_MIN / 2);
        assert!(!is_certain(&report));
        report.names.members[1].silent_for = Some(SILENCE_MIN);
        report.names.leader = None;
        assert!(!is_certain(&report));
    }
}
