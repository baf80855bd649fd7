//! `dbfs rebalance`: shows how evenly the disks are filled, and controls rebalancing.

use serde_json::json;

use crate::commands::each_cluster::{self, Action, BackgroundTask};
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use client::names::{DiskMoves, Evenness};

/// Shows and controls rebalancing, which moves copies from full disks to emptier ones.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Shows which copies move next, even while rebalancing is paused
    Plan,
    /// Shows how evenly the disks of each cluster are filled
    Status,
    /// Resumes rebalancing (admin)
    Start {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
    /// Pauses rebalancing (admin). Moves in progress finish, and no new ones start
    Pause {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
    /// Pauses rebalancing and cancels the moves in progress (admin)
    Stop {
        /// Only this cluster (default: all)
        cluster: Option<String>,
    },
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let console = &context.console;
    let clusters = connection.client.monitoring().status().await?.clusters;
    let (only, action) = match verb {
        Verb::Plan | Verb::Status => {
            let shows_moves = matches!(verb, Verb::Plan);
            return clusters.iter().try_for_each(|cluster| {
                let found = json!({ "cluster": cluster.name, "balance": cluster.balance });
                console.item(&found, || {
                    let moves = cluster.balance.moves.iter().filter(|_| shows_moves).map(move_line);
                    let first =
                        format!("cluster {}  {}", console.name_out(&cluster.name), describe_balance(&cluster.balance));
                    std::iter::once(first).chain(moves).collect::<Vec<_>>().join("\n")
                })
            });
        }
        Verb::Start { cluster } => (cluster, Action::Start),
        Verb::Pause { cluster } => (cluster, Action::Pause),
        Verb::Stop { cluster } => (cluster, Action::Stop),
    };
    each_cluster::apply_action(context, &connection.client, clusters, only, BackgroundTask::Rebalancing, action).await
}

fn describe_balance(balance: &Evenness) -> String {
    let (least, most) = (balance.emptiest_permille / 10, balance.fullest_permille / 10);
    let next = match (balance.moves.is_empty(), balance.paused) {
        (true, false) => "nothing to move".to_owned(),
        (true, true) => "paused".to_owned(),
        (false, false) => format!("moving, about {} left", balance.uneven),
        (false, true) => format!("paused, about {} to move", balance.uneven),
    };
    format!("disks are {least} % to {most} % full; {next}")
}

fn move_line(one: &DiskMoves) -> String {
    let (chunks, size) = (human::count(one.chunks, "chunk"), one.size);
    format!("  {chunks}, {size}  {} {} -> {} {}", one.from_node, one.from_disk, one.to_node, one.to_disk)
}
