//! `dbfs node`: combines the node commands of `cli` with the commands that run on a node's own machine.

mod disk;
pub(crate) mod disk_list;
mod join;
pub(crate) mod new_server;
mod recover;
mod reset;

use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::run_interruptible;

/// Lists, adds, drains, retires and restores nodes and supernodes.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    #[command(flatten)]
    Ordinary(cli::commands::node::Verb),
    Join(join::Args),
    Disk(disk::Args),
    Reset(reset::Args),
    Recover(recover::Args),
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match args.verb {
        Verb::Ordinary(verb) => cli::run(context, cli::Command::Node(verb)).await,
        Verb::Join(args) => run_interruptible(context, Some(Duration::ZERO), join::run(context, args)).await,
        Verb::Disk(args) => run_interruptible(context, Some(Duration::ZERO), disk::run(context, args)).await,
        Verb::Recover(args) => run_interruptible(context, Some(Duration::ZERO), recover::run(context, args)).await,
        Verb::Reset(args) => run_interruptible(context, Some(Duration::ZERO), reset::run(context, args)).await,
    }
}
