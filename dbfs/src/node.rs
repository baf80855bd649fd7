//! `dbfs node`: combines the node commands of `cli` with the commands that run on a node's own machine.

use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::run_interruptible;
use install::node::{disk, join};
use recovery::{recover, reset};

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

impl Args {
    /// Continues a command as the user of this machine's server, if the command needs that.
    pub(crate) fn switch_user(&self, context: &Context) -> Result<(), Failure> {
        match &self.verb {
            Verb::Recover(args) => args.switch_to_server_user(context),
            Verb::Ordinary(_) | Verb::Join(_) | Verb::Disk(_) | Verb::Reset(_) => Ok(()),
        }
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let work = match args.verb {
        Verb::Ordinary(verb) => return cli::run(context, cli::Command::Node(verb)).await,
        Verb::Join(args) => install::run_node_join(context, args),
        Verb::Disk(args) => install::run_node_disk(context, args),
        Verb::Recover(args) => recovery::run_node_recover(context, args),
        Verb::Reset(args) => recovery::run_node_reset(context, args),
    };
    run_interruptible(context, Some(Duration::ZERO), work).await
}
