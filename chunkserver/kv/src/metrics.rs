//! The metrics of key-value stores.

use prometheus::{HistogramVec, IntCounter, IntCounterVec, Registry};
use proto::kv::v1::{ReplicaState, ShardStatus, StoreStatus};
use proto::nodes::v1::KvReplicaReport;
use server::metrics::{MetricTable, PrometheusError, ReadGauge, Section, section};

/// The metric tables of this crate.
pub fn sections() -> Vec<Section> {
    vec![section::<Metrics>(), section::<ReplicaMetrics>(), section::<StoreMetrics>()]
}

server::metrics! {
    /// Chunkservers: key-value requests
    pub(crate) struct Metrics {
        /// Requests that the replicas of this node have executed, by store, operation and outcome.
        requests: IntCounterVec = "dbfs_kv_requests_total" ["store", "operation", "outcome"],
        /// Time that a replica takes for a request, by operation.
        request_seconds: HistogramVec = "dbfs_kv_request_seconds" ["operation"],
        /// Attempts to forward a request to another node.
        forwarded: IntCounter = "dbfs_kv_forwarded_total",
        /// Commands of Redis clients, by name and outcome.
        resp_commands: IntCounterVec = "dbfs_kv_resp_commands_total" ["command", "outcome"],
    }
}

server::metrics! {
    /// Chunkservers: key-value replicas
    struct ReplicaMetrics {
        /// Replicas that run on this node.
        replicas: ReadGauge = "dbfs_kv_replicas" ["store"],
        /// Shards that this node leads.
        leaders: ReadGauge = "dbfs_kv_leaders" ["store"],
    }
}

server::metrics! {
    /// Key-value stores, as the leader of a cluster knows them
    struct StoreMetrics {
        /// Shards of the store.
        shards: ReadGauge = "dbfs_kv_shards" ["store"],
        /// Shards without a leader.
        unavailable: ReadGauge = "dbfs_kv_shards_unavailable" ["store"],
        /// Shards that have lost the data of most replicas, and cannot elect a leader again.
        lost: ReadGauge = "dbfs_kv_shards_lost" ["store"],
        /// Shards that have a leader, but too few up-to-date replicas.
        degraded: ReadGauge = "dbfs_kv_shards_degraded" ["store"],
        /// Keys in the store. Absent while some shard is not counted.
        keys: ReadGauge = "dbfs_kv_keys" ["store"],
        /// Size of the store's keys and values. Absent while some shard is not counted.
        bytes: ReadGauge = "dbfs_kv_bytes" ["store"],
        /// Size of the fullest shard, divided by that shard's part of the quota. Absent without a quota.
        fullest: ReadGauge = "dbfs_kv_fullest_shard_ratio" ["store"],
        /// Size of the keys and values of dropped stores that can be restored. Absent without any store.
        dropped_bytes: ReadGauge = "dbfs_kv_dropped_bytes",
    }
}

/// `reports` returns the name of each store with the reports of its local replicas.
pub(crate) fn register_replicas(
    registry: &Registry,
    reports: impl Fn() -> Vec<(String, Vec<KvReplicaReport>)> + Send + Sync + 'static,
) -> Result<(), PrometheusError> {
    ReplicaMetrics::read_with(registry, &[], move |metrics| {
        for (store, reports) in reports() {
            metrics.replicas.set([&store], reports.iter().filter(|report| report.running).count() as f64);
            metrics.leaders.set([&store], reports.iter().filter(|report| report.epoch > 0).count() as f64);
        }
    })
}

/// Registers the metrics of whole stores. `stores` returns each store's status if this node leads the cluster.
pub fn register_stores(
    registry: &Registry,
    stores: impl Fn() -> Vec<StoreStatus> + Send + Sync + 'static,
) -> Result<(), PrometheusError> {
    StoreMetrics::read_with(registry, &[], move |metrics| {
        let (dropped, in_use): (Vec<_>, Vec<_>) = stores().into_iter().partition(|status| status.dropped);
        in_use.iter().for_each(|status| set_store_gauges(metrics, status));
        if !dropped.is_empty() || !in_use.is_empty() {
            let shards = dropped.iter().flat_map(|status| &status.shards);
            metrics.dropped_bytes.set([], shards.map(|shard| shard.bytes).sum::<u64>() as f64);
        }
    })
}

fn set_store_gauges(metrics: &StoreMetrics, status: &StoreStatus) {
    let (name, shards) = ([status.name.as_str()], &status.shards);
    let in_state = |shard: &ShardStatus, state| shard.replicas.iter().filter(|it| it.state() == state).count();
    let led = shards.iter().filter(|shard| in_state(shard, ReplicaState::Leader) > 0);
    let degraded = led.clone().filter(|shard| in_state(shard, ReplicaState::Follower) + 1 < status.replicas as usize);
    metrics.shards.set(name, shards.len() as f64);
    metrics.unavailable.set(name, (shards.len() - led.count()) as f64);
    metrics.lost.set(name, shards.iter().filter(|shard| shard.lost).count() as f64);
    metrics.degraded.set(name, degraded.count() as f64);
    // Without a leader, a count of 0 may only mean that no replica has reported.
    if shards.iter().all(|shard| shard.keys > 0 || in_state(shard, ReplicaState::Leader) > 0) {
        metrics.keys.set(name, shards.iter().map(|shard| shard.keys as f64).sum());
        metrics.bytes.set(name, shards.iter().map(|shard| shard.bytes as f64).sum());
    }
    if let Some(quota_bytes) = status.quota_bytes {
        let fullest = shards.iter().map(|shard| shard.bytes).max().unwrap_or(0);
        metrics.fullest.set(name, fullest as f64 * shards.len() as f64 / quota_bytes.max(1) as f64);
    }
}
