# The source of dashboards/*.json. After a change, run `cargo xtask generate`.
#
# A panel has a title, a unit, and queries (legend: expression). It is a time series unless `type` is `stat` (a number,
# shown in red from `bad_from`) or `names` (only the legends). The panels of a row share its width. In a query, `{@}`
# filters by all variables of the dashboard, and `{@cluster}` by the variables up to that one.
#
# `stat` and `names` show the end of the time range. They must return nothing when nothing is scraped, so do not write
# `or vector(0)`.
- file: overview
  title: DBFS / 1 Overview
  variables: [namespace, cluster]
  rows:
    - row: Health
      panels:
        - {type: stat, title: Groups without a leader, unit: short, bad_from: 1, queries: {groups: 'sum((sum by (namespace, cluster) (dbfs_raft_leads{@}) or 0 * count by (namespace, cluster) (last_over_time(dbfs_raft_leads{@}[1h]))) == bool 0)'}}
        - {type: stat, title: Unresponsive members, unit: short, bad_from: 1, queries: {members: 'count(dbfs_raft_member_silent_seconds{@} > 10) or 0 * count(dbfs_raft_leads{@} == 1)'}}
        - {type: stat, title: Disks out of service, unit: short, bad_from: 1, queries: {disks: 'sum(dbfs_disk_in_service{@} == bool 0)'}}
        - {type: stat, title: Under-replicated chunks, unit: short, bad_from: 1, queries: {chunks: 'sum(dbfs_chunks_short{@})'}}
        - {type: stat, title: Chunks with at most one copy, unit: short, bad_from: 1, queries: {chunks: 'sum(dbfs_chunks_at_risk{@})'}}
        - {type: stat, title: Firing alerts, unit: short, bad_from: 1, queries: {alerts: 'count(ALERTS{@namespace, alertname=~"Dbfs.*", alertstate="firing"}) or 0 * count(dbfs_build_info{@namespace})'}}
    - row: Leaders and nodes
      panels:
        - {type: names, title: Leaders, unit: short, queries: {'{{cluster}}: {{node}}': 'dbfs_raft_leads{@} == 1'}}
        - {title: Nodes by state, unit: short, queries: {'{{cluster}} {{state}}': 'count by (cluster, state) (dbfs_node_state{@})'}}
        - {title: Leader changes in 5 minutes, unit: short, queries: {'{{cluster}}': 'sum by (cluster) (increase(dbfs_raft_leaderships_total{@}[5m]))'}}
        - {title: Servers by master key, unit: short, queries: {'{{key}}': 'count by (key) (dbfs_encrypted{@})'}}
    - row: Capacity and growth
      panels:
        - {title: Space used, unit: bytes, queries: {'{{cluster}}': 'dbfs_cluster_used_bytes{@}', '{{cluster}}: capacity': 'dbfs_cluster_capacity_bytes{@}'}}
        - {title: Growth per day, unit: bytes, queries: {'{{cluster}}': 'deriv(dbfs_cluster_used_bytes{@}[6h]) * 86400'}}
        - {type: stat, title: Days until full, unit: d, queries: {'{{cluster}}': 'dbfs_cluster_free_bytes{@} / clamp_min(deriv(dbfs_cluster_used_bytes{@}[6h]) * 86400, 1)'}}
        - {title: Files, unit: short, queries: {files: 'sum(max by (namespace) (dbfs_files{@namespace}))'}}
    - row: Service
      panels:
        - {title: Requests, unit: reqps, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_requests_total{@}[5m]))'}}
        - {title: Server error rate, unit: percentunit, queries: {'{{cluster}}': 'cluster:dbfs_request_errors:ratio_rate5m{@}'}}
        - title: Request latency
          unit: s
          queries:
            '{{cluster}} p50': 'histogram_quantile(0.5, cluster_le:dbfs_request_seconds_bucket:rate5m{@})'
            '{{cluster}} p95': 'histogram_quantile(0.95, cluster_le:dbfs_request_seconds_bucket:rate5m{@})'
            '{{cluster}} p99': 'histogram_quantile(0.99, cluster_le:dbfs_request_seconds_bucket:rate5m{@})'
        - {title: Bytes by plane and direction, unit: Bps, queries: {'{{plane}} {{direction}}': 'sum by (plane, direction) (node:dbfs_bytes:rate5m{@})'}}
    - row: Replication between clusters
      panels:
        - {title: Files behind or lost, unit: short, queries: {behind: 'sum(max by (namespace) (dbfs_replication_files_behind{@namespace}))', lost: 'sum(max by (namespace) (dbfs_replication_files_lost{@namespace}))'}}
        - {title: Bytes behind, unit: bytes, queries: {bytes: 'sum(max by (namespace) (dbfs_replication_bytes_behind{@namespace}))'}}
        - {title: Age of the oldest file behind, unit: s, queries: {lag: 'max(dbfs_replication_lag_seconds{@namespace})'}}
        - {title: Bytes received, unit: Bps, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_replication_received_bytes_total{@}[5m]))'}}
        - {title: Failed copies, unit: ops, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_replication_failures_total{@}[5m]))'}}
    - row: Read caches
      panels:
        - {title: Read cache size, unit: bytes, queries: {'{{cluster}}': 'sum by (cluster) (dbfs_read_cache_bytes{@})'}}
        - {title: Gets from read caches, unit: ops, queries: {'{{cluster}} {{outcome}}': 'sum by (cluster, outcome) (rate(dbfs_read_cache_gets_total{@}[5m]))'}}
        - {title: Bytes fetched for readers, unit: Bps, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_read_cache_fetched_bytes_total{@}[5m]))'}}
    - row: S3 tiers
      panels:
        - {title: Tier failing, unit: bool, queries: {'{{tier}}': 'max by (namespace, tier) (dbfs_tier_failing{@namespace})'}}
        - {title: Tier read-only, unit: bool, queries: {'{{tier}}': 'max by (namespace, tier) (dbfs_tier_read_only{@namespace})'}}
        - {title: Tier size, unit: bytes, queries: {'{{tier}}': 'max by (namespace, tier) (dbfs_tier_bytes{@namespace})'}}
        - {title: Bytes only in the tier, unit: bytes, queries: {'{{tier}}': 'max by (namespace, tier) (dbfs_tier_moved_bytes{@namespace})'}}
        - {title: Upload backlog, unit: bytes, queries: {'{{tier}}': 'max by (namespace, tier) (dbfs_tier_waiting_bytes{@namespace})'}}
    - row: S3 traffic
      panels:
        - {title: Written to tiers, unit: Bps, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_tier_written_bytes_total{@}[5m]))'}}
        - {title: Read from tiers, unit: Bps, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_tier_read_bytes_total{@}[5m]))'}}
        - {title: Failed tier reads, unit: ops, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_tier_read_failures_total{@}[5m]))'}}
        - {title: Objects verified in the background, unit: ops, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_tier_scrubbed_objects_total{@}[5m]))'}}
    - row: Erasure coding
      panels:
        - {title: Coded data and space saved, unit: bytes, queries: {'{{cluster}} coded': 'max by (namespace, cluster) (dbfs_erasure_coded_bytes{@namespace})', '{{cluster}} saved': 'max by (namespace, cluster) (dbfs_erasure_saved_bytes{@namespace})'}}
        - {title: Conversion backlog, unit: bytes, queries: {'{{cluster}} waiting': 'max by (namespace, cluster) (dbfs_erasure_waiting_bytes{@namespace})', '{{cluster}} reverting': 'max by (namespace, cluster) (dbfs_erasure_reverting_bytes{@namespace})'}}
        - {title: Conversion on hold, unit: bool, queries: {'{{cluster}}': 'max by (namespace, cluster) (dbfs_erasure_held{@namespace})'}}
        - {title: Failures that coded chunks survive, unit: short, queries: {'{{cluster}} {{domain}}': 'max by (namespace, cluster, domain) (dbfs_erasure_tolerated_failures{@namespace})'}}
    - row: Backups
      panels:
        - {title: Age of the latest backup, unit: s, queries: {age: 'max(dbfs_backup_age_seconds{@namespace})'}}
        - {title: Lost content, unit: short, queries: {versions: 'sum(max by (namespace) (dbfs_lost_versions{@namespace}))', clusters being checked: 'sum(max by (namespace) (dbfs_loss_checks{@namespace}))'}}
        - {title: Failed backups, unit: ops, queries: {failures: 'sum(rate(dbfs_backup_failures_total{@namespace}[5m]))'}}
    - row: Snapshots
      panels:
        - {title: Snapshots, unit: short, queries: {snapshots: 'sum(max by (namespace) (dbfs_snapshots{@namespace}))', overdue schedules: 'sum(max by (namespace) (dbfs_snapshot_schedules_overdue{@namespace}))', unfinished restores: 'sum(max by (namespace) (dbfs_snapshot_restores_unfinished{@namespace}))'}}
        - {title: Held only by snapshots, unit: bytes, queries: {held: 'sum(max by (namespace) (dbfs_snapshot_held_bytes{@namespace}))'}}
    - row: Cluster load used for placement
      panels:
        - {title: CPU, unit: percentunit, queries: {'{{cluster}}': 'dbfs_cluster_cpu_ratio{@}'}}
        - {title: Memory, unit: percentunit, queries: {'{{cluster}}': 'dbfs_cluster_memory_ratio{@}'}}
        - {title: Disk, unit: percentunit, queries: {'{{cluster}}': 'dbfs_cluster_used_bytes{@} / (dbfs_cluster_capacity_bytes{@} > 0)'}}
        - {title: Bytes in flight, unit: bytes, queries: {'{{cluster}}': 'dbfs_cluster_in_flight_bytes{@}'}}

