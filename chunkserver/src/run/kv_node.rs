//! Connects the crate `kv` to this process.

use std::sync::Arc;
use std::time::Duration;

use common::ids::Epoch;
use common::time::ClusterTime;
use common::tls::Identity;
use consensus::{Member, Settings};
use futures::future::BoxFuture;
use proto::control::{GroupClient, RemoteGroup};
use proto::error::RpcError;
use proto::kv_log::v1::Placement;
use proto::ticket::Body;
use raft_server::process::{Error, Process};
use server::seams::Seams;
use tokio::runtime::Handle;

use crate::cluster::store::kv_placement;
use crate::cluster::{Cluster, ClusterMachine};

/// How often the node compares its key-value shard replicas with those that the cluster has assigned to it.
const PERIOD: Duration = Duration::from_millis(500);

/// `own` holds the settings that this node uses as a member of the cluster's Raft group.
pub(super) fn create(
    cluster: &Arc<Cluster>,
    process: &Process<ClusterMachine>,
    own: &Settings,
    seams: &Seams,
) -> Result<Arc<kv::Node>, Error> {
    let config = &cluster.config;
    let peers =
        GroupClient::new(seams.network.clone(), cluster.group.client_tls(), seams.clock.clone(), seams.random.clone());
    let node = kv::Node::new(kv::Parts {
        config: config.kv.clone(),
        replicas: kv::ReplicaSettings {
            directory: config.data_dir.join("kv"),
            node: config.node.clone(),
            timings: own.timings,
            disk_reserve_bytes: own.limits.disk_reserve_bytes,
        },
        cluster: Arc::clone(cluster) as Arc<dyn kv::Cluster>,
        seams: seams.clone(),
        peers: peers.with_separate_deadlines(),
        hosted: process.hosted.clone(),
        dispatcher: cluster.dispatcher.clone(),
        requests_in_flight_max: config.limits.requests_in_flight_max,
        control_listen: config.listen.control.clone(),
        control_announced: own.record.control.clone(),
        identity_dir: config.identity_dir.clone(),
    })?;
    let cluster = Arc::clone(cluster);
    kv::metrics::register_stores(&seams.metrics, move || {
        cluster.require_leadership().map(|it| it.last_status.lock().stores.clone()).unwrap_or_default()
    })?;
    Ok(node)
}

/// Starts the shard replicas. Call this before starting to reload certificates, because a reload waits for all Raft
/// groups that this process hosts. Redis clients are served on the runtime `data`.
pub(super) async fn start(
    node: &Arc<kv::Node>,
    cluster: &Cluster,
    process: &mut Process<ClusterMachine>,
    data: &Handle,
) {
    let pace = cluster.periodic_loop("kv_replicas", PERIOD);
    let supervising = kv::start(Arc::clone(node), pace, data.clone(), process.ending.clone()).await;
    process.run_on(&Handle::current(), "the key-value replicas", supervising);
}

impl kv::Cluster for Cluster {
    fn name(&self) -> &str {
        &self.config.cluster
    }

    fn node_id(&self) -> u64 {
        self.context.node_id().get()
    }

    fn members(&self) -> Arc<[Member]> {
        // In a trial restore, the inactive members are the live nodes, whose shards a replica must not join (P7).
        self.group.status().members.iter().filter(|member| member.active).cloned().collect()
    }

    fn identity(&self) -> Arc<Identity> {
        self.group.identity()
    }

    fn now(&self) -> ClusterTime {
        self.group.now()
    }

    fn supernodes(&self) -> &RemoteGroup {
        &self.supernodes.group
    }

    fn names_epoch(&self) -> Option<Epoch> {
        self.names.epoch()
    }

    fn verify(&self, ticket: &[u8]) -> Result<Body, RpcError> {
        self.verify_ticket(ticket)
    }

    fn placements(&self) -> BoxFuture<'_, Result<Arc<Vec<Placement>>, RpcError>> {
        Box::pin(async { Ok(Arc::clone(&self.topology.view().await?.stores)) })
    }

    fn confirmed_placements(&self) -> BoxFuture<'_, Result<Vec<Placement>, RpcError>> {
        Box::pin(self.read(kv_placement::all))
    }

    fn may_delete_replicas(&self) -> BoxFuture<'_, Result<bool, RpcError>> {
        Box::pin(self.read(kv_placement::may_delete_replicas))
    }
}
