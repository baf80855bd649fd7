//! `dbfs sync`: makes a remote tree a mirror of a local one, or the reverse.
//!
//! Invariant: both trees are compared completely before the first change. After a failure, no deletion phase is
//! started.

use common::units::ByteCount;
use serde::Serialize;
use serde_json::json;

use crate::commands::download::{BadCopies, finish_downloads};
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use crate::transfer::attributes::{self, SkippedCounts};
use crate::transfer::batch::BatchResult;
use crate::transfer::directory_order::{DirectoryOrder, Turn};
use crate::transfer::directory_times::DirectoryTimes;
use crate::transfer::local_target::{FollowLinks, LocalTarget, TargetOptions};
use crate::transfer::parallel::{self, JOBS_DEFAULT, PARALLEL_MAX};
use crate::transfer::remote::Remote;
use crate::transfer::resume::ResumeStates;
use crate::transfer::spool::SpoolStorage;
use crate::transfer::sync::apply::{Executor, StepResult};
use crate::transfer::sync::compare;
use crate::transfer::sync::plan::{self, Action, Phase, Step, Steps};
use crate::transfer::sync::roots::{Direction, Roots};
use crate::transfer::sync::scan::ScanOptions;

/// Mirrors a directory to or from DBFS, and skips unchanged files.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("direction").required(true))]
#[command(after_help = "\
Examples:
  dbfs sync photos /admin/photos --up             upload new and changed files
  dbfs sync /admin/photos photos --down --delete  also delete local files that /admin/photos lacks
  dbfs sync photos /admin/ --up -n                print the changes to /admin/photos

If DST ends in / or is . or .., the source keeps its name in it. Otherwise DST is the mirror itself.

A file is unchanged if its size and modification time are equal on both sides. Its content is compared too if either \
side has changed since the last transfer. If the files differ, the source replaces the destination, even if the \
destination is newer.

