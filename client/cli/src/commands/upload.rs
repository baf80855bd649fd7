//! `dbfs upload`: uploads local files, directory trees or stdin.
//!
//! Invariant: after the command, each file is either complete or absent. If an earlier run of the same command was
//! interrupted, `send.rs` first looks up the outcome of that upload and resumes it, to avoid sending data twice.

use std::collections::BTreeMap;
use std::pin::pin;

use common::ids::VersionId;
use common::path::RemotePath;
use common::time::Clock;
use common::units::ByteCount;
use futures::TryStreamExt;
use proto::error::ErrorCode;
use proto::metadata::recorded_mtime_nanos;
use proto::quota_room::Amount;
use serde_json::json;

use crate::connection::Connection;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use crate::transfer::attributes::{self, SkippedCounts};
use crate::transfer::batch::BatchResult;
use crate::transfer::change_time;
use crate::transfer::destination;
use crate::transfer::directory_order::{DirectoryOrder, Turn};
use crate::transfer::directory_times::DirectoryTimes;
use crate::transfer::forecast::Replaced;
use crate::transfer::growth::Growth;
use crate::transfer::parallel::{self, Job, TransferOptions};
use crate::transfer::remote::{Remote, sources_and_destination};
use crate::transfer::resume::ResumeStates;
use crate::transfer::rights;
use crate::transfer::send::send_one;
use crate::transfer::stdin::{Stdin, StdinOptions};
use crate::transfer::symlink;
use crate::transfer::sync::fingerprints::Fingerprints;
use crate::transfer::upload_plan::{Item, UploadPlan, Work, check_sources};
use crate::transfer::walk::Links;
use client::access::Rights;
use client::names::Entry;
use client::replication::ClusterAck;
use client::upload::{Condition, UploadDetails, UploadOptions};
use client::{Client, Progress};

/// The number of targets that a dry run looks up in parallel.
const LOOKUPS_AT_ONCE: usize = 64;

/// Uploads files, directories (-r) or stdin (-).
#[derive(Clone, Debug, clap::Args)]
#[command(override_usage = "dbfs upload [OPTIONS] <SRC>... <DST>")]
#[command(after_help = "\
Examples:
  dbfs upload report.pdf /admin/reports/    /admin/reports/report.pdf
  dbfs upload -r photos /admin/             /admin/photos/...
  dbfs upload -r photos /admin/pictures     /admin/pictures/...
  tar c src | dbfs upload - /admin/src.tar  from stdin

If DST ends in /, it is a directory, and each source keeps its name in it. Otherwise DST is the name of the \
copy, even if a directory exists there, so repeating the command gives the same result. With several sources, \
DST must end in /.

-r preserves files, empty directories, their modification times and the executable bit. It does not preserve \
the times of non-empty directories, owners, other permissions, extended attributes or hard links. It skips and \
counts symbolic links and special files. --preserve also stores permission bits, ACLs, the times of all directories, and the symbolic links inside directories.

To resume an interrupted upload of a large file, run the same command again.")]
pub struct Args {
    /// SRC: local files or directories, or - for stdin. DST, the last path: /bucket/dir/name
    #[arg(required = true, num_args = 2.., value_name = "PATH")]
    paths: Vec<String>,
    #[command(flatten)]
    transfer: TransferOptions,
    /// With -r: follow symbolic links instead of skipping them
    #[arg(long)]
    follow: bool,
    /// Store permission bits and ACLs. With -r, also store symbolic links
    #[arg(long)]
    preserve: bool,
    /// Store this metadata with the file (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    meta: Vec<String>,
    /// Upload only if the destination does not exist
    #[arg(long, conflicts_with = "if_match")]
    if_none_match: bool,
    /// Upload only if this is the destination's current version
    #[arg(long, value_name = "VERSION")]
    if_match: Option<u64>,
    #[command(flatten)]
    stdin: StdinOptions,
}

