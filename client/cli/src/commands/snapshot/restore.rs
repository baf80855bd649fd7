//! `dbfs snapshot restore`. The supernodes do the work; the command only starts it and waits.

use std::sync::Arc;

use client::Client;
use client::access::Rights;
use client::snapshots::{DiffRequest, Difference, DifferenceKind, SnapshotRestore, check_writable};
use common::path::RemotePath;
use parking_lot::Mutex;
use proto::error::ErrorCode;

use super::diff;
use super::target::Target;
use crate::commands::trash::check_target_free;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::progress::{ProgressDisplay, Reading};
use crate::transfer::batch::shell_quote;
use crate::transfer::remote::{Remote, profile_of};
use crate::transfer::{destination, rights};

const CONTINUES: &str = "the restore continues on the servers, also after Ctrl-C; the same command waits for it again";

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// What to restore. Files that were added there since are deleted
    #[arg(value_name = "/BUCKET@NAME[/PATH]")]
    from: String,
    /// Restore it to this new path in the same bucket, and leave the original path unchanged
    #[arg(long, value_name = "PATH")]
    to: Option<String>,
    /// Print what would be added, changed, moved and deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, args: &Args) -> Result<(), Failure> {
    let (console, source) = (&context.console, Target::parse(&args.from, None)?);
    let (from, _) = (&source.remote.path, source.name()?);
    let original: RemotePath = format!("/{}/{}", source.bucket, source.below).trim_end_matches('/').parse()?;
    let other = args.to.as_deref().map(str::parse::<Remote>).transpose()?;
    let to = match &other {
        Some(to) => destination::target(destination::classify(&to.as_typed(), false)?, &to.path, from)?,
        None => original.clone(),
    };
    check_writable(&to)?;
    let profile = profile_of(other.iter().chain([&source.remote]))?;
    let client = context.connection(profile).await?.client;
    if args.dry_run {
        return print_plan(console, &client, &source, &to, to == original).await;
    }
    let restore = wait(context, &client, client.snapshots().begin_restore(from, Some(&to)).await?).await?;
    console.answer(&restore, || format!("{}  {}", console.name_out(&restore.to), describe_counts(&restore)))?;
    console.flush()?;
    let undo = to.as_str().replacen(&source.bucket, &format!("{}@{}", source.bucket, restore.undo_snapshot), 1);
    let (verb, path) = match destination::find(&client, &undo.parse()?).await {
        Ok(None) => ("delete -r", to.as_str()),
        _ => ("snapshot restore", undo.as_str()),
    };
    let path = shell_quote(&profile.map_or_else(|| path.to_owned(), |profile| format!("{profile}:{path}")));
    console.note(&console.name(&format!("to undo it, run: dbfs {verb} {path}")));
    if restore.lost_files == 0 {
        return Ok(());
    }
    let message = format!("{} could not be restored: the content is lost", human::count(restore.lost_files, "file"));
    Err(Failure::of(ErrorCode::ContentLost, message).at(from.as_str()))
}

async fn wait(context: &Context, client: &Client, restore: SnapshotRestore) -> Result<SnapshotRestore, Failure> {
    if restore.finished {
        return Ok(restore);
    }
    context.console.note(CONTINUES);
    let reading = Arc::new(Mutex::new(Reading::default()));
    let shown = Arc::clone(&reading);
    let _display = ProgressDisplay::start(&context.console, &context.seams.clock, move || shown.lock().clone());
    let waiting =
        client.snapshots().wait_for_restore(restore, |restore| reading.lock().name = describe_progress(restore));
    let result = context.shutdown.guard(waiting).await.unwrap_or(Err(client::Error::Interrupted));
    result.map_err(|error| Failure::from(error).hint(CONTINUES))
}

fn describe_counts(restore: &SnapshotRestore) -> String {
    let restored = human::count(restore.restored_files, "file");
    format!("{restored} restored ({}), {} deleted", restore.restored, restore.deleted_files)
}

pub(super) fn describe_progress(restore: &SnapshotRestore) -> String {
    let waits = restore.waits_for.as_ref().map(|reason| format!("; waiting: {reason}")).unwrap_or_default();
    format!("restoring {}: {}{waits}", restore.from, describe_counts(restore))
}

async fn print_plan(
    console: &Console,
    client: &Client,
    source: &Target,
    to: &RemotePath,
    is_in_place: bool,
) -> Result<(), Failure> {
    let from = &source.remote.path;
    if to.bucket() != Some(&source.bucket) {
        let failure = Failure::of(ErrorCode::OtherBucket, format!("{from} and {to} are in different buckets"));
        return Err(failure.hint("copy it with `dbfs cp`"));
    }
    let entry = client.stat(from).await?;
    if rights::fetch(client, to).await?.is_some_and(|own| !own.contains(Rights::WRITE.union(Rights::DELETE))) {
        return Err(Failure::of(ErrorCode::Denied, format!("a restore needs the rights write and delete at {to}")));
    }
    if !is_in_place {
        check_target_free(client, to).await?;
        let added = Difference::added(to, &entry);
        return console.item(&added, || format!("added    {}", console.name_out(&added.path)));
    }
    let mut request = DiffRequest::new(&source.bucket, None, Some(source.name()?));
    request.path.clone_from(&source.below);
    // A restore changes nothing outside of its target, so it does only one half of a move across that boundary.
    let is_outside = |path: &str| !path.parse().is_ok_and(|path| to.contains(&path));
    let adjust = |it: &mut Difference| match it.from_path.take() {
        Some(from) if is_outside(&from) => it.kind = DifferenceKind::Added,
        Some(from) if is_outside(&it.path) => (it.kind, it.path) = (DifferenceKind::Deleted, from),
        from => it.from_path = from,
    };
    diff::print_all(console, client, &request, adjust).await
}
