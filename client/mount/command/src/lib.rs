//! `dbfs mount`, `dbfs unmount` and `dbfs call-log`: the process around the crate `mount`.
//!
//! **Owns**: the mount point, the state directory, the process's metrics, and its start in the background or by
//! mount(8).
//!
//! **Never knows**: how a system call is answered.
//!
//! Read `serve.rs` first, which is the life of a mount process. [`unmount`] ends one from outside, and they meet in the
//! record of [`state`]. [`fstab`] turns a call from mount(8) into a `dbfs mount` command line.

pub mod args;
pub mod call_log;
mod serve;
pub mod unmount;

pub mod checks;
pub mod detach;
pub mod fstab;
pub mod metrics;
mod outcome;
pub mod state;
pub mod supervised;
pub mod system;
pub mod table;

#[cfg(test)]
mod fuzz;

use cli::context::Context;
use cli::output::failure::Failure;
use common::shutdown::Shutdown;
use futures::future::BoxFuture;

/// Runs `dbfs mount`. `hurry` is triggered by the second signal.
pub fn run_mount<'a>(
    context: &'a Context,
    args: args::Args,
    hurry: &'a Shutdown,
) -> BoxFuture<'a, Result<(), Failure>> {
    Box::pin(serve::run(context, args, hurry))
}

/// Runs `dbfs unmount`.
pub fn run_unmount(context: &Context, args: unmount::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(unmount::run(context, args))
}

/// Runs `dbfs call-log`.
pub fn run_call_log(context: &Context, args: call_log::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(call_log::run(context, args))
}
