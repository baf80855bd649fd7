//! Whole chunkservers in one process: real TLS, disks and Raft over loopback, with a names group in memory.

#![allow(clippy::disallowed_methods, reason = "a test")]

mod growth;
mod installation;
mod muted_network;
#[path = "../../src/cluster/tests/names.rs"]
#[allow(dead_code, reason = "shared with the unit tests, which use more of it")]
mod names;

mod data_paths;
mod disks;
mod drain;
mod journeys;
mod repair;
mod status;
