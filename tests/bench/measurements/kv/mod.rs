//! Compares key-value stores with etcd and Valkey, then measures failover and the cost of idle replicas.
//!
//! `etcd` and `valkey-server` must be in `PATH`; the rows of a missing program are skipped. All servers and clients
//! share this machine.

mod etcd;
mod load;
mod resp;
#[allow(dead_code)]
#[path = "../../../real/kv/setup.rs"]
mod setup;

use std::time::Duration;

use bench::{Latency, Processes};
use clap::ValueEnum;
use common::time::Clock;
use dbfs_tests::{Installation, eventually};

use crate::clients::connect;
use crate::systems::{Server, print_version};
use load::{Connection, Figures, Keys, Workload};

/// The numbers of shards and replicas for which [`Part::Unmerged`] is measured.
const UNMERGED_SHAPE: (u32, u32) = (3, 3);
/// The same for the parts that use RESP. The first is the default store.
const RESP_SHAPES: [(u32, u32); 2] = [(1, 3), (3, 3)];
const IDLE_REPLICAS: u32 = 16;
/// The pause before each failover. Meanwhile, leaders move to their preferred nodes, and start-up work finishes.
const SETTLE: Duration = Duration::from_secs(4);
/// A group slows its heartbeats after 10 s without writes.
const BECOME_IDLE: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    Etcd,
    Valkey,
    /// DBFS through the Rust client.
    Dbfs,
    /// As `dbfs`, but the clients share no requests. With 3 shards and 3 replicas.
    Unmerged,
    /// DBFS through RESP, with 1 or 3 shards and 3 replicas.
    Resp,
    /// A pipeline of 100 writes through RESP.
    Pipeline,
    /// Locks and counting scripts on one key.
    Scripts,
    Failover,
    Idle,
}

#[derive(clap::Args)]
#[command(after_help = "Each list is separated by commas. The table has a row for every combination.")]
pub(crate) struct Options {
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "etcd,valkey,dbfs,unmerged,resp,pipeline,scripts,failover,idle"
    )]
    only: Vec<Part>,
    #[arg(long, value_delimiter = ',', default_value = "1,16,64")]
    clients: Vec<usize>,
    #[arg(long, value_delimiter = ',', default_value = "uniform,hot")]
    keys: Vec<Keys>,
    #[arg(long, value_delimiter = ',', default_value = "1,3,5")]
    shards: Vec<u32>,
    #[arg(long, value_delimiter = ',', default_value = "3,5")]
    replicas: Vec<u32>,
    /// The measured time of each row, after a warm-up of 10 % of it.
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// The number of distinct keys.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(load::HOT_KEYS..))]
    key_count: u64,
    /// The number of leaders to kill.
    #[arg(long, default_value_t = 5)]
    failovers: usize,
    /// The measured time without, and then with, idle replicas.
    #[arg(long, default_value_t = 10)]
    idle_seconds: u64,
}

#[tokio::main(flavor = "multi_thread")]
pub(crate) async fn compare_with_etcd_and_valkey(options: &Options) {
    let wants = |part| options.only.contains(&part);
    let versions = [(Part::Etcd, "etcd"), (Part::Valkey, "valkey-server")]
        .map(|(part, program)| wants(part) && print_version(program, "--version"));
    let mut table = Table::begin(options);
    if versions[0] {
        let cluster = Server::start_peer("etcd");
        let [to_leader, to_follower] =
            [etcd::connect(&cluster, true).await, etcd::connect(&cluster, false).await].map(Connection::Etcd);
        table.baseline = table.measure_system("etcd", (1, 3), &[to_leader], Some(to_follower)).await;
    }
    if versions[1] {
        let valkey = Server::start_peer("valkey");
        let connections = resp::connect(&valkey.addresses, None, table.clients_max()).await;
        table.measure_system("Valkey", (1, 1), &resp::for_workload(&connections), None).await;
    }
    let mut notes = Vec::new();
    for replicas in &options.replicas {
        notes.extend(measure_stores(&table, *replicas).await);
    }
    println!("\n{}", notes.join("\n"));
    if wants(Part::Failover) {
        measure_failover(options.failovers).await;
    }
    if wants(Part::Idle) {
        measure_idle_replicas(Duration::from_secs(options.idle_seconds)).await;
    }
}

