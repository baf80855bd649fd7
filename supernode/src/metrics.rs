//! Supernode metrics. `metric_sources.rs` computes those that are evaluated at scrape time.

use prometheus::{IntCounter, IntCounterVec, IntGauge};
use server::metrics::{LoopMetrics, ReadGauge, RequestMetrics, Section, section};

/// The metric tables of this crate.
pub fn sections() -> Vec<Section> {
    vec![
        section::<Metrics>(),
        section::<ClusterMetrics>(),
        section::<SiteMetrics>(),
        section::<TierMetrics>(),
        section::<WebhookMetrics>(),
        section::<ErasureMetrics>(),
        section::<LossMetrics>(),
        section::<BackupMetrics>(),
        section::<GatewayMetrics>(),
        section::<CensusMetrics>(),
        section::<LoadMetrics>(),
        section::<ReplicationMetrics>(),
    ]
}

server::metrics! {
    /// Supernodes
    pub(crate) struct Metrics {
        requests: RequestMetrics;
        loops: LoopMetrics;
        /// Logins, by outcome: `ok`, `wrong`, `delayed` after too many attempts, or `provider_failed` if the identity
        /// provider is unreachable or misconfigured.
        logins: IntCounterVec = "dbfs_logins_total" ["outcome"],
        /// Attempts of machines to join, by outcome: `ok`, `bad_token`, or `refused` for another reason.
        machine_joins: IntCounterVec = "dbfs_machine_joins_total" ["outcome"],
        /// Certificates that this process issued to machines as leader.
        certificates_issued: IntCounter = "dbfs_certificates_issued_total",
        /// Look-ups in the shared cache that clients have reported, by outcome: `hit`, `miss`, `wrong` or
        /// `unavailable`.
        shared_cache_lookups: IntCounterVec = "dbfs_shared_cache_lookups_total" ["outcome"],
        /// Requests that were denied for lack of permission, including failed logins.
        denials: IntCounter = "dbfs_denials_total",
        /// Anonymous requests that were denied. They count nowhere else, and have no audit record.
        anonymous_denials: IntCounter = "dbfs_anonymous_denials_total",
        /// Audit records of logins and denials that were lost, because their queue was full.
        audit_dropped: IntCounter = "dbfs_audit_records_dropped_total",
        /// Bytes of trash that this process purged as leader, because the disks were filling up.
        purged_bytes: IntCounter = "dbfs_trash_purged_bytes_total",
        /// Versions that this process released from the trash as leader.
        versions_released: IntCounter = "dbfs_versions_released_total",
        /// Versions and delete markers that this process removed as leader, by history limits or lifecycle rules.
        versions_expired: IntCounter = "dbfs_versions_expired_total",
        /// Events that receivers have accepted from this process as leader, including repetitions.
        webhook_events: IntCounterVec = "dbfs_webhook_events_total" ["webhook"],
        /// Requests to receivers that have failed.
        webhook_failures: IntCounterVec = "dbfs_webhook_failures_total" ["webhook"],
        /// Delegations that this process has `granted`, `refused` or `recalled` as leader, or `revoked` because their
        /// mounts did not return them.
        delegation_events: IntCounterVec = "dbfs_delegation_events_total" ["event"],
        /// Attempts of requests that waited for the return of a delegation. Each also counts as a busy request.
        parked_requests: IntCounter = "dbfs_parked_requests_total",
        /// Scheduled backups that failed.
        backup_failures: IntCounter = "dbfs_backup_failures_total",
        /// Key-value stores that a scheduled backup could not copy.
        backup_missing_stores: IntCounter = "dbfs_backup_missing_stores_total",
        /// 1 while searches use the search index, 0 while it is being built.
        search_index_ready: IntGauge = "dbfs_search_index_ready",
    }
}

