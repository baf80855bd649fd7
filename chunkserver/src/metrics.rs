//! The metrics of the file layer, and of a node and its disks. The data plane's metrics are in
//! `data_plane::server::counters`. `metric_sources.rs` sets the metrics that are computed at scrape time.

use prometheus::{Histogram, IntCounter, IntCounterVec};
use server::metrics::{LoopMetrics, ReadCounter, ReadGauge, RequestMetrics, Section, section};

use crate::data_plane::server::counters::DataPlaneCounters;

/// The metric tables of this crate.
pub fn sections() -> Vec<Section> {
    vec![section::<Metrics>(), section::<ClusterMetrics>(), section::<NodeMetrics>(), section::<DataPlaneCounters>()]
}

server::metrics! {
    /// Chunkservers: work for their cluster
    pub(crate) struct Metrics {
        requests: RequestMetrics;
        loops: LoopMetrics;
        /// Chunk attempts planned.
        planned: IntCounter = "dbfs_chunks_planned_total",
        /// Bytes that updates, folds and their copies did not write, because they kept the chunks of another version.
        kept_bytes: IntCounter = "dbfs_update_kept_bytes_total",
        /// Requests to plan a chunk that hit the user's write limit. The leader reused an earlier attempt or refused
        /// the request.
        over_quota: IntCounter = "dbfs_plans_over_quota_total",
        /// Versions sealed.
        sealed: IntCounter = "dbfs_versions_sealed_total",
        /// Outcomes of publications that the cluster has recorded, by outcome.
        outcomes: IntCounterVec = "dbfs_versions_decided_total" ["outcome"],
        /// Time to publish one batch of versions and to record its outcomes.
        publish_seconds: Histogram = "dbfs_publish_seconds",
        /// Versions in one publication.
        publish_batch: Histogram = "dbfs_publish_batch_versions",
        /// Bytes that this node has read from other clusters to copy or fold files.
        replication_bytes: IntCounter = "dbfs_replication_received_bytes_total",
        /// Failed attempts to copy a file from another cluster.
        replication_failures: IntCounter = "dbfs_replication_failures_total",
        /// Bytes of the chunks that this node has produced, as leader, to fold patches.
        fold_bytes: IntCounter = "dbfs_fold_written_bytes_total",
        /// Failed attempts to fold the patches of a file into chunks.
        fold_failures: IntCounter = "dbfs_fold_failures_total",
        /// Gets from the read cache, by outcome: `hit`, `miss` (fetched and kept) or `relayed` (fetched and not
        /// kept).
        cache_reads: IntCounterVec = "dbfs_read_cache_gets_total" ["outcome"],
        /// Bytes that this node has fetched from other clusters for its clients.
        cache_fetched_bytes: IntCounter = "dbfs_read_cache_fetched_bytes_total",
        /// Bytes of the objects that this node has written to tiers and verified, as leader.
        tier_written_bytes: IntCounter = "dbfs_tier_written_bytes_total",
        /// Bytes of chunks that this node has read from tiers, not counting verification.
        tier_read_bytes: IntCounter = "dbfs_tier_read_bytes_total",
        /// Objects of tiers that this node has verified in the background, as leader.
        tier_scrubbed_objects: IntCounter = "dbfs_tier_scrubbed_objects_total",
        /// Failed reads of a chunk from a tier's S3 bucket.
        tier_read_failures: IntCounter = "dbfs_tier_read_failures_total",
        /// Bytes of coded chunks that this node has read from their fragments for readers such as other clusters.
        decoded_bytes: IntCounter = "dbfs_erasure_decoded_bytes_total",
        /// Uploads abandoned.
        abandoned: IntCounter = "dbfs_uploads_abandoned_total",
        /// Chunks processed by reclamation, by step.
        reclaimed: IntCounterVec = "dbfs_chunks_reclaimed_total" ["step"],
        /// Orphans found by disk inventories. An orphan is stored data that no chunk references.
        orphans: IntCounter = "dbfs_orphans_found_total",
        /// Stored bytes that the scrubber has read and verified.
        scrubbed_bytes: IntCounter = "dbfs_scrubbed_bytes_total",
        /// Copies that the node found damaged or missing, and reports to its leader.
        damaged: IntCounter = "dbfs_damaged_copies_total",
        /// Node state changes, by transition.
        moves: IntCounterVec = "dbfs_node_moves_total" ["move"],
    }
}

