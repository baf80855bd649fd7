# The dashboards of dashboards/*.json. After a change: `cargo xtask generate`.
#
# A panel has a title, the unit of its values, and queries (legend: expression). It is a chart over time unless `type` says `stat`
# (a number, red from `bad_from`) or `names` (the legends alone). The panels of a row share its width. In a query, `{@}` selects
# by all variables of the dashboard, `{@cluster}` by that one.
- file: overview
  title: DBFS / 1 Overview
  variables: [cluster]
  rows:
    - row: Health
      panels:
        - {type: stat, title: Groups without a leader, unit: short, bad_from: 1, queries: {groups: 'count((sum by (cluster) (dbfs_raft_leads{@}) or 0 * count by (cluster) (last_over_time(dbfs_raft_leads{@}[1h]))) == 0) or vector(0)'}}
        - {type: stat, title: Members that are silent, unit: short, bad_from: 1, queries: {members: 'count(dbfs_raft_member_silent_seconds{@} > 10) or vector(0)'}}
        - {type: stat, title: Disks out of service, unit: short, bad_from: 1, queries: {disks: 'count(dbfs_disk_in_service{@} == 0) or vector(0)'}}
        - {type: stat, title: Chunks that lack copies, unit: short, bad_from: 1, queries: {chunks: 'sum(dbfs_chunks_short{@})'}}
        - {type: stat, title: Chunks with one copy or none, unit: short, bad_from: 1, queries: {chunks: 'sum(dbfs_chunks_at_risk{@})'}}
        - {type: stat, title: Alerts that fire, unit: short, bad_from: 1, queries: {alerts: 'count(ALERTS{alertname=~"Dbfs.*", alertstate="firing"}) or vector(0)'}}
    - row: Leaders and nodes
      panels:
        - {type: names, title: Leaders, unit: short, queries: {'{{cluster}}: {{node}}': 'dbfs_raft_leads{@} == 1'}}
        - {title: Nodes by state, unit: short, queries: {'{{cluster}} {{state}}': 'count by (cluster, state) (dbfs_node_state{@})'}}
        - {title: Leaderships begun in 5 minutes, unit: short, queries: {'{{cluster}}': 'sum by (cluster) (increase(dbfs_raft_leaderships_total{@}[5m]))'}}
    - row: Capacity and growth
      panels:
        - {title: Space used, unit: bytes, queries: {'{{cluster}}': 'dbfs_cluster_used_bytes{@}', '{{cluster}}: capacity': 'dbfs_cluster_capacity_bytes{@}'}}
        - {title: Growth per day, unit: bytes, queries: {'{{cluster}}': 'deriv(dbfs_cluster_used_bytes{@}[6h]) * 86400'}}
        - {type: stat, title: Days until full, unit: d, queries: {'{{cluster}}': 'dbfs_cluster_free_bytes{@} / clamp_min(deriv(dbfs_cluster_used_bytes{@}[6h]) * 86400, 1)'}}
        - {title: Files, unit: short, queries: {files: 'max(dbfs_files)'}}
    - row: Service
      panels:
        - {title: Requests, unit: reqps, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_requests_total{@}[5m]))'}}
        - {title: Requests that fail because of the servers, unit: percentunit, queries: {'{{cluster}}': 'cluster:dbfs_request_errors:ratio_rate5m{@}'}}
        - title: Time to answer
          unit: s
          queries:
            '{{cluster}} p50': 'histogram_quantile(0.5, cluster_le:dbfs_request_seconds_bucket:rate5m{@})'
            '{{cluster}} p95': 'histogram_quantile(0.95, cluster_le:dbfs_request_seconds_bucket:rate5m{@})'
            '{{cluster}} p99': 'histogram_quantile(0.99, cluster_le:dbfs_request_seconds_bucket:rate5m{@})'
        - {title: Bytes by plane and direction, unit: Bps, queries: {'{{plane}} {{direction}}': 'sum by (plane, direction) (node:dbfs_bytes:rate5m{@})'}}
    - row: Load by which the supernodes choose a cluster
      panels:
        - {title: CPU, unit: percentunit, queries: {'{{cluster}}': 'dbfs_cluster_cpu_ratio{@}'}}
        - {title: Memory, unit: percentunit, queries: {'{{cluster}}': 'dbfs_cluster_memory_ratio{@}'}}
        - {title: Disk, unit: percentunit, queries: {'{{cluster}}': 'dbfs_cluster_used_bytes{@} / (dbfs_cluster_capacity_bytes{@} > 0)'}}
        - {title: Bytes under way, unit: bytes, queries: {'{{cluster}}': 'dbfs_cluster_in_flight_bytes{@}'}}

