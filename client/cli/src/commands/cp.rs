//! `dbfs cp`: copies remote files and directories.
//!
//! Invariant: everything is checked before the first copy, and each copy is either complete or absent.

use std::pin::pin;

use common::ids::VersionId;
use common::path::RemotePath;
use futures::{StreamExt, TryFutureExt};
use proto::ITEMS_PER_REQUEST_MAX;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::public::PublicPaths;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::transfer::batch::BatchResult;
use crate::transfer::copy_plan::{CopyPlan, Item, OverwritePolicy};
use crate::transfer::destination::{self, Pair, Targets};
use crate::transfer::remote::{Remote, hint_at_local_paths, parse_remotes, profile_of, sources_and_destination};
use crate::transfer::resolve::{self, NestedSources};
use crate::transfer::spool::SpoolStorage;
use client::Client;
use client::copy::{Copied, CopyOptions};
use client::names::Entry;
use client::upload::Condition;

/// The number of concurrent requests for server-side copies within a bucket.
const REQUESTS_AT_ONCE: usize = 4;

/// Copies remote files or directories (-r).
#[derive(Clone, Debug, clap::Args)]
#[command(override_usage = "dbfs cp [OPTIONS] <SRC>... <DST>")]
#[command(after_help = "\
Examples:
  dbfs cp /admin/a /admin/b                 /admin/b is a copy of /admin/a
  dbfs cp -r /admin/photos /admin/old/      /admin/old/photos/...
  dbfs cp '/admin/*.log' /admin/logs/       copies all matches into /admin/logs
  dbfs cp --version 17 /admin/a /admin/old  copies an earlier version

If DST ends in /, it is a directory, and each source keeps its name in it. Otherwise DST is the name of the \
copy, even if a directory exists there. An existing file is replaced, unless it already has the same content and \
attributes, so repeating an interrupted command completes it.

Within a bucket, also from its snapshots, no data moves. Between buckets the data streams through this \
command. Every copy counts against quotas with its full size.")]
pub struct Args {
    /// SRC: remote files, directories or quoted patterns. DST, the last path: the remote destination
    #[arg(required = true, num_args = 2.., value_name = "PATH")]
    paths: Vec<String>,
    /// Copy directories with all their content
    #[arg(short, long)]
    recursive: bool,
    /// Copy this version of one file instead of the current one
    #[arg(long, value_name = "VERSION", conflicts_with = "recursive")]
    version: Option<u64>,
    /// Copy a file only if its target does not exist
    #[arg(long)]
    if_none_match: bool,
    /// Print what would be copied
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    let planning = context.shutdown.guard(Box::pin(plan(context, &args))).await;
    let planned = planning.unwrap_or_else(|| Err(Failure::interrupted()));
    let (client, plan) = planned.map_err(|failure| hint_at_local_paths(failure, &args.paths))?;
    plan.forecast.announce(console, args.dry_run);
    if args.dry_run {
        let mut items = plan.transfers().chain(plan.server_side_copies()).chain(plan.colliding());
        items.try_for_each(|item| print_planned(console, &item?))?;
        return plan.check_room(&client).await;
    }
    let mut options = CopyOptions::default();
    (options.version, options.shutdown) = (args.version.map(VersionId::new), context.shutdown.clone());
    options.condition = if args.if_none_match { Condition::Absent } else { Condition::Any };
    let transfer = |item, progress| {
        let mut options = options.clone();
        options.progress = progress;
        copy_one(&client, item, options)
    };
    let print = |item: &Item, copied| print_copied(console, item, copied);
    let mut parts = plan.run_transfers(context, &client, ("copying", "copied"), transfer, print).await?;
    let sharing = Box::pin(copy_server_side(console, &client, &plan, &options, &mut parts));
    match context.shutdown.guard(sharing).await {
        Some(result) => {
            result?;
            plan.store_directory_times(context, &client).await?;
            parts.finish(None).map(|()| plan.forecast.report(console))
        }
        None => Err(Failure::interrupted_while("copying", parts.count_done(), &plan.count().to_string())),
    }
}

async fn plan(context: &Context, args: &Args) -> Result<(Client, CopyPlan), Failure> {
    let (sources, to) = sources_and_destination(&args.paths)?;
    let (sources, to) = (parse_remotes(sources)?, Remote::parse_writable(to)?);
    if args.version.is_some() && sources.len() > 1 {
        return Err(Failure::usage("--version is for one file"));
    }
    let client = context.connection(profile_of(sources.iter().chain([&to]))?).await?.client;
    let place = SpoolStorage::from_context(context);
    let mut public = PublicPaths::look_up(&client, [&to.path]);
    let existing = if args.if_none_match { OverwritePolicy::Ignore } else { OverwritePolicy::Replace };
    if let (Some(version), [Remote { path, .. }]) = (args.version, sources.as_slice()) {
        let found = client.files().stat_version(path, VersionId::new(version)).await;
        let source = Entry { path: path.clone(), ..found.map_err(|error| Failure::from(error).at(path.as_str()))? };
        let target = destination::target(destination::classify(&to.as_typed(), false)?, &to.path, path)?;
        public.wait(context).await;
        public.note_targets(&context.console, std::iter::once(target.clone()));
        let plan = CopyPlan::new(&client, &place, [Ok((source, target))].into_iter(), &to.path, existing).await?;
        return Ok((client, plan));
    }
    let resolved = resolve::expand(context, &client, &place, &sources, NestedSources::LeaveOut).await?;
    let meaning = destination::classify(&to.as_typed(), resolve::may_be_several(&sources, &resolved))?;
    if let Some(directory) = resolved.directory.as_ref().filter(|_| !args.recursive) {
        let failure = Failure::usage(format!("{directory} is a directory"));
        return Err(failure.at(directory.as_str()).hint("use -r to copy it with all its content"));
    }
    resolve::check_not_nested(&sources, &resolved)?;
    let roots = || {
        resolved.entries().map(|entry| {
            let entry = entry?;
            let target = destination::target(meaning, &to.path, &entry.path)?;
            Ok::<_, Failure>((entry, target))
        })
    };
    let mut targets = Targets::new(&place);
    for root in roots() {
        let (entry, target) = root?;
        check_copy(&entry.path, &target)?;
        targets.add(&Pair { target: target.to_string(), source: entry.path.to_string(), is_file: entry.is_file() })?;
    }
    targets.check()?;
    let plan = CopyPlan::new(&client, &place, roots(), &to.path, existing).await?;
    public.wait(context).await;
    public.note_targets(&context.console, roots().flatten().map(|(_, target)| target));
    Ok((client, plan))
}

