//! The connections, memory and bandwidth that all copies into this cluster share.
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::ClusterId;
use common::net::Network;
use common::time::Instant;
use common::tls::{Reloadable, Role};
use parking_lot::Mutex;
use proto::CONTROL_MESSAGE_BYTES_MAX;
use proto::bulk::dial::Dialer;
use proto::bulk::pool::{Limits, Pool};
use proto::control::{CallSpec, GroupClient, MemberChannel, Patience, RemoteGroup};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::files::v1::files_client::FilesClient;
use proto::registry::v1 as registry;
use rustls::ClientConfig;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::cluster::Cluster;

/// Limit on large chunks in flight. With so few transfers, each one can move a frame before a node times out, even at
/// the lowest bandwidth limit.
pub(super) const STREAMS_MAX: usize = 4;
/// The buffer memory of one large chunk: a frame that is being read, and one that is being written.
const STREAM_BYTES: u64 = 2 << 20;
const PATIENCE: Patience = Patience::of(Duration::from_secs(3));

pub(super) struct Links {
    pub(super) cluster: Arc<Cluster>,
    /// The runtime that moves the chunks.
    pub(super) data: Handle,
    network: Network,
    tls: Reloadable<ClientConfig>,
    control: GroupClient,
    /// Guards the link to each cluster, including this one.
    known: Mutex<BTreeMap<ClusterId, Arc<Link>>>,
    /// The memory budget of the copies, with one permit per byte (P10).
    memory: Semaphore,
    /// A separate memory budget for copies that a client is waiting for, so that they never queue behind a backlog.
    urgent_memory: Semaphore,
    bandwidth: Mutex<Bandwidth>,
}

/// A client's connections to one cluster.
pub(super) struct Link {
    pub(super) name: String,
    pub(super) pool: Pool,
    group: RemoteGroup,
}

#[derive(Default)]
struct Bandwidth {
    bytes_per_second_max: Option<u64>,
    /// The earliest time at which the bandwidth limit allows more bytes. Idle time earns no credit for a burst.
    free_at: Instant,
}

impl Links {
    pub(super) fn new(cluster: Arc<Cluster>, network: Network, tls: Reloadable<ClientConfig>, data: Handle) -> Self {
        let (clock, random) = (cluster.clock.clone(), cluster.random.clone());
        let control = GroupClient::new(network.clone(), cluster.group.client_tls(), clock, random);
        let [memory, urgent_memory] = [STREAMS_MAX * STREAM_BYTES as usize; 2].map(Semaphore::new);
        Self {
            cluster,
            data,
            network,
            tls,
            control,
            known: Mutex::default(),
            memory,
            urgent_memory,
            bandwidth: Mutex::default(),
        }
    }

    /// Adopts the addresses and the bandwidth limit in `reply`.
    pub(super) fn update(&self, reply: &registry::PollCopiesReply) -> Result<(), RpcError> {
        self.bandwidth.lock().bytes_per_second_max = reply.bytes_per_second_max;
        for location in &reply.clusters {
            let id = ClusterId::try_from(location.cluster_id.as_ref()).map_err(failed)?;
            self.link(id, &location.name)?.group.learn(&location.members);
        }
        Ok(())
    }

    pub(super) fn own(&self) -> Result<Arc<Link>, RpcError> {
        self.link(self.cluster.cluster_id(), &self.cluster.config.cluster)
    }

    /// The clusters from which `copy` can be read, best first.
    pub(super) fn sources(&self, copy: &registry::ClusterCopy) -> Vec<Arc<Link>> {
        let known = self.known.lock();
        copy.sources.iter().filter_map(|id| known.get(&ClusterId::try_from(id.as_ref()).ok()?).cloned()).collect()
    }

    fn link(&self, id: ClusterId, name: &str) -> Result<Arc<Link>, RpcError> {
        let mut known = self.known.lock();
        if let Some(link) = known.get(&id) {
            return Ok(Arc::clone(link));
        }
        let dialer = Dialer::new(self.network.clone(), self.tls.clone(), name, id, None, self.cluster.clock.clone());
        let link = Link {
            name: name.to_owned(),
            pool: Pool::new(dialer.map_err(failed)?, Limits::default()),
            group: RemoteGroup::new(
                format!("members of cluster {name}"),
                Role::Chunkserver(name.to_owned()),
                Vec::new(),
            ),
        };
        Ok(Arc::clone(known.entry(id).or_insert(Arc::new(link))))
    }

    /// Returns the manifest page of `copy` that holds only the chunk `index`. Its grants are fresh.
    pub(super) async fn manifest(
        &self,
        source: &Link,
        copy: &registry::ClusterCopy,
        index: u32,
    ) -> Result<files::GetManifestReply, RpcError> {
        let send = |member: MemberChannel| {
            let (ticket, version) = (copy.ticket.clone(), copy.version);
            let request =
                member.request(files::GetManifestRequest { ticket, version, first_index: index, limit: Some(1) });
            let mut files = FilesClient::new(member.channel).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
            async move { files.get_manifest(request).await }
        };
        let reply = Box::pin(self.control.ask(CallSpec::any("get manifest", &source.group), || PATIENCE, send)).await;
        let page = reply.map_err(|error| source.read_error(RpcError::from(error)))?;
        if page.size != copy.size || page.digest != copy.digest {
            return Err(source.read_error("its manifest describes other content"));
        }
        Ok(page)
    }

    /// Waits for the memory to copy a chunk of `length` bytes.
    pub(super) async fn admit(&self, length: u64, urgent: bool) -> Result<SemaphorePermit<'_>, RpcError> {
        let memory = if urgent { &self.urgent_memory } else { &self.memory };
        memory.acquire_many(length.min(STREAM_BYTES) as u32).await.map_err(failed)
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

impl Link {
    pub(super) fn read_error(&self, why: impl Display) -> RpcError {
        failed(format!("cannot read from cluster {}: {why}", self.name))
    }
}

/// The error of a copy. The supernodes retry every failed copy.
pub(super) fn failed(why: impl Display) -> RpcError {
    RpcError::new(Kind::Retry, ErrorCode::Replicating, why.to_string())
}
