//! `dbfs node reset`: lets a stopped node rejoin with its chunks after its `data_dir` was lost.

use std::path::PathBuf;

use chunkserver::RestoredNode;
use cli::context::Context;
use cli::output::failure::Failure;
use role::config;
use serde_json::json;

use crate::stopped::node_failure;

/// Lets a stopped node that lost its data_dir rejoin with the chunks on its disks.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Run this on the node's machine, as the user that runs the node. It reads the node's id from the disks in \
store.directories. At its next start the node rejoins the cluster with that id, fetches the metadata from the other \
nodes, and reconciles its disks with that metadata. The other nodes must be running.

Example:
  dbfs node reset --keep-chunks --config /etc/dbfs/config.yaml")]
pub struct Args {
    /// The configuration file of the node
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Keep the chunks. To discard them, start the node with empty directories instead
    #[arg(long, required = true)]
    keep_chunks: bool,
    /// Override a configuration key (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    // Only the node's own user may read its files (P9).
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    let mut config = config::load(&args.config, &context.environment, &args.set)?;
    config.set_default_host();
    let (own, source) = (config.chunkserver, config.encryption);
    role::check_startup(own.validate(), &own.identity_dir, &own.data_dir)?;
    for directory in &own.store.directories {
        role::check_owner(&directory.path)?;
    }
    let seams = role::seams(context, source.load(context).await?);
    let restored = chunkserver::restore(&own, &seams, args.dry_run).await;
    let restored = restored.map_err(|error| node_failure(&error))?;
    report(context, &restored, &own.cluster, args.dry_run)
}

fn report(context: &Context, restored: &RestoredNode, cluster: &str, dry_run: bool) -> Result<(), Failure> {
    let (console, member) = (&context.console, &restored.member);
    let number = format!("{cluster}/{}", restored.owner.node);
    let name =
        member.name.as_deref().map_or_else(|| number.clone(), |name| format!("{} ({number})", console.name(name)));
    for path in &restored.empty {
        console.warn(&format!("{path} is empty: if a disk belongs there, mount it before the node starts"));
    }
    if let Some(replaced) = member.replaced {
        console.warn(&format!(
            "the directory belonged to node {replaced}, which will not return: retire it with `dbfs node decommission --force {cluster}/{replaced}`"
        ));
    }
    if member.name.is_none() {
        console.warn(&format!(
            "the cluster no longer lists node {number}; if its next start reports that it was retired, empty its disks"
        ));
    }
    console.message(&format!("The next start joins the cluster again as {name}, and keeps the chunks on its disks."));
    let json = json!({ "node": member.name, "number": number, "dry_run": dry_run });
    console.answer(&json, || match dry_run {
        true => format!("node {name} can be restored"),
        false => format!("node {name} is restored: start it"),
    })
}