--delete does not ask for confirmation. It refuses a source without files, never deletes excluded or skipped entries, \
and does not start deleting after an error.")]
pub struct Args {
    /// The directory or file to read
    #[arg(value_name = "SRC")]
    source: String,
    /// The mirror
    #[arg(value_name = "DST")]
    destination: String,
    /// SRC is local and DST is remote
    #[arg(long, group = "direction")]
    up: bool,
    /// SRC is remote and DST is local
    #[arg(long, group = "direction")]
    down: bool,
    /// Delete the entries of DST that SRC lacks
    #[arg(long)]
    delete: bool,
    /// Compare files by content instead of modification time
    #[arg(long)]
    checksum: bool,
    #[command(flatten)]
    scan: ScanOptions,
    /// Transfer up to this many files in parallel; fewer if they are large, and at most 64 downloads
    #[arg(short, long, value_name = "N", default_value_t = JOBS_DEFAULT,
          value_parser = clap::value_parser!(u64).range(1..=PARALLEL_MAX))]
    jobs: u64,
    /// Restart an interrupted transfer from the beginning instead of resuming it
    #[arg(long)]
    no_resume: bool,
    /// With --down: do not wait for the disk; a power failure can then leave incomplete files
    #[arg(long, conflicts_with = "up")]
    no_fsync: bool,
    /// Print the changes without making them
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Debug, Default, Serialize)]
struct Summary {
    files: u64,
    bytes: u64,
    transferred_bytes: u64,
    unchanged: u64,
    deleted: u64,
    directories: u64,
    modes: u64,
    times: u64,
    renamed: u64,
    left_out: SkippedCounts,
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let direction = if args.down { Direction::Down } else { Direction::Up };
    let (local, remote) = direction.order(&args.source, &args.destination);
    let hint = "write `dbfs sync LOCAL REMOTE --up` or `dbfs sync REMOTE LOCAL --down`";
    let remote = remote.parse::<Remote>().map_err(|failure| failure.hint(hint))?;
    if direction == Direction::Up {
        client::snapshots::check_writable(&remote.path)?;
    }
    let connection = context.connection(remote.profile.as_deref()).await?;
    let (client, place) = (&connection.client, SpoolStorage::from_context(context));
    let comparing = Box::pin(async {
        let roots = Roots::find(client, direction, local, &remote).await?;
        if args.delete {
            roots.check_source_is_visible(client).await?;
        }
        let mode = compare::Mode { checksum: args.checksum, delete: args.delete };
        let comparison = compare::run(context, client, &roots, &args.scan, mode).await?;
        // A grant may have been removed during the listing.
        if args.delete {
            roots.check_source_is_visible(client).await?;
        }
        Ok((comparison, roots))
    });
    let (comparison, roots) = context.shutdown.guard(comparing).await.unwrap_or_else(|| Err(Failure::interrupted()))?;
    let phases = plan::build_phases(&context.console, &roots, &comparison, args.delete, &place)?;
    if direction == Direction::Up {
        plan::warn_if_not_kept(&context.console, client, &roots, &phases).await?;
    }
    let (preserve, resume) = (args.scan.preserve, !args.no_resume);
    let options = TargetOptions { follow: FollowLinks::Never, preserve, fsync: !args.no_fsync };
    let target = LocalTarget::new(roots.named.clone(), options, &place);
    let states = ResumeStates::new(context, &connection, resume);
    let fingerprints = &*comparison.fingerprints;
    let executor = Executor { context, client, roots: &roots, states, target, fingerprints, preserve, resume };
    let mut summary = Summary {
        unchanged: comparison.unchanged,
        left_out: comparison.left_out,
        dry_run: args.dry_run,
        ..Summary::default()
    };
    let stores_times = args.up && preserve && !args.dry_run && comparison.covers_directories();
    let times = stores_times.then(|| DirectoryTimes::new(context));
    let parts = Box::pin(run_phases(&executor, &phases, &args, times, &mut summary)).await;
    if !args.dry_run {
        fingerprints.save().await;
    }
    finish_downloads(context, client).await;
    let parts = parts?;
    if !args.dry_run {
        executor.restore_directory_times(&comparison)?;
    }
    if args.delete && parts.has_failures() {
        context.console.warn("--delete was not completed because of errors");
    }
    print_skipped(&context.console, summary.left_out);
    context
        .console
        .item(&WithExtra { extra: json!({ "summary": true }), object: &summary }, || summary.text(direction))?;
    parts.finish(None)?;
    if args.dry_run && args.up {
        Box::pin(plan::check_room(client, &roots, &phases)).await?;
    }
    Ok(())
}

async fn run_phases(
    executor: &Executor<'_>,
    phases: &[Steps],
    args: &Args,
    mut times: Option<DirectoryTimes>,
    summary: &mut Summary,
) -> Result<BatchResult, Failure> {
    let Executor { context, client, roots, .. } = *executor;
    let mut parts = BatchResult::new(context, if args.dry_run { "planned" } else { "synced" });
    let mut bad_copies = BadCopies::new(&context.console, true);
    let order = DirectoryOrder::default();
    let ordered = |step: Step| (if args.up { turn_of(&order, roots, &step) } else { Turn::default() }, step);
    let apply = |(turn, step): (Turn, Step), progress| async move {
        match step.difference.failure() {
            Some(failure) => Err(failure),
            None if args.dry_run => Ok((StepResult::default(), step)),
            None => Ok((turn.run(Box::pin(executor.apply(&step, progress))).await?, step)),
        }
    };
    let most = if args.down { args.jobs.min(parallel::DOWNLOADS_MAX) } else { args.jobs };
    for steps in phases {
        if steps.phase.deletes() && parts.has_failures() {
            continue;
        }
        let print = |(applied, step): (StepResult, Step)| {
            if let Some(report) = &applied.download {
                bad_copies.print(&report.entry.path, report);
            }
            summary.add(&step, &applied);
            let relative = step.difference.relative();
            if let Some(times) = times.as_mut().filter(|_| step.changes_names() && !relative.is_empty()) {
                let parent = relative.rsplit_once('/').unwrap_or_default().0;
                let local = roots.pin(parent).and_then(|pinned| pinned.metadata()).ok();
                times.add_time(&roots.remote_path(parent)?, local.as_ref().and_then(attributes::modified_nanos))?;
            }
            print_step(&context.console, roots, &step, &applied, args.dry_run)
        };
        let verb = if steps.phase.deletes() { "deleting" } else { "syncing" };
        let at_once = if steps.phase.is_sequential() || args.dry_run {
            1
        } else {
            most.min(client.connection().files_at_once() as u64)
        };
        let jobs = (
            steps.expected.clone(),
            futures::stream::iter(steps.jobs(roots).map(|job| job.map(|job| job.map(ordered)))),
        );
        parts = parallel::run_phase(context, verb, parts, jobs, at_once, apply, print).await?;
        executor.target.restore_read_only()?;
        if parts.is_stopped() || (steps.phase == Phase::Root && parts.has_failures()) {
            break;
        }
    }
    if let Some(times) = times {
        times.store(context, client).await;
    }
    bad_copies.print_unreachable();
    Ok(parts)
}

