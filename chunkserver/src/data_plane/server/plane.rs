//! The shared state of the data plane, and the admission of its requests.

use std::sync::{Arc, OnceLock};

use common::disk::buffer::BufferSize;
use common::error::Kind;
use common::ids::{AttemptId, Digest, NodeId, UserId};
use common::net::{Network, limit_by_descriptors};
use common::random::Random;
use common::time::Clock;
use common::tls::{self, Reloadable, Role};
use common::units::ByteCount;
use futures::future::BoxFuture;
use prometheus::Registry;
use proto::bulk::dial::{Deadlines, Dialer, Target};
use proto::bulk::grant::{self, Grant, Operation};
use proto::bulk::message::{Failure, Goodbye};
use proto::bulk::pipeline::PIPELINED_BYTES_MAX;
use proto::bulk::pool::{Limits, Pool};
use proto::error::ErrorCode;
use proto::ticket::{self, Body, Principal};
use proto::trace::TraceParent;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use server::load::meter::LoadMeter;
use server::slots::ConnectionCounts;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::admission::{BufferReservation, MemoryBudget, ReadBudget};
use super::awaited_peers::AwaitedPeers;
use super::counters::DataPlaneCounters;
use super::failure;
use super::request_progress::RequestProgress;
use super::settings::DataPlaneSettings;
use crate::data_plane::copy_pace::CopyPace;
use crate::data_plane::read::cached::{CacheOrigins, CachedChunk, Remote};
use crate::data_plane::read::heat::ReadHeat;
use crate::data_plane::read::hot_cache::HotCache;
use crate::node::{NamesView, NodeContext};
use chunkstore::Store;
use server::fair_queue::CapacityGuard;
use server::metrics::{PrometheusError, register_queue};

/// Limit on concurrent small puts that use a dedicated connection instead of a shared, pipelined one
/// ([`DataPlane::acquire_dedicated_slot`]).
const OUTSIDE_PIPELINES_MAX: usize = 4;
/// File descriptors to budget for each connection to a delegate.
const DESCRIPTORS_EACH: u64 = 8;

/// Checks whether the process with the given public key and address is the node with the given id.
type NodeCheck = Arc<dyn Fn(NodeId, Option<Digest>, &str) -> bool + Send + Sync>;

/// Starts a get of a coded chunk with a verified grant. Does no I/O.
type Decoder = Box<dyn Fn(&DataPlane, Grant) -> Box<dyn CachedChunk> + Send + Sync>;

/// Collects the block checksums of a chunk or a fragment from the nodes that store it.
type ChecksumFetcher = Box<dyn Fn(&DataPlane, AttemptId) -> BoxFuture<'static, Vec<u64>> + Send + Sync>;

pub struct Parts {
    pub store: Store,
    /// This node's view of its cluster.
    pub context: NodeContext,
    /// Decides which peers may use grants issued to nodes.
    pub is_node: NodeCheck,
    /// This node's view of the names group.
    pub names: NamesView,
    /// The cluster's name, as it appears in certificates.
    pub cluster: String,
    pub network: Network,
    /// This node's certificate and trusted CAs, for connections to delegates ([`tls::ALPN_BULK`]).
    pub client_tls: Reloadable<ClientConfig>,
    pub clock: Clock,
    pub random: Random,
    /// The validated limits and deadlines.
    pub settings: DataPlaneSettings,
    pub counters: DataPlaneCounters,
    pub load: LoadMeter,
}

/// A cloneable handle to the data plane of this node.
#[derive(Clone)]
pub struct DataPlane(Arc<Inner>);

struct Inner {
    parts: Parts,
    role: Role,
    peers: Pool,
    from_clients: MemoryBudget,
    from_nodes: MemoryBudget,
    gets: ReadBudget,
    outside_pipelines: Semaphore,
    copy_pace: CopyPace,
    heat: ReadHeat,
    hot_cache: HotCache,
    read_cache: OnceLock<CacheOrigins>,
    decoder: OnceLock<Decoder>,
    checksum_fetcher: OnceLock<ChecksumFetcher>,
    slots: ConnectionCounts,
}

