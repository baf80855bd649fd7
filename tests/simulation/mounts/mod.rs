//! Three real mounts and three real supernodes, with programs that share files while machines fail.
//!
//! Below a mount are the client library, TLS, gRPC, the supernode's handlers and Raft. Above it is a model of the
//! kernel's caches (`kernel/`). Each file in `programs/` has programs, and the results that a shared file system owes
//! them. There are no chunkservers, so all files are small enough for the supernodes to store.

mod kernel;
mod machine;
mod programs;
mod schedule;
mod supernodes;
mod verdict;
mod world;

use std::path::Path;
use std::time::{Duration, Instant};

use dbfs_tests::{by_tier, seeds_of_tier};

use self::machine::Mode;
use self::programs::backlog::Backlog;
use self::world::World;
use crate::report::Report;
use crate::runner::{Run, run_seeds};

/// The name of the scenario. `mounts:log,jobs` runs only those programs.
pub const SCENARIO: &str = "mounts";

/// The seed chooses among these.
const MODES: [Mode; 3] = [Mode::Exclusive, Mode::Shared, Mode::WriteBack];

/// These choose the modes that have delegations.
const DELEGATING_SEEDS: [u64; 2] = [1, 2];

/// The fixed seeds must cause each of these, or they would pass without testing anything.
const EXPECTED_EVENTS: [&str; 13] = [
    "directories rotated",
    "documents read",
    "jobs claimed",
    "kept locks used",
    "leaders changed",
    "lock files deleted",
    "logs followed",
    "logs truncated",
    "mounts cut off",
    "mounts killed",
    "mounts paused",
    "synchronous appends",
    "transactions committed",
];

/// `selection` is the rest of the scenario's name.
pub fn run(seed: u64, selection: &str, directory: &Path) -> Report {
    if let Some(workload) = programs::select_pausing(selection) {
        let mut world = World::new(seed, Mode::Shared, vec![workload], directory);
        schedule::pause_in_program(&mut world);
        return world.finish();
    }
    if selection == ":backlog" {
        let mut world = World::new(seed, Mode::WriteBack, vec![Box::<Backlog>::default()], directory);
        schedule::slow_down_writer(&mut world);
        return world.finish();
    }
    let mode = MODES[seed as usize % MODES.len()];
    if let Some(workload) = programs::select_scripted(selection) {
        return World::new(seed, mode, vec![workload], directory).finish();
    }
    let mut world = World::new(seed, mode, programs::select(selection), directory);
    schedule::run(&mut world, seed);
    world.finish()
}

#[test]
fn fixed_seeds_give_only_correct_results() {
    let report = run_seeds(SCENARIO, seeds_of_tier(1, MODES.len() as u64));
    let missing: Vec<_> = EXPECTED_EVENTS.iter().filter(|event| !report.events.contains_key(**event)).collect();
    assert!(missing.len() <= by_tier(1, 0), "no {missing:?}");
}

#[test]
fn transaction_continues_after_a_pause_beside_its_deferred_journal() {
    run_seeds("mounts:journal", [dbfs_tests::seed(1)].into_iter());
}

#[test]
fn paused_lock_holder_leaves_the_journal_of_a_replaced_database_alone() {
    run_seeds("mounts:replacement", [dbfs_tests::seed(1)].into_iter());
}

#[test]
fn paused_lock_holder_leaves_the_journal_of_an_overwritten_database_alone() {
    run_seeds("mounts:overwrite", [dbfs_tests::seed(1)].into_iter());
}

#[test]
fn exclusive_creation_succeeds_once_although_its_mount_is_paused() {
    run_seeds("mounts:exclusive", [dbfs_tests::seed(1)].into_iter());
}

#[test]
fn second_walk_of_linked_files_takes_no_request() {
    run_seeds("mounts:link_costs", DELEGATING_SEEDS.into_iter());
}

#[test]
fn cached_file_shows_every_change_through_another_name() {
    run_seeds("mounts:link_changes", DELEGATING_SEEDS.into_iter());
}

#[test]
fn reader_sees_every_queued_change_and_passes_the_queue_elsewhere() {
    let report = run_seeds("mounts:backlog", [dbfs_tests::seed(1)].into_iter());
    assert!(report.events.contains_key("reads passed a queue"), "{:?}", report.events);
}

#[test]
fn same_seed_gives_the_same_results_with_and_without_logs() {
    for seed in [DELEGATING_SEEDS[0], dbfs_tests::seed(3)] {
        let run = Run::new("mounts:spool", seed);
        assert_eq!(run.execute().unwrap(), Run { log: Some("info"), ..run }.execute().unwrap());
    }
}

#[test]
#[ignore = "soak"]
fn new_seeds_give_only_correct_results() {
    let seconds = std::env::var("DBFS_SIMULATION_SECONDS").map_or(60, |text| text.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    run_seeds(SCENARIO, (dbfs_tests::seed(4)..).take_while(|_| Instant::now() < end));
}
