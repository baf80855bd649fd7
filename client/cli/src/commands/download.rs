//! `dbfs download` and `dbfs cat`: download remote files to local files or to stdout.
//!
//! Invariant (P3): a file gets its final name only after every byte was verified. Until then it has a temporary name.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use common::error::Kind;
use common::ids::VersionId;
use common::path::RemotePath;
use common::units::ByteCount;
use proto::error::ErrorCode;
use serde_json::json;

use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::progress::ProgressDisplay;
use crate::transfer::attributes;
use crate::transfer::batch::{BatchResult, RetryCommand};
use crate::transfer::destination::{self, DestinationKind};
use crate::transfer::download_plan::{Directory, DownloadPlan, DownloadRequest, Item};
use crate::transfer::enclosing::Enclosure;
use crate::transfer::local_target::{LocalTarget, TargetOptions};
use crate::transfer::parallel::{self, Job, TransferOptions, TransferTotals};
use crate::transfer::remote::{parse_remotes, profile_of, sources_and_destination};
use crate::transfer::resolve::{self, NestedSources, ResolvedSources};
use crate::transfer::spool::SpoolStorage;
use crate::transfer::symlink;
use crate::transfer::sync::fingerprints::Fingerprints;
use client::download::{ByteRange, DownloadOptions, DownloadReport, Sink, is_stdout};
use client::{Client, Progress};

/// Downloads files or directories (-r) to the local disk or to stdout (-).
#[derive(Clone, Debug, clap::Args)]
#[command(override_usage = "dbfs download [OPTIONS] <SRC>... <DST>")]
#[command(after_help = "\
Examples:
  dbfs download /admin/report.pdf .               ./report.pdf
  dbfs download -r /admin/photos backup/          backup/photos/...
  dbfs download -r /admin/photos backup           backup/...
  dbfs download '/admin/logs/**/*.gz' logs/       quote patterns
  dbfs download --range 0-1023 /admin/disk.img -  the first KiB to stdout

If DST ends in / or is . or .., it is a directory, and each source keeps its name in it. Otherwise DST is the \
name of the copy, even if a directory exists there. With several sources or a pattern, DST must be a \
directory.

-r restores the empty directories, modification times and executable bits that `upload -r` preserved. --preserve also \
restores the permission bits, ACLs, symbolic links and directory times that `upload --preserve` stored. A symbolic link that leads out of a \
downloaded directory is never followed.

Without --preserve, existing files and directories keep their owner, mode and ACL, and new ones get no more than their \
stored mode and the umask allow.

To resume an interrupted download, run the same command again.")]
pub struct Args {
    /// SRC: remote files, directories or quoted patterns. DST, the last path: a local path, or - for stdout
    #[arg(required = true, num_args = 2.., value_name = "PATH")]
    paths: Vec<String>,
    #[command(flatten)]
    transfer: TransferOptions,
    /// Download only this inclusive byte range: A-B, A-, or -N for the last N bytes
    #[arg(long, value_name = "RANGE", allow_hyphen_values = true)]
    range: Option<ByteRange>,
    /// Save the readable parts of a damaged file as DST.damaged, with zeros in the gaps (exit status 8)
    #[arg(long)]
    skip_damaged: bool,
    /// Download this version instead of the current one
    #[arg(long, value_name = "VERSION")]
    version: Option<u64>,
    /// Restore permission bits, ACLs and symbolic links
    #[arg(long, conflicts_with = "range")]
    preserve: bool,
    /// Do not wait for the disk; a power failure can then leave incomplete files
    #[arg(long)]
    no_fsync: bool,
}