- file: supernodes
  title: DBFS / 2 Supernodes
  constants: {cluster: supernodes}
  variables: [namespace, node]
  rows:
    - row: Cluster reports
      panels:
        - {title: Age of the last report, unit: s, queries: {'{{cluster}}': 'dbfs_cluster_report_age_seconds{@namespace}'}}
        - {title: Accepts new files, unit: bool, queries: {'{{cluster}}': 'dbfs_cluster_accepts_files{@namespace}'}}
        - {title: Open uploads, unit: short, queries: {uploads: 'sum(max by (namespace) (dbfs_uploads_open{@namespace}))'}}
        - {title: Versions released from the trash, unit: ops, queries: {versions: 'sum(rate(dbfs_versions_released_total{@namespace}[5m]))'}}
    - row: Delegations
      panels:
        - {title: Delegations, unit: short, queries: {'{{kind}}': 'sum by (kind) (max by (namespace, kind) (dbfs_delegations{@namespace}))'}}
        - {title: Grants and recalls, unit: ops, queries: {'{{event}}': 'sum by (event) (rate(dbfs_delegation_events_total{@namespace}[5m]))'}}
        - {title: Requests that wait for a recall, unit: reqps, queries: {attempts: 'sum(rate(dbfs_parked_requests_total{@namespace}[5m]))'}}
    - row: Appends and small writes
      panels:
        - {title: Space for patches, unit: bytes, queries: {used: 'sum(max by (namespace) (dbfs_patch_bytes{@namespace}))'}}
        - {title: Patched files, unit: short, queries: {all: 'sum(max by (namespace) (dbfs_patched_files{@namespace}))', fold failed: 'sum(max by (namespace) (dbfs_failing_folds{@namespace}))'}}
        - {title: Written by folds, unit: Bps, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_fold_written_bytes_total{@namespace}[5m]))'}}
    - row: Requests
      panels: &requests
        - {title: Requests by call, unit: reqps, queries: {'{{call}}': 'sum by (call) (rate(dbfs_requests_total{@}[5m]))'}}
        - {title: Requests by outcome, unit: reqps, queries: {'{{outcome}}': 'sum by (outcome) (rate(dbfs_requests_total{@}[5m]))'}}
        - {title: Request latency (p99), unit: s, queries: {'{{call}}': 'histogram_quantile(0.99, sum by (call, le) (rate(dbfs_request_seconds_bucket{@}[5m])))'}}
        - {title: In progress, unit: short, queries: {'{{call}}': 'sum by (call) (dbfs_requests_in_progress{@})'}}
    - row: Queues and limits
      panels: &queues
        - {title: Queue utilization, unit: percentunit, queries: {'{{node}} {{queue}}': 'dbfs_queue_used{@} / (dbfs_queue_limit{@} > 0)'}}
        - {title: Admission wait (p99), unit: s, queries: {'{{node}}': 'histogram_quantile(0.99, sum by (node, le) (rate(dbfs_request_wait_seconds_bucket{@}[5m])))'}}
        - {title: Connections, unit: short, queries: {'{{listener}} {{kind}}': 'sum by (listener, kind) (dbfs_connections{@})'}}
        - {title: Refused and evicted, unit: ops, queries: {'{{reason}}': 'sum by (reason) (rate(dbfs_refused_total{@}[5m]))', evicted: 'sum(rate(dbfs_connections_evicted_total{@}[5m]))'}}
    - row: Raft
      panels: &raft
        - {title: Leader, unit: bool, queries: {'{{node}}': 'dbfs_raft_leads{@}'}}
        - {title: Term, unit: short, queries: {'{{node}}': 'dbfs_raft_term{@}'}}
        - {title: Commit and apply lag, unit: short, queries: {'{{node}} commit': 'dbfs_raft_commit_lag_entries{@}', '{{node}} apply': 'dbfs_raft_apply_lag_entries{@}'}}
        - {title: Replication lag, unit: short, queries: {'{{node}}': 'dbfs_raft_member_lag_entries{@}'}}
    - row: Raft storage
      panels: &raft_disk
        - {title: Fsync latency, unit: s, queries: {'{{node}}': 'rate(dbfs_raft_fsync_seconds_total{@}[5m]) / (rate(dbfs_raft_fsyncs_total{@}[5m]) > 0)'}}
        - {title: Log written, unit: Bps, queries: {'{{node}}': 'rate(dbfs_raft_log_bytes_total{@}[5m])'}}
        - {title: SQLite WAL size, unit: bytes, queries: {'{{node}}': 'dbfs_raft_wal_bytes{@}'}}
        - {title: Free space, unit: bytes, queries: {'{{node}}': 'dbfs_raft_free_bytes{@}'}}
        - {title: Snapshots, unit: short, queries: {'{{node}} sent': 'increase(dbfs_raft_snapshots_sent_total{@}[5m])', '{{node}} installed': 'increase(dbfs_raft_snapshots_installed_total{@}[5m])'}}

