//! Routing: sends a call for "the supernodes" or "the leader of that cluster" to a process that can answer it.
//!
//! [`GroupClient`] finds the process and retries. This module adds the parts specific to clients: the token,
//! idempotency keys, the names group's cluster time, and longer retry deadlines after progress. It does not interpret
//! the calls.
//!
//! Read [`Router`] first, then `call`.

mod batches;
mod call;
mod cluster;
mod cluster_failures;
mod convoy;
mod copy_reports;
mod enter;
mod forwarding;
mod home;
mod key_login;
mod levels;
mod location;
mod locator;
mod login_pools;
mod members;
mod node_health;
mod reachability;
mod release;
mod report_cache_use;
mod report_copies;
mod request_queue;
mod round_trips;
mod session;
mod time;
mod transfer_batches;
mod undecided;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use common::ids::ClusterId;
use common::tls::{self, Reloadable, Role};
use parking_lot::{Mutex, RwLock};
use proto::control::{GroupClient, Patience};
use proto::names::v1 as names;
use proto::trace::TraceParent;
use rustls::ClientConfig;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;
use tonic::metadata::AsciiMetadataValue;

pub(crate) use call::{Attempt, Call, ChangeKey, EncodedReply, decode};
pub(crate) use cluster::Cluster;
pub(crate) use convoy::{ConvoyMember, Step};
pub(crate) use node_health::NodeProblem;
pub(crate) use proto::control::{CallSpec, RemoteGroup};
pub(crate) use request_queue::{Overlap, RequestQueue, StoredFile};
pub(crate) use transfer_batches::Batched;
pub(crate) use undecided::UndecidedAttempts;

use crate::buffer::{BufferPool, FRAME_BYTES};
use crate::descriptors::DescriptorBudget;
use crate::error::Error;
use crate::settings::{Seams, Settings};
use crate::shared_cache::SharedCache;
use crate::throttle::Throttle;
use crate::waits::WaitReporter;
use cluster_failures::ClusterFailures;
use login_pools::LoginPools;
use request_queue::RequestQueues;
use session::Session;
use time::NamesClock;

/// The maximum number of cached clusters.
const CLUSTERS_MAX: usize = 64;
/// Waiting polls of change feeds take at most half of the 128 concurrent requests on a connection.
const LONG_POLLS_MAX: usize = 64;
/// The memory that all readers of a client may fill by reading ahead.
const READ_AHEAD_BYTES_MAX: usize = 128 << 20;
/// The chunks that all transfers of a client may have in flight beyond their usual windows.
const EXTRA_CHUNKS_MAX: usize = 28;
/// The memory in which all readers of a client may keep windows of patches.
const WINDOW_CACHE_BYTES_MAX: usize = 64 << 20;