/// Prints files to stdout.
#[derive(Clone, Debug, clap::Args)]
pub struct CatArgs {
    /// Remote files
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<String>,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let (sources, to) = sources_and_destination(&args.paths)?;
    let sources = parse_remotes(sources)?;
    if to == "-" || is_stdout(Path::new(to)) {
        context.console.check_stdout()?;
    }
    let connection = context.connection(profile_of(&sources)?).await?;
    let filter = args.transfer.filter.load(context)?;
    let expected = Arc::default();
    let searching = ProgressDisplay::start(&context.console, &context.seams.clock, {
        let expected = Arc::<TransferTotals>::clone(&expected);
        move || expected.reading()
    });
    let request = DownloadRequest {
        context,
        client: &connection.client,
        place: &SpoolStorage::from_context(context),
        recursive: args.transfer.recursive,
        preserve: args.preserve,
        version: args.version.map(VersionId::new),
        filter: &filter,
        expected: &expected,
    };
    let planning = Box::pin(request.plan(&sources, to));
    let plan = context.shutdown.guard(planning).await.unwrap_or_else(|| Err(Failure::interrupted()))?;
    drop(searching);
    if plan.is_for_stdout() && plan.count() > 1 && !args.transfer.dry_run {
        return Err(Failure::usage("only one file can be written to stdout").hint("use dbfs cat for several"));
    }
    if plan.is_for_stdout() && args.skip_damaged {
        return Err(Failure::usage("--skip-damaged is for files, not for stdout"));
    }
    if plan.is_for_stdout() && args.preserve {
        return Err(Failure::usage("--preserve is for files, not for stdout"));
    }
    if args.range.is_some() && plan.count() > 1 {
        return Err(Failure::usage("--range is for one file"));
    }
    if args.version.is_some() && plan.count() > 1 {
        return Err(Failure::usage("--version is for one file"));
    }
    if let Some(left_out) = plan.left_out.describe() {
        let advice = if plan.left_out.symbolic_links > 0 { " (--preserve restores links)" } else { "" };
        context.console.note(&format!("left out {left_out}{advice}"));
    }
    if args.transfer.dry_run {
        return plan.jobs().try_for_each(|job| print_planned(context, &job?));
    }
    let outcome = download_all(context, &connection.client, plan, &args).await;
    finish_downloads(context, &connection.client).await;
    outcome
}

pub(crate) async fn cat(context: &Context, args: CatArgs) -> Result<(), Failure> {
    context.console.check_stdout()?;
    let sources = parse_remotes(&args.paths)?;
    let profile = profile_of(&sources)?;
    let connection = context.connection(profile).await?;
    let place = SpoolStorage::from_context(context);
    // Each source is resolved separately, so a file that is named twice is printed twice.
    let mut resolved = Vec::new();
    for source in sources.chunks(1) {
        resolved.push(resolve::expand(context, &connection.client, &place, source, NestedSources::Keep).await?);
    }
    if let Some(directory) = resolved.iter().find_map(|resolved| resolved.directory.as_ref()) {
        let path = directory.as_str();
        return Err(Failure::of(ErrorCode::NotAFile, format!("{path} is not a file")).at(path));
    }
    let several = resolved.iter().map(|resolved| resolved.count).sum::<u64>() > 1;
    let mut bad_copies = BadCopies::new(&context.console, several);
    let mut parts = BatchResult::new(context, "printed");
    for entry in resolved.iter().flat_map(ResolvedSources::entries) {
        let from = entry?.path;
        if parts.is_stopped() {
            parts.record_untried(from.as_str());
            continue;
        }
        let options = DownloadOptions { shutdown: context.shutdown.clone(), ..DownloadOptions::default() };
        match print_file(&connection.client, &from, options).await {
            Ok(report) => {
                bad_copies.print(&from, &report);
                parts.record_done(from.as_str());
            }
            Err(failure) if failure.is_silent() => return Err(failure),
            Err(failure) => parts.record_failure(from.as_str(), failure),
        }
    }
    bad_copies.print_unreachable();
    finish_downloads(context, &connection.client).await;
    parts.finish(Some(RetryCommand { words: vec!["dbfs", "cat"], profile, last: None }))
}

