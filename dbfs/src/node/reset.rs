//! `dbfs node reset`: lets a stopped node come back with its chunks although its `data_dir` is lost.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use chunkserver::RestoredNode;
use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use consensus::Error as GroupError;
use proto::error::ErrorCode;
use serde_json::json;

use crate::{config, role};

/// Lets a stopped node that has lost its data_dir come back with the chunks on its disks.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Run it on the machine of the node, as the user of its process. It reads from the disks in store.directories which node
they belong to. The next start joins the cluster again as that node, fetches the metadata from the others, and compares
the disks with it. The other nodes of the cluster have to run.

  dbfs node reset --keep-chunks --config /etc/dbfs/config.yaml")]
pub(crate) struct Args {
    /// The configuration file of the node
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Keep the chunks. To begin without them, start the node with empty directories instead
    #[arg(long, required = true)]
    keep_chunks: bool,
    /// Set a key of the configuration (repeatable)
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
    config.name_host();
    let own = config.chunkserver;
    role::check(own.validate(), &own.identity_dir, &own.data_dir)?;
    for directory in &own.store.directories {
        check_owner(&directory.path)?;
    }
    let restored = chunkserver::restore(&own, &role::seams(context), args.dry_run).await;
    let restored = restored.map_err(|error| explain(&error))?;
    report(context, &restored, &own.cluster, args.dry_run)
}

/// Fails if another user owns the disk: the node could not read what this command writes.
fn check_owner(disk: &Path) -> Result<(), Failure> {
    let (own, owner) = (rustix::process::geteuid().as_raw(), disk.metadata().map(|found| found.uid()));
    if owner.is_ok_and(|owner| owner != own) {
        let message = format!("another user owns {}, and could not read what this command writes", disk.display());
        return Err(Failure::new(Exit::Denied, ErrorCode::LocalFile, message).hint("run it as the user of the node"));
    }
    Ok(())
}

fn explain(error: &chunkserver::Error) -> Failure {
    match error {
        chunkserver::Error::Config(invalid) => Failure::of(ErrorCode::Config, invalid.to_string()),
        chunkserver::Error::Group(GroupError::Retry { reason }) => Failure::of(ErrorCode::NoLeader, reason.clone()),
        chunkserver::Error::Group(GroupError::Settings { reason }) => Failure::of(ErrorCode::Config, reason.clone()),
        error => role::explain("node", error.kind(), error),
    }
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
            "the directory was that of node {replaced}, which does not come back: \
             retire it with `dbfs node decommission --force {cluster}/{replaced}`"
        ));
    }
    if member.name.is_none() {
        console.warn(&format!(
            "the cluster does not list node {number} any more; if it was retired, its start says so, and its disks have to be \
             emptied"
        ));
    }
    console.message(&format!("The next start joins the cluster again as {name}, and keeps the chunks on its disks."));
    let json = json!({ "node": member.name, "number": number, "dry_run": dry_run });
    console.answer(&json, || match dry_run {
        true => format!("node {name} can be restored"),
        false => format!("node {name} is restored: start it"),
    })
}