- file: supernodes
  title: DBFS / 2 Supernodes
  constants: {cluster: supernodes}
  variables: [node]
  rows:
    - row: Clusters as the supernodes see them
      panels:
        - {title: Age of the last report, unit: s, queries: {'{{cluster}}': 'dbfs_cluster_report_age_seconds'}}
        - {title: Gets new files, unit: bool, queries: {'{{cluster}}': 'dbfs_cluster_accepts_files'}}
        - {title: Uploads under way, unit: short, queries: {uploads: 'max(dbfs_uploads_open)'}}
        - {title: Versions released from the trash, unit: ops, queries: {versions: 'sum(rate(dbfs_versions_released_total[5m]))'}}
    - row: Requests
      panels: &requests
        - {title: Requests by call, unit: reqps, queries: {'{{call}}': 'sum by (call) (rate(dbfs_requests_total{@}[5m]))'}}
        - {title: Requests by outcome, unit: reqps, queries: {'{{outcome}}': 'sum by (outcome) (rate(dbfs_requests_total{@}[5m]))'}}
        - {title: Time to answer (p99), unit: s, queries: {'{{call}}': 'histogram_quantile(0.99, sum by (call, le) (rate(dbfs_request_seconds_bucket{@}[5m])))'}}
        - {title: In progress, unit: short, queries: {'{{call}}': 'sum by (call) (dbfs_requests_in_progress{@})'}}
    - row: Queues and limits
      panels: &queues
        - {title: Queues and their limits, unit: percentunit, queries: {'{{node}} {{queue}}': 'dbfs_queue_used{@} / (dbfs_queue_limit{@} > 0)'}}
        - {title: Wait for admission (p99), unit: s, queries: {'{{node}}': 'histogram_quantile(0.99, sum by (node, le) (rate(dbfs_request_wait_seconds_bucket{@}[5m])))'}}
        - {title: Connections, unit: short, queries: {'{{listener}} {{kind}}': 'sum by (listener, kind) (dbfs_connections{@})'}}
        - {title: Turned away, unit: ops, queries: {'{{reason}}': 'sum by (reason) (rate(dbfs_refused_total{@}[5m]))', gave way: 'sum(rate(dbfs_connections_evicted_total{@}[5m]))'}}
    - row: Raft
      panels: &raft
        - {title: Leader, unit: bool, queries: {'{{node}}': 'dbfs_raft_leads{@}'}}
        - {title: Term, unit: short, queries: {'{{node}}': 'dbfs_raft_term{@}'}}
        - {title: Entries not committed or not applied, unit: short, queries: {'{{node}} commit': 'dbfs_raft_commit_lag_entries{@}', '{{node}} apply': 'dbfs_raft_apply_lag_entries{@}'}}
        - {title: Entries that members lack, unit: short, queries: {'{{node}}': 'dbfs_raft_member_lag_entries{@}'}}
    - row: Raft's disk
      panels: &raft_disk
        - {title: Time of one fsync, unit: s, queries: {'{{node}}': 'rate(dbfs_raft_fsync_seconds_total{@}[5m]) / (rate(dbfs_raft_fsyncs_total{@}[5m]) > 0)'}}
        - {title: Log written, unit: Bps, queries: {'{{node}}': 'rate(dbfs_raft_log_bytes_total{@}[5m])'}}
        - {title: Write-ahead log of the tables, unit: bytes, queries: {'{{node}}': 'dbfs_raft_wal_bytes{@}'}}
        - {title: Free space, unit: bytes, queries: {'{{node}}': 'dbfs_raft_free_bytes{@}'}}
        - {title: Snapshots, unit: short, queries: {'{{node}} sent': 'increase(dbfs_raft_snapshots_sent_total{@}[5m])', '{{node}} installed': 'increase(dbfs_raft_snapshots_installed_total{@}[5m])'}}

