//! `dbfs snapshot`: creates, lists, locks, deletes, compares and restores the snapshots of buckets.

mod change;
mod diff;
pub(crate) mod list;
mod restore;
mod target;

use crate::context::Context;
use crate::output::failure::Failure;

/// Creates, lists, compares, restores and deletes snapshots of buckets.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  dbfs snapshot create photos monday
  dbfs cat /photos@monday/a.txt                         any command can read a snapshot
  dbfs snapshot diff photos monday                      what has changed since
  dbfs snapshot restore /photos@monday/2026             one directory, as it was
  dbfs bucket set photos --snapshots hourly=24,daily=30")]
pub enum Verb {
    /// Captures a whole bucket atomically, without moving data
    Create(change::CreateArgs),
    /// Lists snapshots, oldest first, with the space that only each of them holds
    #[command(visible_alias = "ls")]
    List {
        /// The bucket (default: all that you can list)
        bucket: Option<String>,
    },
    /// Forbids everyone to delete a snapshot until a date; a lock can only be extended (needs manage)
    Lock(change::LockArgs),
    /// Deletes a snapshot permanently (needs manage)
    #[command(visible_alias = "rm")]
    Delete(change::Selection),
    /// Lists what was added, changed, moved and deleted since a snapshot
    Diff(diff::Args),
    /// Makes a file, a directory or a bucket equal to a snapshot, after taking another snapshot
    Restore(restore::Args),
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Create(args) => change::create(context, &args).await,
        Verb::List { bucket } => list::run(context, bucket.as_deref()).await,
        Verb::Lock(args) => change::lock(context, &args).await,
        Verb::Delete(args) => change::delete(context, &args).await,
        Verb::Diff(args) => diff::run(context, &args).await,
        Verb::Restore(args) => restore::run(context, &args).await,
    }
}