/// Prints each row as soon as it is measured.
struct Table<'a> {
    options: &'a Options,
    /// The figures of etcd, in the order of the workloads; empty if etcd is skipped.
    baseline: Vec<Figures>,
}

impl<'a> Table<'a> {
    fn begin(options: &'a Options) -> Self {
        println!(
            "\n50 % get, 25 % put, 25 % delete on {} keys with values of {} bytes. Only the Rust client uses TLS.\n",
            options.key_count,
            load::VALUE.len()
        );
        println!(
            "| System | Shards | Replicas | Keys | Clients | Operations per second | p50, ms | p99, ms \
             | Rate / etcd | p50 / etcd |\n|---|---|---|---|---|---|---|---|---|---|"
        );
        Self { options, baseline: Vec::new() }
    }

    fn clients_max(&self) -> usize {
        self.options.clients.iter().copied().max().unwrap()
    }

    /// Fills an empty system and runs all workloads on it. A last row has one client on the connection `to_follower`.
    async fn measure_system(
        &self,
        system: &str,
        (shards, replicas): (u32, u32),
        connections: &[Connection],
        to_follower: Option<Connection>,
    ) -> Vec<Figures> {
        let Options { key_count, seconds, ref keys, ref clients, .. } = *self.options;
        load::fill(connections, key_count).await;
        let direct = keys.iter().flat_map(|keys| clients.iter().map(move |clients| ("", *keys, *clients, connections)));
        let forwarded = to_follower.iter().map(|it| (", to a follower", keys[0], 1, std::slice::from_ref(it)));
        let mut rows: Vec<Figures> = Vec::new();
        for (route, keys, clients, connections) in direct.chain(forwarded) {
            let workload = Workload { keys, key_count, clients, lasting: Duration::from_secs_f64(seconds) };
            let figures = workload.run(connections).await;
            let Figures { rate, latency: Latency { p50, p99, .. } } = figures;
            let ratios = self
                .baseline
                .get(rows.len())
                .map_or("|".to_owned(), |etcd| format!("{:.2} | {:.2}", rate / etcd.rate, p50 / etcd.latency.p50));
            println!(
                "| {system}{route} | {shards} | {replicas} | {keys:?} | {clients} | {rate:.0} | {p50:.2} | {p99:.2} \
                 | {ratios} |"
            );
            rows.push(figures);
        }
        rows
    }
}

/// Measures stores that have `replicas` replicas per shard. The cluster has one node per replica. Returns the results
/// that do not fit into the table.
async fn measure_stores(table: &Table<'_>, replicas: u32) -> Vec<String> {
    let (options, mut notes) = (table.options, Vec::new());
    let wants = |part| options.only.contains(&part);
    for &shards in &options.shards {
        let shape = (shards, replicas);
        let wants_unmerged = wants(Part::Unmerged) && shape == UNMERGED_SHAPE;
        let wants_resp =
            [Part::Resp, Part::Pipeline, Part::Scripts].into_iter().any(wants) && RESP_SHAPES.contains(&shape);
        if !(wants(Part::Dbfs) || wants_unmerged || wants_resp) {
            continue;
        }
        let installation = setup::start(replicas, &[("DBFS__CHUNKSERVER__KV__TLS", "false")]);
        setup::create_store(&installation, "bench", shards, replicas);
        setup::wait_until_balanced(&installation, "bench", replicas as usize);
        if wants(Part::Dbfs) {
            let store = connect(&installation).await.open_store("bench").await.unwrap();
            table.measure_system("DBFS", shape, &[Connection::Dbfs(store)], None).await;
        }
        if wants_unmerged {
            let (client, mut stores) = (connect(&installation).await, Vec::new());
            for _ in 0..table.clients_max() {
                stores.push(Connection::Dbfs(client.open_store("bench").await.unwrap()));
            }
            table.measure_system("DBFS, unmerged", shape, &stores, None).await;
        }
        if wants_resp {
            notes.extend(measure_resp(table, &installation, shape).await);
        }
    }
    notes
}

