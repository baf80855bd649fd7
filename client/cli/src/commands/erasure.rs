//! `dbfs erasure`: shows the progress of erasure coding, or waits for its end.
//!
//! Invariant: `--wait` succeeds only on reports that the clusters sent after it began, because an earlier report may
//! lack the latest uploads.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Client;
use client::buckets::BucketConfig;
use client::erasure::ErasureStatus;
use client::names::Report;
use common::units::ByteCount;
use proto::error::ErrorCode;
use serde_json::json;
use tokio::sync::watch;

use crate::commands::preflight;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::progress::{ProgressDisplay, Reading};

const POLL_PERIOD: Duration = Duration::from_millis(500);
/// A restart of a node holds conversion for less than this time.
const HOLD_MAX: Duration = Duration::from_secs(20);
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Shows the progress of erasure coding, which `bucket set --erasure` turns on (admin).
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Shows the coded data of each cluster, the space saved, and how many nodes, hosts and zones may fail
    Status {
        /// Wait until all files that are old enough are converted, and their space is freed. Fails if a cluster's
        /// conversion is on hold for 20 seconds
        #[arg(long)]
        wait: bool,
    },
}

pub(crate) async fn run(context: &Context, Verb::Status { wait }: Verb) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let (client, console) = (&connection.client, &context.console);
    preflight::require_admin(client).await?;
    let buckets = client.buckets().list().await?;
    let report = if wait { wait_until_settled(context, client).await? } else { client.monitoring().report().await? };
    let warnings = report.erasure_warnings(buckets.iter().filter_map(|bucket| bucket.erasure?.code()));
    if console.is_json() {
        let clusters = Vec::from_iter(report.clusters.iter().map(|it| report.erasure_of(&it.name)));
        let settled = clusters.iter().all(|cluster| !cluster.busy);
        return console.document(&json!({ "settled": settled, "clusters": clusters, "warnings": warnings }));
    }
    if report.erasure.is_empty() {
        console.note("no bucket uses erasure coding: see `dbfs bucket set --erasure`");
    }
    report.erasure.iter().flat_map(lines).try_for_each(|line| console.line(&human::plain(&line)))?;
    console.flush()?;
    warnings.iter().for_each(|warning| console.warn(&human::plain(warning)));
    Ok(())
}

/// Returns the warnings for `changes` to buckets, by name, that are yet to be made. Errors are ignored, because the
/// changes report their own.
pub(super) async fn warnings_for(client: &Client, mut changes: BTreeMap<&str, BucketConfig>) -> Vec<String> {
    changes.retain(|_, it| it.erasure.is_some() || it.copies.is_some() || it.accept_lower_tolerance.is_some());
    if changes.is_empty() {
        return Vec::new();
    }
    let Ok(report) = client.monitoring().report().await else { return Vec::new() };
    let mut warnings = report.erasure_warnings(changes.values().filter_map(|change| change.erasure?.try_into().ok()));
    for (name, change) in changes.iter().filter(|(_, it)| it.erasure.is_some() || !report.erasure.is_empty()) {
        let current = client.buckets().find(name).await.ok().flatten().map(|bucket| bucket.config);
        warnings.extend(report.predict_erasure_holds(name, &current.unwrap_or_default(), change));
    }
    warnings.iter().map(|warning| human::plain(warning)).collect()
}

async fn wait_until_settled(context: &Context, client: &Client) -> Result<Report, Failure> {
    let (console, clock) = (&context.console, &context.seams.clock);
    let (progress, shown) = watch::channel(Reading::default());
    let _display = ProgressDisplay::start(console, clock, move || shown.borrow().clone());
    let (begun, mut waiter) = (clock.now(), Waiter::default());
    loop {
        let elapsed = clock.now().since(begun);
        match client.monitoring().report().await {
            Ok(report) if waiter.is_settled(&report, elapsed)? => return Ok(report),
            Ok(report) => {
                let busy = report.erasure.iter().find(|cluster| cluster.busy);
                let text = busy.map_or_else(|| "waiting for the clusters to report".to_owned(), summarize);
                progress.send_modify(|reading| reading.name = human::plain(&text));
            }
            Err(error) if error.kind().is_passing() => console.failure(&error.into()),
            Err(error) => return Err(error.into()),
        }
        clock.sleep(POLL_PERIOD).await;
    }
}

/// The times are by cluster name, and count from the start of the wait.
#[derive(Default)]
struct Waiter {
    held_since: BTreeMap<String, Duration>,
    reported_at: BTreeMap<String, Duration>,
}

impl Waiter {
    /// Fails if a cluster has been on hold or silent for too long.
    fn is_settled(&mut self, report: &Report, now: Duration) -> Result<bool, Failure> {
        let mut is_settled = true;
        for cluster in &report.clusters {
            let (name, status) = (&cluster.name, report.erasure_of(&cluster.name));
            let sent = cluster.report_age.map(|age| now.saturating_sub(age));
            let reported_at = self.reported_at.entry(name.clone()).or_default();
            *reported_at = sent.unwrap_or(*reported_at);
            if now > *reported_at + SILENCE_MAX {
                let failure = Failure::of(ErrorCode::Problems, format!("cluster {name} does not report"));
                return Err(failure.hint("start a majority of its voters: see `dbfs status`"));
            }
            let only_frees = status.waiting_chunks == 0 && status.reverting_chunks == 0 && !status.frees_in.is_zero();
            if let Some(hold) = status.describe_hold().filter(|_| status.busy && !only_frees) {
                if now >= *self.held_since.entry(name.clone()).or_insert(now) + HOLD_MAX {
                    let hint = "conversion continues once the cause is removed";
                    return Err(Failure::of(ErrorCode::Problems, hold).hint(hint));
                }
            } else {
                self.held_since.remove(name);
            }
            is_settled &= !status.busy && sent > Some(POLL_PERIOD);
        }
        Ok(is_settled)
    }
}

