//! Deterministic simulation of a Raft group: the real `consensus` crate, with TLS, gRPC, SQLite and the supernode's
//! state machine, on simulated time and a simulated network. One seed decides everything that happens.
//!
//! Read `scenarios.rs` first, then `world.rs`. `schedule.rs` draws random faults, and `invariants/` has the checks.
//! `mounts/` is a second world on the same devices, with whole supernodes and several mounts.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic fails the test")]
#![allow(clippy::disallowed_methods, reason = "the simulation provides the clocks")]
#![allow(unreachable_pub, reason = "a test binary exports nothing")]

mod scenarios;
mod schedule;
mod world;

mod clients;
mod commands;
mod faults;
mod invariants;

mod mounts;

mod disk;
mod executor;
mod host;
mod network;
mod process;
mod socket;
mod system;

mod report;
mod runner;

use std::ops::Range;
use std::time::{Duration, Instant};

use consensus::simulation::Bug;
use dbfs_tests::by_tier;

use runner::Run;

const FIXED_SEEDS: Range<u64> = 1..6;

/// The fixed seeds must cause each of these, or they would pass without testing anything. The one seed of
/// the first tier must cause half of them.
const EXPECTED_EVENTS: [&str; 18] = [
    "connections reset",
    "crashes",
    "disk steps hung",
    "disk steps slowed",
    "graceful stops",
    "handshakes blocked",
    "leaders elected",
    "leadership transfers",
    "members replaced",
    "packets cut",
    "packets delayed",
    "packets firewalled",
    "process stalls",
    "replies lost",
    "requests served during a fault",
    "snapshots installed",
    "table comparisons",
    "uploads deduplicated",
];

#[test]
fn fixed_seeds_keep_all_invariants() {
    let report = runner::run_seeds("random", FIXED_SEEDS.take(by_tier(1, usize::MAX)));
    let missing: Vec<_> = EXPECTED_EVENTS.iter().filter(|event| !report.events.contains_key(**event)).collect();
    assert!(missing.len() <= by_tier(EXPECTED_EVENTS.len() / 2, 0), "no {missing:?}");
}

#[test]
fn same_seed_gives_the_same_history_with_and_without_logs() {
    let run = Run::new("random_short", dbfs_tests::seed(1));
    let first = run.execute().unwrap();
    assert_eq!(first, Run { log: Some("info"), ..run }.execute().unwrap());
    assert_ne!(first.digest, Run { seed: run.seed + 1, ..run }.execute().unwrap().digest);
}

/// Tries random schedules until one fails with `violation`.
fn assert_caught(bug: Bug, violation: &str) {
    let runs = (1..50).map(|seed| Run { bug: Some(bug), ..Run::new("random_short", seed) });
    let mut failures = runs.filter_map(|run| run.execute().err()).inspect(|failure| println!("{failure}"));
    assert!(failures.any(|failure| failure.contains(violation)), "{bug:?} was not caught");
}

#[test]
fn planted_early_acknowledgement_is_caught() {
    assert_caught(Bug::EarlyAcknowledgement, "it lacks entries");
}

#[test]
fn planted_early_read_is_caught() {
    assert_caught(Bug::EarlyRead, "not linearizable");
}

#[test]
fn planted_skipped_entry_is_caught() {
    assert_caught(Bug::SkippedEntry, "tables differ");
}

#[test]
#[ignore = "soak"]
fn new_seeds_keep_all_invariants() {
    let seconds = std::env::var("DBFS_SIMULATION_SECONDS").map_or(60, |text| text.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let seeds = (dbfs_tests::seed(FIXED_SEEDS.end)..).take_while(|_| Instant::now() < end);
    runner::run_seeds(&runner::chosen_scenario(), seeds);
}

#[test]
#[ignore = "the other tests run it in child processes"]
fn one_run() {
    runner::run_in_this_process();
}
