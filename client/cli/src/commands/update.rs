//! `dbfs update`: replaces the content of an existing file atomically.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use common::ids::VersionId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::metadata::{LOST, MODIFIED_NANOS, PARTS, PATCH_DIGEST};
use proto::objects::Purpose;
use serde_json::json;

use crate::commands::upload::receipt_lines;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::json::WithExtra;
use crate::transfer::destination::DestinationKind;
use crate::transfer::forecast::{Forecast, Replaced};
use crate::transfer::parallel::{self, Job};
use crate::transfer::remote::Remote;
use crate::transfer::stdin::{Stdin, StdinOptions};
use crate::transfer::{attributes, change_time, destination, walk};
use client::names::{Entry, Removal};
use client::upload::{Condition, Source, UploadDetails, UploadOptions, UploadReceipt};
use client::{Client, Progress};

/// Replaces a file's content atomically: readers see the old version or the new one.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Only the chunks that differ are sent. Stdin is always sent in full.

If DST ends in /, the command updates the file with the source's name in that directory. The file keeps its metadata, \
S3 headers and tags. A stored modification time or MD5 is replaced.")]
pub struct Args {
    /// The local file, or - for stdin
    #[arg(value_name = "SRC")]
    source: PathBuf,
    /// The remote file
    #[arg(value_name = "DST")]
    destination: String,
    /// Update only if this is the file's current version
    #[arg(long, value_name = "VERSION")]
    if_match: Option<u64>,
    /// Print what would be updated
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    stdin: StdinOptions,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    let remote = Remote::parse_writable(&args.destination)?;
    let is_stdin = args.source.as_os_str() == "-";
    args.stdin.check(is_stdin)?;
    if is_stdin {
        console.check_stdin()?;
    }
    let to = target_of(&args.source, &remote)?;
    let size = if is_stdin { None } else { Some(local_size(&args.source, "update")?) };
    let connection = context.connection(remote.profile.as_deref()).await?;
    let if_match = args.if_match.map(VersionId::new);
    let current = check(&connection.client, &to, if_match).await?;
    // An update keeps the chunks that have not changed, so it may need less room than its size.
    let forecast = Forecast::of(&connection.client, &to, Removal::by_writing(1, size.unwrap_or(u64::MAX))).await?;
    let replaced = Replaced { entry: Some(current.clone()), forecast: forecast.into_estimate() };
    replaced.forecast.announce(console, args.dry_run);
    if args.dry_run {
        print_plan(console, &args.source, size, &current)?;
        let added_bytes = size.unwrap_or(0).saturating_sub(current.size().get());
        let checked = connection.client.quotas().check_room(&to, added_bytes, 0).await;
        return checked.map_err(|error| Failure::from(error).at(to.as_str()));
    }
    let stdin = if is_stdin { args.stdin.peek(context).await? } else { Stdin::Unread(args.stdin) };
    let condition = stdin.condition(if_match.map_or(Condition::Present, Condition::Version), &to, Some(&current))?;
    let metadata = updated_metadata(current.metadata.clone(), (!is_stdin).then_some(args.source.as_path()));
    if metadata.contains_key(MODIFIED_NANOS) {
        // A sync may trust the stored time.
        change_time::stat_and_settle(&context.seams.clock, &args.source).await;
    }
    let purpose = Box::new(Purpose::update_from(current.metadata));
    let job = Job { name: args.source.display().to_string(), size, work: () };
    let send = |(), progress: Progress| {
        let source = if is_stdin { stdin.source() } else { Source::file(&args.source) };
        let options = UploadOptions {
            progress,
            condition,
            metadata: metadata.clone(),
            purpose: Some(purpose.clone()),
            shutdown: context.shutdown.clone(),
            ..UploadOptions::default()
        };
        let (client, to) = (connection.client.clone(), to.clone());
        async move { Ok(client.upload_changes(source, &to, options).await?) }
    };
    let print = |details: UploadDetails| {
        print_receipt(console, &args.source, &details)?;
        Ok(details.receipt.path.to_string())
    };
    let parts = parallel::run(context, ("updating", "updated"), parallel::single_job(job), 1, send, print).await?;
    parts.finish(None)?;
    replaced.report(console, &connection.client).await;
    Ok(())
}