server::metrics! {
    /// Chunks and nodes, as the leader of a cluster knows them
    pub(crate) struct ClusterMetrics {
        /// Chunks stored.
        chunks: ReadGauge = "dbfs_chunks",
        /// Under-replicated chunks.
        short: ReadGauge = "dbfs_chunks_short",
        /// Under-replicated chunks with at most one copy left.
        at_risk: ReadGauge = "dbfs_chunks_at_risk",
        /// Chunks that currently have no readable copy.
        unreadable: ReadGauge = "dbfs_chunks_unreadable",
        /// Chunks whose copies span fewer zones or hosts than the nodes allow. Absent until they have been counted.
        misplaced: ReadGauge = "dbfs_chunks_misplaced",
        /// Hot chunks, which have or will get extra copies.
        hot: ReadGauge = "dbfs_chunks_hot",
        /// Bytes of the chunks waiting for repair.
        left_bytes: ReadGauge = "dbfs_repair_left_bytes",
        /// Copy operations in progress.
        copying: ReadGauge = "dbfs_repair_copying",
        /// 1 while repair is suspended, for example by an administrator.
        held: ReadGauge = "dbfs_repair_held",
        /// Bytes that must move to make all disks equally full.
        uneven_bytes: ReadGauge = "dbfs_rebalance_uneven_bytes",
        /// Rows of the cluster's tables that contradict each other.
        contradictions: ReadGauge = "dbfs_table_contradictions",
        /// 1 for each node, with its state.
        node: ReadGauge = "dbfs_node_state" ["node", "state"],
        /// Nodes that cannot connect to the data port of a running node.
        broken_links: ReadGauge = "dbfs_node_broken_data_links" ["node"],
    }
}

server::metrics! {
    /// A node, its disks and its caches
    pub(crate) struct NodeMetrics {
        /// Busy share of the machine's processors, or of the cgroup's CPU quota.
        cpu: ReadGauge = "dbfs_machine_cpu_ratio",
        /// Used share of the machine's memory, or of the cgroup's limit, without the page cache.
        memory: ReadGauge = "dbfs_machine_memory_ratio",
        /// Size of a disk, or its configured limit.
        capacity: ReadGauge = "dbfs_disk_capacity_bytes" ["disk"],
        /// Bytes stored on a disk.
        used: ReadGauge = "dbfs_disk_used_bytes" ["disk"],
        /// Bytes available for new chunks.
        free: ReadGauge = "dbfs_disk_free_bytes" ["disk"],
        /// 0 if the disk fails, hangs or cannot be opened, otherwise 1. A full disk is in service.
        in_service: ReadGauge = "dbfs_disk_in_service" ["disk"],
        /// Moving average of the latency of reads, writes and syncs.
        latency: ReadGauge = "dbfs_disk_latency_seconds" ["disk", "operation"],
        /// Chunks on a disk, damaged ones included.
        records: ReadGauge = "dbfs_disk_chunks" ["disk"],
        /// Segment files on a disk.
        segments: ReadGauge = "dbfs_disk_segments" ["disk"],
        /// Bytes within segment files that are holes or no longer belong to a chunk. Most take no disk space.
        slack: ReadGauge = "dbfs_disk_slack_bytes" ["disk"],
        /// Time since the least recently verified chunk was verified.
        unverified: ReadGauge = "dbfs_disk_unverified_seconds" ["disk"],
        /// Disk space used by the read cache.
        read_cache_bytes: ReadGauge = "dbfs_read_cache_bytes",
        /// Memory used by a cache.
        cache_bytes: ReadGauge = "dbfs_cache_bytes" ["cache"],
        /// Cache lookups.
        cache_lookups: ReadCounter = "dbfs_cache_lookups_total" ["cache"],
        /// Cache lookups that were hits.
        cache_hits: ReadCounter = "dbfs_cache_hits_total" ["cache"],
    }
}
