//! `dbfs unmount`: sends a mount's changes, unmounts it, and reports the result of its process.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use common::task;
use common::time::Clock;
use mount::Report;
use rustix::process::Signal;
use serde_json::json;

use super::checks::cannot;
use super::state::{NOTICE_WAIT, POLL, Record, RecordFile};
use super::system::{self, IfBusy};
use super::{outcome, table};

/// A program that has just ended, or a file indexer, may use the mount for a moment.
const BUSY_WAIT: Duration = Duration::from_millis(500);
const SILENT_WAIT: Duration = Duration::from_secs(5);
const KILLED: &str =
    "its process was killed: changes after the last fsync, or in shared mode the last close, may be lost";
const IN_USE: &str = "its process still serves a bind mount or a container, and continues to store their changes";
const UNKNOWN: &str = "its process was not found, so it is unknown whether all changes are stored";

/// Unmounts a directory, and waits until its changes are stored
///
/// Needs no login. Fails if a program still uses the directory, or if changes could not be stored.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The mount point
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Unmount even if programs use the directory. Changes to files that stay open go to the recovery directory
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let (console, clock) = (&context.console, &context.seams.clock);
    let refuse = |reason: &str| cannot("unmount", &args.directory, reason);
    let directory = table::resolve(&args.directory).map_err(|error| refuse(&error.to_string()))?;
    let entry = table::find(&directory)?.filter(table::Entry::is_dbfs);
    let entry =
        entry.ok_or_else(|| refuse("it is not a DBFS mount").hint("`findmnt -t fuse.dbfs` lists the mounts"))?;
    std::env::set_current_dir("/").ok();
    let waiting = context.clone();
    task::spawn(async move {
        waiting.seams.clock.sleep(SILENT_WAIT).await;
        waiting.console.note("waiting for the mount to store its changes");
    });
    let process = RecordFile::find(&entry);
    let is_dead = process.is_none() && system::is_dead(&directory, clock).await;
    let if_busy = if args.force || is_dead { IfBusy::Detach } else { IfBusy::Fail };
    if if_busy == IfBusy::Fail {
        // The process reports whatever makes this fail.
        let directory = directory.clone();
        tokio::task::spawn_blocking(move || common::disk::sync_directory(&directory)).await.ok();
    }
    unmount(&directory, if_busy, clock).await.map_err(|error| match error.kind() {
        ErrorKind::ResourceBusy => refuse("it is busy").hint(format!(
            "close its files and leave it (`fuser -vm {}` lists the programs), or use --force",
            directory.display()
        )),
        _ => refuse(&error.to_string()).hint("only root and the user who mounted it can unmount it"),
    })?;
    let report = match process {
        Some((file, record)) => wait_for_report(&file, record, args.force, clock).await,
        None => Err(if is_dead { KILLED } else { UNKNOWN }),
    };
    let shown = directory.to_string_lossy();
    match &report {
        Ok(report) => outcome::check(&directory, report)?,
        Err(reason) => console.warn(&format!("{shown} is unmounted, but {reason}")),
    }
    let json = json!({ "path": entry.source, "directory": shown, "stored": report.is_ok() });
    let result = if report.is_ok() { ": all changes are stored" } else { "" };
    console.answer(&json, || format!("unmounted {shown}{result}"))
}

/// Removes the DBFS mount at `directory`, if there is one, and kills its process. Its unsent changes are lost.
pub async fn discard(directory: &Path, clock: &Clock) -> Result<(), Failure> {
    let fail = |error| cannot("unmount", directory, error);
    let directory = table::resolve(directory).map_err(fail)?;
    let Some(entry) = table::find(&directory)?.filter(table::Entry::is_dbfs) else { return Ok(()) };
    if let Some(process) = RecordFile::find(&entry).and_then(|(_, record)| record.process) {
        while process.signal(Signal::KILL) {
            clock.sleep(POLL).await;
        }
    }
    system::unmount(&directory, IfBusy::Detach).map_err(fail)
}

async fn unmount(directory: &Path, if_busy: IfBusy, clock: &Clock) -> std::io::Result<()> {
    let started = clock.now();
    loop {
        match system::unmount(directory, if_busy) {
            Err(error) if error.kind() == ErrorKind::ResourceBusy && clock.now().since(started) < BUSY_WAIT => {}
            result => return result,
        }
        clock.sleep(POLL).await;
    }
}

/// Waits until the process of `record` has exited. The error says why there is no report.
async fn wait_for_report(
    file: &RecordFile,
    mut record: Record,
    force: bool,
    clock: &Clock,
) -> Result<Report, &'static str> {
    let (process, started) = (record.process.clone().ok_or(UNKNOWN)?, clock.now());
    if force {
        process.signal(Signal::TERM);
    }
    loop {
        let is_running = process.is_running();
        // The next mount of the directory may already have replaced the record.
        record = file.read().filter(|newer| newer.mount_id == record.mount_id).unwrap_or(record);
        if !is_running {
            return record.report.ok_or(KILLED);
        }
        if !force && !record.is_closing && clock.now().since(started) > 3 * NOTICE_WAIT {
            return Err(IN_USE);
        }
        clock.sleep(POLL).await;
    }
}