/// The names group and the known clusters, with the channels to them.
pub(crate) struct Router {
    pub(crate) settings: Settings,
    groups: GroupClient,
    data_tls: Reloadable<ClientConfig>,
    supernodes: Arc<RemoteGroup>,
    entry: Arc<home::DiscoveryState>,
    clusters: Mutex<BTreeMap<ClusterId, Arc<Cluster>>>,
    pub(crate) cluster_failures: Arc<ClusterFailures>,
    /// The per-login connection pools, which a gateway uses instead of `clusters`.
    login_pools: Option<Arc<LoginPools>>,
    /// The IP address of the user for whom a gateway calls.
    forwarded_for: Option<AsciiMetadataValue>,
    /// The mount that this client serves, or 0. The servers show the client's load under it.
    pub(crate) mount_id: AtomicU64,
    /// Background tasks that no download waits for: reports, and writes to the shared cache.
    pub(crate) reporting: TaskTracker,
    pub(crate) shared_cache: Option<Arc<SharedCache>>,
    session: RwLock<Session>,
    /// The trace to which all requests of this client belong.
    pub(crate) trace: TraceParent,
    names_clock: Arc<NamesClock>,
    /// The smallest chunk size that the supernodes recommend; `None` before the first `hello`.
    chunk_bytes_min: Arc<Mutex<Option<u64>>>,
    queues: RequestQueues,
    pub(crate) throttle: Throttle,
    pub(crate) waits: WaitReporter,
    /// Whether a transfer has moved bytes. From then on the client tolerates longer outages.
    moving: AtomicBool,
    /// Whether the supernodes have served a call with a quorum. From then on the client tolerates their longer outages.
    has_seen_quorum: AtomicBool,
    /// The buffers that this client's transfers share. Streams have their own.
    pub(crate) buffers: BufferPool,
    /// One permit for each buffer that reading ahead may fill.
    pub(crate) read_ahead_buffers: Arc<Semaphore>,
    /// One permit for each byte of cached windows.
    pub(crate) window_cache_bytes: Arc<Semaphore>,
    /// One permit for each poll of a change feed that may wait at a supernode.
    pub(crate) long_polls: Semaphore,
    /// One permit for each chunk that transfers may have in flight beyond their usual windows.
    pub(crate) extra_chunks: Arc<Semaphore>,
    /// The machine of a gateway, whose nodes it prefers for writes. Empty for other clients.
    pub(crate) host: Arc<str>,
    pub(crate) descriptors: DescriptorBudget,
}

impl Router {
    pub(crate) fn new(settings: Settings) -> Result<Self, Error> {
        let config = |alpn| tls::client_config(&settings.ca_pem, alpn).map(Reloadable::new);
        let (tls, data_tls) = (config(tls::ALPN_CONTROL)?, config(tls::ALPN_BULK)?);
        Ok(Self::with_tls(settings, tls, data_tls))
    }

    fn with_tls(mut settings: Settings, tls: Reloadable<ClientConfig>, data_tls: Reloadable<ClientConfig>) -> Self {
        let descriptors = DescriptorBudget::of_process();
        descriptors.restrict(&mut settings.limits);
        let Seams { clock, random, network } = settings.seams.clone();
        let trace = settings.trace.unwrap_or_else(|| TraceParent::new(&random));
        let groups = GroupClient::new(network, tls, clock, random);
        let supernodes = RemoteGroup::new("supernodes", Role::Supernode, settings.supernodes.clone());
        let session = RwLock::new(Session { token: settings.token.clone(), renewal: None });
        let throttle = Throttle::new(settings.seams.clock.clone(), settings.limits.bytes_per_second_max);
        let shared_cache =
            SharedCache::new(&settings.cache, settings.seams.network.clone(), settings.seams.clock.clone());
        Self {
            throttle,
            waits: WaitReporter::new(settings.seams.clock.clone()),
            shared_cache: shared_cache.map(Arc::new),
            long_polls: Semaphore::new(LONG_POLLS_MAX),
            moving: AtomicBool::new(false),
            has_seen_quorum: AtomicBool::new(false),
            buffers: BufferPool::default(),
            read_ahead_buffers: Arc::new(Semaphore::new(READ_AHEAD_BYTES_MAX / FRAME_BYTES)),
            window_cache_bytes: Arc::new(Semaphore::new(WINDOW_CACHE_BYTES_MAX)),
            extra_chunks: Arc::new(Semaphore::new(EXTRA_CHUNKS_MAX)),
            host: Arc::default(),
            descriptors,
            settings,
            groups,
            data_tls,
            supernodes: Arc::new(supernodes),
            entry: Arc::default(),
            clusters: Mutex::default(),
            cluster_failures: Arc::default(),
            login_pools: None,
            forwarded_for: None,
            mount_id: AtomicU64::new(0),
            reporting: TaskTracker::new(),
            session,
            trace,
            names_clock: Arc::default(),
            chunk_bytes_min: Arc::default(),
            queues: RequestQueues::default(),
        }
    }

