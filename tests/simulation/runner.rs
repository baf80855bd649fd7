//! Runs each simulation in a child process, because tokio seeds `select!` with a process-wide counter.

use std::process::Command;

use consensus::simulation::{self, Bug};
use parking_lot::Mutex;
use tempfile::TempDir;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::invariants::no_failure;
use crate::report::Report;
use crate::world::World;
use crate::{executor, mounts, scenarios, system};

const CHILD_ARGUMENTS: [&str; 3] = ["--ignored", "--nocapture", "one_run"];
const REPORT_PREFIX: &str = "report: ";
const BUGS: [Bug; 3] = [Bug::EarlyAcknowledgement, Bug::EarlyRead, Bug::SkippedEntry];
/// Ends a run in which a task blocks or spins, which stops simulated time.
const REAL_SECONDS_MAX: u32 = 600;
const STACK_BYTES: usize = 16 << 20;
const MEMORY_DIRECTORY: &str = "/dev/shm";
const MEMORY_FREE_BYTES_MIN: u64 = 1 << 30;

#[derive(Clone, Copy)]
pub struct Run<'a> {
    pub scenario: &'a str,
    pub seed: u64,
    pub bug: Option<Bug>,
    /// The log filter.
    pub log: Option<&'a str>,
}

impl<'a> Run<'a> {
    pub fn new(scenario: &'a str, seed: u64) -> Self {
        Self { scenario, seed, bug: None, log: None }
    }

    /// The error describes the violation, and how to repeat the run.
    pub fn execute(self) -> Result<Report, String> {
        let mut variables = vec![("DBFS_SCENARIO", self.scenario.to_owned()), ("DBFS_SEED", self.seed.to_string())];
        variables.extend(self.bug.map(|bug| ("DBFS_BUG", format!("{bug:?}"))));
        // Unlike the binary's path, this link survives a rebuild during a long run.
        let mut child = Command::new("/proc/self/exe");
        child.args(CHILD_ARGUMENTS).envs(variables.clone()).env("DBFS_LOG", self.log.unwrap_or("off"));
        let output = child.output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        if let Some((_, report)) = printed.lines().find_map(|line| line.split_once(REPORT_PREFIX)) {
            return Ok(serde_json::from_str(report).unwrap());
        }
        let variables: Vec<_> = variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
        Err(format!(
            "{}{}; to repeat with logs:\n{} DBFS_LOG=info cargo test --workspace --test simulation -- {}\n",
            String::from_utf8_lossy(&output.stderr),
            output.status,
            variables.join(" "),
            CHILD_ARGUMENTS.join(" ")
        ))
    }
}

/// Runs `scenario` with each seed, on all cores. Prints and returns the totals. Panics at the end if a run has failed.
pub fn run_seeds(scenario: &str, seeds: impl Iterator<Item = u64> + Send) -> Report {
    let seeds = Mutex::new(seeds);
    let total = Mutex::new(Report::default());
    let failed = Mutex::new(Vec::new());
    let work = || {
        for seed in std::iter::from_fn(|| seeds.lock().next()) {
            match Run::new(scenario, seed).execute() {
                Ok(report) => total.lock().add(report),
                Err(failure) => {
                    println!("{failure}");
                    failed.lock().push(seed);
                }
            }
        }
    };
    std::thread::scope(|threads| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            threads.spawn(work);
        }
    });
    println!("{scenario}: {}", total.lock());
    let failed = failed.into_inner();
    assert!(failed.is_empty(), "{scenario} failed with the seeds {failed:?}");
    total.into_inner()
}

pub fn chosen_scenario() -> String {
    std::env::var("DBFS_SCENARIO").unwrap_or_else(|_| "random".to_owned())
}

/// Executes the run that the environment describes, and prints its report.
pub fn run_in_this_process() {
    if !simulation::IS_AVAILABLE {
        panic!("the simulation needs a build of dbfs-consensus with debug assertions");
    }
    let scenario = chosen_scenario();
    let seed = dbfs_tests::seed(1);
    let find_bug = |name| BUGS.into_iter().find(|bug| format!("{bug:?}") == name).expect("DBFS_BUG names a bug");
    let bug = std::env::var("DBFS_BUG").ok().map(find_bug);
    let directory = temporary_directory();
    start_logging();
    no_failure::record_panics();
    system::exit_after(REAL_SECONDS_MAX);
    // A new thread has not seeded its hash maps and generators yet.
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        system::simulate_on_this_thread(seed);
        common::task::simulate_on_this_thread();
        if let Some(programs) = scenario.strip_prefix(mounts::SCENARIO) {
            return mounts::run(seed, programs, directory.path());
        }
        let mut world = World::new(seed, bug, directory.path());
        scenarios::by_name(&scenario)(&mut world);
        world.finish()
    });
    let report = thread.unwrap().join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    println!("{REPORT_PREFIX}{}", serde_json::to_string(&report).unwrap());
}

/// Prefers a file system in memory, where fsync costs nothing.
fn temporary_directory() -> TempDir {
    let space = common::disk::space_at(MEMORY_DIRECTORY.as_ref());
    let has_room = space.is_ok_and(|space| space.available.get() >= MEMORY_FREE_BYTES_MIN);
    let in_memory = has_room.then(|| tempfile::tempdir_in(MEMORY_DIRECTORY).ok()).flatten();
    in_memory.unwrap_or_else(|| tempfile::tempdir().unwrap())
}

/// Each line starts with the simulated time and the host.
fn start_logging() {
    let filter: Targets = std::env::var("DBFS_LOG").as_deref().unwrap_or("off").parse().unwrap();
    let prefix: fn(&mut Writer<'_>) -> std::fmt::Result = |line| {
        let host = executor::current_host().map(|host| format!("h{host}")).unwrap_or_default();
        write!(line, "{:8.3} {host:3}", system::now().as_secs_f64())
    };
    let lines = tracing_subscriber::fmt::layer().with_ansi(false).with_timer(prefix);
    tracing_subscriber::registry().with(lines).with(filter).init();
}
