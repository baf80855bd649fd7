//! Whole installations of real processes, with real files and real faults.
//!
//! Tests without faults share an installation (`tenant.rs`), and tests with faults can use one in turn (`chain.rs`). A
//! test that needs its own settings or totals starts its own. The harness limits how many run at once.
//!
//! `tests/tiers.txt` lists the tests that `cargo test` runs, and CI runs the others too. `cargo xtask soak` runs the
//! tests that are marked `#[ignore = "soak"]`.

// Tests may panic: an unexpected value has to fail the test.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod access;
mod append;
mod certificates;
mod chain;
mod changes;
mod clients;
mod contract;
mod copies;
mod cp;
mod csi;
mod cuts;
mod damage;
mod damaged_blocks;
mod descriptors;
mod direct_connections;
mod disks;
mod drain;
mod edits_fixture;
mod encryption;
mod erasure;
mod fail_points;
mod faults;
mod file_moves;
mod files;
mod floods;
mod folds;
mod foreground;
mod full_disk;
mod gateway;
mod history_fixture;
mod hot_files;
mod import;
mod interfaces;
mod isolated_members;
mod join;
mod json;
mod k8s;
mod kv;
mod large;
mod many_names;
mod monitoring;
mod mount;
mod not_kept;
mod old_reader;
mod operation_costs;
mod outside_readers;
mod overlay;
mod package;
mod pages;
mod paused_upload;
mod piped_uploads;
mod placement;
mod platforms;
mod purges;
mod quota;
mod rebuild;
mod repair;
mod replication;
mod reset;
mod restart;
mod retired_machine;
mod revocation;
mod rights;
mod rolling_upgrade;
mod s3;
mod salvage;
mod search;
mod second_group;
mod server;
mod settings;
mod shared_cache;
mod sharing;
mod signals;
mod small_reads;
mod snapshot_commands;
mod snapshots;
mod space;
mod start_up;
mod supernodes;
mod sync;
mod team_fixture;
mod tenant;
mod terminal;
mod tier;
mod top;
mod torture;
mod traces;
mod updates;
mod upgrade;
mod versions;
mod voters;
mod webhooks;
mod workloads;

/// Tests start in alphabetical order. This one takes the longest, so its name makes it start first.
#[test]
fn a_plan_of_random_faults_loses_nothing() {
    torture::run(torture::Scope::Servers);
}

#[test]
#[ignore = "soak"]
fn a_plan_of_random_faults_loses_nothing_with_encryption() {
    torture::run(torture::Scope::EncryptedServers);
}

#[test]
#[ignore = "soak"]
fn a_plan_of_random_faults_loses_nothing_with_erasure_coding() {
    torture::run(torture::Scope::CodedServers);
}

#[test]
#[ignore = "soak"]
fn a_plan_of_random_faults_loses_nothing_with_bulk_loads_and_replaced_machines() {
    torture::run(torture::Scope::ReplacedServers);
}

#[test]
#[ignore = "soak"]
fn a_plan_of_whole_cluster_faults_loses_nothing() {
    torture::run(torture::Scope::Clusters);
}
