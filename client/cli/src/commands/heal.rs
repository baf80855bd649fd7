//! `dbfs heal`: shows and controls the repair of under-replicated chunks.

use serde_json::json;

use crate::commands::each_cluster::{self, Action, BackgroundTask};
use crate::commands::losses::{self, WriteOffArgs};
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use client::health;
use client::names::{ClusterState, RepairStep, Report};

/// Shows and controls the repair of missing copies.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Shows the planned repairs in order, even while repair is paused (admin)
    Plan,
    /// Shows the number of under-replicated chunks and the estimated repair time
    Status {
        /// List the files that are lost or only on offline disks, also in the history, trash and snapshots (admin)
        #[arg(long)]
        files: bool,
    },
    /// Resumes repair (admin)
    Start {
        /// Only this cluster (default: all)
        cluster: Option<String>,
        /// Repair even though many nodes failed at once; use this if they are lost, not just unreachable. Files that
        /// are only on offline disks then count as lost
        #[arg(long)]
        force: bool,
        /// Resume freeing the space of deleted files even though nodes store chunks that the cluster never planned;
        /// those chunks are kept
        #[arg(long)]
        accept_unplanned: bool,
    },
    /// Pauses repair (admin). No new copies start, and no surplus copies are removed
    Pause {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
    /// Pauses repair and cancels the copies in progress (admin)
    Stop {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
    /// Permanently deletes files whose content is lost, even under object lock (admin)
    WriteOff(WriteOffArgs),
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let console = &context.console;
    let (only, action, force, accept_unplanned) = match verb {
        Verb::WriteOff(args) => return losses::write_off(context, args).await,
        Verb::Status { files: true } => {
            return losses::print_unreadable(console, &context.connection(None).await?.client).await;
        }
        Verb::Plan => return report(context).await?.clusters.iter().try_for_each(|it| plan(console, it)),
        Verb::Status { files: false } => return print_status(console, &report(context).await?),
        Verb::Start { cluster, force, accept_unplanned } => (cluster, Action::Start, force, accept_unplanned),
        Verb::Pause { cluster } => (cluster, Action::Pause, false, false),
        Verb::Stop { cluster } => (cluster, Action::Stop, false, false),
    };
    let client = context.connection(None).await?.client;
    let (clusters, work) =
        (client.monitoring().status().await?.clusters, BackgroundTask::Repair { force, accept_unplanned });
    each_cluster::apply_action(context, &client, clusters, only, work, action).await
}

/// Returns the report, and says which of its counts are incomplete.
async fn report(context: &Context) -> Result<Report, Failure> {
    let console = &context.console;
    let report = context.connection(None).await?.client.monitoring().report().await?;
    for cluster in report.clusters.iter().filter(|cluster| !cluster.unreadable_unknown_because.is_empty()) {
        let name = console.name(&cluster.name);
        let reason = &cluster.unreadable_unknown_because;
        console.note(&format!("the number of unreadable files in cluster {name} is not known yet: {reason}"));
    }
    if report.losses.as_ref().is_some_and(|losses| losses.versions > 0) {
        console.note("some content is lost: `dbfs heal status --files` names the files");
    }
    Ok(report)
}

fn print_status(console: &Console, report: &Report) -> Result<(), Failure> {
    report.clusters.iter().try_for_each(|cluster| {
        let erasure = report.erasure_of(&cluster.name);
        let found = json!({
            "cluster": cluster.name,
            "under_replicated_chunks": cluster.under_replicated_chunks,
            "misplaced_chunks": cluster.misplaced_chunks,
            "unreadable_unknown_because": cluster.unreadable_unknown_because,
            "repair": cluster.repair,
            "erasure_held_because": erasure.held_because,
        });
        console.item(&found, || {
            let hold = erasure.describe_hold().map(|hold| format!("\n  {}", human::plain(&hold)));
            line(&console.name_out(&cluster.name), cluster) + &hold.unwrap_or_default()
        })
    })
}

fn plan(console: &Console, cluster: &ClusterState) -> Result<(), Failure> {
    let repair = &cluster.repair;
    let found = json!({ "cluster": cluster.name, "held_because": repair.held_because, "steps": repair.plan });
    console.item(&found, || {
        let first = line(&console.name_out(&cluster.name), cluster);
        std::iter::once(first).chain(repair.plan.iter().map(step_line)).collect::<Vec<_>>().join("\n")
    })
}

fn step_line(step: &RepairStep) -> String {
    let action = match step {
        RepairStep { blocked: true, copies: 0, .. } => "wait until a copy can be read".to_owned(),
        RepairStep { blocked: true, .. } => "wait for another node".to_owned(),
        _ if step.copies >= step.wanted => format!("move {} off draining or failing disks", step.size),
        _ => format!("copy {}", step.size),
    };
    format!("  {} with {} of {} copies: {action}", human::count(step.chunks, "chunk"), step.copies, step.wanted)
}

fn line(name: &str, cluster: &ClusterState) -> String {
    let repair = &cluster.repair;
    let state = match cluster.under_replicated_chunks {
        0 => "every chunk has its copies".to_owned(),
        missing => format!(
            "{} without enough copies, {} with only one copy, {} with no readable copy{}",
            human::count(missing, "chunk"),
            health::single_copy_chunks(repair),
            repair.unreadable_chunks,
            health::describe_repair_progress(repair)
        ),
    };
    let nodes = if repair.needs_nodes { "; some need more nodes than there are" } else { "" };
    let held = match repair.held_because.as_str() {
        "" => String::new(),
        reason => format!("; repair waits: {reason}"),
    };
    format!("cluster {name}  {state}{nodes}{held}")
}