/// Waits for the client's background work, and warns if the shared cache did not work.
pub(crate) async fn finish_downloads(context: &Context, client: &Client) {
    client.finish_reports().await;
    if let Some(problem) = client.connection().cache_problem() {
        context.console.warn(&format!("{problem} (DBFS_REDIS_URL)"));
    }
}

async fn download_all(context: &Context, client: &Client, plan: DownloadPlan, args: &Args) -> Result<(), Failure> {
    let (console, transfer) = (&context.console, &args.transfer);
    let began = context.seams.clock.now();
    let options = TargetOptions { follow: plan.follow, preserve: args.preserve, fsync: !args.no_fsync };
    let target =
        &LocalTarget::new(plan.base.clone().unwrap_or_default(), options, &SpoolStorage::from_context(context));
    let all_exist = create_directories(console, &plan, target)?;
    let fingerprints = &plan.only_tree().map(|root| Fingerprints::new(context, &root));
    let several = plan.count() > 1;
    let download = |item: Item, progress: Progress| {
        let options = DownloadOptions {
            range: args.range,
            version: args.version.map(VersionId::new),
            resume: !transfer.no_resume,
            skip_damaged: args.skip_damaged,
            progress,
            shutdown: context.shutdown.clone(),
        };
        async move {
            match download_one(client, target, &item, options).await {
                Ok(report) if report.damaged.is_some() => {
                    print_report(console, &item, &report, several)?;
                    Err(skipped_damage_failure(&report).at(item.from.as_str()))
                }
                Ok(report) => {
                    if let Some(local) = item.to.as_deref().filter(|_| transfer.recursive || args.preserve) {
                        target.restore(console, local, &report.entry.metadata, None)?;
                        fingerprints.iter().for_each(|all| all.add_download(local, &report.entry));
                    }
                    Ok((item, report))
                }
                Err(failure) => Err(explain_conflict(item.to.as_deref(), true, failure).at(item.from.as_str())),
            }
        }
    };
    let mut bytes = 0;
    let mut bad_copies = BadCopies::new(console, several);
    let print = |(item, report): (Item, DownloadReport)| {
        bytes += report.delivered.get();
        bad_copies.print(&item.from, &report);
        print_report(console, &item, &report, several)?;
        Ok(item.from.to_string())
    };
    let jobs = (plan.totals(), futures::stream::iter(plan.jobs()));
    let verbs = ("downloading", "downloaded");
    let at_once = transfer.files_at_once(client).min(parallel::DOWNLOADS_MAX);
    let mut parts = parallel::run(context, verbs, jobs, at_once, download, print).await?;
    if let Some(fingerprints) = fingerprints {
        fingerprints.save().await;
    }
    let (files, total) = (parts.count_done() as u64, parts.count() as u64);
    if let Err(failure) = finish_directories(context, &plan, target, all_exist, &mut parts) {
        parts.record_list_failure(failure, None);
    }
    if (transfer.recursive || plan.left_out.symbolic_links > 0) && console.is_json() {
        console.object(&attributes::summary(files, bytes, plan.left_out, args.preserve))?;
    }
    if several && !console.is_json() {
        let (of_total, verified) = summary_suffixes(files, total);
        let count = format!("{}{of_total}", human::count(files, "file"));
        console.line(&format!("{}{verified}", parallel::describe_totals(context, began, &count, files, bytes)))?;
    }
    bad_copies.print_unreachable();
    parts.finish(None)
}

/// Returns two parts of the summary line. The first is " of `total`", or empty if all files were downloaded. The second
/// is a note on verification. Only the downloaded `files` count as verified.
fn summary_suffixes(files: u64, total: u64) -> (String, &'static str) {
    match files {
        _ if files == total => (String::new(), ", every byte verified"),
        0 => (format!(" of {total}"), ", nothing was downloaded"),
        _ => (format!(" of {total}"), ", every byte of these verified"),
    }
}

