//! `dbfs encryption`: manages master key files, and shows which key each server uses.

pub(crate) mod key_file;

use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::encryption::{self, ServerKey};
use cli::output::failure::Failure;
use common::encryption::{KeyId, MasterKeys};
use serde_json::json;

/// Manages the keys for encryption at rest.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
A server encrypts its data if its configuration sets encryption.key_file or encryption.key_command. Keep a copy of the \
key file in a safe place: without it, the data and the backups cannot be read.

Example:
  dbfs encryption create-key /etc/dbfs/master.key")]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Writes a file with a new master key. An existing file is checked and left unchanged
    CreateKey(FileArgs),
    /// Adds a new current key to a key file, and keeps the earlier ones. Servers use it after a restart
    Rotate(FileArgs),
    /// Shows the master key that each server uses
    Status,
}

#[derive(Clone, Debug, clap::Args)]
struct FileArgs {
    /// The key file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match args.verb {
        Verb::CreateKey(FileArgs { file, dry_run }) if file.exists() => {
            let keys = MasterKeys::read_file(&file)?;
            let text = format!("{} already has master key {}", file.display(), keys.current());
            report(context, &file, Some(&keys), dry_run, text)
        }
        Verb::CreateKey(FileArgs { file, dry_run: true }) => {
            report(context, &file, None, true, format!("would write a master key to {}", file.display()))
        }
        Verb::CreateKey(FileArgs { file, dry_run: false }) => {
            let keys = key_file::create(&file)?;
            context.console.message("Keep a copy in a safe place: without the key, encrypted data cannot be read.");
            let text = format!("wrote master key {} to {}", keys.current(), file.display());
            report(context, &file, Some(&keys), false, text)
        }
        Verb::Rotate(FileArgs { file, dry_run }) => rotate(context, &file, dry_run),
        Verb::Status => show_status(context).await,
    }
}

fn rotate(context: &Context, file: &Path, dry_run: bool) -> Result<(), Failure> {
    let before = MasterKeys::read_file(file)?;
    if dry_run {
        return report(context, file, Some(&before), true, format!("would add a master key to {}", file.display()));
    }
    let keys = key_file::rotate(file)?;
    context.console.message("Update your copies of the file, then restart the servers one at a time.");
    context.console.message("Existing backups need an earlier key. Keep it until a backup has the new one.");
    report(context, file, Some(&keys), false, format!("added master key {} to {}", keys.current(), file.display()))
}

fn report(
    context: &Context,
    file: &Path,
    keys: Option<&MasterKeys>,
    dry_run: bool,
    text: String,
) -> Result<(), Failure> {
    let ids = Vec::from_iter(keys.iter().flat_map(|keys| keys.ids()).map(|id: KeyId| id.to_string()));
    context.console.answer(&json!({ "path": file.display().to_string(), "key_ids": ids, "dry_run": dry_run }), || text)
}

async fn show_status(context: &Context) -> Result<(), Failure> {
    let console = &context.console;
    let report = context.connection_without_quorum().await?.client.monitoring().report().await?;
    let servers = encryption::ask_servers(context, &report).await?;
    if let Some(key) = report.backup.and_then(|backup| backup.key_without_backup) {
        encryption::warn_of_key(context, &key);
    }
    if console.is_json() {
        return console.document(&json!({ "servers": servers }));
    }
    let row = |server: &ServerKey| vec![console.name_out(&server.name), console.name_out(&server.describe())];
    console.table_with_header(&["SERVER", "ENCRYPTION"], &Vec::from_iter(servers.iter().map(row)), &[])
}
