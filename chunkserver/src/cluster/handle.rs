//! [`Cluster`]: the handle that every RPC handler and loop of the file layer uses.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::error::Kind;
use common::ids::{ClusterId, NodeId};
use common::random::Random;
use common::time::Clock;
use consensus::{Group, Member, Query};
use parking_lot::{Mutex, RwLock};
use proto::error::{ErrorCode, RpcError};
use raft_server::backup::exports::Exports;
use raft_server::group_error::group_error;
use server::admission::Admission;
use server::background::PeriodicLoop;
use server::dispatch::{Dispatcher, QuorumCheck};
use server::load::meter::LoadMeter;

use super::api::manifest_cache::ManifestCache;
use super::leadership::Leadership;
use super::publish::waiters::OutcomeWaiters;
use super::query_cache::QueryCache;
use super::store::ClusterMachine;
use super::store::overview::Overview;
use super::store::topology::ClusterTopology;
use super::supernodes::Supernodes;
use super::tier_health::SuspectObjects;
use crate::config::Config;
use crate::metrics::Metrics;
use crate::node::{NamesView, NodeContext};

/// Concurrent lookups (plans, manifests, locations) per control-plane thread. More would only compete for the CPU.
const LOOKUPS_PER_THREAD: u32 = 2;
/// How long a lookup waits for admission.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Parts {
    pub(crate) group: Group<ClusterMachine>,
    pub(crate) config: Arc<Config>,
    /// This node's view of its cluster.
    pub(crate) context: NodeContext,
    /// This node's view of the names group.
    pub(crate) names: NamesView,
    /// Client of the names group.
    pub(crate) supernodes: Supernodes,
    pub(crate) metrics: Metrics,
    pub(crate) clock: Clock,
    pub(crate) random: Random,
}

/// The context of a leader's background loops.
#[derive(Clone)]
pub(crate) struct Leader {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) leadership: Arc<Leadership>,
}

/// This process as a member of its cluster's file layer. Shared as `Arc<Cluster>`.
pub(crate) struct Cluster {
    pub(crate) group: Group<ClusterMachine>,
    pub(crate) config: Arc<Config>,
    pub(crate) context: NodeContext,
    pub(crate) names: NamesView,
    pub(crate) supernodes: Supernodes,
    pub(crate) metrics: Metrics,
    pub(crate) clock: Clock,
    pub(crate) random: Random,
    /// Distinguishes this process from others with the same identity, including earlier runs.
    pub(crate) incarnation: [u8; 16],
    pub(crate) topology: QueryCache<ClusterTopology>,
    pub(crate) overview: QueryCache<Overview>,
    /// Caches the id of the names group once it is committed (`affiliation.rs`).
    pub(super) bound_to: OnceLock<ClusterId>,
    pub(crate) outcomes: OutcomeWaiters,
    pub(crate) exports: Exports,
    /// Guards the list of tier objects that this node has failed to read since its last heartbeat.
    pub(crate) unreadable_objects: Mutex<SuspectObjects>,
    pub(crate) manifests: ManifestCache,
    pub(crate) dispatcher: Dispatcher,
    /// Bounds concurrent client calls (P10).
    pub(crate) requests: Admission,
    /// Bounds CPU-bound calls. Users take turns, so that a flood from one user barely delays the others.
    pub(crate) lookups: Admission,
    /// Bounds calls from nodes separately, so that clients cannot starve heartbeats.
    pub(crate) node_requests: Admission,
    /// Bounds the calls that wait for a version to be published or refused (P10).
    pub(crate) waiting: Admission,
    /// Guards the current leadership, if this member leads. Only `background::lead` sets it.
    leadership: RwLock<Option<Arc<Leadership>>>,
}

