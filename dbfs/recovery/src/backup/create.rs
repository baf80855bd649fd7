//! `dbfs backup create`: copies the databases of a running installation to a local directory.

use std::path::PathBuf;

use cli::context::Context;
use cli::output::failure::Failure;
use common::units::ByteCount;
use proto::backup::v1::{ListBackupsReply, ListBackupsRequest, RecordBackupRequest};
use proto::error::ErrorCode;
use raft_server::backup::stored::MissingStore;
use raft_server::backup::writer::Writer;
use role::backup_failure::{to_failure, write_failure};
use role::config::host;
use serde_json::json;

use super::keys;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Args {
    /// The local directory in which the backup gets its own subdirectory
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Encrypt the backup with the master key in this file. Default: the key of an installation of `dbfs up`
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Write an unencrypted backup even if the installation is encrypted
    #[arg(long, conflicts_with = "key_file")]
    unencrypted: bool,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let Args { directory, key_file, unencrypted, dry_run } = args;
    let (console, seams) = (&context.console, &context.seams);
    let client = &context.connection(None).await?.client;
    let ListBackupsReply { clusters, encrypted, .. } = client.backups().list(ListBackupsRequest {}).await?;
    let keys = if unencrypted { None } else { keys::load(context, key_file.as_deref()).await? };
    if encrypted && keys.is_none() && !unencrypted {
        return Err(Failure::of(ErrorCode::MasterKey, "the installation is encrypted, but the backup would not be")
            .hint("pass the master key with --key-file, or use --unencrypted"));
    }
    let groups = [vec![proto::SUPERNODES.to_owned()], clusters.clone()].concat();
    let stores = client.backups().stores_to_back_up().await?;
    if dry_run {
        let (path, stores) =
            (directory.display().to_string(), Vec::from_iter(stores.into_iter().map(|(name, _)| name)));
        let json = json!({ "path": path, "groups": groups, "stores": stores, "size": null, "dry_run": true });
        return console.answer(&json, || format!("would back up {} into {path}", contents(&groups, &stores)));
    }
    if let Some(keys) = &keys {
        console
            .message(&format!("Restoring this backup needs master key {}. Keep a copy of that key.", keys.current()));
    }
    let writer = Writer::open(&directory, keys, seams.clock.clone(), seams.random.clone()).await.map_err(to_failure)?;
    let backup = writer
        .write(clusters, stores, false, |request| client.backups().read_snapshot(request))
        .await
        .map_err(write_failure)?;
    let record = backup.record(&host());
    if let Err(error) = client.backups().record(RecordBackupRequest { backup: Some(record.clone()) }).await {
        console.warn(&format!("the backup is written, but the supernodes have not recorded it: {error}"));
    }
    let stores = Vec::from_iter(backup.manifest.stores.into_iter().map(|store| store.name));
    let json =
        json!({ "path": record.path, "groups": groups, "stores": stores, "size": record.bytes, "dry_run": false });
    console.answer(&json, || {
        format!("backed up {} to {} ({})", contents(&groups, &stores), record.path, ByteCount::new(record.bytes))
    })?;
    let mut missing = Vec::new();
    for MissingStore { name, reason } in backup.manifest.missing_stores {
        console.warn(&console.name(&format!("store {name} is not backed up: {reason}")));
        missing.push(name);
    }
    if missing.is_empty() {
        return Ok(());
    }
    let message = format!("the backup has all metadata, but lacks these key-value stores: {}", missing.join(", "));
    let hint = "keep the older backups, and repeat this one when `dbfs kv list` shows that the stores are available";
    Err(Failure::of(ErrorCode::Partial, message).hint(hint).sides(stores, missing))
}

fn contents(groups: &[String], stores: &[String]) -> String {
    let stores = stores.iter().map(|name| format!("store {name}"));
    Vec::from_iter(groups.iter().cloned().chain(stores)).join(", ")
}
