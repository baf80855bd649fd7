//! `dbfs delete`: moves files to the trash or the history, or deletes them permanently. With -r, it also deletes
//! directories.
//!
//! Invariant: the matches of a pattern are shown and confirmed before anything is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use common::ids::VersionId;
use common::path::RemotePath;
use futures::{StreamExt, TryStreamExt};
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::{sharing_warnings, snapshot, trash};
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use crate::transfer::batch::{BatchResult, RetryCommand, changes_at_once};
use crate::transfer::remote::{Remote, parse_writables, profile_of};
use crate::transfer::resolve::{self, NestedSources, ResolvedSources};
use crate::transfer::rights;
use crate::transfer::spool::SpoolStorage;
use crate::transfer::{destination, forecast};
use client::Client;
use client::access::Rights;
use client::names::{DeleteOptions, Entry, Removal};

/// The maximum number of matches listed in a prompt. The rest are only counted.
const LINES_MAX: usize = 20;

/// Deletes files or directories (-r).
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  dbfs delete /admin/report.pdf       to the trash, or to the history
  dbfs delete -r /admin/old           a directory with all its content
  dbfs delete '/admin/logs/**/*.tmp'  lists the matches, then asks
  dbfs delete --permanent /admin/x    also removes /admin/x from the trash

A path that exists is never treated as a pattern. In scripts, use --no-glob, so that a missing path is not \
treated as one either. `dbfs trash` lists and restores deleted files, unless the bucket's trash is off. In a \
bucket with versioning they stay in the history instead: see `dbfs versions`. The command warns if neither keeps them, \
and names the grants that stay at a deleted path.")]
pub struct Args {
    /// Remote files, directories or patterns in quotes
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<String>,
    /// Delete directories with all their content
    #[arg(short, long)]
    recursive: bool,
    /// Delete permanently, also from the trash. Earlier versions in the history stay, and snapshots keep the file
    #[arg(long)]
    permanent: bool,
    /// Delete only if this is the file's current version
    #[arg(long, value_name = "VERSION")]
    if_match: Option<u64>,
    /// Print what would be deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
}

struct Plan {
    resolved: ResolvedSources,
    /// Paths that exist only in the trash.
    trashed: Vec<Remote>,
    /// Paths that the caller has the right to delete, but not to stat.
    hidden: BTreeSet<RemotePath>,
}

impl Plan {
    /// The paths to delete, except those in the trash.
    fn paths(&self) -> impl Iterator<Item = Result<RemotePath, Failure>> + use<> {
        // In reverse order, a directory comes after its content.
        let hidden = self.hidden.clone().into_iter().rev();
        self.resolved.entries().map(|entry| Ok(entry?.path)).chain(hidden.map(Ok))
    }