server::metrics! {
    /// Clusters, as reported to the supernode leader, which places new files by this load
    pub(crate) struct ClusterMetrics {
        /// Time since the last report of the cluster.
        report_age: ReadGauge = "dbfs_cluster_report_age_seconds" ["cluster"],
        /// For each cluster that is not retired: 1 if the leader has no recent report from it, otherwise 0.
        silent: ReadGauge = "dbfs_cluster_silent" ["cluster"],
        /// 1 while the cluster gets new files, otherwise 0.
        accepts_files: ReadGauge = "dbfs_cluster_accepts_files" ["cluster"],
        /// The feature level that the cluster reports.
        level: ReadGauge = "dbfs_cluster_feature_level" ["cluster"],
        /// CPU utilization, averaged over the nodes of the cluster.
        cpu: ReadGauge = "dbfs_cluster_cpu_ratio" ["cluster"],
        /// Memory utilization, averaged over the nodes of the cluster.
        memory: ReadGauge = "dbfs_cluster_memory_ratio" ["cluster"],
        /// Size of all disks.
        capacity: ReadGauge = "dbfs_cluster_capacity_bytes" ["cluster"],
        /// Bytes stored on all disks.
        used: ReadGauge = "dbfs_cluster_used_bytes" ["cluster"],
        /// Bytes available for new chunks.
        free: ReadGauge = "dbfs_cluster_free_bytes" ["cluster"],
        /// Free space below which the cluster gets no new files, according to `placement.high_water_percent`.
        reserve: ReadGauge = "dbfs_cluster_reserve_bytes" ["cluster"],
        /// Node memory used by chunks that are being received.
        in_flight: ReadGauge = "dbfs_cluster_in_flight_bytes" ["cluster"],
    }
}

server::metrics! {
    /// Sites and failure domains, on the leader of the supernodes
    pub(crate) struct SiteMetrics {
        /// 1 for each cluster that is not retired. A cluster without a site has its own name as `site`.
        cluster_site: ReadGauge = "dbfs_cluster_site_info" ["cluster", "site"],
        /// The cluster's file versions that have no intact copy in another reporting cluster, including the trash.
        cluster_sole_files: ReadGauge = "dbfs_cluster_sole_files" ["cluster"],
        /// 1 if another cluster reports, and every file and key-value store is readable without this one, otherwise 0.
        cluster_redundant: ReadGauge = "dbfs_cluster_redundant" ["cluster"],
        /// 1 if no cluster of the site reports and none of its supernodes answers, otherwise 0.
        silent: ReadGauge = "dbfs_site_silent" ["site"],
        /// The site's file versions that have no intact copy in a reporting cluster elsewhere, including the trash.
        sole_files: ReadGauge = "dbfs_site_sole_files" ["site"],
        /// The voters of the supernodes that are in the site.
        voters: ReadGauge = "dbfs_site_voters" ["site"],
        /// The votes of a `site`, `cluster` or `zone` whose loss would stop the supernodes although another cluster
        /// survives. Absent if there is none, and while a cluster is silent.
        critical_voters: ReadGauge = "dbfs_critical_domain_voters" ["kind", "domain"],
    }
}

server::metrics! {
    /// Files and users, as the leader of the supernodes counts them
    pub(crate) struct CensusMetrics {
        /// Files in the namespace, excluding the trash.
        files: ReadGauge = "dbfs_files",
        /// Logical bytes of all files, including the trash. Replicas are not counted.
        file_bytes: ReadGauge = "dbfs_file_bytes",
        /// The size of the new files that fit now, with two replicas.
        room: ReadGauge = "dbfs_room_bytes",
        /// The room that the disks would have without any chunk.
        room_capacity: ReadGauge = "dbfs_room_capacity_bytes",
        /// What holds the space: `files`, `versions`, `trash`, `snapshots`, `uploads`, `redundancy`, `reclaiming` or
        /// `metadata`.
        space: ReadGauge = "dbfs_space_bytes" ["part"],
        /// Bytes of small files stored inline on the supernodes, including the trash.
        inline_bytes: ReadGauge = "dbfs_inline_bytes",
        /// Space that the change feeds take on each supernode.
        change_feed_bytes: ReadGauge = "dbfs_change_feed_bytes",
        /// Space that appends and small writes take on each supernode.
        patch_bytes: ReadGauge = "dbfs_patch_bytes",
        /// Files whose patches wait to be folded into chunks.
        patched_files: ReadGauge = "dbfs_patched_files",
        /// Files whose latest fold has failed.
        failing_folds: ReadGauge = "dbfs_failing_folds",
        /// Uploads that are open.
        uploads_open: ReadGauge = "dbfs_uploads_open",
        /// Mounts that have renewed their registration within `mount_lease`.
        mounts: ReadGauge = "dbfs_mounts",
        /// Unexpired leases of exclusive mounts.
        leases: ReadGauge = "dbfs_leases",
        /// Delegations of shared mounts, by kind: `read`, `create` or `write-back`.
        delegations: ReadGauge = "dbfs_delegations" ["kind"],
        /// Users.
        users: ReadGauge = "dbfs_users",
        /// Buckets.
        buckets: ReadGauge = "dbfs_buckets",
        /// Groups of users.
        groups: ReadGauge = "dbfs_groups",
        /// Grants in all buckets.
        grants: ReadGauge = "dbfs_grants",
        /// Grants to everyone, including suspended ones.
        public_grants: ReadGauge = "dbfs_public_grants",
        /// Access keys, including expired keys.
        access_keys: ReadGauge = "dbfs_access_keys",
        /// Size of the audit log.
        audit_bytes: ReadGauge = "dbfs_audit_bytes",
        /// Snapshots of all buckets.
        snapshots: ReadGauge = "dbfs_snapshots",
        /// Logical bytes that only snapshots hold.
        snapshot_bytes: ReadGauge = "dbfs_snapshot_held_bytes",
        /// Buckets whose schedule should have taken a snapshot ten minutes ago.
        schedules_overdue: ReadGauge = "dbfs_snapshot_schedules_overdue",
        /// Unfinished restores from snapshots.
        restores: ReadGauge = "dbfs_snapshot_restores_unfinished",
        /// Users who have used more than 90 % of their quota.
        near_quota: ReadGauge = "dbfs_users_near_quota",
        /// Directories that have used more than 90 % of their quota for bytes or files. A bucket counts by its files.
        directories_near_quota: ReadGauge = "dbfs_directories_near_quota",
        /// Bytes stored by a user. Only the 20 largest users are shown.
        used: ReadGauge = "dbfs_user_used_bytes" ["user"],
        /// The quota of a user who has one. Only the 20 largest users are shown.
        quota: ReadGauge = "dbfs_user_quota_bytes" ["user"],
    }
}