fn print_receipt(console: &Console, source: &Path, details: &UploadDetails) -> Result<(), Failure> {
    if console.is_json() {
        let source = source.display().to_string();
        return console.object(&WithExtra { extra: json!({ "source": source }), object: details });
    }
    receipt_lines(console, details, false).iter().try_for_each(|line| console.line(line))?;
    let UploadReceipt { chunks, chunks_sent, sent, .. } = &details.receipt;
    // Inline and empty files have no chunks.
    if *chunks > 0 {
        console.line(&format!("  sent    {chunks_sent} of {chunks} chunks, {sent}"))?;
    }
    Ok(())
}

fn print_plan(console: &Console, source: &Path, size: Option<u64>, current: &Entry) -> Result<(), Failure> {
    let (source, path) = (source.display().to_string(), current.path.as_str());
    let version = current.version();
    let planned = json!({ "source": source, "path": path, "size": size, "version": version, "dry_run": true });
    console.item(&planned, || {
        let version = version.unwrap_or_default();
        format!("{} -> {} (now version {version})", console.name_out(&source), console.name_out(path))
    })
}

/// Returns the metadata for the new content. The modification time is updated or removed, the other entries that
/// describe the old content are removed, and the rest is kept.
fn updated_metadata(mut metadata: BTreeMap<String, String>, source: Option<&Path>) -> BTreeMap<String, String> {
    metadata.retain(|key, _| {
        ![PARTS, LOST, PATCH_DIGEST].contains(&key.as_str()) && !proto::metadata::describes_content(key)
    });
    if metadata.remove(MODIFIED_NANOS).is_some()
        && let Some(source) = source
        && let Ok(found) = std::fs::metadata(source)
    {
        let now = attributes::to_stored_metadata(&found).remove(MODIFIED_NANOS);
        metadata.extend(now.map(|nanos| (MODIFIED_NANOS.to_owned(), nanos)));
    }
    metadata
}

/// The remote file for the single `source`.
pub(super) fn target_of(source: &Path, remote: &Remote) -> Result<RemotePath, Failure> {
    match destination::classify(&remote.as_typed(), false)? {
        DestinationKind::As => Ok(remote.path.clone()),
        DestinationKind::Into if source.as_os_str() == "-" => {
            Err(Failure::usage(format!("{remote} is a directory")).hint("name the file"))
        }
        DestinationKind::Into => Ok(remote.path.join(&walk::base_name(source)?)?),
    }
}

/// The size of the source, if it is a file with a known size.
pub(super) fn local_size(source: &Path, command: &str) -> Result<u64, Failure> {
    let found = std::fs::metadata(source).map_err(|error| Failure::local("cannot read", source, &error))?;
    let shown = source.display().to_string();
    if found.is_dir() {
        return Err(Failure::usage(format!("{shown} is a directory")).at(&shown));
    }
    if !found.is_file() {
        // A pipe or a device must be read once, in order, like stdin.
        return Err(Failure::usage(format!("{shown} is neither a file nor a directory"))
            .at(&shown)
            .hint(format!("read it from stdin: dbfs {command} - DST < FILE")));
    }
    Ok(found.len())
}

/// Fails if the servers would refuse the update. Runs before the transfer.
async fn check(client: &Client, to: &RemotePath, if_match: Option<VersionId>) -> Result<Entry, Failure> {
    let current = client.stat(to).await.map_err(|error| Failure::from(error).at(to.as_str()))?;
    match current.version() {
        None => Err(destination::is_a_directory(to.as_str())),
        Some(version) if if_match.is_some_and(|wanted| wanted != version) => {
            let message = format!("the current version of {to} is {version}");
            Err(Failure::of(ErrorCode::Version, message).at(to.as_str()))
        }
        Some(_) => Ok(current),
    }
}
