//! The tools that prepare for a disaster, and repair an installation after one.
//!
//! **Owns**: backups and their restore, the rebuild of a group or a node from what has survived, and the salvage of
//! files from the directories of stopped servers.
//!
//! **Never knows**: the repairs that a running installation makes by itself.
//!
//! Read `stopped.rs` first, then [`recover`], [`backup`] and [`salvage`].

mod stopped;

pub mod recover;
pub mod reset;

pub mod backup;
pub mod salvage;

use cli::context::Context;
use cli::output::failure::Failure;
use futures::future::BoxFuture;

/// Runs `dbfs node recover`.
pub fn run_node_recover(context: &Context, args: recover::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(recover::run(context, args))
}

/// Runs `dbfs node reset`.
pub fn run_node_reset(context: &Context, args: reset::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(reset::run(context, args))
}

/// Runs `dbfs backup`.
pub fn run_backup(context: &Context, args: backup::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(backup::run(context, args))
}

/// Runs `dbfs salvage`.
pub fn run_salvage(context: &Context, args: salvage::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(salvage::run(context, args))
}
