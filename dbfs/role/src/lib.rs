//! Runs one supernode, chunkserver or gateway as a process.
//!
//! **Owns**: the configuration file, the master keys and limits that a server starts with, the checks before its start,
//! and the exit codes and hints for its errors.
//!
//! **Never knows**: who wrote the configuration, or which other servers run on the machine.
//!
//! Read `run.rs` first, then [`config`].

mod run;

pub mod config;
pub mod hardware;
pub mod key_source;

pub mod lifeline;
pub mod pre_release;
mod rejoin;
mod traces;

pub mod backup_failure;

#[cfg(test)]
mod fuzz;

use cli::context::Context;
use cli::output::failure::Failure;
use futures::future::BoxFuture;
pub use run::{Args, RELOAD_FILE, ServerArgs, check_owner, check_startup, role_failure, seams};

/// Runs `dbfs supernode`.
pub fn run_supernode(context: &Context, args: Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(run::supernode(context, args))
}

/// Runs `dbfs chunkserver`.
pub fn run_chunkserver(context: &Context, args: Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(run::chunkserver(context, args))
}

/// Runs `dbfs gateway`.
pub fn run_gateway(context: &Context, args: ServerArgs) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(run::gateway(context, args))
}