impl Cluster {
    /// Assembles the parts. Starts nothing.
    pub(crate) fn new(parts: Parts) -> Arc<Self> {
        let limits = &parts.config.limits;
        // No queue: a call beyond the limit is refused immediately.
        let lane = |places_max| Admission::shared(places_max, 0, Duration::ZERO, parts.clock.clone());
        Arc::new(Self {
            topology: QueryCache::new(parts.group.clone(), parts.clock.clone(), ClusterTopology::read),
            overview: QueryCache::new(parts.group.clone(), parts.clock.clone(), Overview::read),
            bound_to: OnceLock::new(),
            outcomes: OutcomeWaiters::default(),
            unreadable_objects: Mutex::default(),
            exports: Exports::default(),
            manifests: ManifestCache::new(limits.manifest_cache_bytes_max),
            requests: lane(limits.requests_in_flight_max),
            lookups: Admission::shared(
                limits.control_threads.saturating_mul(LOOKUPS_PER_THREAD),
                limits.requests_in_flight_max,
                LOOKUP_WAIT_MAX,
                parts.clock.clone(),
            ),
            node_requests: lane(limits.requests_in_flight_max),
            waiting: Admission::new(limits.seals_waiting_max, 0, Duration::ZERO, parts.clock.clone()),
            dispatcher: Dispatcher {
                clock: parts.clock.clone(),
                random: parts.random.clone(),
                metrics: parts.metrics.requests.clone(),
                load: LoadMeter::new(parts.clock.clone(), parts.metrics.requests.clone()),
                // A seal waits for its outcome as long as its caller allows.
                request_time_max: None,
                has_quorum: {
                    let group = parts.group.clone();
                    QuorumCheck::new(move || group.sees_quorum())
                },
            },
            leadership: RwLock::new(None),
            incarnation: parts.random.bytes(),
            group: parts.group,
            config: parts.config,
            context: parts.context,
            names: parts.names,
            supernodes: parts.supernodes,
            metrics: parts.metrics,
            clock: parts.clock,
            random: parts.random,
        })
    }

    pub(crate) fn cluster_id(&self) -> ClusterId {
        self.context.cluster_id()
    }

    pub(crate) fn node_id(&self) -> NodeId {
        self.context.node_id()
    }

    /// A background loop of this node.
    pub(crate) fn periodic_loop(&self, name: &'static str, period: Duration) -> PeriodicLoop {
        PeriodicLoop::new(name, period, self.clock.clone(), self.random.clone(), self.metrics.loops.clone())
    }

    /// Returns this member's current leadership.
    /// Errors: `NotLeader`, with the leader's address if it is known.
    pub(crate) fn require_leadership(&self) -> Result<Arc<Leadership>, RpcError> {
        let current = self.leadership.read().clone();
        match (current, self.group.epoch()) {
            (Some(leadership), Some(epoch)) if leadership.epoch == epoch => Ok(leadership),
            // This member was just elected, and its leader loops have not started yet.
            (_, Some(_)) => Err(RpcError::not_leader(None)),
            (_, None) => {
                let other = self.group.other_leader();
                Err(RpcError::not_leader(other.map(|leader| leader.record.control)))
            }
        }
    }

    /// Returns the member `node`, which claims to belong to the cluster `cluster_id`.
    /// Errors: `Denied` if it belongs to another cluster or is not a member; `NotLeader` if this leader is not ready
    /// yet.
    pub(crate) fn member(&self, cluster_id: &[u8], node: NodeId) -> Result<Member, RpcError> {
        let denied = |message| RpcError::new(Kind::Denied, ErrorCode::NotANode, message);
        if cluster_id != self.cluster_id().bytes() {
            return Err(denied(format!("node {node} belongs to another cluster")));
        }
        let status = self.group.status();
        match status.member(node) {
            Some(member) => Ok(member.clone()),
            // The group was just created, and the log has no record of the founding node yet.
            None if node == status.node_id => Err(RpcError::not_leader(None)),
            None => Err(denied(format!("node {node} is not a member of this cluster"))),
        }
    }

    pub(super) fn set_leadership(&self, leadership: Option<Arc<Leadership>>) {
        *self.leadership.write() = leadership;
    }

    /// Runs `query` on the locally applied state.
    pub(crate) async fn read_local<T: Send + 'static>(&self, query: impl Query<T>) -> Result<T, RpcError> {
        self.group.read_local(query).await.map_err(|error| group_error(&error))
    }

    /// Like [`Cluster::read_local`], but for a query that reads many rows. The query does not block short queries.
    pub(crate) async fn scan_local<T: Send + 'static>(&self, query: impl Query<T>) -> Result<T, RpcError> {
        self.group.scan_local(query).await.map_err(|error| group_error(&error))
    }

    /// Runs `query` as a linearizable read: it sees everything that was acknowledged anywhere before this call.
    pub(crate) async fn read<T: Send + 'static>(&self, query: impl Query<T>) -> Result<T, RpcError> {
        self.group.read(query).await.map_err(|error| group_error(&error))
    }

    /// Like [`Cluster::read`], but for a query that reads many rows.
    pub(crate) async fn scan<T: Send + 'static>(&self, query: impl Query<T>) -> Result<T, RpcError> {
        self.group.scan(query).await.map_err(|error| group_error(&error))
    }
}