server::metrics! {
    /// Copies across clusters, as the leader of the supernodes counts them
    pub(crate) struct ReplicationMetrics {
        /// Buckets that keep their files in more than one cluster.
        buckets: ReadGauge = "dbfs_replicated_buckets",
        /// Files that need a copy in another cluster, including the trash.
        files_behind: ReadGauge = "dbfs_replication_files_behind",
        /// Logical bytes of the files that need a copy in another cluster.
        bytes_behind: ReadGauge = "dbfs_replication_bytes_behind",
        /// How long the oldest file has needed a copy in another cluster.
        lag: ReadGauge = "dbfs_replication_lag_seconds",
        /// Files that were stored only in clusters that are now retired.
        files_lost: ReadGauge = "dbfs_replication_files_lost",
        /// Files that keep a surplus copy until their other copies are verified. It stays while those are unreadable.
        files_unverified: ReadGauge = "dbfs_replication_files_unverified",
        /// Files with a copy outside their bucket's place.
        files_misplaced: ReadGauge = "dbfs_replication_files_misplaced",
        /// Files that are moving out of a nearly full cluster.
        files_rebalancing: ReadGauge = "dbfs_replication_files_rebalancing",
    }
}

server::metrics! {
    /// Lost content, on the leader of the supernodes
    pub(crate) struct LossMetrics {
        /// Stored versions that no cluster or tier can deliver. Several files can share one, and a multipart object has
        /// one per part.
        versions: ReadGauge = "dbfs_lost_versions",
        /// Logical bytes of the lost versions.
        bytes: ReadGauge = "dbfs_lost_bytes",
        /// Clusters whose files are being checked for lost content.
        checks: ReadGauge = "dbfs_loss_checks",
    }
}

server::metrics! {
    /// Backups, on the leader of the supernodes
    pub(crate) struct BackupMetrics {
        /// Time since the latest backup, or since the installation was founded.
        age: ReadGauge = "dbfs_backup_age_seconds",
        /// 1 if a backup has ever completed, otherwise 0.
        exists: ReadGauge = "dbfs_backup_exists",
        /// 1 if backups are scheduled and none has succeeded for twice the interval, otherwise 0.
        overdue: ReadGauge = "dbfs_backup_overdue",
        /// 1 if the supernodes encrypt and no complete backup has their current master key, otherwise 0.
        key_missing: ReadGauge = "dbfs_backup_key_missing",
        /// 1 if only its cluster knows the key-value store, or if its cluster is retired, otherwise 0.
        stranded: ReadGauge = "dbfs_kv_store_stranded" ["store"],
        /// Raft groups that reclaim no space until an administrator confirms a recovery or restore.
        unconfirmed: ReadGauge = "dbfs_recovery_unconfirmed_groups",
        /// Divergences in the metadata of any Raft group that no administrator has confirmed.
        divergences: ReadGauge = "dbfs_metadata_divergences",
    }
}

