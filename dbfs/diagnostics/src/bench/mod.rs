//! `dbfs bench`: measures an installation, and compares it with the limits of the machine's disk and network.
//!
//! This module owns the workload and the report, and deletes every file that it uploads. The report includes the
//! durability setting and the congestion control algorithm, because the results depend on both. The measurement code is
//! in the `bench` crate.
//!
//! Read `transfers.rs` for the workload.

mod numbers;
mod transfers;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bench::disk::Mode;
use bench::wire::{Chain, Wire};
use cli::connection::Connection;
use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use client::Seams;
use client::names::DeleteOptions;
use common::path::RemotePath;
use common::units::ByteCount;
use numbers::{Report, Workload};
use proto::error::ErrorCode;

/// Bounds on the baseline size. A smaller run would measure start-up costs; a larger one would not change the result.
const BASELINE_BYTES_MIN: u64 = 64 << 20;
const BASELINE_BYTES_MAX: u64 = 2 << 30;

/// Measures throughput and latency.
#[derive(Clone, Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("workload").required(true).args(["large", "small"]),
    after_help = "\
Examples:
  dbfs bench --large --size 1GiB --baseline   one large file, with baselines
  dbfs bench --small --files 5000             1 KiB files, 16 at a time

Results depend on other load. A local installation shares its disk and CPU with the client."
)]
pub struct Args {
    /// Upload and download large files
    #[arg(long)]
    large: bool,
    /// Upload and download many small files
    #[arg(long)]
    small: bool,
    /// Size of each file (default 1GiB, or 1KiB with --small)
    #[arg(long, value_name = "SIZE")]
    size: Option<ByteCount>,
    /// Number of files (default 1, or 2000 with --small)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    files: Option<u64>,
    /// Number of concurrent transfers (default 1, or 16 with --small)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=256))]
    parallel: Option<u64>,
    /// Also measure raw disk and network throughput, and compare the upload with them
    #[arg(long)]
    baseline: bool,
    /// Directory for the disk baseline. Default: the directory of the local installation
    #[arg(long, value_name = "DIR")]
    disk: Option<PathBuf>,
    /// Congestion control of the client's sockets, for example bbr; default: as for other commands
    #[arg(long, value_name = "NAME")]
    congestion: Option<String>,
}

pub(crate) async fn run(context: &Context, mut args: Args) -> Result<(), Failure> {
    args.congestion = args.congestion.or_else(|| context.environment.congestion_control());
    let mut context = context.clone();
    context.seams.network = common::net::Network::tcp(args.congestion.clone());
    let workload = Workload {
        size: args.size.unwrap_or(if args.large { ByteCount::mib(1024) } else { ByteCount::new(1024) }),
        files: args.files.unwrap_or(if args.large { 1 } else { 2000 }),
        parallel: args.parallel.unwrap_or(if args.large { 1 } else { 16 }),
    };
    let beginning = async {
        let connection = context.connection(None).await?;
        let own = connection.own_buckets().await?.into_iter().next().ok_or_else(|| {
            Failure::usage("the benchmark needs a bucket that you own").hint("create one with `dbfs bucket create`")
        })?;
        Ok::<_, Failure>((connection, own))
    };
    let begun = context.shutdown.guard(Box::pin(beginning)).await;
    let (connection, own) = begun.unwrap_or_else(|| Err(Failure::interrupted()))?;
    let place = own.join(&format!("bench-{:08x}", context.seams.random.number() as u32))?;
    let report = Box::pin(measure(&context, &connection, &place, workload, &args)).await;
    clean_up(&context, &connection, &place).await;
    report?.print(&context.console)
}

/// Runs the benchmark. Never cancels a write request, because a cancelled request could still be applied after the
/// benchmark's directory has been deleted.
async fn measure(
    context: &Context,
    connection: &Connection,
    place: &RemotePath,
    workload: Workload,
    args: &Args,
) -> Result<Report, Failure> {
    connection.client.make_directory(place, BTreeMap::new()).await?;
    let status = connection.client.monitoring().status().await?;
    let mut report = Report::new(workload, &status.clusters, args.congestion.as_deref());
    report.phases = transfers::run(context, &connection.client, place, workload).await?;
    if args.baseline {
        let bytes = ByteCount::new(workload.size.get().saturating_mul(workload.files));
        let directory = disk_directory(context, args)?;
        let baselines = measure_baselines(context, &directory, bytes);
        let measured = context.shutdown.guard(baselines).await;
        let (disk, wire) = measured.unwrap_or_else(|| Err(Failure::interrupted()))?;
        report.compare(disk, wire);
    }
    Ok(report)
}

/// Measures raw disk and network throughput, in bytes per second.
async fn measure_baselines(context: &Context, directory: &Path, bytes: ByteCount) -> Result<(f64, f64), Failure> {
    let Seams { clock, network, .. } = &context.seams;
    let bytes = ByteCount::new(bytes.get().clamp(BASELINE_BYTES_MIN, BASELINE_BYTES_MAX));
    context.console.note("measuring the disk baseline");
    let disk = bench::disk::writes(clock, directory, bytes, Mode::Direct).await.map_err(failure)?;
    context.console.note("measuring the network baseline");
    let wire = Wire::tls(clock.clone(), network.clone()).map_err(failure)?;
    Ok((disk, wire.throughput(Chain::TwoHops, bytes).await.map_err(failure)?))
}

fn failure(error: bench::Error) -> Failure {
    match error {
        bench::Error::Disk { path, source } => Failure::local("cannot measure the disk at", &path, &source),
        bench::Error::Network(source) => {
            Failure::new(Exit::Other, ErrorCode::Transport, format!("cannot measure the network: {source}"))
        }
    }
}

fn disk_directory(context: &Context, args: &Args) -> Result<PathBuf, Failure> {
    if let Some(directory) = &args.disk {
        return Ok(directory.clone());
    }
    let target = context.target(None)?;
    target.profile.and_then(|(_, profile)| profile.data_dir).ok_or_else(|| {
        Failure::usage("cannot tell which disk the nodes use").hint("pass a directory on it with --disk")
    })
}

async fn clean_up(context: &Context, connection: &Connection, place: &RemotePath) {
    let options = DeleteOptions { recursive: true, permanent: true, if_version: None };
    if let Err(error) = connection.client.delete(place, options).await {
        context.console.warn(&format!("cannot delete {place}: {error}"));
    }
}
