//! The metrics that only supernodes have. `metric_sources.rs` sets those that are read.

use prometheus::{IntCounter, IntCounterVec, IntGauge};
use server::metrics::{LoopMetrics, ReadGauge, RequestMetrics, Section, section};

/// The tables of this crate.
pub fn sections() -> Vec<Section> {
    vec![section::<Metrics>(), section::<ClusterMetrics>(), section::<CensusMetrics>()]
}

server::metrics! {
    /// Supernodes
    pub(crate) struct Metrics {
        requests: RequestMetrics;
        loops: LoopMetrics;
        /// Logins, by outcome: `ok`, `wrong`, or `delayed` after too many wrong passwords.
        logins: IntCounterVec = "dbfs_logins_total" ["outcome"],
        /// Look-ups in the shared cache that clients have reported, by outcome: `hit`, `miss`, `wrong` or `unavailable`.
        shared_cache_lookups: IntCounterVec = "dbfs_shared_cache_lookups_total" ["outcome"],
        /// Versions that the process, as leader, released from the trash.
        versions_released: IntCounter = "dbfs_versions_released_total",
        /// 1 while searches use the search index, 0 while it is being built.
        search_index_ready: IntGauge = "dbfs_search_index_ready",
    }
}

server::metrics! {
    /// Clusters, as the leader of the supernodes sees them: by this load it chooses one for a new file
    pub(crate) struct ClusterMetrics {
        /// Time since the last report of the cluster.
        report_age: ReadGauge = "dbfs_cluster_report_age_seconds" ["cluster"],
        /// 1 while the cluster gets new files, otherwise 0.
        accepts_files: ReadGauge = "dbfs_cluster_accepts_files" ["cluster"],
        /// The feature level that the cluster reports.
        level: ReadGauge = "dbfs_cluster_feature_level" ["cluster"],
        /// Busy share of the processors, averaged over the nodes of the cluster.
        cpu: ReadGauge = "dbfs_cluster_cpu_ratio" ["cluster"],
        /// Used share of the memory, averaged over the nodes of the cluster.
        memory: ReadGauge = "dbfs_cluster_memory_ratio" ["cluster"],
        /// Size of all disks.
        capacity: ReadGauge = "dbfs_cluster_capacity_bytes" ["cluster"],
        /// Bytes stored on all disks.
        used: ReadGauge = "dbfs_cluster_used_bytes" ["cluster"],
        /// Bytes that new chunks can take.
        free: ReadGauge = "dbfs_cluster_free_bytes" ["cluster"],
        /// Memory of the nodes for chunks that are being received.
        in_flight: ReadGauge = "dbfs_cluster_in_flight_bytes" ["cluster"],
    }
}

server::metrics! {
    /// Files and users, as the leader of the supernodes counts them
    pub(crate) struct CensusMetrics {
        /// Files that paths name.
        files: ReadGauge = "dbfs_files",
        /// Bytes of all files, those in the trash included, each counted once however many copies it has.
        file_bytes: ReadGauge = "dbfs_file_bytes",
        /// Bytes of small files that the supernodes keep themselves, those in the trash included.
        inline_bytes: ReadGauge = "dbfs_inline_bytes",
        /// Uploads that are open.
        uploads_open: ReadGauge = "dbfs_uploads_open",
        /// Users.
        users: ReadGauge = "dbfs_users",
        /// Users who have used more than 90 % of their quota.
        near_quota: ReadGauge = "dbfs_users_near_quota",
        /// What a user stores; only the 20 users who store most are shown.
        used: ReadGauge = "dbfs_user_used_bytes" ["user"],
        /// The quota of a user, if there is one; as above.
        quota: ReadGauge = "dbfs_user_quota_bytes" ["user"],
    }
}
