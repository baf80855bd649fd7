//! The connections, memory and bandwidth that all copies into this cluster share.
use std::sync::Arc;
use std::time::Duration;

use common::net::Network;
use common::time::Instant;
use common::tls::Reloadable;
use parking_lot::Mutex;
use proto::bulk::dial::Deadlines;
use proto::error::RpcError;
use proto::files::v1 as files;
use proto::registry::v1 as registry;
use rustls::ClientConfig;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::cluster::Cluster;
use crate::peers::{Peer, Peers, transfer_error};

/// Limit on large chunks in flight. The transfers share the bandwidth limit. Their number is kept low so that, even at
/// the lowest bandwidth limit, each transfer moves a frame before the node at the other end times out.
pub(super) const STREAMS_MAX: usize = 4;
/// The buffer memory of one large chunk: a frame that is being read, and one that is being written.
const STREAM_BYTES: u64 = 2 << 20;

pub(super) struct Links {
    pub(super) cluster: Arc<Cluster>,
    /// The runtime that moves the chunks.
    pub(super) data: Handle,
    peers: Peers,
    /// The memory budget of the copies, with one permit per byte (P10).
    memory: Semaphore,
    /// A separate memory budget for copies that a client is waiting for, so that they never queue behind a backlog.
    urgent_memory: Semaphore,
    bandwidth: Mutex<Bandwidth>,
}

#[derive(Default)]
struct Bandwidth {
    bytes_per_second_max: Option<u64>,
    /// The earliest time at which the bandwidth limit allows more bytes. Idle time earns no credit for a burst.
    free_at: Instant,
}

impl Links {
    pub(super) fn new(cluster: Arc<Cluster>, network: Network, tls: Reloadable<ClientConfig>, data: Handle) -> Self {
        let peers = Peers::new(&cluster, network, tls, Deadlines::default());
        let [memory, urgent_memory] = [STREAMS_MAX * STREAM_BYTES as usize; 2].map(Semaphore::new);
        Self { cluster, data, peers, memory, urgent_memory, bandwidth: Mutex::default() }
    }

    /// Adopts the addresses and the bandwidth limit in `reply`.
    pub(super) fn update(&self, reply: &registry::PollCopiesReply) -> Result<(), RpcError> {
        self.bandwidth.lock().bytes_per_second_max = reply.bytes_per_second_max;
        reply.clusters.iter().try_for_each(|location| self.peers.update_location(location).map(drop))
    }

    pub(super) fn own_cluster(&self) -> Result<Arc<Peer>, RpcError> {
        self.peers.get_or_add(self.cluster.cluster_id(), &self.cluster.config.cluster)
    }

    /// The clusters from which `copy` can be read, best first.
    pub(super) fn sources(&self, copy: &registry::ClusterCopy) -> Vec<Arc<Peer>> {
        copy.sources.iter().filter_map(|id| self.peers.get(id)).collect()
    }

    /// Fetches the manifest entry of chunk `index` from `source`, as a one-entry page with fresh grants.
    pub(super) async fn manifest(
        &self,
        source: &Peer,
        copy: &registry::ClusterCopy,
        index: u32,
    ) -> Result<files::GetManifestReply, RpcError> {
        let (ticket, version) = (copy.ticket.clone(), copy.version);
        let request =
            files::GetManifestRequest { ticket, version, first_index: index, limit: Some(1), with_fragments: false };
        let page = self.peers.manifest(source, request).await.map_err(|error| source.read_error(error))?;
        if page.size != copy.size || page.digest != copy.digest {
            return Err(source.read_error("its manifest describes other content"));
        }
        Ok(page)
    }

    /// Waits for the memory to copy a chunk of `length` bytes.
    pub(super) async fn admit(&self, length: u64, urgent: bool) -> Result<SemaphorePermit<'_>, RpcError> {
        let memory = if urgent { &self.urgent_memory } else { &self.memory };
        memory.acquire_many(length.min(STREAM_BYTES) as u32).await.map_err(transfer_error)
    }

    /// Counts received bytes, and waits as long as the bandwidth limit requires.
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