- file: cluster
  title: DBFS / 3 Cluster
  variables: [cluster, node]
  rows:
    - row: Copies
      panels:
        - {title: Chunks, unit: short, queries: {'{{cluster}}': 'dbfs_chunks{@cluster}'}}
        - title: Chunks that lack copies
          unit: short
          queries: {'{{cluster}}': 'dbfs_chunks_short{@cluster}', '{{cluster}}: one copy or none': 'dbfs_chunks_at_risk{@cluster}', '{{cluster}}: unreadable': 'dbfs_chunks_unreadable{@cluster}'}
        - {title: Bytes to copy, unit: bytes, queries: {'{{cluster}}': 'dbfs_repair_left_bytes{@cluster}'}}
        - {title: Copied from other nodes, unit: Bps, queries: {'{{node}}': 'rate(dbfs_data_copied_bytes_total{@}[5m])'}}
    - row: Upkeep
      panels:
        - {title: Damaged copies found, unit: short, queries: {'{{node}}': 'increase(dbfs_damaged_copies_total{@}[1h])'}}
        - {title: Verified, unit: Bps, queries: {'{{node}}': 'rate(dbfs_scrubbed_bytes_total{@}[5m])'}}
        - {title: Longest not verified, unit: s, queries: {'{{node}}': 'dbfs_disk_unverified_seconds{@}'}}
        - {title: Bytes to move until disks are even, unit: bytes, queries: {'{{cluster}}': 'dbfs_rebalance_uneven_bytes{@cluster}'}}
        - {title: Since the last success, unit: s, queries: {'{{cluster}} {{loop}}': 'time() - max by (cluster, loop) (dbfs_loop_success_timestamp_seconds{@, loop=~"repair_survey|rebalance|scrub|reclaim"})'}}
    - row: Uploads
      panels:
        - {title: Chunks planned, unit: ops, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_chunks_planned_total{@}[5m]))'}}
        - {title: Versions sealed, unit: ops, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_versions_sealed_total{@}[5m]))'}}
        - {title: Time to publish (p99), unit: s, queries: {'{{cluster}}': 'histogram_quantile(0.99, sum by (cluster, le) (rate(dbfs_publish_seconds_bucket{@}[5m])))'}}
        - {title: Uploads abandoned, unit: ops, queries: {'{{cluster}}': 'sum by (cluster) (rate(dbfs_uploads_abandoned_total{@}[5m]))'}}
    - row: Requests
      panels: *requests
    - row: Queues and limits
      panels: *queues
    - row: Raft
      panels: *raft
    - row: Raft's disk
      panels: *raft_disk