- file: cluster
  title: DBFS / 3 Cluster
  variables: [namespace, cluster, node]
  rows:
    - row: Copies
      panels:
        - {title: Chunks, unit: short, queries: {'{{cluster}}': 'dbfs_chunks{@cluster}', '{{cluster}}: misplaced': 'dbfs_chunks_misplaced{@cluster}'}}
        - title: Under-replicated chunks
          unit: short
          queries: {'{{cluster}}': 'dbfs_chunks_short{@cluster}', '{{cluster}}: at most one copy': 'dbfs_chunks_at_risk{@cluster}', '{{cluster}}: unreadable': 'dbfs_chunks_unreadable{@cluster}'}
        - {title: Bytes to copy, unit: bytes, queries: {'{{cluster}}': 'dbfs_repair_left_bytes{@cluster}'}}
        - {title: Copied from other nodes, unit: Bps, queries: {'{{node}}': 'rate(dbfs_data_copied_bytes_total{@}[5m])'}}
    - row: Maintenance
      panels:
        - {title: Damaged copies found, unit: short, queries: {'{{node}}': 'increase(dbfs_damaged_copies_total{@}[1h])'}}
        - {title: Scrub rate, unit: Bps, queries: {'{{node}}': 'rate(dbfs_scrubbed_bytes_total{@}[5m])'}}
        - {title: Oldest unverified data, unit: s, queries: {'{{node}}': 'dbfs_disk_unverified_seconds{@}'}}
        - {title: Bytes to rebalance, unit: bytes, queries: {'{{cluster}}': 'dbfs_rebalance_uneven_bytes{@cluster}'}}
        - {title: Time since last successful run, unit: s, queries: {'{{cluster}} {{loop}}': 'time() - max by (cluster, loop) (dbfs_loop_success_timestamp_seconds{@, loop=~"repair_survey|rebalance|scrub|reclaim"})'}}
    - row: Uploads
      panels:
        - {title: Bytes kept by updates, unit: Bps, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_update_kept_bytes_total{@}[5m]))'}}
        - {title: Chunks planned, unit: ops, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_chunks_planned_total{@}[5m]))'}}
        - {title: Versions sealed, unit: ops, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_versions_sealed_total{@}[5m]))'}}
        - {title: Publish latency (p99), unit: s, queries: {'{{cluster}}': 'histogram_quantile(0.99, sum by (cluster, le) (rate(dbfs_publish_seconds_bucket{@}[5m])))'}}
        - {title: Uploads abandoned, unit: ops, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_uploads_abandoned_total{@}[5m]))'}}
    - row: Requests
      panels: *requests
    - row: Queues and limits
      panels: *queues
    - row: Raft
      panels: *raft
    - row: Raft storage
      panels: *raft_disk

