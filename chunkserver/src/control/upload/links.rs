//! The connections that a node's own transfers share, and the cluster's bandwidth, which only the leader assigns.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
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
    /// The bytes that the nodes have received from other clusters since this leader's last report.
    unreported_bytes: AtomicU64,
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
        Self { cluster, data, peers, bandwidth: Mutex::default(), unreported_bytes: AtomicU64::new(0) }
    }

    /// Adopts the addresses and the bandwidth limit in `reply`.
    pub(crate) fn update(&self, reply: &registry::PollCopiesReply) -> Result<(), RpcError> {
        self.bandwidth.lock().bytes_per_second_max = reply.bytes_per_second_max;
        reply.clusters.iter().try_for_each(|location| self.peers.update_location(location).map(drop))
    }

    pub(crate) fn own_cluster(&self) -> Result<Arc<Peer>, RpcError> {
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

    pub(crate) fn is_limited(&self) -> bool {
        self.bandwidth.lock().bytes_per_second_max.is_some()
    }

    /// Charges bytes from another cluster to the bandwidth limit. Returns when their transfer may continue.
    pub(crate) fn reserve(&self, bytes: u64) -> Instant {
        let now = self.cluster.clock.now();
        let bandwidth = &mut *self.bandwidth.lock();
        let Some(limit) = bandwidth.bytes_per_second_max else { return now };
        let turn = bandwidth.free_at.max(now);
        bandwidth.free_at = turn + Duration::from_secs_f64(bytes as f64 / limit.max(1) as f64);
        turn
    }

    /// Counts bytes that any node has received from another cluster, for the rate that the supernodes show.
    pub(crate) fn count_received(&self, bytes: u64) {
        self.unreported_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn take_received(&self) -> u64 {
        self.unreported_bytes.swap(0, Ordering::Relaxed)
    }

    /// Counts bytes that the leader has read for a fold, and waits as long as the bandwidth limit requires.
    pub(super) async fn throttle(&self, bytes: u64) {
        self.count_received(bytes);
        let wait = self.reserve(bytes).since(self.cluster.clock.now());
        if !wait.is_zero() {
            self.cluster.clock.sleep(wait).await;
        }
    }
}