/// Reports the chunk replicas that a download could not use.
pub(crate) struct BadCopies<'a> {
    console: &'a Console,
    several: bool,
    /// The number of unreadable chunks per node, for the summary warning.
    unreachable: BTreeMap<String, u64>,
}

impl<'a> BadCopies<'a> {
    /// `several` is true if there may be more than one file.
    pub(crate) fn new(console: &'a Console, several: bool) -> Self {
        Self { console, several, unreachable: BTreeMap::new() }
    }

    /// Prints a warning for each unusable copy of the file `from`. When several files are read, copies on unreachable
    /// nodes are counted instead, to avoid repeating the same warning.
    pub(crate) fn print(&mut self, from: &RemotePath, report: &DownloadReport) {
        for bad in &report.bad {
            if bad.kind == Kind::Corrupt || !self.several || self.console.verbosity() > 0 {
                self.console.warn(&format!("{from}: {bad}; another copy was read instead"));
            } else {
                *self.unreachable.entry(bad.name.clone()).or_insert(0) += 1;
            }
        }
    }

    pub(crate) fn print_unreachable(self) {
        for (node, chunks) in self.unreachable {
            let chunks = human::count(chunks, "chunk");
            self.console.warn(&format!("cannot read from {node} ({chunks}); another copy was read instead"));
        }
    }
}

/// Creates the directories of `plan`, and returns whether all exist. Fails only if nothing can be downloaded.
fn create_directories(console: &Console, plan: &DownloadPlan, target: &LocalTarget) -> Result<bool, Failure> {
    let mut all_exist = true;
    for (at, directory) in plan.directories().enumerate() {
        let Directory { local, metadata, enclosure } = directory?;
        let existed = local.is_dir();
        match target.create_directory(&local, &metadata, enclosure) {
            // A directory that becomes private must be so before it gets content. A failure recurs at the end.
            Ok(()) if existed => drop(target.restore_permissions(console, &local, &metadata)),
            Ok(()) => {}
            Err(failure) if at == 0 && plan.has_one_source() => return Err(failure),
            Err(failure) if failure.is_disk_unwritable => return Ok(false),
            Err(_) => all_exist = false,
        }
    }
    Ok(all_exist)
}

/// Reports the empty directories that cannot be created, then restores the directories' attributes. A non-empty
/// directory has already been reported through the failures of its files. The attributes must come last, because
/// creating a file changes the modification time of its directory.
fn finish_directories(
    context: &Context,
    plan: &DownloadPlan,
    target: &LocalTarget,
    all_exist: bool,
    parts: &mut BatchResult,
) -> Result<(), Failure> {
    if !all_exist {
        plan.visit_empty_directories(&SpoolStorage::from_context(context), |from, local| {
            if parts.is_stopped() && !local.is_dir() {
                parts.record_untried(from);
            } else if let Err(failure) = target.create_directory(local, &BTreeMap::new(), Enclosure::default()) {
                parts.record_failure(from, explain_conflict(Some(local), false, failure));
            }
        })?;
    }
    if parts.is_stopped() {
        return Ok(());
    }
    target.restore_read_only()?;
    for directory in plan.directories() {
        let Directory { local, metadata, .. } = directory?;
        if local.is_dir()
            && let Err(failure) = target.restore(&context.console, &local, &metadata, None)
        {
            parts.record_failure(&local.display().to_string(), failure);
        }
    }
    Ok(())
}

/// Replaces `failure` with a more specific error if `local` is a directory where a file is needed, or a file where a
/// directory is needed.
fn explain_conflict(local: Option<&Path>, is_file: bool, failure: Failure) -> Failure {
    let local = local.filter(|_| failure.code == ErrorCode::LocalFile);
    match local.map(|local| destination::check_local(local, DestinationKind::As, is_file)) {
        Some(Err(conflict)) => Failure::of(conflict.code, conflict.message).hint(
            "move or delete the local files and directories that are in the way, or download to another directory",
        ),
        _ => failure,
    }
}