/// A new remote entry waits for the directories that are created or get their mode.
fn turn_of(order: &DirectoryOrder, roots: &Roots, step: &Step) -> Turn {
    match (step.action, roots.remote_path(step.difference.relative())) {
        (Action::Mkdir | Action::Chmod, Ok(path)) => order.add(&path, true),
        (Action::Upload, Ok(path)) => order.add(&path, false),
        _ => Turn::default(),
    }
}

/// Prints `step` if `--json`, `--dry-run` or `-v` is given. Returns the step's path in the destination tree.
fn print_step(
    console: &Console,
    roots: &Roots,
    step: &Step,
    applied: &StepResult,
    dry_run: bool,
) -> Result<String, Failure> {
    let (local, remote) = roots.names(step.difference.relative());
    let destination = roots.direction.order(&local, &remote).1;
    if console.is_json() || dry_run || console.verbosity() > 0 {
        let (action, reason) = (human::word(&step.action), human::word(&step.difference.reason()));
        let object = json!({
            "action": action, "reason": reason, "kind": human::word(&step.kind), "local": local, "path": remote,
            "size": step.size, "transferred_bytes": applied.transferred, "dry_run": dry_run,
        });
        console.item(&object, || format!("{action:<8}  {reason:<7}  {}", console.name_out(destination)))?;
    }
    Ok(destination.clone())
}

pub(crate) fn print_skipped(console: &Console, left_out: SkippedCounts) {
    if let Some(words) = left_out.describe().filter(|_| !console.is_json()) {
        let advice = if left_out.symbolic_links > 0 { " (--preserve includes links)" } else { "" };
        console.note(&format!("left out {words}{advice}"));
    }
}

impl Summary {
    const fn add(&mut self, step: &Step, applied: &StepResult) {
        self.bytes += step.size;
        self.transferred_bytes += applied.transferred;
        match step.action {
            Action::Upload | Action::Download => self.files += 1,
            Action::Mkdir => self.directories += 1,
            Action::Chmod => self.modes += 1,
            Action::Touch => self.times += 1,
            Action::Rename => self.renamed += 1,
            Action::Delete => self.deleted += 1,
        }
    }

    fn text(&self, direction: Direction) -> String {
        let (files, size) = (human::count(self.files, "file"), ByteCount::new(self.bytes));
        let transferred = ByteCount::new(self.transferred_bytes);
        let (copied, moved) = direction.order(("uploaded", "sent"), ("downloaded", "received")).0;
        let mut phrases = vec![match self.dry_run {
            true => format!("dry run: {files} {copied} ({size})"),
            false => format!("{files} {copied} ({size}, {transferred} {moved})"),
        }];
        phrases.push(format!("{} unchanged, {} deleted", self.unchanged, self.deleted));
        let directories = if self.directories == 1 { "directory" } else { "directories" };
        phrases.extend((self.directories > 0).then(|| format!("{} {directories} created", self.directories)));
        phrases.extend((self.modes > 0).then(|| format!("{} changed", human::count(self.modes, "mode"))));
        phrases.extend((self.times > 0).then(|| format!("{} changed", human::count(self.times, "directory time"))));
        phrases.extend((self.renamed > 0).then(|| format!("{} renamed", self.renamed)));
        phrases.join(", ")
    }
}
