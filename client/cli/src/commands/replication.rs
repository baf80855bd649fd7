//! `dbfs replication`: shows and limits the copying of files between clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::Client;
use client::losses::{Reference, ReferenceKind, Selection};
use client::replication::{BacklogEntry, ReplicationStatus, Route};
use common::ids::VersionId;
use common::units::ByteCount;
use serde::Serialize;
use serde_json::json;
use tokio::sync::watch;

use crate::commands::losses;
use crate::commands::quota::Quota;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::progress::{ProgressDisplay, Reading};

/// The first and the longest polling interval of `--wait`. The interval doubles after each request.
const POLL_FIRST: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_millis(500);
/// The lowest limit that the supernodes accept.
const RATE_MIN: ByteCount = ByteCount::mib(1);

/// Shows and limits the copying of files between clusters.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Shows the files and bytes that wait for a copy, the age of the oldest, the rate and the ETA (admin)
    Status {
        /// First wait until no file is behind (waiting for a copy) or outside its bucket's place
        #[arg(long)]
        wait: bool,
        /// Also list the files that are behind or lost
        #[arg(long)]
        files: bool,
    },
    /// Limits the rate at which each cluster receives copies (admin)
    Limit {
        /// Bytes per second, for example 100MiB, or `none`
        #[arg(value_parser = parse_rate)]
        rate: Quota,
        /// Print what would be changed
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

#[derive(Serialize)]
struct StatusOutput {
    #[serde(flatten)]
    status: ReplicationStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    files: Option<Vec<BacklogFile>>,
}

#[derive(Serialize)]
struct BacklogFile {
    /// `None` if the upload is not acknowledged yet, or the version is about to be released.
    path: Option<String>,
    kind: Option<ReferenceKind>,
    version: VersionId,
    bucket: String,
    size: u64,
    age_millis: u64,
    /// Empty if the content is lost.
    clusters: Vec<String>,
    #[serde(skip)]
    reference: Option<Reference>,
}

fn parse_rate(text: &str) -> Result<Quota, String> {
    match text.strip_suffix("/s").unwrap_or(text).parse::<Quota>().map_err(|error| error.to_string())? {
        Quota(Some(rate)) if rate < RATE_MIN => Err(format!("the minimum is {RATE_MIN}; `none` removes the limit")),
        rate => Ok(rate),
    }
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let (console, client) = (&context.console, &context.connection(None).await?.client);
    let mut status = client.replication().status().await?;
    match verb {
        Verb::Status { wait, files } => {
            if wait {
                status = wait_until(context, client, status, ReplicationStatus::is_caught_up).await?;
            }
            let files = if files { Some(list_backlog(client).await?) } else { None };
            if console.is_json() {
                return console.document(&StatusOutput { status, files });
            }
            print_status(console, &status)?;
            print_files(console, &files.unwrap_or_default())
        }
        Verb::Limit { rate: Quota(rate), dry_run } => {
            if !dry_run {
                client.replication().limit(rate).await?;
            }
            console.answer(&json!({ "bytes_per_second_max": rate.map(ByteCount::get), "dry_run": dry_run }), || {
                format!("replication {} {}", if dry_run { "would have" } else { "has" }, describe_limit(rate))
            })
        }
    }
}

/// Polls until `is_done` accepts the status, and displays the progress. `status` is the initial status. Keeps polling
/// while the supernodes are unavailable.
pub(super) async fn wait_until(
    context: &Context,
    client: &Client,
    mut status: ReplicationStatus,
    is_done: impl Fn(&ReplicationStatus) -> bool,
) -> Result<ReplicationStatus, Failure> {
    let (console, clock) = (&context.console, &context.seams.clock);
    let (progress, shown) = watch::channel(Reading::default());
    let _display = ProgressDisplay::start(console, clock, move || shown.borrow().clone());
    let mut pause = POLL_FIRST;
    while !is_done(&status) {
        let mut problems = status.routes.iter().map(|route| &route.problem).chain(&status.move_problems);
        let problem = problems.find(|it| !it.is_empty()).map(|it| format!("; {it}")).unwrap_or_default();
        progress.send_modify(|reading| reading.name = format!("waiting: {}{problem}", summarize(&status)));
        clock.sleep(pause).await;
        pause = (pause * 2).min(POLL_MAX);
        match client.replication().status().await {
            Err(error) if error.kind().is_passing() => console.failure(&error.into()),
            answer => status = answer?,
        }
    }
    Ok(status)
}

/// Describes the backlog, for example `3 files behind (1 GiB), oldest 5s, 100 MiB/s, ETA 10s`.
pub(super) fn summarize(status: &ReplicationStatus) -> String {
    let behind = format!("{} behind ({})", human::count(status.files_behind, "file"), status.bytes_behind);
    if status.is_caught_up() {
        return format!("up to date, {behind}");
    }
    let oldest = human::span(status.oldest_age.unwrap_or_default());
    let eta = status.eta.map_or_else(|| "unknown".to_owned(), human::span);
    let scanning = if status.scanning { "; still checking existing files" } else { "" };
    let misplaced = match status.files_misplaced {
        0 => String::new(),
        files => format!("; {} outside the bucket's place", human::count(files, "file")),
    };
    format!("{behind}, oldest {oldest}, {}/s, ETA {eta}{misplaced}{scanning}", status.bytes_per_second)
}

fn describe_limit(rate: Option<ByteCount>) -> String {
    rate.map_or_else(|| "no rate limit".to_owned(), |rate| format!("a limit of {rate}/s per cluster"))
}

fn print_status(console: &Console, status: &ReplicationStatus) -> Result<(), Failure> {
    console.line(&summarize(status))?;
    let buckets = human::count(status.replicated_buckets, "replicated bucket");
    console.line(&format!("{buckets}, {}", describe_limit(status.bytes_per_second_max)))?;
    if !status.draining.is_empty() {
        let left = human::count(status.files_to_drain, "file");
        console.line(&format!("draining {}: {left} left", status.draining.join(", ")))?;
    }
    let exceptions = [
        (status.files_lost, "lost with a retired cluster"),
        (status.files_blocking_drain, "cannot be drained: the content is lost (see `dbfs heal write-off`)"),
        (status.files_surplus, "with a surplus copy, which is kept until all clusters report and the rest are read"),
        (status.files_rebalancing, "moving out of a nearly full cluster"),
    ];
    for (files, state) in exceptions.into_iter().filter(|(files, _)| *files > 0) {
        console.line(&format!("{} {state}", human::count(files, "file")))?;
    }
    for bucket in &status.buckets_in_one_site {
        console.line(&human::plain(&format!(
            "older files of bucket {bucket} may have all copies in one site: \
             to spread them, repeat `dbfs bucket set {bucket} --clusters N`"
        )))?;
    }
    status.move_problems.iter().try_for_each(|problem| console.line(&human::plain(problem)))?;
    let row = |route: &Route| {
        let ends = format!("{} -> {}", route.source, route.target.as_deref().unwrap_or("(none)"));
        vec![ends, human::count(route.files, "file"), route.size.to_string(), human::plain(&route.problem)]
    };
    print_section(console, &["ROUTE", "BEHIND", "SIZE", "PROBLEM"], &status.routes.iter().map(row).collect::<Vec<_>>())
}

fn print_files(console: &Console, files: &[BacklogFile]) -> Result<(), Failure> {
    let row = |file: &BacklogFile| {
        let state =
            if file.clusters.is_empty() { "lost".to_owned() } else { format!("in {}", file.clusters.join(",")) };
        let unnamed = || format!("(version {} in /{}: being uploaded or deleted)", file.version, file.bucket);
        let name = file.reference.as_ref().map_or_else(unnamed, |reference| losses::describe(console, reference));
        vec![state, ByteCount::new(file.size).to_string(), name]
    };
    print_section(console, &["STATE", "SIZE", "PATH"], &files.iter().map(row).collect::<Vec<_>>())
}

fn print_section(console: &Console, header: &[&str], rows: &[Vec<String>]) -> Result<(), Failure> {
    if rows.is_empty() {
        return Ok(());
    }
    console.line("")?;
    console.table_with_header(header, rows, &[])
}

/// Returns the names that refer to the backlog or to lost content, and then the uploads that have no name yet.
async fn list_backlog(client: &Client) -> Result<Vec<BacklogFile>, Failure> {
    let entries = client.replication().backlog().all().await?;
    let entries: BTreeMap<VersionId, BacklogEntry> = entries.into_iter().map(|entry| (entry.version, entry)).collect();
    let (mut listing, mut named, mut files) =
        (client.losses().references(Selection::Behind), BTreeSet::new(), Vec::new());
    while let Some(page) = listing.next_page().await? {
        for reference in page {
            named.extend(reference.stored.iter().copied());
            let stored = reference.stored.iter().filter_map(|id| entries.get(id));
            let worst = stored.min_by_key(|entry| entry.clusters.len());
            if worst.is_some() || reference.lost {
                files.push(BacklogFile {
                    path: Some(reference.path.clone()),
                    kind: Some(reference.kind),
                    version: reference.version,
                    bucket: reference.path.split('/').nth(1).unwrap_or_default().to_owned(),
                    size: reference.size.get(),
                    age_millis: worst.map_or(0, age_millis),
                    clusters: worst.filter(|_| !reference.lost).map(|entry| entry.clusters.clone()).unwrap_or_default(),
                    reference: Some(reference),
                });
            }
        }
    }
    files.extend(entries.into_values().filter(|entry| !named.contains(&entry.version)).map(|entry| BacklogFile {
        path: None,
        kind: None,
        version: entry.version,
        size: entry.size.get(),
        age_millis: age_millis(&entry),
        bucket: entry.bucket,
        clusters: entry.clusters,
        reference: None,
    }));
    Ok(files)
}

fn age_millis(entry: &BacklogEntry) -> u64 {
    u64::try_from(entry.age.as_millis()).unwrap_or(u64::MAX)
}