impl DataPlane {
    /// Builds the data plane; it serves nothing yet. Fails if the cluster's name is not valid in a certificate.
    pub fn new(parts: Parts) -> Result<Self, tls::Error> {
        let Parts { store, context, cluster, network, client_tls, clock, settings, counters, .. } = &parts;
        let deadlines = Deadlines {
            connect: settings.handshake_timeout.get(),
            frame: settings.progress_timeout.get(),
            ..Deadlines::default()
        };
        let me = Some(context.node_id());
        let dialer =
            Dialer::new(network.clone(), client_tls.clone(), cluster, context.cluster_id(), me, clock.clone())?;
        let limits = Limits {
            connections_max: limit_by_descriptors(settings.delegate_connections_max as usize, DESCRIPTORS_EACH),
            idle_for_max: settings.idle_timeout.get() / 2,
            fails_fast: true,
            ..Limits::default()
        };
        let half = ByteCount::new(settings.write_in_flight_bytes_max.get() / 2);
        let share = settings.principal_share_percent;
        let awaited =
            || AwaitedPeers::new(clock.clone(), settings.admission_wait_max.get(), counters.slow_peers_ended.clone());
        let for_puts = || MemoryBudget::new(half, share, counters.in_flight_bytes.clone(), awaited());
        Ok(Self(Arc::new(Inner {
            peers: Pool::new(dialer.with_deadlines(deadlines), limits),
            role: Role::Chunkserver(cluster.clone()),
            from_clients: for_puts(),
            from_nodes: for_puts(),
            gets: ReadBudget::new(settings.gets_in_flight_max, store.read_buffer_bytes_max(), share, awaited()),
            outside_pipelines: Semaphore::new(OUTSIDE_PIPELINES_MAX),
            copy_pace: CopyPace::default(),
            heat: ReadHeat::new(settings.hot_bytes_per_second_min, clock.now()),
            hot_cache: HotCache::new(settings.hot_cache_bytes_max),
            read_cache: OnceLock::new(),
            decoder: OnceLock::new(),
            checksum_fetcher: OnceLock::new(),
            slots: ConnectionCounts::default(),
            parts,
        })))
    }

    /// The counters, for the heartbeat and for `/metrics`.
    pub fn counters(&self) -> &DataPlaneCounters {
        &self.0.parts.counters
    }

    /// Connection counts by kind, including connections that are still in their handshake.
    pub fn slots(&self) -> &ConnectionCounts {
        &self.0.slots
    }

    /// Registers the metrics of the admission queues.
    pub(crate) fn register_queues(&self, registry: &Registry) -> Result<(), PrometheusError> {
        let (clients, nodes, gets) = (self.clone(), self.clone(), self.clone());
        register_queue(registry, "client_puts", move || clients.0.from_clients.usage())?;
        register_queue(registry, "node_puts", move || nodes.0.from_nodes.usage())?;
        register_queue(registry, "gets", move || gets.0.gets.usage())
    }

    /// How many puts and gets wait for memory or for their turn.
    pub(crate) fn queued(&self) -> u64 {
        self.0.from_clients.usage().used + self.0.from_nodes.usage().used + self.0.gets.usage().used
    }

    pub(crate) fn me(&self) -> NodeId {
        self.context().node_id()
    }

    pub(super) fn load(&self) -> &LoadMeter {
        &self.0.parts.load
    }

    pub(crate) fn store(&self) -> &Store {
        &self.0.parts.store
    }

    pub(crate) fn context(&self) -> &NodeContext {
        &self.0.parts.context
    }

    pub(crate) fn names(&self) -> &NamesView {
        &self.0.parts.names
    }

    pub(crate) fn peers(&self) -> &Pool {
        &self.0.peers
    }

    pub(crate) fn copy_pace(&self) -> &CopyPace {
        &self.0.copy_pace
    }

    pub(crate) fn heat(&self) -> &ReadHeat {
        &self.0.heat
    }

    pub(crate) fn hot_cache(&self) -> &HotCache {
        &self.0.hot_cache
    }

    /// Lets the data plane also serve chunks from the read cache. Only the first call has an effect.
    pub(crate) fn enable_read_cache(&self, origins: CacheOrigins) {
        let _ = self.0.read_cache.set(origins);
    }

    /// Lets the data plane also serve coded chunks. Only the first call has an effect.
    pub(crate) fn enable_decoding(&self, decoder: Decoder) {
        let _ = self.0.decoder.set(decoder);
    }

    pub(crate) fn decode(&self, grant: Grant) -> Result<Box<dyn CachedChunk>, Failure> {
        self.0.decoder.get().map(|open| open(self, grant)).ok_or_else(|| failure::not_permitted(self.me()))
    }

    /// Lets the data plane also serve blocks whose checksums only other nodes have. Only the first call has an effect.
    pub(crate) fn enable_checksum_fetching(&self, fetcher: ChecksumFetcher) {
        let _ = self.0.checksum_fetcher.set(fetcher);
    }

    pub(crate) async fn fetch_checksums(&self, attempt: AttemptId) -> Vec<u64> {
        match self.0.checksum_fetcher.get() {
            Some(fetch) => fetch(self, attempt).await,
            None => Vec::new(),
        }
    }

