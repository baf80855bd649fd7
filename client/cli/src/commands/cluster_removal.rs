//! `dbfs cluster drain` and `dbfs cluster retire`: remove a cluster from the installation.

use std::time::Duration;

use client::Client;
use client::replication::ReplicationStatus;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::preflight::{self, print_planned};
use crate::commands::replication;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;

/// A cluster whose last report is younger than this is certainly running.
const RUNNING_REPORT_AGE_MAX: Duration = Duration::from_secs(2);
const LOSS: &str = "Files that only this cluster stores become unreadable.";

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
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn drain(context: &Context, args: DrainArgs) -> Result<(), Failure> {
    let (console, client, name) = (&context.console, &context.connection(None).await?.client, &args.name);
    let (mut status, action) = match args.cancel {
        true => (client.cancel_cluster_drain(name, args.dry_run).await?, "cancel the drain of"),
        false => (client.drain_cluster(name, args.dry_run).await?, "move all files out of"),
    };
    if args.dry_run {
        return print_planned(console, name, &format!("{action} cluster {name}"));
    }
    if args.wait {
        let has_ended = |status: &ReplicationStatus| status.is_drained(name) || !status.is_draining(name);
        status = replication::wait_until(context, client, status, has_ended).await?;
        if !status.is_draining(name) {
            let failure =
                Failure::of(ErrorCode::NodeNotDrained, format!("cluster {name} is not being drained any more"));
            return Err(failure.hint("`dbfs audit` shows who cancelled the drain or retired the cluster"));
        }
    }
    let (state, advice) = match (status.is_drained(name), status.is_draining(name)) {
        (true, _) => ("drained", ": it can be retired"),
        (false, true) => ("draining", ": `dbfs replication status` shows the progress"),
        (false, false) => ("active", ""),
    };
    console.answer(&json!({ "cluster": name, "state": state }), || format!("cluster {name} is {state}{advice}"))
}

pub(super) async fn retire(context: &Context, RetireArgs { name, dry_run }: RetireArgs) -> Result<(), Failure> {
    let (console, client) = (&context.console, &context.connection(None).await?.client);
    let will_ask = console.can_ask() && !context.options.yes;
    let effect = if dry_run || will_ask { predict_retirement(client, &name).await? } else { LOSS.to_owned() };
    if dry_run {
        return print_planned(console, &name, &format!("retire cluster {name} permanently. {effect}"));
    }
    context.confirm(format!("Retire cluster {} permanently? {effect}", console.name(&name))).await?;
    client.retire_cluster(&name).await?;
    console.answer(&json!({ "retired": name }), || format!("cluster {} is retired", console.name_out(&name)))
}

/// Describes what retiring the cluster would do. Fails if the supernodes would certainly refuse.
async fn predict_retirement(client: &Client, name: &str) -> Result<String, Failure> {
    preflight::require_admin(client).await?;
    let report = client.report().await?;
    let Some(cluster) = report.installation.clusters.iter().find(|cluster| cluster.name == name) else {
        return Err(Failure::of(ErrorCode::ClusterNotFound, format!("there is no cluster {name:?}, or it is retired")));
    };
    if report.replication.as_ref().is_some_and(|status| status.is_drained(name)) {
        return Ok("It is drained, so no file is affected.".to_owned());
    }
    if cluster.accepts_files || cluster.report_age.is_some_and(|age| age < RUNNING_REPORT_AGE_MAX) {
        return Err(Failure::of(ErrorCode::ClusterAlive, format!("cluster {name} still reports and is not drained")));
    }
    let routes = report.replication.iter().flat_map(|status| &status.routes);
    Ok(match routes.filter(|route| route.source == name).map(|route| route.files).sum() {
        0 => LOSS.to_owned(),
        files => format!("{LOSS} Replication has yet to copy {} from it.", human::count(files, "file")),
    })
}