fn check_copy(from: &RemotePath, to: &RemotePath) -> Result<(), Failure> {
    if !from.contains(to) {
        return Ok(());
    }
    let place = if from == to { "onto" } else { "into" };
    Err(Failure::of(ErrorCode::IntoItself, format!("cannot copy {from} {place} itself")).at(from.as_str()))
}

/// Streams a file, or creates a directory.
async fn copy_one(client: &Client, item: Item, options: CopyOptions) -> Result<Option<Copied>, Failure> {
    if !item.source.is_file() {
        client.files().ensure_directory(&item.to, item.source.metadata).await?;
    } else if item.same.is_none() {
        return Ok(Some(client.files().copy(&item.source.path, &item.to, options).await.map_err(copy_failure)?));
    }
    Ok(None)
}

/// Runs server-side copies of the files whose source and target are in the same bucket. Then copies the colliding
/// files.
async fn copy_server_side(
    console: &Console,
    client: &Client,
    plan: &CopyPlan,
    options: &CopyOptions,
    parts: &mut BatchResult,
) -> Result<(), Failure> {
    let requests =
        futures::stream::iter(plan.server_side_copies()).chunks(ITEMS_PER_REQUEST_MAX).map(|items| async move {
            let items = items.into_iter().collect::<Result<Vec<Item>, Failure>>()?;
            let mut checked = Vec::new();
            for item in items {
                checked.push((plan.require_directory(&item).await, item));
            }
            let changed = checked.iter().filter(|(directory, item)| directory.is_ok() && item.same.is_none());
            let pairs: Vec<_> = changed.map(|(_, item)| (item.source.path.clone(), item.to.clone())).collect();
            let results = client.files().copy_within_bucket(&pairs, options).await?;
            Ok::<_, Failure>((checked, results))
        });
    let mut replies = pin!(requests.buffered(REQUESTS_AT_ONCE));
    while let Some(reply) = replies.next().await {
        let (items, mut results) = match reply {
            Ok((items, results)) => (items, results.into_iter()),
            Err(failure) if plan.count() == 1 => return Err(failure),
            Err(failure) => {
                parts.record_list_failure(failure, Some(plan.count()));
                break;
            }
        };
        for (directory, item) in items {
            let result = directory.and_then(|()| {
                let result = if item.same.is_none() { results.next() } else { None };
                result.transpose().map_err(copy_failure)
            });
            let print = |copied| print_copied(console, &item, copied);
            parts.add(item.source.path.as_str(), result, print)?;
        }
    }
    for item in plan.colliding() {
        let item = item?;
        let result = plan.require_directory(&item).and_then(|()| copy_one(client, item.clone(), options.clone())).await;
        parts.add(item.source.path.as_str(), result, |copied| print_copied(console, &item, copied))?;
    }
    Ok(())
}

/// Converts `error`, and replaces its default hint if that hint does not apply to a copy.
fn copy_failure(error: client::Error) -> Failure {
    let failure = Failure::from(error);
    match failure.code {
        ErrorCode::Exists => failure.hint("to replace existing files, copy without --if-none-match"),
        ErrorCode::OutcomeUnknown => failure.hint("run the same command again"),
        _ => failure,
    }
}

/// `copied` is `None` for a directory, and for a file whose target was already up to date.
fn print_copied(console: &Console, item: &Item, copied: Option<Copied>) -> Result<(), Failure> {
    let (version, size) = match (&copied, item.same) {
        _ if item.is_marker() => return Ok(()),
        (Some(copied), _) => (copied.version, copied.size),
        (None, Some(version)) => (version, item.source.size()),
        (None, None) => return Ok(()),
    };
    let (from, to, changed) =
        (item.source.path.as_str(), copied.as_ref().map_or(&item.to, |it| &it.path).as_str(), copied.is_some());
    let object = json!({ "from": from, "path": to, "version": version, "size": size.get(), "changed": changed });
    let unchanged = if changed { "" } else { "  (unchanged)" };
    console.item(&object, || format!("{} -> {}{unchanged}", console.name_out(from), console.name_out(to)))
}

fn print_planned(console: &Console, item: &Item) -> Result<(), Failure> {
    if !item.source.is_file() || item.same.is_some() || item.is_marker() {
        return Ok(());
    }
    let (from, to) = (item.source.path.as_str(), item.to.as_str());
    let planned = json!({ "path": from, "destination": to, "dry_run": true });
    console.item(&planned, || format!("would copy {} -> {}", console.name_out(from), console.name_out(to)))
}