async fn download_one(
    client: &Client,
    target: &LocalTarget,
    item: &Item,
    options: DownloadOptions,
) -> Result<DownloadReport, Failure> {
    match &item.to {
        Some(local) if item.is_link => symlink::download(client, &item.from, target, local, options).await,
        Some(local) => {
            let sink = target.sink(local, item.usual_mode, item.has_stored_mode)?;
            Ok(client.download(&item.from, sink, options).await?)
        }
        None => print_file(client, &item.from, options).await,
    }
}

async fn print_file(client: &Client, from: &RemotePath, options: DownloadOptions) -> Result<DownloadReport, Failure> {
    client.download(from, Sink::stdout(), options).await.map_err(|error| match &error {
        // A closed stdout is the end of the output, not a failure.
        client::Error::Local { source, .. } if source.kind() == std::io::ErrorKind::BrokenPipe => {
            Failure::output(source)
        }
        _ => error.into(),
    })
}

fn print_planned(context: &Context, job: &Job<Item>) -> Result<(), Failure> {
    let console = &context.console;
    let (from, to) = (&job.work.from, job.work.to.as_deref().map_or("-".into(), Path::to_string_lossy));
    let planned = json!({ "path": from.as_str(), "destination": to, "size": job.size, "dry_run": true });
    console.item(&planned, || {
        let size = ByteCount::new(job.size.unwrap_or(0));
        format!("{} -> {to} ({size})", console.name_out(from.as_str()))
    })
}

fn skipped_damage_failure(report: &DownloadReport) -> Failure {
    let missing = report.damaged.iter().flat_map(|damaged| &damaged.missing);
    let bytes = ByteCount::new(missing.map(|range| range.last - range.first + 1).sum());
    let stored = report.damaged.as_ref().map(|damaged| damaged.stored.display().to_string());
    let message = format!(
        "{bytes} of {} cannot be read from any node; the rest is in {}",
        report.entry.path.as_str(),
        stored.unwrap_or_default()
    );
    Failure::of(ErrorCode::Damaged, message)
}

fn print_report(console: &Console, item: &Item, report: &DownloadReport, several: bool) -> Result<(), Failure> {
    let Some(to) = &item.to else {
        // Stdout carries the file's content.
        return Ok(());
    };
    let (to, missing) = match &report.damaged {
        Some(damaged) => (damaged.stored.display(), damaged.missing.as_slice()),
        None => (to.display(), [].as_slice()),
    };
    if console.is_json() {
        return console.object(&json!({
            "path": report.entry.path.as_str(),
            "destination": to.to_string(),
            "version": report.entry.version(),
            "size": report.delivered.get(),
            "resumed_bytes": report.resumed.get(),
            "digest": report.entry.digest().map(|digest| digest.to_string()),
            "digest_verified": report.digest_verified,
            "missing_ranges": missing,
            "bad_copies": report.bad,
        }));
    }
    if !missing.is_empty() {
        let ranges: Vec<String> = missing.iter().map(|range| format!("{}-{}", range.first, range.last)).collect();
        return console.line(&format!("{to}  {}  missing: {}", report.delivered, ranges.join(" ")));
    }
    if several && console.verbosity() == 0 {
        return Ok(());
    }
    let verified = if report.digest_verified { "digest verified" } else { "blocks verified" };
    console.line(&format!("{to}  {}  {verified}", report.delivered))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_downloaded_files_count_as_verified() {
        assert_eq!(summary_suffixes(3, 3), (String::new(), ", every byte verified"));
        assert_eq!(summary_suffixes(0, 3), (" of 3".to_owned(), ", nothing was downloaded"));
        assert_eq!(summary_suffixes(2, 3), (" of 3".to_owned(), ", every byte of these verified"));
    }
}
