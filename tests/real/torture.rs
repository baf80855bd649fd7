//! Injects random faults under load, following a plan generated from a seed. Servers are killed, paused or stopped,
//! sometimes all at once. Networks are cut or slowed. Disks fail, hang, fill up or corrupt data. Databases are damaged,
//! and a node loses all its data. A second plan kills and partitions whole clusters of a replicated bucket.
//! Meanwhile, a mount in each mode is paused, cut off and killed. A third plan also replaces machines, and adds trees
//! of small files and large concurrent appends to the load.
//!
//! `DBFS_TORTURE_SECONDS` sets the duration. `DBFS_SEED` repeats the fault plan of an earlier run, but not its timing
//! relative to the load. The report summarizes the clients' results:
//!
//! ```text
//! cargo xtask soak --seconds 600 torture
//! ```
//!
//! When the test runs as root, each server runs in a network namespace, and a network cut drops packets. Otherwise, or
//! if `DBFS_TORTURE_RELAY` is set, a TCP relay simulates the cut by holding back bytes.

mod load;
mod plan;

use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use common::encryption::MasterKeys;
use common::random::Random;
use dbfs_tests::{
    DiskFault, DiskFaults, Effect, Hosts, Installation, Isolation, Relay, Rule, Shape, isolate, signal, skip, within,
};

use crate::faults::retire_dead_nodes;
use crate::mount::Mode;
use crate::replication::wait_for_copies;
use crate::restart::StopOnDrop;
use crate::settings::{SHORT_TRUST, SMALL_CHUNKS};
use crate::workloads::Workload;
use crate::workloads::replacement::{Replacement, wipe};
use load::{LoadClient, Tally};
use plan::{BAD_NODE, BAD_SUPERNODE, Fault, SERVERS, Step, cluster_plan, pick, plan, replacement_plan};

/// The default run is short and always follows the same plan.
const SECONDS: u64 = 60;
const SEED: u64 = 1;

/// The clients that use only commands.
const CLIENTS: u64 = 2;
/// The modes of the further clients, which also use a mount.
const MODES: [Mode; 3] = [Mode::Shared, Mode::WriteBack, Mode::Exclusive];
/// The pause between two rounds of a bulk load.
const BULK_REST: Duration = Duration::from_secs(1);
/// The timeout for restoring redundancy, and for reclaiming deleted files.
const PATIENCE: Duration = Duration::from_secs(180);
/// The space that a disk without chunks may use: segment headers and the journal.
const OWN_FILES_BYTES_MAX: u64 = 8 << 20;

