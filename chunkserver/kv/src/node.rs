//! [`Node`]: one chunkserver's view of the stores, and the replicas that this chunkserver runs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::shutdown::Shutdown;
use common::tls::Role;
use consensus::HostedGroups;
use parking_lot::{Mutex, RwLock};
use proto::control::GroupClient;
use proto::kv::WriteSessions;
use proto::kv::v1::StoreDefinition;
use proto::kv_log::v1::ShardPlacement;
use proto::nodes::v1::{KvDirectory, KvReport, KvStoredReplica};
use raft_server::backup::exports::Exports;
use server::admission::Admission;
use server::dispatch::Dispatcher;
use server::metrics::{MetricTable, PrometheusError};
use server::seams::Seams;
use tokio::sync::{Notify, watch};

use crate::cluster::Cluster;
use crate::config::Config;
use crate::lanes::Lanes;
use crate::metrics::{self, Metrics};
use crate::replica::Replica;
use crate::scripts::Scripts;

/// The components of a [`Node`].
pub struct Parts {
    pub config: Config,
    pub replicas: ReplicaSettings,
    pub cluster: Arc<dyn Cluster>,
    pub seams: Seams,
    /// Calls other nodes and the supernodes with this node's certificate.
    pub peers: GroupClient,
    pub hosted: HostedGroups,
    pub dispatcher: Dispatcher,
    pub requests_in_flight_max: u32,
    /// The configured address of the control port.
    pub control_listen: String,
    /// The address at which others reach the control port.
    pub control_announced: String,
    pub identity_dir: PathBuf,
}

/// The settings that all replicas of a node share.
pub struct ReplicaSettings {
    /// Holds one directory per replica.
    pub directory: PathBuf,
    /// The name of the node.
    pub node: String,
    /// The timings of the cluster's own group.
    pub timings: consensus::Timings,
    pub disk_reserve_bytes: u64,
}

/// The key-value part of a chunkserver.
pub struct Node {
    pub(crate) config: Config,
    pub(crate) replica_settings: ReplicaSettings,
    pub(crate) cluster: Arc<dyn Cluster>,
    pub(crate) seams: Seams,
    pub(crate) peers: GroupClient,
    pub(crate) hosted: HostedGroups,
    pub(crate) dispatcher: Dispatcher,
    /// Bounds concurrent gRPC calls (P10).
    pub(crate) requests: Admission,
    pub(crate) control_listen: String,
    pub(crate) control_announced: String,
    pub(crate) identity_dir: PathBuf,
    pub(crate) metrics: Metrics,
    pub(crate) exports: Exports,
    /// Issues ids for the writes of Redis clients, because these clients send no write ids.
    pub(crate) sessions: WriteSessions,
    pub(crate) lanes: Lanes,
    pub(crate) scripts: Scripts,
    /// Guards the stores, by id. Only `supervisor.rs` replaces them.
    pub(crate) stores: RwLock<BTreeMap<u64, Arc<Store>>>,
    /// Guards the ids of the removed replicas whose files have been deleted.
    pub(crate) deleted: Mutex<Vec<u64>>,
    /// Guards the replicas on this node's disk that no placement mentions.
    pub(crate) unplaced: Mutex<Vec<KvStoredReplica>>,
    /// Guards the latest routing hints from the cluster's leader.
    pub(crate) directory: RwLock<KvDirectory>,
    pub(crate) resp_address: Mutex<String>,
    /// Whether the cluster's leader is moving the replicas off this node.
    pub(crate) is_draining: watch::Sender<bool>,
    /// Triggered by the first step of the shutdown.
    stopping: Shutdown,
    urgent_report: Notify,
}

pub(crate) struct Store {
    pub(crate) definition: StoreDefinition,
    /// Empty if the store is purged.
    pub(crate) shards: Vec<ShardView>,
}

pub(crate) struct ShardView {
    pub(crate) placement: ShardPlacement,
    /// The control addresses of the other nodes with a replica, by node id.
    pub(crate) others: BTreeMap<u64, String>,
    pub(crate) local: Option<Arc<Replica>>,
}

/// A node that serves the Redis protocol.
#[derive(Clone, Debug)]
pub(crate) struct RespNode {
    pub(crate) node_id: u64,
    pub(crate) address: String,
    pub(crate) is_local: bool,
}

