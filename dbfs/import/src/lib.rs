//! `dbfs import`: copies a bucket of another S3 store, with its history.
//!
//! **Owns**: the comparison of both sides, the order and the verification of the copies, and the translation of the
//! bucket's settings.
//!
//! **Never knows**: an earlier run. It merges the version listings of both sides, so the first run, a resumed run and a
//! later run are the same code.
//!
//! Read `command.rs` first, then `plan.rs`, `copy.rs` and `cross_check.rs`.

mod command;

mod mapping;
mod preflight;
mod session;
mod settings;

mod cross_check;
mod jobs;
mod ledger;
mod listings;
mod plan;
mod schedule;
mod sequence;
mod stored;

mod attributes;
mod content;
mod copy;
mod limits;
mod multipart;
mod removal;
mod verify;

mod budget;
mod error;
mod report;

#[cfg(test)]
mod fuzz;

use cli::context::Context;
use cli::output::failure::Failure;
pub use command::Args;
use futures::future::BoxFuture;

/// Runs `dbfs import`.
pub fn run(context: &Context, args: Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(command::run(context, args))
}
