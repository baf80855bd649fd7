//! Measures the effect of a fault on active clients: a process dies, or the disk of a node becomes slow.
//!
//! Each load runs for the same time before and after the fault begins. No operation may fail.

use std::time::Duration;

use bench::load::{Load, Sample, Watch};
use bench::{Latency, Processes};
use client::Client;
use client::download::{DownloadOptions, Sink};
use client::upload::{Source, UploadOptions};
use common::path::RemotePath;
use common::shutdown::Shutdown;
use common::time::Clock;
use common::units::ByteCount;
use dbfs_tests::{DiskFault, DiskFaults, Installation};
use serde::Serialize;

/// Too large to be stored inline, so that requests involve both the supernodes and the cluster.
const FILE_BYTES: ByteCount = ByteCount::new(100 << 10);
const FILES: u64 = 300;
const AT_ONCE: usize = 16;
/// Longer than an election.
const LASTING: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Fault {
    SupernodeLeaderDies,
    ClusterLeaderDies,
    NodeDies,
    DiskIsSlow,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Work {
    Write,
    Read,
}

/// The results of one load, before and during one fault.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    fault: Fault,
    work: Work,
    before: Figures,
    during: Figures,
}

#[derive(Debug, Serialize)]
struct Figures {
    per_second: f64,
    latency_millis: Latency,
}

impl From<Sample> for Figures {
    fn from(mut sample: Sample) -> Self {
        let per_second = sample.spans.len() as f64 / sample.elapsed.as_secs_f64();
        Self { per_second, latency_millis: Latency::of(&mut sample.spans) }
    }
}

/// Measures every fault once. `installation` has one cluster of three nodes.
pub(crate) async fn measure(
    installation: &mut Installation,
    client: &Client,
    shutdown: &Shutdown,
) -> anyhow::Result<Vec<Row>> {
    let run = async |work, load| Ok::<_, anyhow::Error>(Figures::from(run(client, shutdown, work, load).await?));
    run(Work::Write, Load { operations: FILES, at_once: AT_ONCE, lasting: None }).await?;
    let load = Load { operations: u64::MAX, at_once: AT_ONCE, lasting: Some(LASTING) };
    let disk = DiskFaults::prepare(&installation.scratch().join("slow"));
    let mut rows = Vec::new();
    for fault in [Fault::SupernodeLeaderDies, Fault::ClusterLeaderDies, Fault::NodeDies, Fault::DiskIsSlow] {
        for work in [Work::Write, Work::Read] {
            let victim = victim(installation, fault);
            eprintln!("{work:?} while {fault:?}: {victim}");
            if matches!(fault, Fault::DiskIsSlow) {
                let environment = disk.environment();
                installation.restart(&victim, &environment.each_ref().map(|(name, value)| (&**name, &**value)));
                installation.wait_until_healthy();
            }
            let before = run(work, load).await?;
            match fault {
                Fault::DiskIsSlow => disk.begin(DiskFault::Slow, &installation.data().join(&victim)),
                _ => installation.process(&victim).kill(),
            }
            rows.push(Row { fault, work, before, during: run(work, load).await? });
            disk.end();
            installation.start_missing();
            installation.wait_until_healthy();
        }
    }
    Ok(rows)
}

fn victim(installation: &Installation, fault: Fault) -> String {
    match fault {
        Fault::SupernodeLeaderDies => installation.leader_of("names"),
        Fault::ClusterLeaderDies => installation.leader_of("alpha"),
        Fault::NodeDies | Fault::DiskIsSlow => installation.follower_of("alpha"),
    }
}

async fn run(client: &Client, shutdown: &Shutdown, work: Work, load: Load) -> anyhow::Result<Sample> {
    let operation = |number: u64, shutdown| async move {
        let path: RemotePath = format!("/admin/faults/{}", number % FILES).parse()?;
        match work {
            Work::Write => {
                let options = UploadOptions { shutdown, ..UploadOptions::default() };
                client.upload(Source::generated(FILE_BYTES, number), &path, options).await?;
            }
            Work::Read => {
                let options = DownloadOptions { shutdown, ..DownloadOptions::default() };
                client.download(&path, Sink::discard(), options).await?;
            }
        }
        anyhow::Ok(1)
    };
    let sample =
        Watch { clock: &Clock::real(), processes: &Processes::default() }.run(shutdown, load, operation).await?;
    anyhow::ensure!(!shutdown.is_triggered(), "interrupted");
    Ok(sample)
}

/// The table rows, with a header.
pub(crate) fn table(rows: &[Row]) -> Vec<Vec<String>> {
    let task = format!("{FILE_BYTES}, {AT_ONCE} at once");
    let head = ["fault", &task, "per s before", "during", "p99 ms before", "during", "longest ms"].map(str::to_owned);
    let row = |Row { fault, work, before, during }: &Row| {
        let (earlier, later) = (before.latency_millis, during.latency_millis);
        let figures = [before.per_second, during.per_second, earlier.p99, later.p99, later.max];
        let names = [format!("{fault:?}"), format!("{work:?}")];
        names.into_iter().chain(figures.map(|figure| format!("{figure:.0}"))).collect()
    };
    std::iter::once(head.to_vec()).chain(rows.iter().map(row)).collect()
}
