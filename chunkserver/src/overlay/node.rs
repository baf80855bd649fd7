//! [`Overlay`]: the state that all routes and cached reads of this node share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::encryption::Cipher;
use common::ids::ClusterId;
use common::net::Network;
use common::time::Instant;
use common::tls::Reloadable;
use parking_lot::Mutex;
use proto::bulk::dial::Deadlines;
use proto::error::RpcError;
use proto::registry::v1::TicketRulesRequest;
use rustls::ClientConfig;
use server::background::Step;
use tokio::sync::Semaphore;

use super::graph;
use crate::cache::read_through::CacheAccess;
use crate::cache::{ReadCache, blocking};
use crate::cluster::Cluster;
use crate::peers::{Peer, Peers, transfer_error};

/// How long the cluster graph is cached before it is fetched from the supernodes again.
const GRAPH_AGE_MAX: Duration = Duration::from_secs(1);
/// How long chunk searches avoid a cluster that did not answer.
const AVOIDED_FOR: Duration = Duration::from_secs(10);
const MAINTENANCE_PERIOD: Duration = Duration::from_secs(1);
/// These deadlines are shorter than a client's, so that the node tries another replica before the client gives up.
const DEADLINES: Deadlines =
    Deadlines { connect: Duration::from_secs(3), frame: Duration::from_secs(10), answer: Duration::from_secs(10) };

/// The clusters within the hop limit. Element `n` holds those that are `n` hops away.
pub(super) type PeersByDistance = Arc<Vec<Vec<Arc<Peer>>>>;

pub(crate) struct Overlay {
    pub(super) cluster: Arc<Cluster>,
    pub(crate) cache: Arc<ReadCache>,
    pub(super) peers: Peers,
    pub(super) access: CacheAccess,
    /// Guards the cached cluster graph, with the time at which it was requested.
    rings: Mutex<Option<(Instant, PeersByDistance)>>,
    /// Lets one request at a time fetch the graph.
    graph_requests: Semaphore,
    /// Guards the time of each cluster's last failure.
    failures: Mutex<BTreeMap<ClusterId, Instant>>,
}

impl Overlay {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        network: Network,
        data_tls: Reloadable<ClientConfig>,
        cipher: Cipher,
    ) -> Arc<Self> {
        let config = &cluster.config;
        let cache = ReadCache::new(
            config.cache.clone(),
            config.cache_dir(),
            cipher,
            config.store.reserve_bytes.get().saturating_add(config.limits.disk_reserve_bytes.get()),
            config.store.read_buffer_bytes_max,
            cluster.clock.clone(),
            cluster.random.clone(),
        );
        Arc::new(Self {
            peers: Peers::new(&cluster, network, data_tls, DEADLINES),
            access: CacheAccess::new(Arc::clone(&cache), cluster.metrics.cache_reads.clone(), cluster.cache_rule()),
            cluster,
            cache,
            rings: Mutex::default(),
            graph_requests: Semaphore::new(1),
            failures: Mutex::default(),
        })
    }

    /// Loads the cache, and keeps it within its limits and the buckets' places. Never returns.
    pub(crate) async fn maintain(self: Arc<Self>) {
        let step = || {
            let cache = Arc::clone(&self.cache);
            let reset = self.cluster.names.cache_reset();
            async move {
                let maintain = move || {
                    cache.maintain()?;
                    reset.map_or(Ok(()), |revision| cache.reset(revision))
                };
                let maintained = blocking(maintain).await;
                maintained
                    .map(|()| Step::Idle)
                    .map_err(|error| transfer_error(format!("cannot maintain the read cache: {error}")))
            }
        };
        self.cluster.periodic_loop("read_cache", MAINTENANCE_PERIOD).run(step).await;
    }

    /// Returns the clusters by distance. With `fresh`, the result reflects every earlier change of the graph.
    pub(super) async fn peers_by_distance(&self, fresh: bool) -> Result<PeersByDistance, RpcError> {
        let (called, age_max) = (self.cluster.clock.now(), if fresh { Duration::ZERO } else { GRAPH_AGE_MAX });
        let recent = || self.rings.lock().clone().filter(|(asked, _)| *asked + age_max > called);
        if let Some((_, rings)) = recent() {
            return Ok(rings);
        }
        let _turn = self.graph_requests.acquire().await;
        if let Some((_, rings)) = recent() {
            return Ok(rings);
        }
        let asked = self.cluster.clock.now();
        let rings = Box::pin(self.fetch_peers_by_distance()).await?;
        *self.rings.lock() = Some((asked, Arc::clone(&rings)));
        Ok(rings)
    }

    async fn fetch_peers_by_distance(&self) -> Result<PeersByDistance, RpcError> {
        let config = &self.cluster.config;
        let request = TicketRulesRequest { wants_graph: true, ..self.cluster.ticket_rules_request().await? };
        let graph = self.cluster.ticket_rules(&request).await?.graph;
        let graph = graph.ok_or_else(|| transfer_error("a supernode runs a version without the cluster graph"))?;
        let peers: Vec<_> =
            graph.clusters.iter().map(|one| self.peers.update_location(one)).collect::<Result<_, _>>()?;
        let names: Vec<&str> = peers.iter().map(|peer| peer.name.as_str()).collect();
        let rings = graph::by_distance(&config.cluster, &names, &graph.links, config.cache.hops_max);
        let of_ring =
            |ring: &Vec<&str>| peers.iter().filter(|peer| ring.contains(&peer.name.as_str())).cloned().collect();
        Ok(Arc::new(rings.iter().map(of_ring).collect()))
    }

    pub(super) fn record_outcome(&self, cluster: ClusterId, has_answered: bool) {
        let mut failures = self.failures.lock();
        if has_answered {
            failures.remove(&cluster);
        } else {
            failures.insert(cluster, self.cluster.clock.now());
        }
    }

    pub(super) fn has_failed_recently(&self, cluster: ClusterId) -> bool {
        self.failures.lock().get(&cluster).is_some_and(|at| self.cluster.clock.now().since(*at) < AVOIDED_FOR)
    }
}
