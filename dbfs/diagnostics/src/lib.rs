//! The commands that examine, measure and demonstrate an installation.
//!
//! **Owns**: the checks of `dbfs doctor`, the bundle for bug reports, the Prometheus configuration and the metrics
//! reference, and the workloads of `dbfs bench` and `dbfs demo`.
//!
//! **Never knows**: how to repair a problem that it finds. It only names the remedy.
//!
//! Read [`doctor`] first.

pub mod doctor;

pub mod debug;
pub mod monitoring;

pub mod bench;
pub mod demo;

use cli::context::Context;
use cli::output::failure::Failure;
use futures::future::BoxFuture;

/// Runs `dbfs doctor`.
pub fn run_doctor(context: &Context, args: doctor::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(doctor::run(context, args))
}

/// Runs `dbfs debug`.
pub fn run_debug(context: &Context, args: debug::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(debug::run(context, args))
}

/// Runs `dbfs bench`.
pub fn run_bench(context: &Context, args: bench::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(bench::run(context, args))
}

/// Runs `dbfs demo`.
pub fn run_demo(context: &Context, args: demo::Args) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(demo::run(context, args))
}
