//! A chunkserver stores chunks and takes part in its cluster's file layer.
//!
//! **Owns**: the file layer of one cluster (manifests, replicas, nodes, clean-up), the chunk store on this machine's
//! disks, the bulk data plane between clients and disks, the read cache, erasure coding, the transfers to S3
//! tiers, and the process around them ([`run`]).
//!
//! **Never knows**: paths, user names, permissions. It sees version numbers, and tickets signed by the names group,
//! which state an upload's owner and remaining quota.
//!
//! Read [`cluster`] first (the cluster's decisions), then the crate `chunkstore` (storage on disk), then
//! [`data_plane`].

mod cluster;

pub mod data_plane;

pub mod node;

mod control;

mod cache;
mod erasure;
mod overlay;
mod peers;
mod tiering;

pub mod config;
pub mod metrics;

mod metric_sources;

mod credentials;
mod disk_totals;
mod id_list;
mod replica_sum;
mod run;

pub use cache::config::CacheConfig;
pub use cluster::cluster_machine;
pub use config::Config;
pub use raft_server::process::Error;
pub use run::{Disks, RestoredNode, member_settings, open_stopped, restore, run};
pub use server::seams::Seams;
pub use tiering::config::TierConfig;