- file: node
  title: DBFS / 4 Node and disks
  variables: [namespace, cluster, node]
  rows:
    - row: Disks
      panels:
        - {title: Space used, unit: percentunit, queries: {'{{node}} {{disk}}': 'dbfs_disk_used_bytes{@} / (dbfs_disk_capacity_bytes{@} > 0)'}}
        - {title: Space for new chunks, unit: bytes, queries: {'{{node}} {{disk}}': 'dbfs_disk_free_bytes{@}'}}
        - {title: Disk latency, unit: s, queries: {'{{node}} {{disk}} {{operation}}': 'dbfs_disk_latency_seconds{@}'}}
        - {title: In service, unit: bool, queries: {'{{node}} {{disk}}': 'dbfs_disk_in_service{@}'}}
    - row: Disk contents
      panels:
        - {title: Chunks, unit: short, queries: {'{{node}} {{disk}}': 'dbfs_disk_chunks{@}'}}
        - {title: Segments, unit: short, queries: {'{{node}} {{disk}}': 'dbfs_disk_segments{@}'}}
        - {title: Unused bytes in segments, unit: bytes, queries: {'{{node}} {{disk}}': 'dbfs_disk_slack_bytes{@}'}}
        - {title: Oldest unverified data, unit: s, queries: {'{{node}} {{disk}}': 'dbfs_disk_unverified_seconds{@}'}}
    - row: Chunk bytes
      panels:
        - {title: Received, unit: Bps, queries: {'{{node}}': 'rate(dbfs_data_received_bytes_total{@}[5m])'}}
        - {title: Sent to readers, unit: Bps, queries: {'{{node}}': 'rate(dbfs_data_sent_bytes_total{@}[5m])'}}
        - {title: Puts and gets, unit: ops, queries: {'{{node}} puts': 'rate(dbfs_data_puts_total{@}[5m])', '{{node}} gets': 'rate(dbfs_data_gets_total{@}[5m])'}}
        - {title: Failures, unit: ops, queries: {'{{node}} {{kind}}': 'rate(dbfs_data_failures_total{@}[5m])'}}
    - row: Process and machine
      panels:
        - {title: Machine CPU, unit: percentunit, queries: {'{{node}}': 'dbfs_machine_cpu_ratio{@}'}}
        - {title: Machine memory, unit: percentunit, queries: {'{{node}}': 'dbfs_machine_memory_ratio{@}'}}
        - {title: Process CPU, unit: percentunit, queries: {'{{node}}': 'rate(process_cpu_seconds_total{@}[5m])'}}
        - {title: Process memory, unit: bytes, queries: {'{{node}}': 'process_resident_memory_bytes{@}'}}
        - {title: Open files, unit: percentunit, queries: {'{{node}}': 'process_open_fds{@} / process_max_fds{@}'}}
    - row: Caches and background tasks
      panels:
        - {title: Cache hit rate, unit: percentunit, queries: {'{{node}} {{cache}}': 'rate(dbfs_cache_hits_total{@}[5m]) / (rate(dbfs_cache_lookups_total{@}[5m]) > 0)'}}
        - {title: Cache size, unit: bytes, queries: {'{{node}} {{cache}}': 'dbfs_cache_bytes{@}'}}
        - {title: Background task failures, unit: ops, queries: {'{{node}} {{loop}}': 'sum by (node, loop) (rate(dbfs_loop_steps_total{@, outcome!="ok"}[5m]))'}}

