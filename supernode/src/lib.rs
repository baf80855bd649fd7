//! A supernode: a member of the Raft group that stores users and paths, and records which cluster holds each version.
//!
//! **Owns**: users, groups, grants, access keys and tokens, the audit log, buckets, directories, the path of every
//! version, quotas, the registry of clusters, the choice of a cluster for a new file, trash and release, and
//! the leases and locks of mounts.
//!
//! **Never knows**: chunks, the disks of nodes, or file content, except that of small inline files. Bulk data never
//! passes through a supernode.
//!
//! The crate is divided by feature. A feature's folder holds its tables and its soft state. Below it, `core` has the
//! pure decisions, `apply` the log commands, `read` the queries, `api` the RPC handlers and `background` the periodic
//! loops. Each of these is a file or a folder.
//!
//! Read `machine/` first (the state machine, which dispatches commands to the features), then `files/` and `uploads/`.
//! `api/` dispatches the requests, `background.rs` lists the loops, and [`run`] starts both.

#![allow(clippy::result_large_err, reason = "an error toward a caller is made once per failed request")]

mod core;
mod machine;

mod files;
mod trash;
mod uploads;

mod access;
mod audit;
mod backups;
mod buckets;
mod clusters;
mod erasure;
mod losses;
mod mounts;
mod objects;
mod replication;
mod safeguard;
mod search;
mod snapshots;
mod sso;
mod status;
mod stores;
mod tiers;

mod api;
mod background;
mod context;
mod names_group;

pub mod config;
pub mod metrics;

mod metric_sources;
mod run;

#[cfg(test)]
mod fuzz;

pub use config::Config;
pub use machine::names_machine;
pub use run::{open_stopped, run};
pub use server::seams::Seams;
pub use service::process::Error;
