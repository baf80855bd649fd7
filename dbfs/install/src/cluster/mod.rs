//! `dbfs cluster`: combines the cluster commands of `cli` with the command that writes the files of a new cluster.

mod add;

use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::run_interruptible;

/// Adds, links, drains and retires clusters, and changes their sites, Raft voters and leaders.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    Add(add::Args),
    #[command(flatten)]
    Ordinary(cli::commands::cluster::Verb),
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match args.verb {
        Verb::Add(args) => run_interruptible(context, Some(Duration::ZERO), add::run(context, args)).await,
        Verb::Ordinary(verb) => cli::run(context, cli::Command::Cluster(verb)).await,
    }
}
