//! A supernode: a member of the Raft group that stores users and paths, and records which cluster holds each version.
//!
//! **Owns**: users, groups, grants, access keys and tokens, the audit log, buckets, directories, the path of every
//! version, quotas, the registry of clusters, the choice of a cluster for a new file, trash and release.
//!
//! **Never knows**: chunks, the disks of nodes, or file content, except that of small inline files. Bulk data never
//! passes through a supernode.
//!
//! Read `store/` first (the tables and the commands that change them), then `core/` (the decisions), then `api/` (the
//! requests) and `background/` (the periodic loops). [`run`] starts them.

#![allow(clippy::result_large_err, reason = "an error toward a caller is made once per failed request")]

mod core;
mod search_index;
mod store;

mod api;
mod background;

mod active_users;
mod audit_queue;
mod backup_state;
mod backups;
mod cluster_orders;
mod cluster_reports;
mod context;
mod copy_progress;
mod encryption_reports;
mod encryption_status;
mod gateway_registry;
mod group_conflicts;
mod growth;
mod keyring;
mod login_limits;
mod names_group;
mod open_sessions;
mod passwords;

pub mod config;
pub mod metrics;

mod metric_sources;

mod run;
mod tier_status;

#[cfg(test)]
mod fuzz;

pub use config::Config;
pub use run::{open_stopped, run};
pub use server::seams::Seams;
pub use service::process::Error;
pub use store::names_machine;