    fn count(&self) -> u64 {
        self.resolved.count + self.hidden.len() as u64
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remotes = parse_writables(&args.paths)?;
    let profile = profile_of(&remotes)?;
    let client = context.connection(profile).await?.client;
    let plan = plan(context, &client, &SpoolStorage::from_context(context), &args, &remotes).await?;
    let console = &context.console;
    let is_permanent = args.permanent || warn_if_not_kept(console, &client, &plan).await?;
    // The audit log would record each lookup of a hidden path as denied.
    let visible = || plan.resolved.entries().map(|entry| entry.map(|entry| entry.path));
    sharing_warnings::print_for_deletions(console, &client, visible).await?;
    if args.dry_run {
        plan.paths().try_for_each(|path| console.print_planned(path?.as_str()))?;
        return plan.trashed.iter().try_for_each(|remote| console.print_planned(remote.path.as_str()));
    }
    confirm(context, &args, &plan, is_permanent).await?;
    let options = DeleteOptions {
        recursive: args.recursive,
        permanent: args.permanent,
        if_version: args.if_match.map(VersionId::new),
    };
    let mut parts = BatchResult::new(context, "deleted");
    let changes = futures::stream::iter(plan.paths()).map(async |path| {
        let path = path?;
        let result = client.delete(&path, options).await;
        Ok::<_, Failure>((path, result))
    });
    let mut ends = pin!(changes.buffered(changes_at_once(plan.count())));
    while let Some((path, result)) = ends.try_next().await? {
        let (is_hidden, path) = (plan.hidden.contains(&path), path.as_str());
        parts.add(path, result, |deleted| {
            let kept = trash::describe_holder(path, deleted.snapshot.as_deref());
            let files = human::count(deleted.files, "file");
            let totals = if is_hidden { String::new() } else { format!(" ({files}, {})", deleted.size) };
            let text = || format!("{}  deleted{totals}{kept}", console.name_out(path));
            console.item(&WithExtra { extra: json!({ "path": path }), object: &deleted }, text)
        })?;
    }
    for remote in &plan.trashed {
        let path = remote.path.as_str();
        let emptied = client.trash().empty(&remote.path).await;
        let holder = snapshot::list::find_holder(&client, &remote.path).await;
        parts.add(path, emptied, |items| trash::print_emptied(console, path, items, holder.as_deref()))?;
    }
    let mut words = vec!["dbfs", "delete"];
    words.extend(args.recursive.then_some("-r"));
    words.extend(args.permanent.then_some("--permanent"));
    parts.finish(Some(RetryCommand { words, profile, last: None }))
}

async fn plan(
    context: &Context,
    client: &Client,
    place: &SpoolStorage,
    args: &Args,
    remotes: &[Remote],
) -> Result<Plan, Failure> {
    let mut existing = Vec::new();
    let mut trashed = Vec::new();
    let hidden = find_hidden(context, client, remotes).await?;
    for remote in remotes {
        if hidden.contains(&remote.path) {
            continue;
        }
        let only_in_trash = args.permanent
            && args.if_match.is_none()
            && destination::find(client, &remote.path).await?.is_none()
            && trash::has_items(client, &remote.path).await?;
        if only_in_trash { &mut trashed } else { &mut existing }.push(remote.clone());
    }
    let bucket = existing.iter().find(|remote| {
        let path = remote.path.as_str();
        remote.path.components().count() < 2 && !common::glob::has_wildcard(path)
    });
    if let Some(bucket) = bucket {
        let path = bucket.path.as_str();
        return Err(Failure::of(ErrorCode::Bucket, format!("{path} is or contains a bucket")).at(path));
    }
    let resolved = resolve::expand(context, client, place, &existing, NestedSources::LeaveOut).await?;
    if let Some(directory) = &resolved.directory
        && !args.recursive
    {
        return Err(Failure::usage(format!("{directory} is a directory"))
            .at(directory.as_str())
            .hint("use -r to delete it with all its content"));
    }
    if args.if_match.is_some() && (resolved.count + resolved.left_out + hidden.len() as u64 != 1 || !trashed.is_empty())
    {
        return Err(Failure::usage("--if-match is for one file"));
    }
    Ok(Plan { resolved, trashed, hidden })
}

/// Returns the paths that the caller has the right to delete, but not to stat. Skips patterns and bucket roots.
async fn find_hidden(context: &Context, client: &Client, remotes: &[Remote]) -> Result<BTreeSet<RemotePath>, Failure> {
    let mut hidden = BTreeSet::new();
    // A directory that is fully visible to the caller. This function need not request the rights for paths below it.
    let mut visible = None::<RemotePath>;
    for Remote { path, .. } in remotes {
        let Some(parent) = path.parent().filter(|parent| !parent.is_root()) else { continue };
        if context.may_be_pattern(path) || visible.as_ref().is_some_and(|visible| visible.contains(path)) {
            continue;
        }
        if rights::fetch(client, &parent).await?.is_some_and(rights::allow_stat) {
            visible = Some(parent);
        } else if rights::has_right_without_stat(client, path, Rights::DELETE).await? {
            hidden.insert(path.clone());
        }
    }
    Ok(hidden)
}

/// Warns about each bucket that does not keep the deleted files. Returns whether that holds for all of them.
async fn warn_if_not_kept(console: &Console, client: &Client, plan: &Plan) -> Result<bool, Failure> {
    let mut first_in_bucket = BTreeMap::<String, (RemotePath, Removal)>::new();
    for entry in plan.resolved.entries() {
        let path = entry?.path;
        first_in_bucket
            .entry(path.bucket().unwrap_or_default().to_owned())
            .and_modify(|(_, removal)| removal.several = true)
            .or_insert((path, Removal::default()));
    }
    let mut is_permanent = plan.hidden.is_empty();
    for (path, removal) in first_in_bucket.into_values() {
        let fate = forecast::fetch(client, &path, removal).await?;
        forecast::warn_about_bucket(console, &path, "deleted", fate);
        is_permanent &= forecast::cause_of_loss(fate).is_some();
    }
    Ok(is_permanent)
}

/// Asks for confirmation if a directory is deleted, a pattern chose the files, or `--permanent` is given. Shows the
/// matches of patterns.
async fn confirm(context: &Context, args: &Args, plan: &Plan, is_permanent: bool) -> Result<(), Failure> {
    let resolved = &plan.resolved;
    let may_be_directory = resolved.directory.is_some() || (args.recursive && !plan.hidden.is_empty());
    if !(may_be_directory || args.permanent || resolved.by_pattern) {
        return Ok(());
    }
    let console = &context.console;
    let mut shown = Vec::new();
    if resolved.by_pattern {
        for entry in resolved.entries().take(LINES_MAX) {
            shown.push(line(console, &entry?));
        }
        if resolved.count > LINES_MAX as u64 {
            shown.push(format!("and {} more", resolved.count - LINES_MAX as u64));
        }
        if !console.is_json() {
            console.message("the pattern matches:");
            shown.iter().for_each(|line| console.message(&format!("  {line}")));
        }
    }
    let what = describe(console, plan)?;
    let how = if is_permanent { " permanently" } else { "" };
    let answer = context.confirm(format!("Delete {what}{how}?")).await;
    answer.map_err(|failure| if console.is_json() { failure.sides(Vec::new(), shown) } else { failure })
}

fn line(console: &Console, entry: &Entry) -> String {
    let slash = if entry.is_file() { "" } else { "/" };
    format!("{}{slash}", console.name(entry.path.as_str()))
}

fn describe(console: &Console, plan: &Plan) -> Result<String, Failure> {
    let mut what = match (plan.count(), plan.resolved.entries().next().transpose()?) {
        (1, Some(only)) if only.is_file() => console.name(only.path.as_str()),
        (1, Some(only)) => format!("{} with all its content", console.name(only.path.as_str())),
        (1, None) => plan.hidden.iter().map(|path| console.name(path.as_str())).collect(),
        (0, _) => String::new(),
        (several, _) => format!("{several} files and directories"),
    };
    for remote in &plan.trashed {
        let and = if what.is_empty() { "" } else { " and " };
        what = format!("{what}{and}the trash of {}", console.name(remote.path.as_str()));
    }
    Ok(what)
}
