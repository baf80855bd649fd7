//! Key-value stores. A store is split into shards, and each shard is a Raft group whose replicas run inside chunkserver
//! processes.
//!
//! **Owns**: the tables and commands of a shard, the placement rules, the replicas of one node, the routing of
//! requests, and the Redis protocol.
//!
//! **Never knows**: users, grants, files or chunks. Tickets from the supernodes state a caller's rights. The host
//! process commits the placements (which nodes hold each shard), and provides them through [`Cluster`].
//!
//! Read `shard/machine.rs` first, then [`core::placement`], then `lifecycle.rs` and `router.rs`.

pub mod core;
mod shard;

mod cluster;
mod directory;
mod lanes;
mod lifecycle;
mod node;
mod replica;
mod scripts;
mod supervisor;
mod timeline;
mod upkeep;

mod access;
mod api;
mod merging;
mod resp;
mod router;

pub mod config;
pub mod metrics;

pub use api::routes;
pub use cluster::Cluster;
pub use config::Config;
pub use node::{Node, Parts, ReplicaSettings};
pub use shard::backup::{BackupEntry, read_backup};
pub use supervisor::start;