/// Timers of seconds instead of minutes or days, so that deletion, repair, inventories and scrubbing overlap the
/// faults. Every cleanup delay in the table "Data left by" of `docs/reference/limits.md` must be shorter than
/// [`PATIENCE`].
const FAST: [(&str, &str); 15] = [
    // Only this timer ends the session of a client that died before a cluster had recorded its upload.
    ("DBFS__SUPERNODE__TIMINGS__SESSION_IDLE_MAX", "150s"),
    ("DBFS__SUPERNODE__TIMINGS__UPLOAD_TICKET_LIFETIME", "120s"),
    ("DBFS__SUPERNODE__TIMINGS__TRASH_KEEP", "500ms"),
    ("DBFS__SUPERNODE__TIMINGS__TIDY_PERIOD", "200ms"),
    ("DBFS__CHUNKSERVER__STORE__SEGMENT_BYTES", "64MiB"),
    ("DBFS__CHUNKSERVER__STORE__DISK_HANG_AFTER", "2s"),
    ("DBFS__CHUNKSERVER__TIMINGS__SUSPECT_AFTER", "2s"),
    ("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "4s"),
    ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "20s"),
    ("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "20s"),
    ("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "1s"),
    ("DBFS__CHUNKSERVER__TIMINGS__RECLAIM_PERIOD", "200ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__INVENTORY_PERIOD", "15s"),
    ("DBFS__CHUNKSERVER__TIMINGS__SCRUB_PERIOD", "10s"),
    ("DBFS__CHUNKSERVER__TIMINGS__UPLOAD_SILENCE_MAX", "60s"),
];

/// The kind of faults in a run.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scope {
    Servers,
    /// The faults of `Servers`, on an installation that is encrypted at rest.
    EncryptedServers,
    /// The faults of `Servers`, while every new chunk is erasure-coded at once.
    CodedServers,
    /// The faults of `Servers` and replaced machines, under bulk loads.
    ReplacedServers,
    Clusters,
}

impl Scope {
    const fn shape(self) -> Shape {
        match self {
            Self::Servers | Self::EncryptedServers | Self::CodedServers | Self::ReplacedServers => {
                Shape { nodes: 4, ..Shape::ONE_CLUSTER }
            }
            Self::Clusters => Shape::FULL,
        }
    }
}

enum Network {
    Hosts(Hosts),
    Relay(Relay),
}

struct Torture {
    installation: Installation,
    network: Network,
    /// The disks of [`BAD_NODE`] and [`BAD_SUPERNODE`].
    disks: [DiskFaults; 2],
    begun: Instant,
}

/// The body of the torture test. `main.rs` declares the test itself.
#[allow(clippy::disallowed_methods, reason = "a test watches real processes by the real clock")]
pub(super) fn run(faults: Scope) {
    let isolation = match std::env::var_os("DBFS_TORTURE_RELAY") {
        Some(_) => Isolation::Unavailable,
        None => {
            let isolation = isolate(Hosts::PROGRAMS, faults.shape().processes());
            if isolation == Isolation::Unavailable {
                skip("dropping packets needs root and iproute2; the torture test uses a relay instead");
            }
            isolation
        }
    };
    if isolation == Isolation::Passed {
        return;
    }
    let number = |name: &str| std::env::var(name).ok().and_then(|value| value.parse().ok());
    let seed = dbfs_tests::seed(SEED);
    let lasting = Duration::from_secs(number("DBFS_TORTURE_SECONDS").unwrap_or(if faults == Scope::Clusters {
        SECONDS / 2
    } else {
        SECONDS
    }));

    let mut key = tempfile::NamedTempFile::new().unwrap();
    key.write_all(MasterKeys::generate_line().as_bytes()).unwrap();
    let key_file = (faults == Scope::EncryptedServers).then(|| key.path().to_str().unwrap());
    let mut torture = Torture::start(isolation, faults, key_file);
    let scratch = torture.installation.scratch().to_owned();
    let client = |number| LoadClient::new(torture.installation.caller(), &scratch, number, seed.wrapping_add(number));
    let with_mounts = (CLIENTS..).zip(MODES).map(|(number, mode)| client(number).with_mount(&scratch, mode));
    let clients: Vec<LoadClient> = (0..CLIENTS).map(client).chain(with_mounts).collect();
    let mut workloads = match faults {
        Scope::ReplacedServers => Workload::all(&torture.installation.caller(), &scratch),
        _ => Vec::new(),
    };
    let is_over = AtomicBool::new(false);
    let mut clients: Vec<LoadClient> = std::thread::scope(|scope| {
        let threads: Vec<_> = clients.into_iter().map(|client| scope.spawn(|| client.run(&is_over))).collect();
        for workload in &mut workloads {
            let is_over = &is_over;
            scope.spawn(move || run_workload(workload, is_over));
        }
        let ending = StopOnDrop(&is_over);
        let begun = torture.begun;
        let steps: Box<dyn Iterator<Item = Step>> = match faults {
            Scope::Clusters => Box::new(cluster_plan(seed)),
            Scope::ReplacedServers => Box::new(replacement_plan(seed)),
            Scope::Servers | Scope::EncryptedServers | Scope::CodedServers => Box::new(plan(seed)),
        };
        steps.take_while(|_| begun.elapsed() < lasting).for_each(|step| torture.run_step(step));
        drop(ending);
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let healed = torture.wait_for_repair(faults.shape());
    clients.iter_mut().for_each(LoadClient::unmount);
    clients.iter_mut().for_each(LoadClient::read_all);
    if faults == Scope::Clusters {
        wait_for_copies(&torture.installation);
        torture.installation.kill("alpha");
        clients.iter_mut().for_each(LoadClient::read_all);
        torture.installation.start_missing();
    }
    if faults == Scope::CodedServers {
        torture.wait_for_coding();
        torture.installation.process("alpha-1").kill();
        clients.iter_mut().for_each(LoadClient::read_all);
        torture.installation.start_missing();
    }
    let bulk = Tally { violations: workloads.iter_mut().flat_map(Workload::finish).collect(), ..Tally::default() };
    let orphans = torture.delete_all_and_find_leaks(&mut clients, &workloads);
    let tallies: Vec<Tally> = clients.into_iter().map(|client| client.tally).chain([bulk]).collect();
    report(&tallies, healed, orphans.len());
    let violations: Vec<String> = tallies.into_iter().flat_map(|tally| tally.violations).chain(orphans).collect();
    assert!(violations.is_empty(), "DBFS_SEED={seed}\n{}", violations.join("\n"));
}

fn run_workload(workload: &mut Workload, is_over: &AtomicBool) {
    while !is_over.load(Ordering::Relaxed) {
        if let Err(error) = workload.run_round() {
            eprintln!("        a round of {} failed: {}", workload.name(), error.lines().last().unwrap_or_default());
        }
        sleep_for(BULK_REST);
    }
}

fn report(tallies: &[Tally], healed: Duration, orphaned: usize) {
    let sum = |field: fn(&Tally) -> u64| tallies.iter().map(field).sum::<u64>();
    let gap = tallies.iter().map(|tally| tally.longest_gap).max().unwrap();
    eprintln!(
        "changes: {} acknowledged, {} failed, {} unknown; reads: {} answered, {} not; longest unavailability {gap:.1?}; \
         full redundancy after {healed:.1?}",
        sum(|tally| tally.acknowledged),
        sum(|tally| tally.failed),
        sum(|tally| tally.unknown),
        sum(|tally| tally.read),
        sum(|tally| tally.unreadable),
    );
    let count = |kind: &str| {
        let all = tallies.iter().flat_map(|tally| &tally.violations);
        all.filter(|violation| violation.starts_with(kind)).count()
    };
    let [lost, torn, stale, duplicate] = ["lost", "torn", "stale", "duplicate"].map(count);
    eprintln!("{lost} lost, {torn} torn, {stale} stale, {duplicate} duplicate, {orphaned} orphaned");
}

impl Torture {
    #[allow(clippy::disallowed_methods, reason = "a test watches real processes by the real clock")]
    fn start(isolation: Isolation, faults: Scope, key_file: Option<&str>) -> Self {
        let key = key_file.map(|file| ("DBFS__ENCRYPTION__KEY_FILE", file));
        let mut installation =
            Installation::start_with(faults.shape(), &[SMALL_CHUNKS, SHORT_TRUST, &FAST, key.as_slice()].concat());
        assert_eq!(installation.metric("alpha-1", "dbfs_encrypted") > 0.0, key.is_some());
        let disks = [BAD_NODE, BAD_SUPERNODE].map(|server| {
            let faults = DiskFaults::prepare(&installation.scratch().join("faults").join(server));
            for process in installation.processes.iter_mut().filter(|process| process.name == server) {
                process.environment.extend(faults.environment());
            }
            faults
        });
        let network = match isolation {
            Isolation::Inside => Network::Hosts(Hosts::of(&mut installation)),
            _ => Network::Relay(Relay::between(&mut installation)),
        };
        installation.wait_until_healthy();
        if faults == Scope::Clusters {
            installation.run(["bucket", "set", "admin", "--clusters", "2"]).ok();
        }
        if faults == Scope::CodedServers {
            installation.run(["bucket", "set", "admin", "--erasure", "2+1", "--erasure-after", "0s"]).ok();
        }
        Self { installation, network, disks, begun: Instant::now() }
    }

    /// Injects one fault, waits, and undoes it.
    fn run_step(&mut self, Step { fault, lasting, calm }: Step) {
        eprintln!("{:5.1} s: {fault} for {lasting:.1?}", self.begun.elapsed().as_secs_f64());
        match fault {
            Fault::Kill(server) => {
                self.installation.process(server).kill();
                sleep_for(lasting);
            }
            Fault::KillAll => self.installation.kill_all(),
            Fault::Stop(server) => {
                self.signal(server, "TERM");
                sleep_for(lasting / 2);
                self.installation.process(server).kill();
            }
            Fault::Pause(server) => {
                self.signal(server, "STOP");
                sleep_for(lasting);
                self.signal(server, "CONT");
            }
            Fault::CutFrom(server) => self.inject_network_fault(&[(Some(server), None)], Effect::Cut, lasting),
            Fault::CutTo(server) => self.inject_network_fault(&[(None, Some(server))], Effect::Cut, lasting),
            Fault::Isolate(server) => {
                self.inject_network_fault(&[(Some(server), None), (None, Some(server))], Effect::Cut, lasting);
            }
            Fault::Separate(server) => {
                let others = SERVERS.into_iter().filter(|other| *other != server);
                let links = others.flat_map(|other| [(Some(server), Some(other)), (Some(other), Some(server))]);
                self.inject_network_fault(&links.collect::<Vec<_>>(), Effect::Cut, lasting);
            }
            Fault::CutBetween(one, other) => {
                self.inject_network_fault(&[(Some(other), Some(one))], Effect::Cut, lasting)
            }
            Fault::Slow(server, delay) => {
                self.inject_network_fault(&[(Some(server), None), (None, Some(server))], Effect::Slow(delay), lasting);
            }
            Fault::Disk(server, directory, fault) => self.fail_disk(server, directory, fault, lasting),
            Fault::DamageChunks(seed) => self.damage(BAD_NODE, "data/chunks", "segment-", seed),
            Fault::DamageDatabase(server, directory, seed) => {
                self.installation.process(server).kill();
                self.damage(server, directory, "", seed);
            }
            Fault::EmptyNode => self.wipe_bad_node(),
            Fault::ReplaceMachine => {
                self.replace_machine_and_kill_leader();
                sleep_for(lasting);
            }
            Fault::KillCluster(cluster) => {
                self.installation.kill(cluster);
                sleep_for(lasting);
            }
            Fault::Partition(one, other) => self.partition(one, other, lasting),
            Fault::ClusterAck(mode) => drop(self.installation.run(["bucket", "set", "admin", "--cluster-ack", mode])),
        }
        self.installation.start_missing();
        sleep_for(calm);
    }

    fn partition(&mut self, one: &str, other: &str, lasting: Duration) {
        let [ones, others] = [one, other].map(|prefix| self.installation.names(prefix));
        let pairs =
            ones.iter().flat_map(|one| others.iter().map(move |other| (Some(one.as_str()), Some(other.as_str()))));
        let links: Vec<_> = pairs.flat_map(|(one, other)| [(one, other), (other, one)]).collect();
        assert!(!links.is_empty());
        self.inject_network_fault(&links, Effect::Cut, lasting);
    }

    fn signal(&mut self, server: &str, name: &str) {
        self.installation.process(server).pid.into_iter().for_each(|pid| signal(pid, name));
    }

    fn inject_network_fault(&mut self, links: &[(Option<&str>, Option<&str>)], effect: Effect, lasting: Duration) {
        let own = |name: Option<&str>| name.map(str::to_owned);
        let rules = links.iter().map(|(from, to)| Rule { from: own(*from), to: own(*to), effect }).collect();
        let set = |rules: Vec<Rule>| match &self.network {
            Network::Hosts(hosts) => hosts.set(&rules),
            Network::Relay(relay) => relay.set(&self.installation, rules),
        };
        set(rules);
        sleep_for(lasting);
        set(Vec::new());
    }

    fn fail_disk(&mut self, server: &str, directory: &str, fault: DiskFault, lasting: Duration) {
        let disk = &self.disks[usize::from(server == BAD_SUPERNODE)];
        disk.begin(fault, &self.installation.data().join(server).join(directory));
        sleep_for(lasting);
        disk.end();
        if fault == DiskFault::Sync {
            // After a failed fsync the disk's content is unknown until the server restarts and rereads it.
            self.installation.process(server).kill();
        }
    }

    /// Changes bytes in a segment, or in a database.
    fn damage(&self, server: &str, directory: &str, prefix: &str, seed: u64) {
        let directory = self.installation.data().join(server).join(directory);
        let files = std::fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path());
        let is_meant = |file: &PathBuf| {
            let name = file.file_name().unwrap().to_string_lossy();
            if prefix.is_empty() { name.ends_with(".db") } else { name.starts_with(prefix) }
        };
        let mut files: Vec<PathBuf> = files.filter(is_meant).collect();
        files.sort();
        let random = Random::seeded(seed);
        if !files.is_empty() {
            let chosen = pick(&random, &files.iter().collect::<Vec<_>>());
            corrupt_file(chosen, &random);
        }
    }

    /// Wipes [`BAD_NODE`], but only while the installation is healthy: the voter lost in the previous wipe must be
    /// replaced first.
    fn wipe_bad_node(&mut self) {
        if self.installation.status().is_none_or(|status| status["health"] != "healthy") {
            return;
        }
        self.installation.wipe(BAD_NODE);
    }

    fn replace_machine_and_kill_leader(&mut self) {
        let servers = [BAD_SUPERNODE, BAD_NODE];
        self.wait_for_repair(Scope::ReplacedServers.shape());
        let replacement = Replacement::plan(&self.installation, &servers);
        wipe(&mut self.installation, &servers);
        replacement.finish(&mut self.installation);
        let leader = self.installation.leader_of("names");
        self.installation.process(&leader).kill();
    }

    /// Waits until every chunk has all its replicas, and returns how long that took.
    #[allow(clippy::disallowed_methods, reason = "a test watches real processes by the real clock")]
    fn wait_for_repair(&mut self, shape: Shape) -> Duration {
        let healing = Instant::now();
        self.installation.start_missing();
        within(PATIENCE, "every chunk to be fully replicated", || {
            // Restart servers that exited on a disk error, as a supervisor would.
            self.installation.start_missing();
            let is_whole = |cluster: &serde_json::Value| {
                let nodes = || cluster["nodes"].as_array().into_iter().flatten();
                let count = |state: &str| nodes().filter(|node| node["state"] == state).count();
                // The former id of a wiped node is retired only when it is dead, which overload can delay for minutes.
                count("live") == shape.nodes as usize
                    && count("suspect") == 0
                    && cluster["under_replicated_chunks"] == 0
            };
            self.installation.status()?["clusters"].as_array()?.iter().all(is_whole).then_some(())
        });
        let healed = healing.elapsed();
        retire_dead_nodes(&self.installation);
        self.installation.wait_until_healthy();
        healed
    }

    /// Waits until all chunks are stored as fragments alone.
    fn wait_for_coding(&self) {
        within(PATIENCE, "every chunk to be coded", || {
            let status = self.installation.try_run(["erasure", "status", "--json"])?.json();
            let cluster = &status["clusters"][0];
            let is_coded = status["settled"] == true && cluster["waiting_chunks"] == 0 && cluster["coded_chunks"] != 0;
            dbfs_tests::transient(if is_coded { Ok(()) } else { Err(status.to_string()) })
        });
    }

    /// Deletes all files, and describes any leftovers that are not reclaimed in time.
    #[allow(clippy::disallowed_methods, reason = "a test watches real processes by the real clock")]
    fn delete_all_and_find_leaks(&self, clients: &mut [LoadClient], workloads: &[Workload]) -> Vec<String> {
        let begun = Instant::now();
        loop {
            // An upload whose outcome was unknown may still appear.
            clients.iter_mut().for_each(LoadClient::delete_all);
            workloads.iter().for_each(Workload::delete_all);
            // A killed mount stays registered, so the trash keeps its successor's skipped versions for an hour.
            self.installation.run(["--yes", "trash", "empty"]);
            let left = self.describe_leftovers();
            if left.is_empty() || begun.elapsed() > PATIENCE {
                eprintln!("{} orphans after {:.1?}", if left.is_empty() { "no" } else { "some" }, begun.elapsed());
                return left;
            }
            sleep_for(Duration::from_secs(1));
        }
    }

    /// Describes the leftovers after all files were deleted, one per line: files, uploads, chunks and non-empty disks.
    fn describe_leftovers(&self) -> Vec<String> {
        let Some(status) = self.installation.status() else { return vec!["orphaned: no status".to_owned()] };
        let clusters = status["clusters"].as_array().unwrap();
        let of_cluster = |cluster: &serde_json::Value| {
            ["uploads_open", "chunks"].map(|name| (format!("{name} of {}", cluster["name"]), cluster[name].clone()))
        };
        let of_supernodes = ["files", "uploads_open"].map(|name| (name.to_owned(), status[name].clone()));
        let counts = of_supernodes.into_iter().chain(clusters.iter().flat_map(of_cluster));
        let rows = counts.filter(|(_, count)| *count != 0).map(|(name, count)| format!("orphaned: {name} is {count}"));
        let is_empty = |disk: &serde_json::Value| {
            disk["copies"] == 0 && disk["used_bytes"].as_u64().is_some_and(|used| used <= OWN_FILES_BYTES_MAX)
        };
        let nodes = clusters.iter().flat_map(|cluster| cluster["nodes"].as_array().into_iter().flatten());
        let disks = nodes.flat_map(|node| node["disks"].as_array().into_iter().flatten());
        rows.chain(disks.filter(|disk| !is_empty(disk)).map(|disk| format!("orphaned: on {disk}"))).collect()
    }
}

/// Changes some bytes at random places, unless the server has deleted the file meanwhile.
fn corrupt_file(path: &Path, random: &Random) {
    let Ok(file) = std::fs::File::options().write(true).open(path) else { return };
    let length = file.metadata().unwrap().len().max(1);
    for _ in 0..20 {
        let (at, byte) = (random.below(length), random.bytes::<1>());
        file.write_all_at(&byte, at).unwrap();
    }
}

#[allow(clippy::disallowed_methods, reason = "faults last for a while, whatever the installation does")]
fn sleep_for(time: Duration) {
    std::thread::sleep(time);
}
