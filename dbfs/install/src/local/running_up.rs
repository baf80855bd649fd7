//! Handles `dbfs up` when another `dbfs up` is running: asks that process to start any missing servers.

use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;

use super::launch::{ExitedProcess, LocalProcesses};
use super::layout::{InstallationDir, Plan};
use super::{gateways, ready};

/// How long the other `dbfs up` may take to start the missing processes.
const WAIT_MAX: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(200);
/// A process that fails at start-up exits within this time.
const EARLY_EXIT_WINDOW: Duration = Duration::from_secs(3);

/// Asks the `dbfs up` that holds the lock to start the missing processes, and reports those that still do not run.
pub(super) async fn start_missing(
    context: &Context,
    home: &InstallationDir,
    plan: Option<&Plan>,
) -> Result<(), Failure> {
    let Some(plan) = plan else {
        let message = format!("another `dbfs up` is creating the installation in {}", home.path().display());
        return Err(Failure::of(ErrorCode::Busy, message).hint("wait until it has finished"));
    };
    let missing = || -> Vec<String> {
        let running = home.running_processes(plan).processes;
        let all = plan.processes();
        let missing = all.iter().filter(|(process, _, _)| !running.contains_key(&process.name));
        missing.map(|(process, _, _)| process.name.clone()).collect()
    };
    let before = missing();
    if before.is_empty() {
        return report_already_running(context, home, plan);
    }
    let request = home.start_request_file();
    std::fs::write(&request, "").map_err(|error| Failure::local("cannot write", &request, &error))?;
    context.console.note(&format!("starting the missing processes: {}", before.join(", ")));
    let clock = &context.seams.clock;
    let began = clock.now();
    let (mut left, mut since) = (before, began);
    while clock.now().since(began) < WAIT_MAX {
        if context.shutdown.is_triggered() {
            return Err(Failure::interrupted());
        }
        let (now, found) = (clock.now(), missing());
        // A failing process exits quickly and is restarted a few times, so wait until the set of missing processes is
        // stable.
        if found != left || request.exists() {
            (left, since) = (found, now);
        } else if now.since(since) >= EARLY_EXIT_WINDOW {
            break;
        }
        clock.sleep(POLL).await;
    }
    // Withdraws the request, so that it is not carried out much later.
    let _ = std::fs::remove_file(&request);
    if !left.is_empty() || plan.clusters.iter().any(|cluster| cluster.unfounded) {
        let left = left.iter().map(|name| ExitedProcess::new(home, name, "it cannot be started")).collect();
        check_serves(context, home, plan, left).await?;
    }
    report_already_running(context, home, plan)
}

/// Waits for new clusters, and prints a warning for each `missing` process. Fails if the installation cannot serve
/// requests without them.
async fn check_serves(
    context: &Context,
    home: &InstallationDir,
    plan: &Plan,
    missing: Vec<ExitedProcess>,
) -> Result<(), Failure> {
    let (target, password) = ready::target(home, plan)?;
    let mut processes = LocalProcesses::new(home.clone(), home.running_processes(plan));
    let ready = ready::wait(context, &target, password.as_deref(), plan, &mut processes, missing).await?;
    for ended in &ready.missing {
        context.console.warn(&ended.to_string());
    }
    let mut plan = plan.clone();
    if plan.record_founding(&ready.led) { home.save(&plan) } else { Ok(()) }
}

pub(super) fn report_already_running(context: &Context, home: &InstallationDir, plan: &Plan) -> Result<(), Failure> {
    let plan = gateways::with_configured_schemes(home, plan, &context.environment);
    let directory = home.path().display().to_string();
    let urls: Vec<_> = plan.gateways().iter().map(|gateway| &gateway.web).collect();
    if context.console.is_json() {
        let json = serde_json::json!({
            "directory": directory, "already_running": true, "gateways": urls, "s3_urls": plan.s3_urls(),
        });
        return context.console.document(&json);
    }
    context.console.line(&format!("DBFS is already running in {directory}"))?;
    for url in urls {
        context.console.line(&format!("  web console    {url}"))?;
        context.console.line(&format!("  WebDAV         {url}/dav/"))?;
    }
    for url in plan.s3_urls() {
        context.console.line(&format!("  S3 endpoint    {url}"))?;
    }
    context.console.line("  dbfs status    shows its state")?;
    context.console.line("  dbfs down      stops it")
}