    pub(crate) fn read_cache(&self) -> Option<CacheOrigins> {
        self.0.read_cache.get().cloned()
    }

    /// Returns the hot chunks for the next heartbeat, and evicts cold chunks from the in-memory cache. `records` is the
    /// number of chunks on the node.
    pub(crate) fn hot_chunks(&self, records: u64) -> Vec<AttemptId> {
        let hot = self.0.heat.poll_hot_chunks(records, self.clock().now());
        self.0.hot_cache.retain(|attempt| self.0.heat.is_hot(attempt));
        hot
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.0.parts.clock
    }

    /// Creates a child of the caller's trace context for this node's part of the request.
    pub(crate) fn child_trace(&self, caller: Option<TraceParent>) -> Option<TraceParent> {
        caller.map(|caller| caller.child(&self.0.parts.random))
    }

    pub(crate) fn settings(&self) -> &DataPlaneSettings {
        &self.0.parts.settings
    }

    /// Whether the process at `from`, which claims to be `node` and presented `certificates`, is that node.
    pub(super) fn is_node(&self, node: NodeId, certificates: Option<&[CertificateDer<'_>]>, from: &str) -> bool {
        let key = certificates.and_then(<[_]>::first).and_then(tls::key_of);
        tls::peer_has_role(certificates, &self.0.role) && (self.0.parts.is_node)(node, key, from)
    }

    /// Verifies a grant that a caller presents.
    pub(crate) fn open_grant(&self, sealed: &[u8]) -> Result<Grant, Failure> {
        let context = self.context();
        let opened = Grant::open(sealed, &context.keys(), self.me(), context.now());
        let grant = opened.map_err(|error| failure::from_grant_error(self.me(), error))?;
        self.check_grant(&grant).map(|()| grant)
    }

    /// Checks that `grant` is still valid: it has not expired, and its login has not ended.
    pub(crate) fn check_grant(&self, grant: &Grant) -> Result<(), Failure> {
        // Copies between nodes must work even while no supernode is reachable.
        let has_ended = match grant.operation {
            Operation::Copy { .. } => Some(false),
            _ => self.names().has_ended(&grant.principal),
        };
        // Only a read grant reveals content to a client.
        let is_outdated = grant.operation == Operation::Read && !self.context().has_time_of(grant.epoch);
        let error = match has_ended {
            _ if is_outdated || self.context().now() >= grant.expires => grant::Error::Expired,
            Some(false) => return Ok(()),
            Some(true) => grant::Error::Revoked,
            None => grant::Error::UnknownKey,
        };
        Err(failure::from_grant_error(self.me(), error))
    }

    /// Verifies a ticket. A failure is reported as the equivalent grant error, so that the client reacts in the usual
    /// way: it renews the ticket or waits.
    pub(crate) fn verify_ticket(&self, ticket: &[u8]) -> Result<Body, Failure> {
        self.names().verify(ticket).map_err(|error| {
            let error = match error {
                ticket::Error::Forged => grant::Error::Invalid,
                ticket::Error::Expired => grant::Error::Expired,
                ticket::Error::Revoked => grant::Error::Revoked,
                ticket::Error::UnknownKey => grant::Error::UnknownKey,
            };
            failure::from_grant_error(self.me(), error)
        })
    }

    /// Whether this node knows that the login `principal` has ended.
    pub(super) fn has_login_ended(&self, principal: &Principal) -> bool {
        self.names().has_ended(principal) == Some(true)
    }

    /// Returns the address of the data plane of `node`.
    pub(crate) fn target(&self, node: NodeId) -> Result<Target, Failure> {
        let address = self.context().peer_address(node).ok_or_else(|| {
            let message = format!("the address of node {node} is not known at node {} yet", self.me());
            Failure::new(node, Kind::Retry, ErrorCode::DelegateUnknown, message)
        })?;
        Ok(Target { node, address })
    }

    /// Whether this node is known to be unable to connect to `node`.
    pub(crate) fn is_cut_off_from(&self, node: NodeId) -> bool {
        self.target(node).is_ok_and(|target| self.0.peers.is_broken(&target))
    }

    /// Reserves memory for a put from a client or a node. Waits for the principal's turn. A small put gets one buffer,
    /// and a larger put gets a window of several buffers.
    ///
    /// Small puts of many users share one connection between two nodes, so a waiting put would block the others.
    /// Therefore, if a user's share is used up, the sending node gets an error immediately and resends the put over a
    /// dedicated connection.
    pub(crate) async fn admit_put(
        &self,
        principal: UserId,
        from_node: bool,
        length_hint: Option<u64>,
        motion: &RequestProgress,
    ) -> Result<BufferReservation, Failure> {
        let budget = self.put_budget(from_node);
        let small = small_buffer(length_hint);
        let (count, size) = self.put_buffers(small);
        if from_node && small.is_some() && budget.exceeds_share(principal, count, size) {
            return Err(self.writes_busy());
        }
        let _queued = motion.mark_queued();
        budget.admit(principal, count, size).await.ok_or_else(|| self.writes_busy())
    }

    /// Reserves memory for a copy from another node. Waits for its turn.
    pub(crate) async fn admit_copy(&self, length: u64) -> Result<BufferReservation, Failure> {
        let (count, size) = self.put_buffers(small_buffer(Some(length)));
        self.0.from_nodes.admit(Principal::NOBODY.user, count, size).await.ok_or_else(|| self.writes_busy())
    }

    fn put_budget(&self, from_node: bool) -> &MemoryBudget {
        if from_node { &self.0.from_nodes } else { &self.0.from_clients }
    }

    fn writes_busy(&self) -> Failure {
        self.busy(ErrorCode::WritesBusy, "this node has no memory free for more writes")
    }

    /// Returns the number and size of a put's buffers: one buffer of size `small` if that is given, otherwise several
    /// large buffers.
    fn put_buffers(&self, small: Option<BufferSize>) -> (u32, BufferSize) {
        small.map_or((self.settings().put_buffers_max, BufferSize::Bulk), |size| (1, size))
    }

    /// Waits until a small put may use a dedicated connection to a delegate.
    pub(crate) async fn acquire_dedicated_slot(&self) -> Option<SemaphorePermit<'_>> {
        self.0.outside_pipelines.acquire().await.ok()
    }

