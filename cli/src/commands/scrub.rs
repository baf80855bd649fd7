//! `dbfs scrub`: shows when the stored data was last verified, and controls scrubbing.

use std::time::Duration;

use common::units::ByteCount;
use serde_json::json;

use crate::commands::each_cluster::{self, Action, Work};
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use client::names::{ClusterState, NodeState};

/// Shows and controls scrubbing, the background verification of stored data.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Shows how much data `start` would read on each disk (admin)
    Plan,
    /// Shows how long ago the stored blocks were verified
    Status,
    /// Starts a full verification pass now, and resumes regular scrubbing (admin)
    Start {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
    /// Pauses scrubbing (admin). Reads still verify their data
    Pause {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
    /// Cancels the pass that `start` began (admin). Regular scrubbing verifies the rest
    Stop {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let console = &context.console;
    let clusters = connection.client.status().await?.clusters;
    let (only, action) = match args.verb {
        Verb::Plan => return clusters.iter().try_for_each(|cluster| plan(console, cluster)),
        Verb::Status => {
            return clusters.iter().try_for_each(|cluster| {
                let (paused, age) = (cluster.scrub_paused, age(cluster));
                let millis = age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
                let scrub = json!({ "paused": paused, "unverified_millis": millis });
                console.item(&json!({ "cluster": cluster.name, "scrub": scrub }), || {
                    let age = age.map_or_else(
                        || "nothing was verified yet".to_owned(),
                        |age| format!("every block was verified within the last {}", human::span(age)),
                    );
                    let paused = if paused { "; paused" } else { "" };
                    format!("cluster {}  {age}{paused}", console.name_out(&cluster.name))
                })
            });
        }
        Verb::Start { cluster } => (cluster, Action::Start),
        Verb::Pause { cluster } => (cluster, Action::Pause),
        Verb::Stop { cluster } => (cluster, Action::Stop),
    };
    each_cluster::order(context, &connection.client, clusters, only, Work::Verification, action).await
}

fn plan(console: &Console, cluster: &ClusterState) -> Result<(), Failure> {
    let (mut disks, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0_u64);
    for node in cluster.nodes.iter().filter(|node| node.state != NodeState::Dead) {
        for disk in node.disks.iter().filter(|disk| disk.id.is_some()) {
            let name = &node.member.name;
            bytes = bytes.saturating_add(disk.used.get());
            disks.push(json!({ "node": name, "path": disk.path, "bytes": disk.used.get() }));
            let verified = disk.unverified_for.map(|age| format!("verified within {}", human::span(age)));
            rows.push(vec![
                format!("  {name}"),
                disk.path.clone(),
                disk.used.to_string(),
                verified.unwrap_or_default(),
            ]);
        }
    }
    console.item(&json!({ "cluster": cluster.name, "disks": disks }), || {
        let (name, count) = (console.name_out(&cluster.name), human::count(rows.len() as u64, "disk"));
        let first = format!("cluster {name}  {} to verify on {count}, in parallel", ByteCount::new(bytes));
        let table = console.format_table(&["  NODE", "DISK", "USED", "VERIFIED"], &rows, &[]);
        std::iter::once(first).chain(table).collect::<Vec<_>>().join("\n")
    })
}

/// The longest time since any block was verified; `None` if a disk in use has not reported it.
fn age(cluster: &ClusterState) -> Option<Duration> {
    let disks = cluster.nodes.iter().flat_map(|node| &node.disks).filter(|disk| disk.id.is_some());
    let ages: Option<Vec<Duration>> = disks.map(|disk| disk.unverified_for).collect();
    ages?.into_iter().max()
}