- file: users
  title: DBFS / 5 Users
  variables: [namespace]
  rows:
    - row: Users
      panels:
        - {type: stat, title: Users, unit: short, queries: {users: 'sum(max by (namespace) (dbfs_users{@namespace}))'}}
        - {type: stat, title: Users above 90 % of their quota, unit: short, queries: {users: 'sum(max by (namespace) (dbfs_users_near_quota{@namespace}))'}}
        - {type: stat, title: Files, unit: short, queries: {files: 'sum(max by (namespace) (dbfs_files{@namespace}))'}}
        - {type: stat, title: Total file size, unit: bytes, queries: {bytes: 'sum(max by (namespace) (dbfs_file_bytes{@namespace}))'}}
    - row: Largest users (needs metrics.token, except on loopback)
      panels:
        - {title: Stored, unit: bytes, queries: {'{{user}}': 'max by (namespace, user) (dbfs_user_used_bytes{@namespace})'}}
        - {title: Quota used, unit: percentunit, queries: {'{{user}}': 'max by (namespace, user) (dbfs_user_used_bytes{@namespace}) / (max by (namespace, user) (dbfs_user_quota_bytes{@namespace}) > 0)'}}
    - row: Logins and uploads
      panels:
        - {title: Logins by outcome, unit: ops, queries: {'{{outcome}}': 'sum by (outcome) (rate(dbfs_logins_total{@namespace}[5m]))'}}
        - {title: Machine joins and certificates per hour, unit: short, queries: {'join {{outcome}}': 'sum by (outcome) (increase(dbfs_machine_joins_total{@namespace}[1h]))', certificates: 'sum(increase(dbfs_certificates_issued_total{@namespace}[1h]))'}}
        - {title: Shared cache lookups, unit: ops, queries: {'{{outcome}}': 'sum by (outcome) (rate(dbfs_shared_cache_lookups_total{@namespace}[5m]))'}}
        - {title: Open uploads, unit: short, queries: {uploads: 'sum(max by (namespace) (dbfs_uploads_open{@namespace}))'}}
        - {title: User requests, unit: reqps, queries: {'{{call}}': 'sum by (call) (rate(dbfs_requests_total{@, cluster="supernodes", call!~"Heartbeat|Publish|GetTicketRules"}[5m]))'}}
    - row: Sharing
      panels:
        - {type: stat, title: Buckets, unit: short, queries: {buckets: 'sum(max by (namespace) (dbfs_buckets{@namespace}))'}}
        - {type: stat, title: Groups, unit: short, queries: {groups: 'sum(max by (namespace) (dbfs_groups{@namespace}))'}}
        - {type: stat, title: Grants, unit: short, queries: {grants: 'sum(max by (namespace) (dbfs_grants{@namespace}))'}}
        - {type: stat, title: Grants to everyone, unit: short, queries: {grants: 'sum(max by (namespace) (dbfs_public_grants{@namespace}))'}}
        - {type: stat, title: Access keys, unit: short, queries: {keys: 'sum(max by (namespace) (dbfs_access_keys{@namespace}))'}}
    - row: Audit log
      panels:
        - {title: Denied requests, unit: reqps, queries: {denials: 'sum(rate(dbfs_denials_total{@namespace}[5m]))', anonymous: 'sum(rate(dbfs_anonymous_denials_total{@namespace}[5m]))'}}
        - {title: Audit log size, unit: bytes, queries: {bytes: 'sum(max by (namespace) (dbfs_audit_bytes{@namespace}))'}}
        - {title: Dropped audit records, unit: ops, queries: {'{{node}}': 'sum by (node) (rate(dbfs_audit_records_dropped_total{@namespace}[5m]))'}}