/// Spreads the connections over all nodes. The first one goes to the leader of the first shard.
async fn measure_resp(table: &Table<'_>, installation: &Installation, (shards, replicas): (u32, u32)) -> Vec<String> {
    let (options, mut notes) = (table.options, Vec::new());
    let mut addresses = setup::resp_addresses(installation, "bench", replicas as usize);
    let key = setup::create_key(installation, "bench");
    resp::put_leader_first(&mut addresses, &key).await;
    let connections = resp::connect(&addresses, Some(&key), table.clients_max().max(2)).await;
    if options.only.contains(&Part::Resp) {
        let to_follower = (shards == 1).then(|| Connection::Resp(connections[1].clone()));
        table.measure_system("DBFS, RESP", (shards, replicas), &resp::for_workload(&connections), to_follower).await;
        if shards == 1 {
            let direct = resp::for_workload(&resp::connect(&addresses[..1], Some(&key), table.clients_max()).await);
            table.measure_system("DBFS, RESP, all to the leader", (shards, replicas), &direct, None).await;
        }
    }
    if options.only.contains(&Part::Pipeline) {
        notes.push(resp::measure_pipelines(installation, connections[0].clone()).await);
    }
    for clients in options.clients.iter().filter(|_| shards == 1 && options.only.contains(&Part::Scripts)) {
        notes.push(resp::measure_scripts(&connections[..*clients], Duration::from_secs_f64(options.seconds)).await);
    }
    notes.into_iter().map(|note| format!("- Shards: {shards}; {note}")).collect()
}

/// Kills a shard's leader, and measures the time until a write succeeds again. The client uses default settings.
async fn measure_failover(rounds: usize) {
    let (mut installation, clock) = (setup::start(3, &[]), Clock::real());
    setup::create_store(&installation, "bench", 1, 3);
    let store = connect(&installation).await.open_store("bench").await.unwrap();
    let mut gaps = Vec::new();
    for _ in 0..rounds {
        clock.sleep(SETTLE).await;
        setup::wait_until_healthy(&installation, "bench");
        let leader = setup::leader_of(&installation, "bench", 0);
        store.put("key", load::VALUE).await.unwrap();
        let killed = clock.now();
        installation.process(&leader).kill();
        eventually("writes to resume", async || store.put("key", load::VALUE).await).await;
        gaps.push(clock.now().since(killed));
        installation.restart(&leader, &[]);
    }
    let all = format!("{gaps:.2?}");
    let Latency { p50, max, .. } = Latency::of(&mut gaps);
    println!("\nWrites resume after SIGKILL of the leader: median {p50:.0} ms, at most {max:.0} ms, rounds {all}");
}

async fn measure_idle_replicas(lasting: Duration) {
    let installation = setup::start(3, &[]);
    let before = idle_cost(&installation, lasting).await;
    setup::create_store(&installation, "bench", IDLE_REPLICAS, 3);
    setup::wait_until_balanced(&installation, "bench", 3);
    let after = idle_cost(&installation, lasting).await;
    println!();
    for ((node, cpu_before, memory_before), (_, cpu, memory)) in before.into_iter().zip(after) {
        let (cpu_added, memory_added) = (cpu - cpu_before, memory - memory_before);
        println!(
            "{IDLE_REPLICAS} idle replicas add {cpu_added:.2} % of a core and {memory_added:.0} MiB to {node} \
             (in total {cpu:.2} % and {memory:.0} MiB)"
        );
    }
}

/// The name of each node, its CPU use in percent of a core, and its resident memory in MiB.
async fn idle_cost(installation: &Installation, lasting: Duration) -> Vec<(&str, f64, f64)> {
    let clock = Clock::real();
    clock.sleep(BECOME_IDLE).await;
    let begin = |node: &dbfs_tests::Process| {
        let process = Processes::new(node.pid);
        (process.cpu_time(), process)
    };
    let nodes = &installation.processes[1..];
    let before: Vec<_> = nodes.iter().map(begin).collect();
    clock.sleep(lasting).await;
    let costs = nodes.iter().zip(before).map(|(node, (cpu, process))| {
        let share = (process.cpu_time() - cpu).as_secs_f64() / lasting.as_secs_f64();
        (node.name.as_str(), 100.0 * share, process.memory()[0].get() as f64 / f64::from(1 << 20))
    });
    costs.collect()
}