server::metrics! {
    /// The busiest users and buckets, on the leader of the supernodes
    pub(crate) struct LoadMetrics {
        /// Requests per second of the 10 users with the most, of `(others)`, and `(unattributed)`.
        user_requests: ReadGauge = "dbfs_user_requests_per_second" ["user"],
        /// The same for bytes per second, by direction: `read` or `written`.
        user_bytes: ReadGauge = "dbfs_user_bytes_per_second" ["user", "direction"],
        /// Requests per second for the 10 buckets with the most, for `(others)`, and `(unattributed)`.
        bucket_requests: ReadGauge = "dbfs_bucket_requests_per_second" ["bucket"],
        /// The same for bytes per second, by direction: `read` or `written`.
        bucket_bytes: ReadGauge = "dbfs_bucket_bytes_per_second" ["bucket", "direction"],
        /// Servers whose load is missing from these metrics, because they do not answer or run an earlier release.
        uncounted_servers: ReadGauge = "dbfs_load_uncounted_servers",
    }
}

server::metrics! {
    /// Gateways and network links, on the leader of the supernodes
    pub(crate) struct GatewayMetrics {
        /// Registered gateways by state: `live`, or `silent` after 5 seconds without a heartbeat.
        gateways: ReadGauge = "dbfs_gateways" ["state"],
        /// Directions between running servers in which connections fail, by port: `control` or `data`.
        broken_links: ReadGauge = "dbfs_broken_links" ["port"],
    }
}

server::metrics! {
    /// Webhooks, on the leader of the supernodes
    pub(crate) struct WebhookMetrics {
        /// 1 while the deliveries of a bucket keep failing, otherwise 0.
        failing: ReadGauge = "dbfs_webhook_failing" ["webhook"],
        /// Age of the oldest change that waits for its delivery.
        lag: ReadGauge = "dbfs_webhook_lag_seconds" ["webhook"],
        /// Buckets whose feeds have dropped changes before their delivery, until `dbfs webhook resume`.
        missed_buckets: ReadGauge = "dbfs_webhook_missed_buckets" ["webhook"],
        /// 1 from a restore or recovery of the supernodes until `dbfs webhook resume`, otherwise 0.
        paused: ReadGauge = "dbfs_webhook_paused" ["webhook"],
    }
}

server::metrics! {
    /// S3 tiers, on the leader of the supernodes
    pub(crate) struct TierMetrics {
        /// 1 while requests to the tier fail or time out, or it has lost chunks, otherwise 0.
        failing: ReadGauge = "dbfs_tier_failing" ["tier"],
        /// 1 from a restore or recovery until `dbfs tier take-over`, otherwise 0.
        read_only: ReadGauge = "dbfs_tier_read_only" ["tier"],
        /// Size of the objects that hold chunks.
        bytes: ReadGauge = "dbfs_tier_bytes" ["tier"],
        /// Bytes of the chunks whose replicas are dropped.
        moved_bytes: ReadGauge = "dbfs_tier_moved_bytes" ["tier"],
        /// Bytes of the chunks that wait for their upload.
        waiting_bytes: ReadGauge = "dbfs_tier_waiting_bytes" ["tier"],
    }
}

server::metrics! {
    /// Erasure coding, as reported to the supernode leader
    pub(crate) struct ErasureMetrics {
        /// Size of the chunks that are stored as fragments.
        coded: ReadGauge = "dbfs_erasure_coded_bytes" ["cluster"],
        /// Size that their replicas had, minus the size of their fragments.
        saved: ReadGauge = "dbfs_erasure_saved_bytes" ["cluster"],
        /// Size of the chunks that are too young or are being coded.
        waiting: ReadGauge = "dbfs_erasure_waiting_bytes" ["cluster"],
        /// Size of the chunks that are being converted back to replicas.
        reverting: ReadGauge = "dbfs_erasure_reverting_bytes" ["cluster"],
        /// 1 while conversion is on hold, otherwise 0.
        held: ReadGauge = "dbfs_erasure_held" ["cluster"],
        /// Further failures that every coded chunk survives, by domain: `node`, `host` or `zone`. Absent if no chunk is
        /// coded.
        tolerated: ReadGauge = "dbfs_erasure_tolerated_failures" ["cluster", "domain"],
    }
}
