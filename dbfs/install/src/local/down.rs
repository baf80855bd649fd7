//! `dbfs down`: stops a local installation.

use std::path::PathBuf;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::process::Identity;
use proto::error::ErrorCode;
use rustix::process::Signal;

use super::launch::stop_all;
use super::layout::{InstallationDir, installation_dir};
use super::process::RunningProcesses;

const POLL: Duration = Duration::from_millis(50);

/// Stops the local installation and keeps its files.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The installation's directory. Default: $XDG_DATA_HOME/dbfs/local
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Also delete all of its files
    #[arg(long)]
    purge: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let home = installation_dir(context, args.data)?;
    if !home.exists() {
        let message = format!("there is no installation in {}", home.path().display());
        return Err(Failure::of(ErrorCode::NotRunning, message).hint("pass its directory with --data"));
    }
    if args.purge {
        confirm_deletion(context, &home).await?;
    }
    let stopped = stop(context, &home).await;
    if args.purge {
        purge(context, &home)?;
    }
    let directory = home.path().display().to_string();
    let json = serde_json::json!({ "directory": directory, "stopped": stopped, "purged": args.purge });
    context.console.answer(&json, || {
        let files = if args.purge { "deleted" } else { "kept" };
        format!("stopped {stopped} processes; {files} the files in {directory}")
    })
}

pub(super) async fn confirm_deletion(context: &Context, home: &InstallationDir) -> Result<(), Failure> {
    if home.key_file().exists() {
        let key = home.key_file().display().to_string();
        context.console.warn(&format!("this deletes {key}; backups cannot be restored without a copy of that key"));
    }
    let question = format!("Delete the installation in {} with all its files?", home.path().display());
    context.confirm(question).await
}

/// Stops the installation in `home` and returns how many processes were running.
pub(crate) async fn stop(context: &Context, home: &InstallationDir) -> usize {
    let clock = &context.seams.clock;
    // If the plan cannot be read, only `running.json` tells which processes run.
    let plan = home.plan().ok().flatten();
    let find = || match &plan {
        Some(plan) => home.running_processes(plan),
        None => RunningProcesses::load(&home.running_file()),
    };
    let running = find();
    let count = running.processes.len();
    if let Some(supervisor) = &running.supervisor {
        // Stop the supervisor first, so that it cannot restart the servers. It stops its own children.
        supervisor.signal(Signal::TERM);
        // A process that was stopped with Ctrl-Z handles the signal only after it continues.
        supervisor.signal(Signal::CONT);
        while Identity::is_running(supervisor) {
            clock.sleep(POLL).await;
        }
    }
    stop_all(&find().processes, clock).await;
    // No process runs any more, so `running.json` is obsolete.
    let _ = std::fs::remove_file(home.running_file());
    count
}

/// Deletes the installation in `home` and its profiles.
pub(crate) fn purge(context: &Context, home: &InstallationDir) -> Result<(), Failure> {
    std::fs::remove_dir_all(home.path()).map_err(|error| Failure::local("cannot delete", home.path(), &error))?;
    let Ok(store) = context.environment.profiles() else {
        // Without a directory for profiles there are no profiles.
        return Ok(());
    };
    if !store.path().exists() {
        return Ok(());
    }
    store.update(|all| {
        all.profiles.retain(|_, profile| profile.data_dir.as_deref() != Some(home.path()));
        if all.default.as_ref().is_some_and(|name| !all.profiles.contains_key(name)) {
            all.default = None;
        }
    })?;
    Ok(())
}