const fn state(status: &ErasureStatus) -> &'static str {
    match (&status.held_because, status.busy) {
        (Some(_), _) => "on hold",
        (None, true) => "busy",
        (None, false) => "up to date",
    }
}

fn describe_freeing(status: &ErasureStatus) -> Option<String> {
    let time = human::span(Duration::from_secs(status.frees_in.as_secs().max(1)));
    (!status.frees_in.is_zero()).then(|| format!("space is freed within {time}"))
}

fn describe_tolerance(status: &ErasureStatus) -> Option<String> {
    let counts = status.tolerance.map(|it| [(it.nodes, "node"), (it.hosts, "host"), (it.zones, "zone")])?;
    Some(counts.map(|(count, noun)| human::count(count.into(), noun)).join(", "))
}

/// One line for `dbfs status` and for the progress display.
pub(super) fn summarize(status: &ErasureStatus) -> String {
    let size = ByteCount::new;
    let parts = [
        Some(format!("{} coded, {} saved", size(status.coded_bytes), size(status.saved_bytes))),
        (status.waiting_chunks > 0).then(|| format!("{} waiting", size(status.waiting_bytes))),
        (status.reverting_chunks > 0).then(|| format!("{} reverting", size(status.reverting_bytes))),
        describe_freeing(status),
        describe_tolerance(status).map(|counts| format!("may fail: {counts}")),
    ];
    format!("{}  {}; {}", status.name, state(status), Vec::from_iter(parts.into_iter().flatten()).join("; "))
}

fn lines(status: &ErasureStatus) -> Vec<String> {
    let amount = |chunks, bytes| format!("{} in {}", ByteCount::new(bytes), human::count(chunks, "chunk"));
    let (coded, saved) = (amount(status.coded_chunks, status.coded_bytes), status.saved_bytes);
    let percent = 100.0 * saved as f64 / saved.saturating_add(status.fragment_bytes).max(1) as f64;
    let rows = [
        ("reason", status.held_because.clone()),
        ("coded", Some(format!("{coded}, stored as {}", ByteCount::new(status.fragment_bytes)))),
        ("saved", Some(format!("{} ({percent:.0} %)", ByteCount::new(saved)))),
        ("waiting", (status.waiting_chunks > 0).then(|| amount(status.waiting_chunks, status.waiting_bytes))),
        ("reverting", (status.reverting_chunks > 0).then(|| amount(status.reverting_chunks, status.reverting_bytes))),
        ("pending", describe_freeing(status)),
        ("may fail", describe_tolerance(status)),
    ];
    let rows = rows.into_iter().filter_map(|(label, text)| Some(format!("  {label:<9}  {}", text?)));
    std::iter::once(format!("cluster {}  {}", status.name, state(status))).chain(rows).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cluster's report is 1 second old.
    fn report(busy: bool, held_because: Option<&str>) -> Report {
        let mut report = crate::fixture::installation();
        let mut status = report.erasure_of("alpha");
        (status.busy, status.held_because) = (busy, held_because.map(str::to_owned));
        report.erasure.push(status);
        report
    }

    /// Returns the result of the last poll. The wait must continue after all others.
    fn poll(polls: &[(u64, &Report)]) -> Result<bool, String> {
        let (mut waiter, mut result) = (Waiter::default(), Ok(false));
        for (seconds, report) in polls {
            assert_eq!(result, Ok(false), "before second {seconds}");
            result = waiter.is_settled(report, Duration::from_secs(*seconds)).map_err(|failure| failure.message);
        }
        result
    }

    #[test]
    fn wait_ends_with_an_idle_report_from_after_its_start() {
        let (idle, busy) = (report(false, Some("no work is due")), report(true, None));
        assert_eq!(poll(&[(1, &idle), (2, &busy), (500, &busy), (501, &idle)]), Ok(true));
    }

    #[test]
    fn wait_fails_only_after_a_continuous_hold() {
        let (mut held, busy) = (report(true, Some("a disk is full")), report(true, None));
        let error = poll(&[(0, &held), (19, &busy), (21, &held), (40, &held), (41, &held)]).unwrap_err();
        assert_eq!(error, "erasure coding in cluster alpha is on hold: a disk is full");
        held.erasure[0].frees_in = Duration::from_secs(100);
        assert_eq!(poll(&[(0, &held), (50, &held)]), Ok(false));
    }

    #[test]
    fn wait_survives_a_missing_report_but_not_a_long_silence() {
        let mut silent = report(false, None);
        silent.clusters[0].report_age = None;
        let result = poll(&[(100, &report(true, None)), (101, &silent), (160, &silent)]);
        assert_eq!(result.unwrap_err(), "cluster alpha does not report");
    }

    #[test]
    fn saving_is_relative_to_the_replicas() {
        let mut status = report(false, None).erasure_of("alpha");
        (status.coded_chunks, status.coded_bytes, status.fragment_bytes, status.saved_bytes) = (1, 400, 600, 200);
        let expected = [
            "cluster alpha  up to date",
            "  coded      400 B in 1 chunk, stored as 600 B",
            "  saved      200 B (25 %)",
        ];
        assert_eq!(lines(&status), expected);
    }
}