enum ItemOutcome {
    File(String, Box<UploadDetails>),
    /// A directory with its modification time.
    Directory(RemotePath, Option<i64>),
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let (sources, to) = sources_and_destination(&args.paths)?;
    let to = Remote::parse_writable(to)?;
    let metadata = parse_metadata(&args.meta)?;
    let is_stdin = sources.iter().any(|source| source == "-");
    args.stdin.check(is_stdin)?;
    if is_stdin {
        if sources.len() > 1 {
            return Err(Failure::usage("stdin (-) can only be uploaded alone"));
        }
        if args.preserve {
            return Err(Failure::usage("--preserve is for files, not for stdin"));
        }
        context.console.check_stdin()?;
    }
    let connection = context.connection(to.profile.as_deref()).await?;
    let filter = args.transfer.filter.load(context)?;
    // Assume that users may stat paths in their own bucket, which saves a request in the common case. If the assumption
    // is wrong, the later lookups merely find nothing.
    let is_home = connection.access_key_id.is_none() && to.path.bucket() == Some(connection.user.as_str());
    let may_stat = is_home || !rights::has_right_without_stat(&connection.client, &to.path, Rights::WRITE).await?;
    let roots = check_sources(&connection.client, sources, &to, &filter, args.transfer.recursive, may_stat).await?;
    let links = match (args.follow, args.preserve) {
        (true, _) => Links::Follow,
        (false, true) => Links::Keep,
        (false, false) => Links::Skip,
    };
    let plan = UploadPlan::begin(context, roots, links, args.preserve);
    if args.if_match.is_some() && plan.is_several {
        return Err(Failure::usage("--if-match is for one file"));
    }
    let mut replaced = Replaced::default();
    if may_stat && !args.if_none_match {
        let forecast = context.shutdown.guard(Box::pin(plan.forecast(&connection.client, &to.path))).await;
        replaced.forecast = forecast.unwrap_or_else(|| Err(Failure::interrupted()))?;
        replaced.forecast.announce(&context.console, args.transfer.dry_run);
    }
    if args.transfer.dry_run {
        let printing = Box::pin(print_plan(context, &connection.client, plan, &to.path, may_stat));
        return context.shutdown.guard(printing).await.unwrap_or_else(|| Err(Failure::interrupted()));
    }
    let stdin =
        if is_stdin && !args.if_none_match { args.stdin.peek(context).await? } else { Stdin::Unread(args.stdin) };
    if is_stdin && may_stat {
        replaced.entry = destination::find(&connection.client, &to.path).await?;
    }
    let asked = condition(args.if_none_match, args.if_match);
    let options = UploadOptions {
        condition: stdin.condition(asked, &to.path, replaced.entry.as_ref())?,
        metadata,
        shutdown: context.shutdown.clone(),
        ..UploadOptions::default()
    };
    let uploaded = upload_all(context, &connection, plan, &options, &args, stdin).await;
    uploaded.map_err(|failure| stdin.explain(failure))?;
    replaced.report(&context.console, &connection.client).await;
    Ok(())
}

async fn upload_all(
    context: &Context,
    connection: &Connection,
    plan: UploadPlan,
    options: &UploadOptions,
    args: &Args,
    stdin: Stdin,
) -> Result<(), Failure> {
    let transfer = &args.transfer;
    let clock = &context.seams.clock;
    let began = clock.now();
    let several = plan.is_several;
    let states = ResumeStates::new(context, connection, !transfer.no_resume);
    let fingerprints = plan.only_tree.as_deref().map(|root| Fingerprints::new(context, root));
    let fingerprints = fingerprints.as_ref();
    let uploader = Uploader { client: &connection.client, clock, states: &states, fingerprints, args, stdin };
    let send = |(turn, work): (Turn, Work), progress: Progress| {
        let options = UploadOptions { progress, ..options.clone() };
        async move { turn.run(Box::pin(upload_one(uploader, work, options))).await }
    };
    let mut files = 0;
    let mut bytes = 0;
    let mut times = DirectoryTimes::new(context);
    let print = |done: ItemOutcome| match done {
        ItemOutcome::Directory(path, nanos) => {
            if args.preserve {
                times.add(&path, nanos)?;
            }
            Ok(path.to_string())
        }
        ItemOutcome::File(source, details) => {
            files += 1;
            bytes += details.receipt.size.get();
            print_receipt(context, &source, &details, several)?;
            Ok(source)
        }
    };
    let verbs = ("uploading", "uploaded");
    let order = DirectoryOrder::default();
    let ordered = |job: Job<Work>| job.map(|work| (turn_of(&order, &work), work));
    let jobs = (plan.expected, plan.jobs.map_ok(ordered));
    let at_once = transfer.files_at_once(&connection.client);
    let mut parts = parallel::run(context, verbs, jobs, at_once, send, print).await?;
    if let Some(fingerprints) = fingerprints {
        fingerprints.save().await;
    }
    times.store(context, &connection.client).await;
    let left_out = plan.walking.await.unwrap_or_else(|failure| {
        parts.record_list_failure(failure, None);
        SkippedCounts::default()
    });
    print_skipped(context, left_out);
    if transfer.recursive && context.console.is_json() {
        context.console.object(&attributes::summary(files, bytes, left_out, args.preserve))?;
    }
    if several && !context.console.is_json() {
        let totals = parallel::describe_totals(context, began, &human::count(files, "file"), files, bytes);
        context.console.line(&totals)?;
    }
    parts.finish(None)
}