- file: gateways
  title: DBFS / 6 Gateways
  variables: [namespace]
  rows:
    - row: Health
      panels:
        - {type: stat, title: Live gateways, unit: short, queries: {gateways: 'sum(max by (namespace) (dbfs_gateways{@, state="live"}))'}}
        - {type: stat, title: Silent gateways, unit: short, bad_from: 1, queries: {gateways: 'sum(max by (namespace) (dbfs_gateways{@, state="silent"}))'}}
        - {type: stat, title: Gateways without supernodes, unit: short, bad_from: 1, queries: {gateways: 'sum(dbfs_gateway_registered{@} == bool 0)'}}
    - row: Requests
      panels:
        - {title: Requests by status, unit: reqps, queries: {'{{status}}': 'sum by (status) (rate(dbfs_gateway_requests_total{@}[5m]))'}}
        - {title: Requests by route, unit: reqps, queries: {'{{route}}': 'sum by (route) (rate(dbfs_gateway_requests_total{@}[5m]))'}}
        - {title: Requests in progress, unit: short, queries: {'{{node}}': 'dbfs_gateway_requests_active{@}'}}
    - row: S3
      panels:
        - {title: S3 requests by status, unit: reqps, queries: {'{{status}}': 'sum by (status) (rate(dbfs_gateway_s3_requests_total{@}[5m]))'}}
        - {title: S3 requests by operation, unit: reqps, queries: {'{{operation}}': 'sum by (operation) (rate(dbfs_gateway_s3_requests_total{@}[5m]))'}}
        - {title: Versions expired by rules, unit: ops, queries: {versions: 'sum(rate(dbfs_versions_expired_total{@}[5m]))'}}
    - row: Transfers
      panels:
        - {title: Throughput, unit: Bps, queries: {'{{node}} in': 'rate(dbfs_gateway_received_bytes_total{@}[5m])', '{{node}} out': 'rate(dbfs_gateway_sent_bytes_total{@}[5m])'}}
        - {title: Reserved memory, unit: bytes, queries: {'{{node}}': 'dbfs_gateway_memory_reserved_bytes{@}'}}
        - {title: Transfers waiting for memory, unit: short, queries: {'{{node}}': 'dbfs_gateway_transfers_waiting{@}'}}
    - row: Anonymous requests
      panels:
        - {title: Anonymous requests by refusing limit, unit: reqps, queries: {'{{limit}}': 'sum by (limit) (rate(dbfs_gateway_anonymous_requests_total{@}[5m]))'}}
        - {title: Anonymous requests in progress, unit: short, queries: {'{{node}}': 'dbfs_gateway_anonymous_requests_active{@}', '{{node}} waiting': 'dbfs_gateway_anonymous_requests_waiting{@}'}}
        - {title: Memory of anonymous requests, unit: bytes, queries: {'{{node}}': 'dbfs_gateway_anonymous_memory_reserved_bytes{@}'}}
    - row: Process
      panels:
        - {title: Process CPU, unit: percentunit, queries: {'{{node}}': 'rate(process_cpu_seconds_total{@, cluster="gateways"}[5m])'}}
        - {title: Process memory, unit: bytes, queries: {'{{node}}': 'process_resident_memory_bytes{@, cluster="gateways"}'}}
        - {title: Connections, unit: short, queries: {'{{node}} {{kind}}': 'dbfs_connections{@, cluster="gateways"}'}}