- file: node
  title: DBFS / 4 Node and disks
  variables: [cluster, node]
  rows:
    - row: Disks
      panels:
        - {title: Space used, unit: percentunit, queries: {'{{node}} {{disk}}': 'dbfs_disk_used_bytes{@} / (dbfs_disk_capacity_bytes{@} > 0)'}}
        - {title: Space for new chunks, unit: bytes, queries: {'{{node}} {{disk}}': 'dbfs_disk_free_bytes{@}'}}
        - {title: Time of an operation, unit: s, queries: {'{{node}} {{disk}} {{operation}}': 'dbfs_disk_latency_seconds{@}'}}
        - {title: In service, unit: bool, queries: {'{{node}} {{disk}}': 'dbfs_disk_in_service{@}'}}
    - row: What the disks hold
      panels:
        - {title: Chunks, unit: short, queries: {'{{node}} {{disk}}': 'dbfs_disk_chunks{@}'}}
        - {title: Segments, unit: short, queries: {'{{node}} {{disk}}': 'dbfs_disk_segments{@}'}}
        - {title: Segment bytes without a chunk, unit: bytes, queries: {'{{node}} {{disk}}': 'dbfs_disk_slack_bytes{@}'}}
        - {title: Longest not verified, unit: s, queries: {'{{node}} {{disk}}': 'dbfs_disk_unverified_seconds{@}'}}
    - row: Chunk bytes
      panels:
        - {title: Received, unit: Bps, queries: {'{{node}}': 'rate(dbfs_data_received_bytes_total{@}[5m])'}}
        - {title: Sent to readers, unit: Bps, queries: {'{{node}}': 'rate(dbfs_data_sent_bytes_total{@}[5m])'}}
        - {title: Puts and gets, unit: ops, queries: {'{{node}} puts': 'rate(dbfs_data_puts_total{@}[5m])', '{{node}} gets': 'rate(dbfs_data_gets_total{@}[5m])'}}
        - {title: Failures, unit: ops, queries: {'{{node}} {{kind}}': 'rate(dbfs_data_failures_total{@}[5m])'}}
    - row: Process and machine
      panels:
        - {title: CPU of the machine, unit: percentunit, queries: {'{{node}}': 'dbfs_machine_cpu_ratio{@}'}}
        - {title: Memory of the machine, unit: percentunit, queries: {'{{node}}': 'dbfs_machine_memory_ratio{@}'}}
        - {title: CPU of the process, unit: percentunit, queries: {'{{node}}': 'rate(process_cpu_seconds_total{@}[5m])'}}
        - {title: Memory of the process, unit: bytes, queries: {'{{node}}': 'process_resident_memory_bytes{@}'}}
        - {title: Open files, unit: percentunit, queries: {'{{node}}': 'process_open_fds{@} / process_max_fds{@}'}}
    - row: Caches and loops
      panels:
        - {title: Found in the cache, unit: percentunit, queries: {'{{node}} {{cache}}': 'rate(dbfs_cache_hits_total{@}[5m]) / (rate(dbfs_cache_lookups_total{@}[5m]) > 0)'}}
        - {title: Size of the caches, unit: bytes, queries: {'{{node}} {{cache}}': 'dbfs_cache_bytes{@}'}}
        - {title: Failed steps of loops, unit: ops, queries: {'{{node}} {{loop}}': 'sum by (node, loop) (rate(dbfs_loop_steps_total{@, outcome!="ok"}[5m]))'}}

- file: users
  title: DBFS / 5 Users
  variables: []
  rows:
    - row: Users
      panels:
        - {type: stat, title: Users, unit: short, queries: {users: 'max(dbfs_users)'}}
        - {type: stat, title: Users above 90 % of their quota, unit: short, queries: {users: 'max(dbfs_users_near_quota)'}}
        - {type: stat, title: Files, unit: short, queries: {files: 'max(dbfs_files)'}}
        - {type: stat, title: Bytes of files, unit: bytes, queries: {bytes: 'max(dbfs_file_bytes)'}}
    - row: Who stores most
      panels:
        - {title: Stored, unit: bytes, queries: {'{{user}}': 'max by (user) (dbfs_user_used_bytes)'}}
        - {title: Share of the quota, unit: percentunit, queries: {'{{user}}': 'max by (user) (dbfs_user_used_bytes) / (max by (user) (dbfs_user_quota_bytes) > 0)'}}
    - row: Logins and uploads
      panels:
        - {title: Logins by outcome, unit: ops, queries: {'{{outcome}}': 'sum by (outcome) (rate(dbfs_logins_total[5m]))'}}
        - {title: Look-ups in the shared cache, unit: ops, queries: {'{{outcome}}': 'sum by (outcome) (rate(dbfs_shared_cache_lookups_total[5m]))'}}
        - {title: Uploads under way, unit: short, queries: {uploads: 'max(dbfs_uploads_open)'}}
        - {title: Requests of users, unit: reqps, queries: {'{{call}}': 'sum by (call) (rate(dbfs_requests_total{cluster="supernodes", call!~"Heartbeat|Publish|GetTicketRules"}[5m]))'}}
