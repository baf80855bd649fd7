//! A supernode: a member of the Raft group that stores users and paths, and records which cluster holds each version.
//!
//! **Owns**: users, groups, grants, access keys and tokens, the audit log, buckets, directories, the path of every
//! version, quotas, the registry of clusters, the choice of a cluster for a new file, trash and release,
//! the leases and locks of mounts, and the machines of `dbfs server` with their CA.
//!
//! **Never knows**: chunks, the disks of nodes, or file content, except that of small inline files. Bulk data never
//! passes through a supernode.
//!
//! The crate has five layers, and each imports only those below it. `cargo xtask tidy` enforces that.
//!
//! | layer | modules | contains |
//! |---|---|---|
//! | dispatch | `run`, `api`, `machine`, `background` | the tables of RPCs and loops, and applying the log |
//! | features | `files`, `uploads`, `objects`, ... | the handlers of RPCs and log commands, and the loops |
//! | context | `context` | the Raft group, the caller of a request, and the state in memory |
//! | model | `model` | the shared tables and their rules, and the checked entry for writes |
//! | core | `core`, `config`, `metrics` | pure logic and plain types |
//!
//! In a feature's folder, `core` has the pure decisions, `apply` the log commands, `read` the queries, `api` the RPC
//! handlers and `background` the periodic loops. Each of these is a file or a folder.
//!
//! Read `model/` first, then `files/` and `uploads/`. [`run`] starts the services and the loops.

#![allow(clippy::result_large_err, reason = "an error toward a caller is made once per failed request")]

pub mod config;
mod core;
pub mod metrics;

mod model;

mod context;

mod files;
mod trash;
mod uploads;

mod access;
mod audit;
mod backups;
mod buckets;
mod changes;
mod clusters;
mod delegations;
mod enrollment;
mod erasure;
mod folds;
mod load;
mod losses;
mod mounts;
mod objects;
mod quotas;
mod replication;
mod search;
mod sites;
mod snapshots;
mod space;
mod sso;
mod status;
mod stores;
mod tiers;
mod webhooks;

mod api;
mod background;
mod machine;
mod metric_sources;
mod run;

#[cfg(test)]
mod fuzz;

pub use config::Config;
pub use context::names_group::NamesMachine;
pub use machine::names_machine;
pub use model::upgrade::migrations::add_past_imports;
pub use raft_server::process::Error;
pub use run::{member_settings, open_stopped, run};
pub use server::seams::Seams;