- file: kv
  title: DBFS / 7 Key-value stores
  variables: [namespace, cluster]
  rows:
    - row: Health
      panels:
        - {type: stat, title: Stores, unit: short, queries: {stores: 'count(max by (namespace, store) (dbfs_kv_shards{@}))'}}
        - {type: stat, title: Shards, unit: short, queries: {shards: 'sum(max by (namespace, store) (dbfs_kv_shards{@}))'}}
        - {type: stat, title: Unavailable shards, unit: short, bad_from: 1, queries: {shards: 'sum(max by (namespace, store) (dbfs_kv_shards_unavailable{@}))'}}
        - {type: stat, title: Degraded shards, unit: short, bad_from: 1, queries: {shards: 'sum(max by (namespace, store) (dbfs_kv_shards_degraded{@}))'}}
    - row: Requests
      panels:
        - {title: Requests by store, unit: reqps, queries: {'{{store}} {{operation}}': 'sum by (store, operation) (rate(dbfs_kv_requests_total{@}[5m]))'}}
        - {title: Requests by outcome, unit: reqps, queries: {'{{outcome}}': 'sum by (outcome) (rate(dbfs_kv_requests_total{@}[5m]))'}}
        - {title: Latency, unit: s, queries: {'{{operation}} p50': 'histogram_quantile(0.5, sum by (operation, le) (rate(dbfs_kv_request_seconds_bucket{@}[5m])))', '{{operation}} p99': 'histogram_quantile(0.99, sum by (operation, le) (rate(dbfs_kv_request_seconds_bucket{@}[5m])))'}}
        - {title: Forwarded requests, unit: reqps, queries: {'{{node}}': 'rate(dbfs_kv_forwarded_total{@}[5m])'}}
    - row: Size
      panels:
        - {title: Keys, unit: short, queries: {'{{store}}': 'max by (namespace, store) (dbfs_kv_keys{@})'}}
        - {title: Size of keys and values, unit: bytes, queries: {'{{store}}': 'max by (namespace, store) (dbfs_kv_bytes{@})'}}
        - {title: Quota used by the fullest shard, unit: percentunit, queries: {'{{store}}': 'max by (namespace, store) (dbfs_kv_fullest_shard_ratio{@})'}}
    - row: Placement
      panels:
        - {title: Replicas per node, unit: short, queries: {'{{node}}': 'sum by (cluster, node) (dbfs_kv_replicas{@})'}}
        - {title: Leaders per node, unit: short, queries: {'{{node}}': 'sum by (cluster, node) (dbfs_kv_leaders{@})'}}
        - {title: Dropped stores, unit: bytes, queries: {'{{cluster}}': 'max by (namespace, cluster) (dbfs_kv_dropped_bytes{@})'}}
        - {title: Shards with problems, unit: short, queries: {'{{store}} unavailable': 'max by (namespace, store) (dbfs_kv_shards_unavailable{@})', '{{store}} lost': 'max by (namespace, store) (dbfs_kv_shards_lost{@})', '{{store}} degraded': 'max by (namespace, store) (dbfs_kv_shards_degraded{@})'}}
