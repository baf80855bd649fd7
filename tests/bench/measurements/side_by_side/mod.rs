//! Starts an installation of real processes, runs all workloads on it and on other file systems, measures the machine's
//! limits in each round, and prints a table. The workloads are in `tests/bench/comparison/`.
//!
//! The client library runs in this process for every installation. `--other-build` therefore compares only the servers,
//! and this program needs an optimized build.

mod faults;
mod peers;

use std::path::PathBuf;

use anyhow::Context as _;
use bench::{Processes, congestion_control};
use cli::context::Context;
use cli::options::Environment;
use client::Client;
use common::path::RemotePath;
use common::shutdown::Shutdown;
use common::units::{ByteCount, Span};
use comparison::{Comparison, Report, Scale, Store};
use dbfs_tests::{Installation, dbfs_binary};

use crate::options::parse_file;
use crate::report::print_table;
use crate::run::Run;
use crate::systems::start_build;
use peers::RunningPeer;

const ROUNDS: usize = 3;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  --peer moosefs                             everything, beside MooseFS
  --large '' --names '' --small 1KiB         small files and faults
  --large '' --names '' --small ''           faults alone
  --other-build OLD/dbfs                     the servers of this build beside those of another one")]
pub(crate) struct Options {
    /// Large files: size and number of concurrent transfers
    #[arg(long, value_delimiter = ',', default_value = "1GiBx1,100MiBx10", value_parser = parse_large_workload)]
    large: Vec<Option<(ByteCount, usize)>>,
    /// Sizes of small files, from 0 to a few MiB
    #[arg(long, value_delimiter = ',', default_value = "1KiB,16KiB,1MiB", value_parser = parse_list_item::<ByteCount>)]
    small: Vec<Option<ByteCount>>,
    /// Numbers of concurrent operations on small files
    #[arg(long, value_delimiter = ',', default_value = "1,16,64")]
    clients: Vec<usize>,
    /// Namespace sizes for the stat, list, search and rename tasks
    #[arg(long, value_delimiter = ',', default_value = "10000", value_parser = parse_list_item::<u64>)]
    names: Vec<Option<u64>>,
    /// How long each task on small files or names runs
    #[arg(long, default_value = "1s")]
    lasting: Span,
    /// Bytes to transfer when measuring the raw disk and network
    #[arg(long, default_value = "512MiB")]
    machine: ByteCount,
    /// Skip the measurements with a killed process and a slow disk
    #[arg(long)]
    no_faults: bool,
    /// Another file system: the name of a script in tests/bench/peers
    #[arg(long, value_name = "NAME")]
    peer: Vec<String>,
    /// Another `dbfs` binary whose servers are also measured
    #[arg(long, value_name = "FILE", value_parser = parse_file)]
    other_build: Option<PathBuf>,
    /// Congestion control of the client's sockets, for example cubic; default: the kernel's
    #[arg(long, value_name = "NAME")]
    congestion: Option<String>,
    /// Also write everything to this file, as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// Parses an item of a list. An empty list arrives as one empty string, which yields `None`.
fn parse_list_item<T: std::str::FromStr<Err: std::fmt::Display>>(text: &str) -> Result<Option<T>, String> {
    if text.is_empty() { Ok(None) } else { text.parse().map(Some).map_err(|error: T::Err| error.to_string()) }
}

fn parse_large_workload(text: &str) -> Result<Option<(ByteCount, usize)>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let (size, at_once) = text.split_once('x').ok_or("write SIZExNUMBER, for example 1GiBx1")?;
    let size = size.parse().map_err(|error| format!("{error}"))?;
    Ok(Some((size, at_once.parse().map_err(|error| format!("{error}"))?)))
}

