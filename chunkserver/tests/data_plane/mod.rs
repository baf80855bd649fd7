//! The data plane over loopback and TLS: several nodes in one process, with real stores.

// Some tests abandon a transfer with an explicit `drop`, even if its type does not implement `Drop`. Sizes are written
// as products for clarity.
#![allow(clippy::drop_non_drop, clippy::identity_op)]

mod harness;

mod faults;
mod hanging;
mod limits;
mod overload;
mod permits;
mod slow;
mod tickets;
mod transfers;

use dbfs_chunkserver::data_plane::server::settings::DataPlaneSettings;
use harness::Cluster;

/// Nodes with empty stores.
async fn cluster(count: u64) -> Cluster {
    cluster_with(count, DataPlaneSettings::default()).await
}

async fn cluster_with(count: u64, settings: DataPlaneSettings) -> Cluster {
    settings.validate().unwrap();
    Cluster::start(count, settings).await
}
