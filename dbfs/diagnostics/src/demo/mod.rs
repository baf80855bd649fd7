//! `dbfs demo`: starts an installation in a temporary directory, and kills processes while it stores and reads files.
//!
//! Owns the scenario and its checks; the work is done by the public commands and the client library. Invariant: no
//! process and no file is left over, even after a failure or Ctrl-C, unless the user asks to keep the directory.
//!
//! Read `scenario.rs` first, then `environment.rs` for the installation that it runs on.

mod environment;
mod key_value;
mod mounted;
mod sample_files;
mod scenario;
mod web;

use cli::context::Context;
use cli::output::console::Colour;
use cli::output::failure::Failure;
use cli::output::human;
use install::local::layout::Size;

use environment::DemoEnvironment;

const SIZE: Size = Size { supernodes: 3, clusters: 2, nodes: 3 };
const UNOPTIMIZED: &str = "This build is not optimized, so its times say nothing about the speed of DBFS. \
    For a fast build, run `cargo install --locked --path dbfs` or `cargo run --release -- demo`.";

/// Stores files and keys, kills a node, a leader and a whole cluster, and verifies every byte.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Starts ten processes on loopback in a temporary directory, and removes them afterwards. Takes less than a minute. \
The exit code is 0 only if every check passes.")]
pub struct Args {
    /// Keep the directory with all logs
    #[arg(long)]
    keep: bool,
    /// Size of each of the two large files; the second is at least 80 MiB
    #[arg(long, value_name = "SIZE", default_value = "300MiB")]
    size: common::units::ByteCount,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let began = context.seams.clock.now();
    let mut environment = DemoEnvironment::build(context, SIZE, args.keep)?;
    let result = tokio::select! {
        result = Box::pin(scenario::run(&mut environment, args.size)) => result,
        () = context.shutdown.triggered() => Err(Failure::interrupted()),
    };
    environment.clean_up().await?;
    result?;
    let elapsed = human::span(context.seams.clock.now().since(began));
    if context.console.is_json() {
        return context.console.object(&serde_json::json!({ "demo": "passed" }));
    }
    let text = format!("All checks passed in {elapsed}; nothing was left behind.");
    context.console.line("")?;
    context.console.line(&context.console.paint_out(Colour::Green, &text))?;
    if cfg!(unoptimized) {
        context.console.line(UNOPTIMIZED)?;
    }
    context.console.line("Run `dbfs up` to start a persistent installation.")
}