    /// Records that a transfer has moved bytes. From then on, calls wait longer for servers that do not answer.
    pub(crate) fn record_bytes_moved(&self) {
        self.moving.store(true, Ordering::Relaxed);
    }

    /// Whether a transfer of this client has moved bytes.
    pub(crate) fn has_moved_bytes(&self) -> bool {
        self.moving.load(Ordering::Relaxed)
    }

    /// Records that a call has succeeded. A gateway gains no patience from that, because its callers retry themselves.
    fn record_success(&self, spec: CallSpec<'_>) {
        if needs_names_quorum(spec) && self.login_pools.is_none() {
            self.has_seen_quorum.store(true, Ordering::Relaxed);
        }
    }

    /// Whether this client has made progress that justifies a long wait for the group of `spec`. An answer of the
    /// supernodes says nothing about a cluster, which may have had no quorum from the start.
    fn has_made_progress(&self, spec: CallSpec<'_>) -> bool {
        self.has_moved_bytes() || (needs_names_quorum(spec) && self.has_seen_quorum.load(Ordering::Relaxed))
    }

    /// How long a call waits for its group.
    fn patience(&self, spec: CallSpec<'_>) -> Patience {
        let limits = &self.settings.limits;
        let long = limits.patient_give_up_after;
        let give_up_after = if self.has_made_progress(spec) { long } else { limits.give_up_after };
        Patience {
            call_timeout: limits.call_timeout,
            give_up_after,
            busy_give_up_after: long,
            recall_wait_max: limits.busy_wait_max,
        }
    }

    /// How long a transfer that has moved bytes waits for a cluster that is temporarily refusing requests. A cluster
    /// refuses if it is busy, or if it cannot reach a supernode to validate tickets. The same limit applies to nodes,
    /// which refuse transfers for the same reasons.
    pub(crate) fn transfer_retry_timeout(&self) -> Option<Duration> {
        self.has_moved_bytes().then_some(self.settings.limits.busy_wait_max)
    }

    pub(crate) fn supernodes(&self) -> &RemoteGroup {
        &self.supernodes
    }

    pub(crate) fn cluster_id(location: &names::ClusterLocation) -> Result<ClusterId, Error> {
        ClusterId::try_from(location.cluster_id.as_ref()).map_err(|_| Error::protocol("a cluster without an id"))
    }

    /// Returns the cluster at `location`, which is cached by id. Updates the cluster's members from `location`.
    pub(crate) fn cluster(&self, location: &names::ClusterLocation) -> Result<Arc<Cluster>, Error> {
        let id = Self::cluster_id(location)?;
        self.update_home_members(location);
        let create = |pooled| {
            let limits = self.descriptors.pool_limits(pooled);
            Cluster::new(&self.settings, &self.data_tls, id, location, limits, Arc::clone(&self.cluster_failures))
        };
        if let Some(pools) = &self.login_pools {
            let (token, now) = (self.token().unwrap_or_default(), self.settings.seams.clock.now());
            return pools
                .get_or_create(&token, id, now, || create(0))
                .inspect(|cluster| cluster.group.learn(&location.members));
        }
        let mut clusters = self.clusters.lock();
        let cluster = match clusters.get(&id) {
            Some(cluster) => Arc::clone(cluster),
            None => {
                if clusters.len() >= CLUSTERS_MAX {
                    clusters.pop_first();
                }
                let cluster = Arc::new(create(clusters.len())?);
                clusters.insert(id, Arc::clone(&cluster));
                cluster
            }
        };
        cluster.group.learn(&location.members);
        Ok(cluster)
    }

    /// The token for calls to the supernodes.
    pub(crate) fn token(&self) -> Option<String> {
        self.session.read().token.clone()
    }

    /// Replaces the token, and forgets any access key.
    pub(crate) fn set_token(&self, token: Option<String>) {
        *self.session.write() = Session { token, renewal: None };
    }
}

fn needs_names_quorum(spec: CallSpec<'_>) -> bool {
    spec.of_group && spec.group.role == Role::Supernode
}
