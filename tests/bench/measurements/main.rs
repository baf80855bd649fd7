//! The developers' measurements: `cargo bench --bench measurements -- SCENARIO [OPTIONS]`.
//!
//! A scenario starts its own servers, prints results to stdout and progress to stderr, and asserts nothing about speed.
//! Some take an hour or write tens of GB, so without a scenario the command only lists them. See
//! `tests/bench/README.md`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "an unexpected value ends the measurement")]

// Shared by all scenarios.
mod contenders;
mod options;
mod report;
mod run;
mod systems;
mod timing;
mod workload;

// The scenarios.
mod builds;
mod cache;
mod changes;
mod encryption;
mod erasure;
mod gateway;
mod grants;
mod kv;
mod latency;
mod peers;
mod read_cache;
mod records;
mod replication;
mod s3;
mod scale;
mod scans;
mod servers;
mod side_by_side;
mod snapshots;
mod stalls;

// Fixtures of the real-process tests. They need the client or the RPC types, which `dbfs-tests` does not depend on.
// The test functions in these modules are not compiled here.
#[allow(dead_code, unused_imports)]
#[path = "../../real/clients.rs"]
mod clients;
#[allow(dead_code, unused_imports)]
#[path = "../../real/floods/mod.rs"]
mod floods;
#[allow(dead_code, unused_imports)]
#[path = "../../real/rights/mod.rs"]
mod rights;

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{CommandFactory, Parser, Subcommand};

use run::{OnInterrupt, Run};

/// Measures installations of real processes.
#[derive(Parser)]
#[command(bin_name = "cargo bench --bench measurements --", subcommand_value_name = "SCENARIO")]
#[command(after_help = "TMPDIR names the disk. Variables such as DBFS__CHUNKSERVER__... configure the servers.")]
struct Arguments {
    #[command(subcommand)]
    scenario: Option<Scenario>,
    /// The `dbfs` binary to measure. Default: the binary of this build
    #[arg(long, global = true, value_name = "FILE", value_parser = options::parse_file)]
    build: Option<PathBuf>,
    /// How often to repeat each measurement. The default depends on the scenario
    #[arg(long, global = true)]
    rounds: Option<NonZeroUsize>,
    /// Ignored; cargo passes this flag
    #[arg(long, global = true, hide = true)]
    bench: bool,
}

#[derive(Subcommand)]
enum Scenario {
    /// Compares two builds with `dbfs bench`, each with its own client and servers
    Builds(builds::Options),
    /// Compares the servers with another build, other file systems and the machine's limits; then injects faults
    #[command(alias = "side_by_side")]
    SideBySide(side_by_side::Options),
    /// Compares whole upload and download commands with SeaweedFS and MinIO
    Peers(peers::Options),
    /// Compares the S3 API with MinIO and SeaweedFS
    S3(s3::Options),
    /// Compares key-value stores with etcd and Valkey
    Kv(kv::Options),
    /// Times `dbfs update` after small changes, and `dbfs sync` of an unchanged tree
    Changes(changes::Options),
    /// Measures the gateway's rate and memory
    Gateway,
    /// Measures replication and failover between clusters
    ClusterCopies,
    /// Compares reads from another cluster with direct reads
    ReadCache,
    /// Compares reads from an S3 tier with direct reads
    Tier,
    /// Compares transfers with and without encryption at rest
    Encryption,
    /// Compares the space and the read rate of erasure coding with replicas and with MinIO
    Erasure(erasure::Options),
    /// Compares small reads with and without the shared cache
    SharedCache,
    /// Times the repair of a node that held 1 GiB
    RepairTime,
    /// Times the repair of a node that held thousands of small records
    SmallRecordRepair,
    /// Measures a client's throughput during repair
    RepairCost,
    /// Measures a client's throughput during scrubbing
    ScrubCost,
    /// Measures how long transfers wait for a node that hangs or dies
    Stalls,
    /// Measures a normal client's latency during floods
    FloodLatency(latency::Options),
    /// Measures the CPU time and memory of idle servers
    Idle,
    /// Compares request rates with 10,000 grants and with one
    ManyGrants,
    /// Times snapshots, diffs and restores, and compares request rates with 100 snapshots and with none
    Snapshots,
    /// Measures the restart time and memory of a node with a million chunks
    MillionChunks,
    /// Measures the opening time and memory of a chunk store with a million records
    MillionRecords,
    /// Measures lists, searches and restarts with ten million names
    TenMillionNames,
    /// Times `dbfs du --by` and the criteria of `dbfs search` with a million files
    Scans,
}

impl Scenario {
    fn measure(self, run: &Run) -> anyhow::Result<()> {
        match self {
            Self::Builds(options) => builds::compare(run, &options),
            Self::SideBySide(options) => side_by_side::compare(run, options)?,
            Self::Peers(options) => peers::compare_transfers_with_seaweedfs_and_minio(run, &options),
            Self::S3(options) => s3::compare_with_minio_and_seaweedfs(run, &options),
            Self::Kv(options) => run.repeat(|| kv::compare_with_etcd_and_valkey(&options)),
            Self::Changes(options) => changes::measure_updates_and_syncs(run, &options),
            Self::Gateway => gateway::measure_rate_and_memory(run),
            Self::ClusterCopies => replication::measure_copies_and_failover(run),
            Self::ReadCache => read_cache::compare_cached_with_direct_reads(run),
            Self::Tier => read_cache::compare_tiered_with_local_reads(run),
            Self::Encryption => encryption::compare_encrypted_with_plain(run),
            Self::Erasure(options) => erasure::compare_coded_with_replicated(run, &options),
            Self::SharedCache => cache::shared_cache_speedup(run),
            Self::RepairTime => run.repeat(servers::measure_repair_time),
            Self::SmallRecordRepair => run.repeat(servers::measure_small_record_repair),
            Self::RepairCost => stalls::background_work_cost(run, "heal"),
            Self::ScrubCost => stalls::background_work_cost(run, "scrub"),
            Self::Stalls => run.repeat(stalls::measure_stalls),
            Self::FloodLatency(options) => latency::latency_during_floods(run, &options),
            Self::Idle => run.repeat(servers::idle_cost),
            Self::ManyGrants => grants::compare_many_grants_with_one(run),
            Self::Snapshots => snapshots::measure_snapshots(run),
            Self::MillionChunks => run.repeat(scale::measure_million_chunks),
            Self::MillionRecords => run.repeat(records::measure_open_with_million_records),
            Self::TenMillionNames => run.repeat(scale::measure_ten_million_names),
            Self::Scans => run.repeat(scans::measure_scans),
        }
        Ok(())
    }
}

fn main() -> anyhow::Result<()> {
    let Arguments { scenario, build, rounds, .. } = Arguments::parse();
    let Some(scenario) = scenario else { return Ok(Arguments::command().print_help()?) };
    if let Some(build) = build {
        dbfs_tests::choose_binary(build);
    }
    // This scenario may have mounted another file system, which it must unmount itself.
    let on_interrupt =
        if matches!(scenario, Scenario::SideBySide(_)) { OnInterrupt::Wait } else { OnInterrupt::Abandon };
    run::supervise(rounds, on_interrupt, move |run| scenario.measure(run))
}
