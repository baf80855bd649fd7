//! The connections and the bandwidth that all uploads of the leader share.
use std::sync::Arc;
use std::time::Duration;

use common::ids::VersionId;
use common::net::Network;
use common::time::Instant;
use common::tls::Reloadable;
use parking_lot::Mutex;
use proto::bulk::dial::Deadlines;
use proto::error::RpcError;
use proto::registry::v1 as registry;
use rustls::ClientConfig;
use tokio::runtime::Handle;

use crate::cluster::Cluster;
use crate::cluster::store::manifest::{self, ChunkList};
use crate::peers::{Peer, Peers};

pub(crate) struct Links {
    pub(crate) cluster: Arc<Cluster>,
    /// The runtime that moves the chunks.
    pub(super) data: Handle,
    pub(crate) peers: Peers,
    bandwidth: Mutex<Bandwidth>,
}

#[derive(Default)]
struct Bandwidth {
    bytes_per_second_max: Option<u64>,
    /// The earliest time at which the bandwidth limit allows more bytes. Idle time earns no credit for a burst.
    free_at: Instant,
}

impl Links {
    pub(crate) fn new(cluster: Arc<Cluster>, network: Network, tls: Reloadable<ClientConfig>, data: Handle) -> Self {
        let peers = Peers::new(&cluster, network, tls, Deadlines::default());
        Self { cluster, data, peers, bandwidth: Mutex::default() }
    }

    /// Adopts the addresses and the bandwidth limit in `reply`.
    pub(crate) fn update(&self, reply: &registry::PollCopiesReply) -> Result<(), RpcError> {
        self.bandwidth.lock().bytes_per_second_max = reply.bytes_per_second_max;
        reply.clusters.iter().try_for_each(|location| self.peers.update_location(location).map(drop))
    }

    pub(super) fn own_cluster(&self) -> Result<Arc<Peer>, RpcError> {
        self.peers.get_or_add(self.cluster.cluster_id(), &self.cluster.config.cluster)
    }

    pub(super) fn is_local(&self, peer: &Peer) -> bool {
        peer.id == self.cluster.cluster_id()
    }

    /// The chunks of `version`, if this cluster holds them. The version 0 stands for none.
    pub(crate) async fn local_manifest(&self, version: VersionId) -> Result<Option<ChunkList>, RpcError> {
        if version.get() == 0 {
            return Ok(None);
        }
        self.cluster.scan_local(move |tables| manifest::chunk_list(tables, version)).await
    }

    /// Counts bytes from another cluster, and waits as long as the bandwidth limit requires.
    pub(super) async fn throttle(&self, bytes: u64) {
        let now = self.cluster.clock.now();
        let wait = {
            let bandwidth = &mut *self.bandwidth.lock();
            let turn = bandwidth.free_at.max(now);
            bandwidth.bytes_per_second_max.map(|limit| {
                bandwidth.free_at = turn + Duration::from_secs_f64(bytes as f64 / limit.max(1) as f64);
                turn.since(now)
            })
        };
        if let Some(wait) = wait.filter(|wait| !wait.is_zero()) {
            self.cluster.clock.sleep(wait).await;
        }
        self.cluster.metrics.replication_bytes.inc_by(bytes);
    }
}
