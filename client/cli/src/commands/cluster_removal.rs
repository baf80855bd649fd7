//! `dbfs cluster drain` and `dbfs cluster retire`: remove a cluster from the installation.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Client;
use client::losses::{Reference, Selection};
use client::names::{ClusterState, Report};
use client::replication::ReplicationStatus;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::losses::{self, Preview};
use crate::commands::preflight::{self, print_planned};
use crate::commands::replication;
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
    /// The cluster's name, as `dbfs status` shows it
    name: String,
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

/// What only the cluster stores.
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
    let RetireArgs { name, discard_tiered, dry_run } = args;
    let (console, client) = (&context.console, &context.connection(None).await?.client);
    preflight::require_admin(client).await?;
    let report = client.monitoring().report().await?;
    let is_drained = report.replication.as_ref().is_some_and(|status| status.is_drained(&name));
    let cluster = report.clusters.iter().find(|cluster| cluster.name == name);
    if cluster.is_none() && (dry_run || (console.can_ask() && !context.options.yes)) {
        return Err(Failure::of(ErrorCode::ClusterNotFound, format!("there is no cluster {name:?}, or it is retired")));
    }
    if !is_drained && cluster.is_some_and(is_running) {
        let failure = Failure::of(ErrorCode::ClusterAlive, format!("cluster {name} still reports and is not drained"));
        return Err(failure.hint(format!(
            "move its files first: `dbfs cluster drain {name} --wait`; if it is lost, stop all its nodes"
        )));
    }
    let loss = if is_drained || cluster.is_none() {
        Loss::default()
    } else {
        find_loss(console, client, &name, dry_run).await?
    };
    let effect = describe_loss(&loss, &report);
    if dry_run {
        let planned = json!({
            "path": name, "dry_run": true, "lost_files": loss.preview.files,
            "lost_bytes": loss.preview.bytes, "tiered_files": loss.tiered.values().sum::<u64>(), "files": loss.files,
            "stores": loss.stores,
        });
        return console
            .answer(&planned, || human::plain(&format!("would retire cluster {name} permanently. {effect}")));
    }
    if may_be_tiered(&loss, &report) && !discard_tiered {
        let failure = Failure::of(ErrorCode::TierHoldsFiles, format!("cluster {name} was not retired. {effect}"));
        return Err(failure.hint("restore the cluster, or give up these files with --discard-tiered"));
    }
    context.confirm(format!("Retire cluster {} permanently? {effect}", console.name(&name))).await?;
    client.clusters().retire(&name).await?;
    if loss.preview.files > 0 {
        console.note(&format!("{} lost: `dbfs heal status --files` names them", loss.preview.summary()));
    }
    console.answer(&json!({ "retired": name }), || format!("cluster {} is retired", console.name_out(&name)))
}

fn is_running(cluster: &ClusterState) -> bool {
    cluster.accepts_files || cluster.report_age.is_some_and(|age| age < RUNNING_REPORT_AGE_MAX)
}

/// Counts and names the files that only the cluster `name` stores. A dry run prints all of them.
async fn find_loss(console: &Console, client: &Client, name: &str, dry_run: bool) -> Result<Loss, Failure> {
    let (mut loss, mut listing) = (Loss::default(), client.losses().references(Selection::OnlyIn(name.to_owned())));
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
    loss.stores = client.stores().list().await?.into_iter().filter(|it| it.cluster == name).map(|it| it.name).collect();
    Ok(loss)
}

/// Whether a tier may hold chunks of the files. A tier that is being removed has no buckets, but may have chunks.
fn may_be_tiered(loss: &Loss, report: &Report) -> bool {
    let is_recalling = loss.preview.files > 0 && report.tiers.iter().any(|tier| tier.removing);
    !loss.tiered.is_empty() || is_recalling
}

fn describe_loss(loss: &Loss, report: &Report) -> String {
    let mut sentences = vec![match loss.preview.files {
        0 => "No file is affected.".to_owned(),
        _ => format!("{} will be lost, because no other cluster has a copy.", loss.preview.summary()),
    }];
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
