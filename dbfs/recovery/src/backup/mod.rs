//! `dbfs backup`: writes, lists, tests and restores backups, and concludes a restore or a recovery.

mod affected;
mod create;
mod fetch;
mod keys;
mod list;
mod recoverable;
mod report;
mod restore;
mod restore_store;
mod shard_file;
mod stores;
mod timers;
mod trial;

use std::path::PathBuf;

use cli::context::Context;
use cli::output::failure::Failure;

/// Backs up and restores metadata and key-value stores (admin).
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Writes a backup of all metadata, inline files and key-value stores, without chunks. It contains secrets
    Create(create::Args),
    /// Lists the backups that the supernodes have recorded, or lists and verifies those in DIR
    List {
        /// A local backup, or a directory of backups
        #[arg(value_name = "DIR")]
        directory: Option<PathBuf>,
    },
    /// Downloads the latest scheduled backup from the S3 bucket of a tier, and verifies it. Needs no running server
    Fetch(fetch::Args),
    #[command(alias = "verify")]
    Test(trial::Args),
    Restore(restore::Args),
    /// Lists the files whose content is lost after a restore or `dbfs node recover`, and those that can be recovered
    Report,
    /// Accepts the result of a restore, `dbfs node recover` or a divergence: recovers the files that were written after
    /// the backup, and deletes the data that belongs to no file
    Confirm(report::ConfirmArgs),
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match args.verb {
        Verb::Create(args) => create::run(context, args).await,
        Verb::List { directory } => list::run(context, directory).await,
        Verb::Fetch(args) => fetch::run(context, args).await,
        Verb::Test(args) => trial::run(context, args).await,
        Verb::Restore(args) => restore::run(context, args).await,
        Verb::Report => report::show(context).await,
        Verb::Confirm(args) => report::confirm(context, args).await,
    }
}