fn turn_of(order: &DirectoryOrder, work: &Work) -> Turn {
    match work {
        Work::Refused(_) => Turn::default(),
        Work::Directory { to, .. } => order.add(to, true),
        Work::Link { to, .. } => order.add(to, false),
        Work::File(item) => order.add(&item.to, false),
    }
}

/// The state that the uploads of one command share.
#[derive(Clone, Copy)]
struct Uploader<'a> {
    client: &'a Client,
    clock: &'a Clock,
    states: &'a ResumeStates,
    fingerprints: Option<&'a Fingerprints>,
    args: &'a Args,
    stdin: Stdin,
}

/// Uploads one entry of the plan. With `-r` or `--preserve`, also stores its modification time and mode.
async fn upload_one(uploader: Uploader<'_>, work: Work, mut options: UploadOptions) -> Result<ItemOutcome, Failure> {
    let Uploader { client, clock, states, fingerprints, args, stdin } = uploader;
    match work {
        Work::Refused(failure) => Err(failure),
        Work::Link { named, local, to } => {
            let details = symlink::upload(client, &named, &local, &to, options)
                .await
                .map_err(|failure| with_upload_hint(failure, false))?;
            Ok(ItemOutcome::File(local.display().to_string(), Box::new(details)))
        }
        Work::Directory { named, local, to } => {
            let metadata = attributes::read(&named, &local, args.preserve)?;
            let nanos = recorded_mtime_nanos(&metadata);
            let made = client.files().update_directory(&to, metadata).await;
            made.map_err(|error| with_upload_hint(error.into(), false))?;
            Ok(ItemOutcome::Directory(to, nanos))
        }
        Work::File(item) => {
            let mut settled = None;
            if let Some(local) = item.local.as_deref().filter(|_| args.transfer.recursive || args.preserve) {
                for (key, value) in attributes::read(&item.named, local, args.preserve)? {
                    options.metadata.entry(key).or_insert(value);
                }
                // Even without a fingerprint, a sync may trust the stored time.
                settled = change_time::stat_and_settle(clock, local).await;
            }
            let source = item.source();
            let is_executable = options.metadata.contains_key(proto::metadata::EXECUTABLE);
            let sent = Box::pin(send_one(client, states, &item, stdin, options)).await;
            let details = sent.map_err(|failure| with_upload_hint(failure, item.local.is_none()).at(&source))?;
            if let Some(fingerprints) = fingerprints
                && let Some(local) = &item.local
                && let Some(found) = &settled
            {
                fingerprints.add_file(local, found, details.receipt.digest, is_executable);
            }
            Ok(ItemOutcome::File(source, Box::new(details)))
        }
    }
}

/// Replaces the default hint of `failure` if that hint does not apply to an upload.
fn with_upload_hint(failure: Failure, is_stdin: bool) -> Failure {
    let hint = match failure.code {
        ErrorCode::IsADirectory | ErrorCode::NotADirectory => {
            "move or delete the remote files and directories that are in the way, or upload to another directory"
        }
        ErrorCode::Exists => "to replace existing files, upload without --if-none-match",
        ErrorCode::ContentLost => "to replace the lost file, upload it without --if-none-match",
        ErrorCode::OutcomeUnknown if is_stdin => {
            "stdin cannot be resumed: check with `dbfs stat` whether the file was stored"
        }
        _ => return failure,
    };
    failure.hint(hint)
}

fn print_skipped(context: &Context, left_out: SkippedCounts) {
    if let Some(left_out) = left_out.describe()
        && !context.console.is_json()
    {
        context.console.note(&format!("left out {left_out} (--follow follows links, --preserve stores them)"));
    }
}

