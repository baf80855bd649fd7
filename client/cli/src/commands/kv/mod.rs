//! `dbfs kv`: manages key-value stores (`stores`), and reads and writes their keys (`keys`).

mod dropped;
mod encoding;
mod keys;
mod recover;
pub(crate) mod show;
mod stores;

use crate::commands::preflight::parse_name;
use crate::context::Context;
use crate::output::failure::Failure;

/// Creates key-value stores, and reads and writes their keys.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  dbfs kv create sessions
  dbfs kv put sessions user:1 alice --ttl 1h
  dbfs kv get sessions user:1
  dbfs key create --kv sessions    # credentials for a Redis client

Grants and access keys for the path /STORE apply to a store. Put -- before a key or value that begins with a hyphen.")]
pub enum Verb {
    /// Creates a store (admin), and waits until it is ready
    Create(stores::CreateArgs),
    /// Lists the stores that you can access
    #[command(visible_alias = "ls")]
    List {
        /// List the dropped stores that you can restore, latest first
        #[arg(long)]
        dropped: bool,
    },
    /// Shows the shards of a store, and the addresses for Redis clients
    Info {
        /// The name of the store
        #[arg(value_parser = parse_name)]
        store: String,
    },
    /// Changes the quota of a store (admin)
    Set(stores::SetArgs),
    /// Deletes a store with its keys and grants, after an undo window (owner or admin)
    Drop(dropped::DropArgs),
    /// Undoes the drop of a store (owner or admin)
    Restore(dropped::RestoreArgs),
    /// Deletes a dropped store permanently (owner or admin)
    Purge(dropped::PurgeArgs),
    /// Rebuilds the lost shards of a store from their surviving replicas (admin)
    Rebuild(recover::RebuildArgs),
    /// Replaces the lost shards of a store with empty ones (admin). `dbfs backup restore --kv` also refills them
    Reset(recover::ResetArgs),
    /// Registers a store that its cluster still has after the supernodes were restored (admin)
    Adopt(recover::AdoptArgs),
    /// Sets the value of a key
    Put(keys::PutArgs),
    /// Prints the value of a key
    Get(keys::GetArgs),
    /// Deletes a key
    Delete(keys::DeleteArgs),
    /// Prints keys with their values, in byte order
    Scan(keys::ScanArgs),
    /// Adds to a value that is an integer, and prints the sum
    Increment(keys::IncrementArgs),
    /// Sets or removes the expiry of a key
    Expire(keys::ExpireArgs),
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Create(args) => stores::create(context, args).await,
        Verb::List { dropped: true } => {
            show::list_dropped(&context.console, &context.connection(None).await?.client.stores().list_dropped().await?)
        }
        Verb::List { dropped: false } => {
            show::list(&context.console, &context.connection(None).await?.client.stores().list().await?)
        }
        Verb::Info { store } => {
            show::info(&context.console, &context.connection(None).await?.client.stores().info(&store).await?)
        }
        Verb::Set(args) => stores::set(context, args).await,
        Verb::Drop(args) => dropped::drop(context, args).await,
        Verb::Restore(args) => dropped::restore(context, args).await,
        Verb::Purge(args) => dropped::purge(context, args).await,
        Verb::Rebuild(args) => recover::rebuild(context, args).await,
        Verb::Reset(args) => recover::reset(context, args).await,
        Verb::Adopt(args) => recover::adopt(context, args).await,
        Verb::Put(args) => keys::put(context, args).await,
        Verb::Get(args) => keys::get(context, args).await,
        Verb::Delete(args) => keys::delete(context, args).await,
        Verb::Scan(args) => keys::scan(context, args).await,
        Verb::Increment(args) => keys::increment(context, args).await,
        Verb::Expire(args) => keys::expire(context, args).await,
    }
}