/// The running systems. `peers` must be dropped first, because their files are in the directory of the first
/// installation.
struct RunningSystems {
    peers: Vec<RunningPeer>,
    installations: Vec<(&'static str, Installation)>,
}

pub(crate) fn compare(run: &Run, options: Options) -> anyhow::Result<()> {
    // Use as many threads as the `dbfs` command does. The servers use the remaining processors.
    let threads = std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?;
    let (shutdown, rounds) = (run.shutdown.clone(), run.rounds_or(ROUNDS));
    let running = start(&options)?;
    let work = async move {
        let scratch = running.installations.first().map(|(_, first)| first.scratch().to_owned()).unwrap_or_default();
        let mut stores = Vec::new();
        for (name, installation) in &running.installations {
            stores.push(store(name, installation, connect(installation, &options, &shutdown).await?).await?);
        }
        stores.extend(running.peers.iter().map(|peer| Store::peer(peer.description.clone())));
        let seams =
            client::Seams { network: common::net::Network::tcp(options.congestion.clone()), ..client::Seams::real() };
        let comparison = Comparison {
            seams: &seams,
            shutdown: &shutdown,
            stores: &stores,
            scratch: &scratch,
            scale: scale(&options, rounds),
            progress: &|text| eprintln!("{text}"),
        };
        let report = comparison.run().await?;
        anyhow::Ok((report, running, options, shutdown))
    };
    // As in the `dbfs` command, the work runs on the same runtime threads that serve its connections.
    let (report, mut running, options, shutdown) = runtime.block_on(runtime.spawn(work))??;
    let mut faults = Vec::new();
    if let Some((_, first)) = running.installations.first_mut().filter(|_| !options.no_faults) {
        let client = runtime.block_on(connect(first, &options, &shutdown))?;
        faults = runtime.block_on(faults::measure(first, &client, &shutdown))?;
    }
    print(&report, &faults, &options, rounds)
}

fn start(options: &Options) -> anyhow::Result<RunningSystems> {
    // A tree of 10⁷ files and their directories exceeds the default limit.
    let limits = [("DBFS__SUPERNODE__LIMITS__ENTRIES_PER_USER_MAX", "1000000000")];
    let first = start_build(&dbfs_binary(), &limits);
    let scratch = first.scratch().to_owned();
    let mut running = RunningSystems { peers: Vec::new(), installations: vec![("DBFS", first)] };
    if let Some(program) = &options.other_build {
        running.installations.push(("the other build", start_build(program, &limits)));
    }
    for name in &options.peer {
        running.peers.extend(RunningPeer::start(name, &scratch)?);
    }
    Ok(running)
}

async fn connect(installation: &Installation, options: &Options, shutdown: &Shutdown) -> anyhow::Result<Client> {
    installation.wait_until_healthy();
    let command = installation.command();
    let variables = command.get_envs().filter_map(|(name, value)| Some((name.to_str()?, value?.to_str()?)));
    let mut context =
        Context::of_process(cli::options::Options::default(), Environment::of(variables), shutdown.clone());
    context.seams.network = common::net::Network::tcp(options.congestion.clone());
    Ok(context.connection(None).await?.client)
}

async fn store(name: &str, installation: &Installation, client: Client) -> anyhow::Result<Store> {
    let clusters = client.monitoring().status().await?.clusters;
    let copies = clusters.iter().map(|cluster| cluster.durability.copies).min().unwrap_or(0);
    let root = RemotePath::root().join(&client.users().whoami().await?.name)?;
    let mut store = Store::installation(client, root);
    name.clone_into(&mut store.name);
    store.durable = format!("{copies} copies fsynced on different nodes, TLS and checksums");
    store.servers = Processes::new(installation.processes.iter().filter_map(|process| process.pid));
    store.disks = vec![installation.data()];
    Ok(store)
}

fn scale(options: &Options, rounds: usize) -> Scale {
    Scale {
        rounds,
        large: options.large.iter().copied().flatten().collect(),
        small: options.small.iter().copied().flatten().collect(),
        clients: options.clients.clone(),
        names: options.names.iter().copied().flatten().collect(),
        lasting: options.lasting.get(),
        machine: options.machine,
    }
}

fn print(report: &Report, faults: &[faults::Row], options: &Options, rounds: usize) -> anyhow::Result<()> {
    let congestion = congestion_control(options.congestion.as_deref());
    println!();
    for store in &report.stores {
        println!("{}: {}", store.name, store.durable);
        println!("  MiB of each process before and after: {:?} {:?}", store.idle_mib, store.used_mib);
    }
    println!("congestion control: {congestion}");
    print_table(&report.machine_table());
    print_table(&report.table());
    if !faults.is_empty() {
        print_table(&faults::table(faults));
    }
    if let Some(path) = &options.json {
        let document = serde_json::json!({
            "rounds": rounds,
            "processors": std::thread::available_parallelism().map_or(0, std::num::NonZero::get),
            "congestion_control": congestion,
            "report": report,
            "faults": faults,
        });
        std::fs::write(path, serde_json::to_string_pretty(&document)?).with_context(|| path.display().to_string())?;
    }
    Ok(())
}