impl Node {
    /// Assembles the parts and registers the metrics. Starts nothing.
    pub fn new(parts: Parts) -> Result<Arc<Self>, PrometheusError> {
        let node = Arc::new(Self {
            requests: Admission::shared(parts.requests_in_flight_max, 0, Duration::ZERO, parts.seams.clock.clone()),
            config: parts.config,
            replica_settings: parts.replicas,
            cluster: parts.cluster,
            seams: parts.seams,
            peers: parts.peers,
            hosted: parts.hosted,
            dispatcher: parts.dispatcher,
            control_listen: parts.control_listen,
            control_announced: parts.control_announced,
            identity_dir: parts.identity_dir,
            metrics: Metrics::create(&[])?,
            exports: Exports::default(),
            sessions: WriteSessions::default(),
            lanes: Lanes::default(),
            scripts: Scripts::default(),
            stores: RwLock::default(),
            deleted: Mutex::default(),
            unplaced: Mutex::default(),
            directory: RwLock::default(),
            resp_address: Mutex::default(),
            is_draining: watch::Sender::new(false),
            stopping: Shutdown::new(),
            urgent_report: Notify::new(),
        });
        node.metrics.register(&node.seams.metrics)?;
        let observed = Arc::downgrade(&node);
        metrics::register_replicas(&node.seams.metrics, move || {
            let stores = observed.upgrade().map(|node| node.stores.read().clone()).unwrap_or_default();
            let of_store = |store: &Arc<Store>| (store.definition.name.clone(), store.local_reports().collect());
            let in_use = stores.values().filter(|it| !it.shards.is_empty() && it.definition.dropped_millis.is_none());
            in_use.map(of_store).collect()
        })?;
        Ok(node)
    }

    /// The report for the node's heartbeat; `None` while the node knows of no store.
    pub fn report(&self) -> Option<KvReport> {
        let stores = self.stores.read();
        let unplaced = self.unplaced.lock().clone();
        (!stores.is_empty() || !unplaced.is_empty()).then(|| KvReport {
            unplaced,
            replicas: stores.values().flat_map(|store| store.local_reports()).collect(),
            deleted: self.deleted.lock().clone(),
            resp: if self.stopping.is_triggered() { String::new() } else { self.resp_address.lock().clone() },
            resp_tls: self.config.tls,
        })
    }

    /// Returns when the report should not wait for the next regular heartbeat.
    pub async fn wait_for_urgent_report(&self) {
        self.urgent_report.notified().await;
    }

    /// Withdraws this node from the slot maps of all nodes.
    pub(crate) fn announce_stop(&self) {
        self.stopping.trigger();
        self.urgent_report.notify_one();
    }

    /// Stores the routing hints from the reply to a heartbeat.
    pub fn learn(&self, directory: KvDirectory) {
        if let Some(own) = directory.nodes.iter().find(|node| node.node_id == self.cluster.node_id()) {
            self.is_draining.send_replace(own.leaving);
        }
        *self.directory.write() = directory;
    }

    pub(crate) fn role(&self) -> Role {
        Role::Chunkserver(self.cluster.name().to_owned())
    }

    /// The node that probably leads `shard`. A local replica knows this sooner than the cluster's leader does.
    pub(crate) fn leader_of(&self, shard: &ShardView) -> Option<u64> {
        let leader = match shard.local.as_ref().filter(|replica| replica.shard().is_some()) {
            Some(replica) => replica.leader(),
            None => {
                let leaders = &self.directory.read().leaders;
                shard.placement.replicas.iter().map(|replica| replica.id).find(|id| leaders.contains(id))
            }
        };
        shard.placement.replicas.iter().find(|replica| Some(replica.id) == leader).map(|replica| replica.node_id)
    }

    /// For each shard, the nodes that a cluster-aware client should contact. The first is the leader or, if that is
    /// unknown, this node. Draining and stopping nodes are left out, unless no other is known.
    pub(crate) fn routes(&self, store: &Store) -> Vec<Vec<RespNode>> {
        let own =
            RespNode { node_id: self.cluster.node_id(), address: self.resp_address.lock().clone(), is_local: true };
        let others = self.directory.read().nodes.clone().into_iter();
        let others = others.filter(|node| !node.leaving && node.node_id != own.node_id);
        let stays = !*self.is_draining.borrow() && !self.stopping.is_triggered();
        let mut usable = Vec::from_iter(stays.then(|| own.clone()));
        usable.extend(others.map(|node| RespNode { node_id: node.node_id, address: node.resp, is_local: false }));
        let find = |node_id: u64| usable.iter().find(|node| node.node_id == node_id);
        let of_shard = |shard: &ShardView| {
            let replicas = &shard.placement.replicas;
            // A draining leader is about to hand over to the preferred one.
            let preferred = || find(replicas.iter().find(|it| it.id == shard.placement.preferred_leader)?.node_id);
            let first = self.leader_of(shard).and_then(|leader| find(leader).or_else(preferred));
            let first = first.or(usable.first()).unwrap_or(&own);
            let others = replicas.iter().map(|it| it.node_id).filter(|id| *id != first.node_id);
            std::iter::once(first).chain(others.filter_map(find)).cloned().collect()
        };
        store.shards.iter().map(of_shard).collect()
    }
}

impl Store {
    fn local_reports(&self) -> impl Iterator<Item = proto::nodes::v1::KvReplicaReport> {
        self.shards.iter().filter_map(|shard| shard.local.as_ref()).map(|replica| replica.report())
    }
}
