//! Computes the metrics that are read at scrape time: those of this node and, if this process is the leader, those of
//! the cluster.

use std::sync::Arc;

use chunkstore::Store;
use prometheus::Registry;
use proto::names::v1::{ClusterStatus, GroupMember, NodeStatus};
use raft_server::raft_metrics::member_names;
use server::metrics::{MetricTable, PrometheusError, register_queue};

use crate::cache::ReadCache;
use crate::cluster::Cluster;
use crate::control::load::LoadView;
use crate::control::scrub::ScrubProgress;
use crate::data_plane::server::DataPlane;
use crate::metrics::{ClusterMetrics, NodeMetrics};

/// Registers the cluster's metrics.
pub(crate) fn register_cluster(registry: &Registry, cluster: &Arc<Cluster>) -> Result<(), PrometheusError> {
    let lanes = [
        ("client_requests", &cluster.requests),
        ("client_lookups", &cluster.lookups),
        ("node_requests", &cluster.node_requests),
        ("seals_waiting", &cluster.waiting),
    ];
    for (name, lane) in lanes {
        let lane = lane.clone();
        register_queue(registry, name, move || lane.usage())?;
    }
    let cluster = Arc::clone(cluster);
    ClusterMetrics::read_with(registry, &[], move |metrics| {
        if let Ok(leadership) = cluster.require_leadership() {
            metrics.hot.set([], leadership.repairs.count_hot() as f64);
            set_cluster_metrics(metrics, &leadership.last_status.lock());
        }
    })
}

fn set_cluster_metrics(metrics: &ClusterMetrics, status: &ClusterStatus) {
    let (Some(repair), Some(balance)) = (&status.repair, &status.balance) else {
        // This node has only just become the leader.
        return;
    };
    metrics.chunks.set([], status.chunks as f64);
    metrics.short.set([], status.under_replicated_chunks as f64);
    metrics.at_risk.set([], repair.at_risk_chunks as f64);
    metrics.unreadable.set([], repair.unreadable_chunks as f64);
    if let Some(chunks) = status.misplaced_chunks {
        metrics.misplaced.set([], chunks as f64);
    }
    metrics.left_bytes.set([], repair.left_bytes as f64);
    metrics.copying.set([], repair.copying as f64);
    metrics.held.set([], f64::from(u8::from(!repair.held_because.is_empty())));
    metrics.uneven_bytes.set([], balance.uneven_bytes as f64);
    metrics.contradictions.set([], repair.contradictions as f64);
    let member = |node: &NodeStatus| node.member.clone().map(|GroupMember { node_id, name, .. }| (node_id, name));
    let names = member_names(status.nodes.iter().filter_map(member));
    for node in &status.nodes {
        let name = node.member.as_ref().and_then(|member| names.get(&member.node_id));
        let state = node.state().as_str_name().trim_start_matches("NODE_STATE_").to_lowercase();
        metrics.node.set([name.map_or("", String::as_str), &state], 1.0);
        let id = node.member.as_ref().map_or(0, |member| member.node_id);
        let cut_off = status.nodes.iter().filter(|other| other.unreachable_data_nodes.contains(&id));
        metrics.broken_links.set([name.map_or("", String::as_str)], cut_off.count() as f64);
    }
}

/// The sources of a node's own metrics.
pub(crate) struct NodeSources {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) store: Store,
    pub(crate) plane: DataPlane,
    pub(crate) cache: Arc<ReadCache>,
    pub(crate) load: LoadView,
    pub(crate) scrubbed: ScrubProgress,
}

impl NodeSources {
    pub(crate) fn register(self, registry: &Registry) -> Result<(), PrometheusError> {
        NodeMetrics::read_with(registry, &[], move |metrics| {
            metrics.cpu.set([], f64::from(self.load.get().cpu_permille) / 1000.0);
            metrics.memory.set([], f64::from(self.load.get().memory_permille) / 1000.0);
            self.set_disk_metrics(metrics);
            metrics.read_cache_bytes.set([], self.cache.bytes() as f64);
            let (manifests, hot) = (&self.cluster.manifests, self.plane.hot_cache());
            for (cache, bytes, lookups, hits) in [
                (["manifests"], manifests.bytes(), manifests.lookups(), manifests.hits()),
                (["hot_chunks"], hot.bytes(), hot.lookups(), hot.hits()),
            ] {
                metrics.cache_bytes.set(cache, bytes as f64);
                metrics.cache_lookups.set(cache, lookups as f64);
                metrics.cache_hits.set(cache, hits as f64);
            }
        })
    }

    fn set_disk_metrics(&self, metrics: &NodeMetrics) {
        let now = self.cluster.context.now();
        for disk in self.store.usage() {
            let path = disk.path.as_str();
            metrics.capacity.set([path], disk.capacity.get() as f64);
            metrics.used.set([path], disk.used.get() as f64);
            metrics.free.set([path], disk.free.get() as f64);
            metrics.in_service.set([path], f64::from(u8::from(!disk.is_failing)));
            let latency = disk.latency;
            for (operation, took) in [("read", latency.read), ("write", latency.write), ("sync", latency.sync)] {
                metrics.latency.set([path, operation], took.as_secs_f64());
            }
            metrics.records.set([path], disk.records as f64);
            let segments = self.store.segments(disk.disk);
            metrics.segments.set([path], segments.count as f64);
            metrics.slack.set([path], segments.slack.get() as f64);
            if let Some(age) = self.scrubbed.age(&disk, now) {
                metrics.unverified.set([path], age.as_secs_f64());
            }
        }
        for disk in self.store.offline() {
            metrics.in_service.set([&disk.path], 0.0);
        }
    }
}