/// Prints the plan, and then fails if the quotas at and below `destination` have no room for it.
async fn print_plan(
    context: &Context,
    client: &Client,
    plan: UploadPlan,
    destination: &RemotePath,
    may_stat: bool,
) -> Result<(), Failure> {
    let console = &context.console;
    let mut parts = BatchResult::new(context, "planned");
    let mut growth = Growth::of_writes(client, destination).await?;
    // The replaced files matter only if the upload may not fit beside them.
    let is_tight = growth.has_directories() || plan.may_exceed_quota(client, destination).await?;
    let find_replaced = |job: Job<Work>| async move {
        let there = match &job.work {
            Work::File(Item { to, .. }) | Work::Link { to, .. } if is_tight && may_stat => {
                destination::find(client, to).await.ok().flatten()
            }
            _ => None,
        };
        Ok::<_, Failure>((job, there.filter(Entry::is_file).map(|entry| entry.size().get())))
    };
    let mut jobs = pin!(plan.jobs.map_ok(find_replaced).try_buffered(LOOKUPS_AT_ONCE));
    while let Some((job, replaced_bytes)) = jobs.try_next().await? {
        let (source, to) = match job.work {
            Work::File(item) => (item.source(), item.to),
            Work::Link { local, to, .. } => (local.display().to_string(), to),
            Work::Directory { .. } => continue,
            Work::Refused(failure) => {
                parts.record_failure(&job.name, failure);
                continue;
            }
        };
        growth.add(&to, Amount::file(job.size.unwrap_or(0)));
        if let Some(bytes) = replaced_bytes {
            growth.free(&to, Amount::file(bytes));
        }
        let planned = json!({ "source": source, "path": to.as_str(), "size": job.size, "dry_run": true });
        console.item(&planned, || {
            let size = job.size.map_or_else(|| "?".to_owned(), |size| ByteCount::new(size).to_string());
            format!("{} -> {} ({size})", console.name_out(&job.name), console.name_out(to.as_str()))
        })?;
        parts.record_done(&job.name);
    }
    print_skipped(context, plan.walking.await?);
    parts.finish(None)?;
    if is_tight {
        growth.check(client).await?;
    }
    Ok(())
}

fn print_receipt(context: &Context, source: &str, details: &UploadDetails, several: bool) -> Result<(), Failure> {
    let console = &context.console;
    if console.is_json() {
        return console.object(&WithExtra { extra: json!({ "source": source }), object: details });
    }
    if several && console.verbosity() == 0 {
        return Ok(());
    }
    receipt_lines(console, details, several).iter().try_for_each(|line| console.line(line))
}

/// Formats a receipt as text: one line if `short`, otherwise with the digest and the location of the copies.
pub(crate) fn receipt_lines(console: &Console, details: &UploadDetails, short: bool) -> Vec<String> {
    let receipt = &details.receipt;
    let path = console.name_out(receipt.path.as_str());
    let again = if receipt.already_published { ", stored by an earlier run" } else { "" };
    let first = format!("{path}  {}  version {}{again}", receipt.size, receipt.version);
    if short {
        return vec![first];
    }
    let mut lines = vec![first, format!("  digest  {}", receipt.digest)];
    if let Some(durability) = receipt.durability {
        let names: Vec<&str> = receipt.places.iter().map(|place| place.name.as_str()).collect();
        let nodes = match (&receipt.cluster, names.is_empty()) {
            (Some(cluster), true) => format!("in cluster {cluster}"),
            (Some(cluster), false) => format!("on {} in cluster {cluster}", names.join(", ")),
            // A majority of the supernodes has the file when the upload is acknowledged. The others follow shortly.
            (None, _) => format!("or more on the supernodes {}", names.join(", ")),
        };
        let reduced = if durability.reduced { ", reduced durability" } else { "" };
        lines.push(format!(
            "  copies  {} {nodes} ({}, {}{reduced})",
            durability.copies,
            human::count(durability.hosts.into(), "host"),
            human::count(durability.zones.into(), "zone"),
        ));
    }
    let clusters = details.clusters.join(", ");
    lines.extend(details.cluster_ack.map(|ack| match ack {
        ClusterAck::Sync => format!("  ack     sync: stored in clusters {clusters}"),
        _ => format!("  ack     async: stored in cluster {clusters}; other clusters copy it in the background"),
    }));
    lines
}

fn condition(absent: bool, version: Option<u64>) -> Condition {
    match version {
        Some(version) => Condition::Version(VersionId::new(version)),
        None if absent => Condition::Absent,
        None => Condition::Any,
    }
}

fn parse_metadata(pairs: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let split = |pair: &String| {
        pair.split_once('=')
            .filter(|(key, _)| !key.is_empty())
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .ok_or_else(|| Failure::usage(format!("'{pair}' is not KEY=VALUE")))
    };
    pairs.iter().map(split).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_has_keys() {
        let pairs = |texts: &[&str]| parse_metadata(&texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>());
        assert_eq!(pairs(&["a=b=c"]).unwrap()["a"], "b=c");
        assert!(pairs(&["=b"]).is_err() && pairs(&["b"]).is_err());
    }

    #[test]
    fn flags_map_to_upload_conditions() {
        assert_eq!(condition(false, None), Condition::Any);
        assert_eq!(condition(true, None), Condition::Absent);
        assert_eq!(condition(false, Some(7)), Condition::Version(VersionId::new(7)));
    }
}