    /// Admits one get. Waits for the principal's turn.
    pub(crate) async fn admit_get(
        &self,
        principal: UserId,
        motion: &RequestProgress,
    ) -> Result<CapacityGuard<UserId>, Failure> {
        self.wait_to_read(motion, self.0.gets.admit(principal)).await
    }

    /// Admits a get that waits for `remote`. The get must then also pass [`Self::admit_get`].
    pub(crate) async fn admit_miss(
        &self,
        remote: Remote,
        principal: UserId,
        motion: &RequestProgress,
    ) -> Result<CapacityGuard<UserId>, Failure> {
        let wait_max = self.settings().admission_wait_max.get();
        let taking = async { self.clock().timeout(wait_max, self.0.gets.miss_slots(remote).take(principal, 1)).await? };
        self.wait_to_read(motion, taking).await
    }

    /// Reserves memory for the next `bytes` of a get. Waits for the principal's turn.
    pub(crate) async fn admit_read(
        &self,
        principal: UserId,
        bytes: u64,
        motion: &RequestProgress,
    ) -> Result<CapacityGuard<UserId>, Failure> {
        self.wait_to_read(motion, self.0.gets.reserve(principal, bytes)).await
    }

    /// Marks the request as queued until `acquiring` completes.
    async fn wait_to_read(
        &self,
        motion: &RequestProgress,
        acquiring: impl Future<Output = Option<CapacityGuard<UserId>>>,
    ) -> Result<CapacityGuard<UserId>, Failure> {
        let _queued = motion.mark_queued();
        acquiring.await.ok_or_else(|| self.busy(ErrorCode::ReadsBusy, "too many concurrent reads on this node"))
    }

    /// The peers whose puts are not complete.
    pub(super) fn writers(&self, from_node: bool) -> &AwaitedPeers {
        &self.put_budget(from_node).writers
    }

    /// The peers that have not yet received the data that this node has read for them.
    pub(super) fn readers(&self) -> &AwaitedPeers {
        &self.0.gets.readers
    }

    pub(crate) fn busy(&self, code: ErrorCode, message: &str) -> Failure {
        Failure {
            retry_after: self.settings().busy_retry_after.get(),
            ..Failure::new(self.me(), Kind::Busy, code, message)
        }
    }

    /// The goodbye for a connection whose user or node has no connection slot left.
    pub(super) fn connection_limit_goodbye(&self) -> Goodbye {
        let message = "too many connections to this node from one user or node";
        Goodbye {
            retry_after: self.settings().busy_retry_after.get(),
            ..Goodbye::new(Kind::Busy, ErrorCode::ConnectionsBusy, message)
        }
    }
}

/// The buffer that a small put needs, or `None` if it is not small.
fn small_buffer(length: Option<u64>) -> Option<BufferSize> {
    let length = usize::try_from(length?).ok()?;
    if length <= PIPELINED_BYTES_MAX { BufferSize::fitting(length) } else { None }
}
