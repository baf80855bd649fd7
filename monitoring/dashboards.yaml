# The source of dashboards/*.json. After a change, run `cargo xtask generate`.
#
# A panel has a title, a unit, queries (legend: expression), and a description: what it shows, what is normal, and what
# to do. It is a time series unless `type` is `stat`. A stat shows the end of the time range: in red from `bad_from` or
# below `good_from`, and with `texts` in place of certain values. The panels of a row share its width.
#
# In a query, `{@namespace}` selects the installation. `{@}` adds the dashboard's `scope` and all its variables, and
# `{@cluster}` the scope and the variables up to that one.
#
# tests/real/monitoring/test_panels.py checks these rules for every query:
# - Aggregate by the labels of the legend, because a restart or an election changes the others.
# - Take the `max` of a gauge before any `sum`, because two leaders or two instances of a process can overlap.
# - Never show a green value for a server that does not report. Return nothing, or -1 for "Unknown".

- file: overview
  title: DBFS / 1 Overview
  scope: cluster!="mounts"
  rows:
    - row: Is the data safe?
      panels:
        - title: Lost or unreadable data
          type: stat
          description: >-
            File versions that no cluster or tier can deliver, and any unreadable chunks and lost key-value shards. It
            must be 0. Unknown: a group has no leader, or a check for lost content is running. Start the missing nodes,
            and run `dbfs heal status --files`.
          unit: short
          bad_from: 1
          texts:
            - &unknown {value: -1, text: Unknown, color: orange}
          queries:
            lost versions: >-
              max(dbfs_lost_versions{@}) > 0
              or (max(dbfs_lost_versions{@}) and max(dbfs_loss_checks{@}) == 0 and min(cluster:dbfs_raft_leads:max{@}) == 1)
              or 0 * max(cluster:dbfs_raft_leads:max{@}) - 1
            '{{cluster}} unreadable chunks': max by (cluster) (dbfs_chunks_unreadable{@}) > 0
            '{{cluster}} lost shards': sum by (cluster) (max by (cluster, store) (dbfs_kv_shards_lost{@})) > 0
        - title: Under-replicated chunks
          type: stat
          description: >-
            Chunks with too few copies. The copies of a silent node count until it is dead, by default for 30 seconds.
            Repair brings this back to 0. Stop no other node meanwhile, and run `dbfs heal status` if it does not fall.
            Unknown: no leader reports for the cluster.
          unit: short
          bad_from: 1
          texts:
            - *unknown
          queries:
            '{{cluster}}': >-
              max by (cluster) (dbfs_chunks_short{@})
              or 0 * max by (cluster) (cluster:dbfs_raft_leads:max{@, cluster!="supernodes"}) - 1
            '{{cluster}} at most one copy': max by (cluster) (dbfs_chunks_at_risk{@}) > 0
        - title: Age of the latest backup
          type: stat
          description: >-
            Time since the latest metadata backup, scheduled or manual. Red from 26 hours. Overdue: none has succeeded
            for twice the scheduled interval. Run `dbfs backup list`, and schedule backups in `supernode.backup`.
          unit: s
          bad_from: 93600
          texts:
            - {value: -2, text: Never, color: red}
            - {value: -3, text: Overdue, color: red}
          queries:
            backup: >-
              min(dbfs_backup_age_seconds{@} and dbfs_backup_exists{@} == 1)
              or max(dbfs_backup_exists{@} == 0) - 2
            schedule: -3 * min(dbfs_backup_overdue{@}) < 0
    - row: Is the service up?
      panels:
        - title: Raft groups
          type: stat
          description: >-
            Whether the supernodes and each cluster have a leader, without which they accept no writes. An election
            takes seconds. If it takes longer, run `dbfs status` and start the missing members.
          unit: short
          good_from: 1
          texts:
            - {value: 0, text: No leader, color: red}
            - {value: 1, text: Up, color: green}
          queries:
            '{{cluster}}': max by (cluster) (cluster:dbfs_raft_leads:max{@})
        - title: Unresponsive servers
          type: stat
          description: >-
            Members that do not answer their leader, and gateways that send no heartbeats. It is 0 except during
            restarts. `dbfs status` names the servers. Unknown: no leader reports for the group.
          unit: short
          bad_from: 1
          texts:
            - *unknown
          queries:
            '{{cluster}}': >-
              count by (cluster) (min by (cluster, node) (dbfs_raft_member_silent_seconds{@}) > 10
              or max by (cluster, node) (dbfs_raft_voter_reached{@}) == 0)
              or 0 * max by (cluster) (dbfs_raft_member_silent_seconds{@})
              or 0 * max by (cluster) (cluster:dbfs_raft_leads:max{@}) - 1
            gateways: max(dbfs_gateways{@, state="silent"}) > 0
        - title: Firing alerts
          type: stat
          description: >-
            The installation's firing alerts, including those of disks and mounts. Each has a runbook in
            docs/operate/alerts.md. No data: Prometheus has not loaded the rules, or scrapes no leader.
          unit: short
          bad_from: 1
          queries:
            '{{alertname}}': count by (alertname) (ALERTS{@namespace, alertname=~"Dbfs.*", alertstate="firing"})
            alerts: >-
              0 * max(cluster:dbfs_raft_leads:max{@} == 1)
              unless on () ALERTS{@namespace, alertname=~"Dbfs.*", alertstate="firing"}
        - title: Certificate expiry
          type: stat
          description: >-
            Time until the first identity of a running server expires. Separate HTTPS and Redis certificates are not
            included. Red below 30 days. The dashboard "Data protection" names the server. Renew with `dbfs cert renew`.
          unit: d
          good_from: 30
          texts:
            - {value: 0, text: Expired, color: red}
          queries:
            earliest: clamp_min(min(dbfs_certificate_expiry_timestamp_seconds{@}) - time(), 0) / 86400
    - row: Is it fast?
      panels:
        - title: Metadata latency (p99)
          description: >-
            Time to answer the control requests of clients, without heartbeats and long polls. Empty while there are
            none. Above one second, look at the latency by call and the fsync latency of that group.
          unit: s
          queries:
            '{{cluster}}': >-
              histogram_quantile(0.99, sum by (cluster, le) (cluster_le:dbfs_client_request_seconds_bucket:rate5m{@})) > 0
        - title: Gateway read latency (p99)
          description: >-
            Time until a gateway begins its response to a read. Empty while there are none. If it rises while the
            metadata latency does not, look for slow disks and for transfers that wait for memory.
          unit: s
          queries:
            HTTP: >-
              histogram_quantile(0.99,
              sum by (le) (rate(dbfs_gateway_request_seconds_bucket{@, kind="read", route!~"/healthz|/readyz"}[5m]))) > 0
            S3: >-
              histogram_quantile(0.99,
              sum by (le) (rate(dbfs_gateway_s3_request_seconds_bucket{@, operation=~"(Get|Head|List).*"}[5m]))) > 0
        - title: Failed requests
          description: >-
            The share of client requests that ended with a server error. Clients retry most of them, so a short peak at
            an election is normal. Empty without requests, or without a leader. If it lasts, see the runbook of
            DbfsErrorRatio.
          unit: percentunit
          queries:
            '{{cluster}}': >-
              (sum by (cluster) (cluster_outcome:dbfs_client_requests:rate5m{@, outcome=~"Busy|Corrupt|Fatal|Retry"})
              or 0 * sum by (cluster) (cluster_outcome:dbfs_client_requests:rate5m{@}))
              / (sum by (cluster) (cluster_outcome:dbfs_client_requests:rate5m{@}) > 0)
              unless on (cluster) cluster:dbfs_raft_leads:max{@} == 0
            HTTP: >-
              (sum(rate(dbfs_gateway_requests_total{@, route!~"/healthz|/readyz", status=~"50[0234]"}[5m]))
              or 0 * sum(rate(dbfs_gateway_requests_total{@, route!~"/healthz|/readyz"}[5m])))
              / (sum(rate(dbfs_gateway_requests_total{@, route!~"/healthz|/readyz"}[5m])) > 0)
            S3: >-
              (sum(rate(dbfs_gateway_s3_requests_total{@, status=~"50[0234]"}[5m]))
              or 0 * sum(rate(dbfs_gateway_s3_requests_total{@}[5m])))
              / (sum(rate(dbfs_gateway_s3_requests_total{@}[5m])) > 0)
    - row: When is it full?
      panels:
        - title: Space used
          type: stat
          description: >-
            The share of the live nodes' disks that is not free, including other programs' files. Red from 80 %. By
            default, a cluster gets no new files from 90 %. Add disks, or run `dbfs trash empty`. Unknown: the cluster
            does not report.
          unit: percentunit
          bad_from: 0.8
          texts:
            - *unknown
          queries:
            '{{cluster}}': >-
              1 - max by (cluster) (dbfs_cluster_free_bytes{@} / (dbfs_cluster_capacity_bytes{@} > 0))
              and on (cluster) dbfs_cluster_report_age_seconds{@} < 30
              or 0 * max by (cluster) (cluster:dbfs_raft_leads:max{@, cluster!="supernodes"}) - 1
        - title: Growth per day
          type: stat
          description: >-
            The change of the stored bytes with all their copies, averaged over the last 24 hours. It needs one hour of
            history. If it is unexpected, look at the largest users and at the bytes held only by snapshots.
          unit: bytes
          queries:
            '{{cluster}}': 86400 * max by (cluster) (cluster:dbfs_disk_used_bytes:deriv1d{@})
        - title: Days until full
          type: stat
          description: >-
            Time until the cluster gets no new files, at the growth of the last 24 hours. Red below 30 days: add disks
            or nodes. Unknown: there is less than one hour of history, or the cluster does not report.
          unit: d
          good_from: 30
          texts:
            - *unknown
            - {value: 0, text: Full, color: red}
            - {value: 365, text: Over a year, color: green}
          queries:
            '{{cluster}}': >-
              max by (cluster) (cluster:dbfs_cluster_room_bytes:max{@}) == 0
              or clamp_max(max by (cluster) (max_over_time(cluster:dbfs_cluster_room_bytes:max{@}[10m]))
              / clamp_min(86400 * max by (cluster) (cluster:dbfs_disk_used_bytes:deriv1d{@}), 1), 365)
              and on (cluster) cluster:dbfs_cluster_room_bytes:max{@}
              or 0 * max by (cluster) (cluster:dbfs_raft_leads:max{@, cluster!="supernodes"}) - 1

- file: supernodes
  title: DBFS / 2 Supernodes
  scope: cluster="supernodes"
  variables: [node]
  node_variable: supernode
  rows:
    - row: Cluster reports
      panels:
        - title: Age of the last report
          description: >-
            Time since each cluster reported to the supernodes' leader, normally about a second. If it grows, the
            cluster has no leader or cannot reach the supernodes.
          unit: s
          queries:
            '{{cluster}}': min by (cluster) (dbfs_cluster_report_age_seconds{@namespace})
        - title: Accepts new files
          description: Whether new files may be placed in the cluster. If not, `dbfs status` gives the reason.
          unit: bool
          queries:
            '{{cluster}}': >-
              max by (cluster) (dbfs_cluster_accepts_files{@namespace})
              or 0 * max by (cluster) (dbfs_cluster_silent{@namespace})
        - title: Open uploads
          description: >-
            Uploads that have begun and not ended. A rise without traffic means that clients abandon them. They expire
            by themselves.
          unit: short
          queries:
            uploads: max(dbfs_uploads_open{@namespace})
        - title: Versions removed
          description: >-
            Versions released from the trash, or expired by history limits and lifecycle rules. After an unexpected
            peak, check `dbfs audit`.
          unit: ops
          queries:
            from the trash: sum(rate(dbfs_versions_released_total{@namespace}[5m]))
            by rules: sum(rate(dbfs_versions_expired_total{@namespace}[5m]))
    - row: Sites
      panels:
        - title: Clusters that report, by site
          description: >-
            A cluster without a site counts as a site of its own. If a value falls, run `dbfs status`, and see the
            runbook of DbfsSiteDown.
          unit: short
          queries:
            '{{site}}': >-
              sum by (site) (group by (cluster, site) (dbfs_cluster_site_info{@namespace})
              * on (cluster) group_left () (max by (cluster) (dbfs_cluster_silent{@namespace}) == bool 0))
        - title: Files with no copy elsewhere
          description: >-
            File versions that would be unreadable without the cluster or site, including the trash. It is 0 if all
            buckets are replicated and no copy is behind. The line `may fail` of `dbfs status` names the remedy.
          unit: short
          queries:
            cluster {{cluster}}: max by (cluster) (dbfs_cluster_sole_files{@namespace})
            site {{site}}: max by (site) (dbfs_site_sole_files{@namespace})
        - title: Votes of the supernodes
          description: >-
            The voters in each site. No site should have half of them or more. Otherwise, see the runbook of
            DbfsQuorumInOneSite. Empty if no site is named and the quorum depends on no cluster or zone.
          unit: short
          queries:
            site {{site}}: max by (site) (dbfs_site_voters{@namespace})
            the quorum needs {{kind}} {{domain}}: max by (kind, domain) (dbfs_critical_domain_voters{@namespace})
    - row: Cluster load used for placement
      panels:
        - title: CPU
          description: >-
            CPU utilization, averaged over the cluster's nodes. A busier cluster gets fewer new files. Add nodes if all
            stay busy.
          unit: percentunit
          queries:
            '{{cluster}}': >-
              max by (cluster) (dbfs_cluster_cpu_ratio{@namespace})
              and on (cluster) dbfs_cluster_report_age_seconds{@namespace} < 30
        - title: Memory
          description: >-
            Memory utilization without the page cache, averaged over the cluster's nodes. A cluster with less free
            memory gets fewer new files.
          unit: percentunit
          queries:
            '{{cluster}}': >-
              max by (cluster) (dbfs_cluster_memory_ratio{@namespace})
              and on (cluster) dbfs_cluster_report_age_seconds{@namespace} < 30
        - title: Bytes in flight
          description: >-
            Memory used by chunks that are being received, 0 without uploads. If it stays high, check the disk latency.
          unit: bytes
          queries:
            '{{cluster}}': >-
              max by (cluster) (dbfs_cluster_in_flight_bytes{@namespace})
              and on (cluster) dbfs_cluster_report_age_seconds{@namespace} < 30
    - row: Mounts and delegations
      panels:
        - title: Registered mounts
          description: >-
            Mounts that renew their registration, whether or not Prometheus scrapes them. If some are missing, run `dbfs
            lease list`.
          unit: short
          queries:
            all: max(dbfs_mounts{@namespace})
            exclusive: max(dbfs_leases{@namespace})
        - title: Delegations
          description: >-
            Delegations let shared mounts work without asking the supernodes. Their number follows the activity of the
            mounts.
          unit: short
          queries:
            '{{kind}}': max by (kind) (dbfs_delegations{@namespace})
        - title: Grants and recalls
          description: >-
            Recalls are normal when clients share a directory. `revoked` should be 0: it means that a mount stopped
            answering. Check that mount.
          unit: ops
          queries:
            '{{event}}': sum by (event) (rate(dbfs_delegation_events_total{@namespace}[5m]))
        - title: Requests that wait for a recall
          description: >-
            Attempts that waited for a mount to return a delegation. If this stays high, mount the contended directory
            with `--no-delegations`.
          unit: reqps
          queries:
            attempts: sum(rate(dbfs_parked_requests_total{@namespace}[5m]))
    - row: Appends and small writes
      panels:
        - title: Space for patches
          description: >-
            Space that appends and small writes take on each supernode until they are folded into chunks. If it only
            grows, look for failed folds.
          unit: bytes
          queries:
            used: max(dbfs_patch_bytes{@namespace})
        - title: Patched files
          description: >-
            Files whose patches wait to be folded. Failed folds should be 0; see the runbook of DbfsFoldsFailing.
          unit: short
          queries:
            all: max(dbfs_patched_files{@namespace})
            fold failed: max(dbfs_failing_folds{@namespace})
        - title: Written by folds
          description: >-
            Chunks written to fold patches. Scattered writes to large files cause much more of this than appends.
          unit: Bps
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_fold_written_bytes_total{@namespace}[5m]))
    - row: Change feeds and webhooks
      panels:
        - title: Space for change feeds
          description: >-
            Size of the recorded changes of all buckets, on each supernode. At `change_feed_bytes_max`, the
            largest feeds lose their oldest changes early. Raise it if consumers need a longer history.
          unit: bytes
          queries:
            used: max(dbfs_change_feed_bytes{@namespace})
        - title: Webhook problems
          description: Normally 0, and empty without a webhook. `dbfs webhook list` gives the cause and the remedy.
          unit: short
          queries:
            '{{webhook}} failing': max by (webhook) (dbfs_webhook_failing{@namespace})
            '{{webhook}} paused': max by (webhook) (dbfs_webhook_paused{@namespace})
            '{{webhook}} buckets with missed events': max by (webhook) (dbfs_webhook_missed_buckets{@namespace})
        - title: Webhook lag
          description: >-
            Age of the oldest change that waits for its delivery, normally a few seconds at most. If it keeps growing,
            see the runbook of DbfsWebhookLag.
          unit: s
          queries:
            '{{webhook}}': max by (webhook) (dbfs_webhook_lag_seconds{@namespace})
        - title: Webhook deliveries
          description: Failed requests should be 0, and are repeated. See the runbook of DbfsWebhookFailing.
          unit: ops
          queries:
            '{{webhook}} events': sum by (webhook) (rate(dbfs_webhook_events_total{@namespace}[5m]))
            '{{webhook}} failed requests': sum by (webhook) (rate(dbfs_webhook_failures_total{@namespace}[5m]))
    - row: Requests
      panels: &requests
        - title: Requests by call
          description: >-
            Answered control requests. Heartbeats continue without clients. Use it to find the call behind a rise in
            load.
          unit: reqps
          queries:
            '{{call}}': sum by (call) (rate(dbfs_requests_total{@}[5m]))
        - title: Requests by outcome
          description: >-
            Most requests end with `ok`. `NotLeader` and `Retry` are normal at an election. For `Busy`, check the
            queues; for `Corrupt` and `Fatal`, the logs.
          unit: reqps
          queries:
            '{{outcome}}': sum by (outcome) (rate(dbfs_requests_total{@}[5m]))
        - title: Request latency (p99)
          description: >-
            Time to answer, including the wait for admission. Polls and seals wait on purpose. If all calls are slow,
            check the fsync latency and the CPU.
          unit: s
          queries:
            '{{call}}': histogram_quantile(0.99, sum by (call, le) (rate(dbfs_request_seconds_bucket{@}[5m]))) > 0
        - title: In progress
          description: >-
            Requests being handled or waiting. Polls are always present. Any other call that accumulates is the
            bottleneck.
          unit: short
          queries:
            '{{call}}': sum by (call) (max by (cluster, node, call) (dbfs_requests_in_progress{@}))
    - row: Queues and limits
      panels: &queues
        - title: Queue utilization
          description: >-
            The use of each bounded queue on the server where it is fullest. A full queue refuses requests. Above 80 %,
            see the runbook of DbfsQueueNearLimit.
          unit: percentunit
          queries:
            '{{queue}}': max by (queue) (dbfs_queue_used{@} / (dbfs_queue_limit{@} > 0))
        - title: Admission wait (p99)
          description: >-
            Time that requests wait before they are handled, normally near 0. If it rises, look for the full queue.
          unit: s
          queries:
            '{{cluster}} {{node}}': >-
              histogram_quantile(0.99, sum by (cluster, node, le) (rate(dbfs_request_wait_seconds_bucket{@}[5m]))) > 0
        - title: Connections
          description: >-
            Open connections. They follow the number of clients; steady growth suggests a client that leaks them.
          unit: short
          queries:
            '{{listener}} {{kind}}': >-
              sum by (listener, kind) (max by (cluster, node, listener, kind) (dbfs_connections{@}))
        - title: Refused and evicted
          description: >-
            Refused handshakes and requests, and connections closed to make room. Normally 0. Look for a flood, or a
            peer with a wrong certificate.
          unit: ops
          queries:
            '{{reason}}': sum by (reason) (rate(dbfs_refused_total{@}[5m]))
            evicted: sum(rate(dbfs_connections_evicted_total{@}[5m]))
    - row: Raft
      panels: &raft
        - title: Leader
          description: >-
            True for the member that leads its group. Each group needs one; otherwise see the runbook of DbfsNoLeader.
          unit: bool
          queries:
            '{{cluster}} {{node}}': max by (cluster, node) (dbfs_raft_leads{@})
        - title: Term
          description: >-
            The Raft term rises at each election. If it keeps rising without restarts, see the runbook of
            DbfsLeaderFlapping.
          unit: short
          queries:
            '{{cluster}} {{node}}': max by (cluster, node) (dbfs_raft_term{@})
        - title: Commit and apply lag
          description: >-
            Log entries not yet committed or applied, normally near 0. Commit lag points to a slow majority, and apply
            lag to the member's own disk or CPU.
          unit: short
          queries:
            '{{cluster}} {{node}} commit': max by (cluster, node) (dbfs_raft_commit_lag_entries{@})
            '{{cluster}} {{node}} apply': max by (cluster, node) (dbfs_raft_apply_lag_entries{@})
        - title: Replication lag
          description: >-
            Log entries that a member lacks, according to its leader. It falls to near 0 after a restart; otherwise see
            the runbook of DbfsApplyLag.
          unit: short
          queries:
            '{{cluster}} {{node}}': max by (cluster, node) (dbfs_raft_member_lag_entries{@})
    - row: Raft storage
      panels: &raft_disk
        - title: Fsync latency
          description: >-
            Mean time of a write to the Raft log, for which every change waits. An SSD needs a few milliseconds. If it
            is high, give `data_dir` its own disk.
          unit: s
          queries:
            '{{cluster}} {{node}}': >-
              sum by (cluster, node) (rate(dbfs_raft_fsync_seconds_total{@}[5m]))
              / (sum by (cluster, node) (rate(dbfs_raft_fsyncs_total{@}[5m])) > 0)
        - title: Log written
          description: >-
            Bytes appended to the Raft log. All members of a group write about the same; one that writes less is falling
            behind.
          unit: Bps
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (rate(dbfs_raft_log_bytes_total{@}[5m]))
        - title: SQLite WAL size
          description: >-
            The write-ahead log of the group's tables. It grows during long reads, and is reset afterwards. If it keeps
            growing, watch the free space.
          unit: bytes
          queries:
            '{{cluster}} {{node}}': max by (cluster, node) (dbfs_raft_wal_bytes{@})
        - title: Free space
          description: >-
            Free space on the metadata disk. Near its reserve, the group refuses new data; see the runbook of
            DbfsRaftSpaceNearFull.
          unit: bytes
          queries:
            '{{cluster}} {{node}}': min by (cluster, node) (dbfs_raft_free_bytes{@})
        - title: Snapshots in 5 minutes
          description: >-
            Transfers of the whole state. One is normal for a new member or after a long outage. Repeated ones mean that
            a member cannot keep up.
          unit: short
          queries:
            '{{cluster}} {{node}} sent': sum by (cluster, node) (increase(dbfs_raft_snapshots_sent_total{@}[5m]))
            '{{cluster}} {{node}} installed': >-
              sum by (cluster, node) (increase(dbfs_raft_snapshots_installed_total{@}[5m]))
    - row: Process
      panels: &process
        - title: Process CPU
          description: >-
            CPU time of the process, where 100 % is one core. If it stays near the machine's or container's limit, add
            cores.
          unit: percentunit
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (rate(process_cpu_seconds_total{@}[5m]))
        - title: Process memory
          description: >-
            Resident memory. It levels off once the caches are full. Keep the container's limit well above it.
          unit: bytes
          queries:
            '{{cluster}} {{node}}': max by (cluster, node) (process_resident_memory_bytes{@})
        - title: File descriptors
          description: Open files and sockets as a share of their limit. Raise the limit before this reaches 100 %.
          unit: percentunit
          queries:
            '{{cluster}} {{node}}': max by (cluster, node) (process_open_fds{@} / (process_max_fds{@} > 0))

- file: cluster
  title: DBFS / 3 Cluster
  scope: cluster!~"supernodes|gateways|mounts"
  variables: [cluster, node]
  rows:
    - row: Nodes and space
      panels:
        - title: Nodes by state
          description: >-
            Normally all nodes are `live`. A silent node becomes `suspect`, then `dead`. `dbfs status` names them.
          unit: short
          queries:
            '{{cluster}} {{state}}': sum by (cluster, state) (max by (cluster, node, state) (dbfs_node_state{@cluster}))
        - title: Space
          description: >-
            Stored bytes with all copies, and the size of the disks. Only nodes that accept new data count, so both dip
            while a node is down.
          unit: bytes
          queries:
            '{{cluster}} used': >-
              max by (cluster) (dbfs_cluster_used_bytes{@cluster})
              and on (cluster) dbfs_cluster_report_age_seconds{@cluster} < 30
            '{{cluster}} capacity': >-
              max by (cluster) (dbfs_cluster_capacity_bytes{@cluster})
              and on (cluster) dbfs_cluster_report_age_seconds{@cluster} < 30
        - title: Bytes by plane and direction
          description: >-
            Control requests and chunk data as the nodes see them, including copies between nodes. A flat top suggests a
            saturated network or disk.
          unit: Bps
          queries:
            '{{plane}} {{direction}}': sum by (plane, direction) (node:dbfs_bytes:rate5m{@})
    - row: Copies
      panels:
        - title: Chunks
          description: >-
            Stored chunks. Misplaced ones span fewer hosts or zones than they could. If they do not fall to 0, run `dbfs
            rebalance status`.
          unit: short
          queries:
            '{{cluster}}': max by (cluster) (dbfs_chunks{@cluster})
            '{{cluster}} misplaced': max by (cluster) (dbfs_chunks_misplaced{@cluster})
        - title: Under-replicated chunks
          description: >-
            Chunks with too few copies, normally 0. Unreadable ones need a missing node or disk to return. Run `dbfs
            heal status`.
          unit: short
          queries:
            '{{cluster}}': max by (cluster) (dbfs_chunks_short{@cluster})
            '{{cluster}} at most one copy': max by (cluster) (dbfs_chunks_at_risk{@cluster})
            '{{cluster}} unreadable': max by (cluster) (dbfs_chunks_unreadable{@cluster})
        - title: Bytes to copy
          description: >-
            The backlog of repair. It falls steadily after a failure; otherwise see the runbook of DbfsRepairStalled.
          unit: bytes
          queries:
            '{{cluster}}': max by (cluster) (dbfs_repair_left_bytes{@cluster})
        - title: Copied from other nodes
          description: >-
            Bytes that each node fetches, mainly for repair and rebalancing. If it is 0 despite a backlog, run `dbfs
            heal status`.
          unit: Bps
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (rate(dbfs_data_copied_bytes_total{@}[5m]))
    - row: Maintenance
      panels:
        - title: Damaged copies in 5 minutes
          description: >-
            Copies found corrupt or missing, normally 0. Repair replaces them. If one node keeps finding some, check its
            disks.
          unit: short
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (increase(dbfs_damaged_copies_total{@}[5m]))
        - title: Scrub rate
          description: >-
            Stored bytes verified in the background. It is 0 while nothing is due. `dbfs scrub status` shows the
            progress.
          unit: Bps
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (rate(dbfs_scrubbed_bytes_total{@}[5m]))
        - title: Bytes to rebalance
          description: >-
            Bytes that must move to fill all disks equally. It jumps when you add a disk. If it does not fall, run `dbfs
            rebalance status`.
          unit: bytes
          queries:
            '{{cluster}}': max by (cluster) (dbfs_rebalance_uneven_bytes{@cluster})
        - title: Time since last successful run
          description: >-
            Time since any node completed a step of each maintenance task. If it keeps rising, read the leader's log.
          unit: s
          queries:
            '{{cluster}} {{loop}}': >-
              time() - max by (cluster, loop) (dbfs_loop_success_timestamp_seconds{@cluster, loop=~"repair_survey|rebalance|scrub|reclaim"})
    - row: Uploads
      panels:
        - title: Bytes kept by updates
          description: >-
            Bytes that updates did not write, because they reused chunks of another version. It is 0 if clients only
            write new files.
          unit: Bps
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_update_kept_bytes_total{@}[5m]))
        - title: Chunks planned
          description: >-
            Attempts to store a chunk. It follows the upload rate. A rise without more received bytes means that
            attempts fail.
          unit: ops
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_chunks_planned_total{@}[5m]))
        - title: Versions sealed
          description: >-
            Uploads whose chunks are all stored. Small files that are stored inline on the supernodes do not count.
          unit: ops
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_versions_sealed_total{@}[5m]))
        - title: Publish latency (p99)
          description: >-
            Time to make sealed versions visible, for which each upload waits. If it rises, check the supernodes and the
            network to them.
          unit: s
          queries:
            '{{cluster}}': histogram_quantile(0.99, sum by (cluster, le) (rate(dbfs_publish_seconds_bucket{@}[5m]))) > 0
        - title: Uploads abandoned
          description: >-
            Uploads that were given up before their end. A few are normal. If there are many, read the clients' errors.
          unit: ops
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_uploads_abandoned_total{@}[5m]))
    - row: Read caches
      panels:
        - title: Read cache size
          description: >-
            Disk space for chunks that were fetched from other clusters. It grows to its limit, and is 0 with a single
            cluster.
          unit: bytes
          queries:
            '{{cluster}}': sum by (cluster) (max by (cluster, node) (dbfs_read_cache_bytes{@}))
        - title: Gets from read caches
          description: >-
            A `miss` is fetched and kept, and a `relayed` get is only fetched. If repeated reads cause few hits, enlarge
            the cache.
          unit: ops
          queries:
            '{{cluster}} {{outcome}}': sum by (cluster, outcome) (rate(dbfs_read_cache_gets_total{@}[5m]))
        - title: Bytes fetched for readers
          description: >-
            Traffic from other clusters for local readers. If it stays high, keep a copy of those buckets in this
            cluster.
          unit: Bps
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_read_cache_fetched_bytes_total{@}[5m]))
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
  scope: cluster!~"supernodes|gateways|mounts"
  variables: [cluster, node]
  rows:
    - row: Disks
      panels:
        - title: Space used
          description: >-
            The share of each disk that is not free, including other programs' files. Rebalancing keeps the disks close
            together. Add disks before 90 %.
          unit: percentunit
          queries:
            '{{cluster}} {{node}} {{disk}}': >-
              1 - max by (cluster, node, disk) (dbfs_disk_free_bytes{@} / (dbfs_disk_capacity_bytes{@} > 0))
        - title: Space for new chunks
          description: >-
            Free space without the reserve. At 0, the disk still serves reads; see the runbook of DbfsDiskNearFull.
          unit: bytes
          queries:
            '{{cluster}} {{node}} {{disk}}': min by (cluster, node, disk) (dbfs_disk_free_bytes{@})
        - title: Disk latency
          description: >-
            Moving average of recent operations. A disk that is much slower than its peers may be failing: check it with
            `smartctl`.
          unit: s
          queries:
            '{{cluster}} {{node}} {{disk}} {{operation}}': >-
              max by (cluster, node, disk, operation) (dbfs_disk_latency_seconds{@}) > 0
        - title: In service
          description: >-
            False if the disk fails, hangs or cannot be opened; see the runbook of DbfsDiskOutOfService. A stopped node
            has no value.
          unit: bool
          queries:
            '{{cluster}} {{node}} {{disk}}': min by (cluster, node, disk) (dbfs_disk_in_service{@})
    - row: Disk contents
      panels:
        - title: Chunks
          description: >-
            Copies on each disk, including damaged ones. Disks of equal size hold similar numbers, and a draining disk
            falls to 0.
          unit: short
          queries:
            '{{cluster}} {{node}} {{disk}}': max by (cluster, node, disk) (dbfs_disk_chunks{@})
        - title: Segments
          description: The files that hold the chunks. Their number follows the stored bytes, and needs no action.
          unit: short
          queries:
            '{{cluster}} {{node}} {{disk}}': max by (cluster, node, disk) (dbfs_disk_segments{@})
        - title: Unused bytes in segments
          description: >-
            Holes and deleted chunks within segment files. It rises after deletions. Most of it takes no disk space.
          unit: bytes
          queries:
            '{{cluster}} {{node}} {{disk}}': max by (cluster, node, disk) (dbfs_disk_slack_bytes{@})
        - title: Oldest unverified data
          description: >-
            Time since the least recently verified chunk was checked. Above 21 days, see the runbook of
            DbfsScrubOverdue.
          unit: s
          queries:
            '{{cluster}} {{node}} {{disk}}': max by (cluster, node, disk) (dbfs_disk_unverified_seconds{@})
    - row: Chunk bytes
      panels:
        - title: Received
          description: >-
            Chunk bytes received for storage. If one node gets much less than its peers, check whether it is full, slow
            or draining.
          unit: Bps
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (rate(dbfs_data_received_bytes_total{@}[5m]))
        - title: Sent to readers
          description: Chunk bytes sent to readers. A flat top suggests a saturated network link or disk.
          unit: Bps
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (rate(dbfs_data_sent_bytes_total{@}[5m]))
        - title: Puts and gets
          description: >-
            Completed writes and reads of chunks. Many operations with few bytes mean small files or random reads.
          unit: ops
          queries:
            '{{cluster}} {{node}} puts': sum by (cluster, node) (rate(dbfs_data_puts_total{@}[5m]))
            '{{cluster}} {{node}} gets': sum by (cluster, node) (rate(dbfs_data_gets_total{@}[5m]))
        - title: Failures
          description: >-
            Failed chunk requests. Empty until the first failure. Clients try another node. If failures continue, read
            the node's log.
          unit: ops
          queries:
            '{{cluster}} {{node}} {{kind}}': sum by (cluster, node, kind) (rate(dbfs_data_failures_total{@}[5m]))
    - row: Machine
      panels:
        - title: Machine CPU
          description: >-
            The busy share of the machine's processors, or of the container's quota. If it is high and the process's CPU
            is not, look for another program.
          unit: percentunit
          queries:
            '{{cluster}} {{node}}': max by (cluster, node) (dbfs_machine_cpu_ratio{@})
        - title: Machine memory
          description: >-
            The used share of the machine's memory, or of the container's limit, without the page cache. Near 100 %, the
            kernel may kill the node.
          unit: percentunit
          queries:
            '{{cluster}} {{node}}': max by (cluster, node) (dbfs_machine_memory_ratio{@})
    - row: Process
      panels: *process
    - row: Caches and background tasks
      panels:
        - title: Cache hit rate
          description: >-
            The share of lookups answered from memory. Empty without lookups. A low rate is normal if files are read
            only once.
          unit: percentunit
          queries:
            '{{cluster}} {{node}} {{cache}}': >-
              sum by (cluster, node, cache) (rate(dbfs_cache_hits_total{@}[5m]))
              / (sum by (cluster, node, cache) (rate(dbfs_cache_lookups_total{@}[5m])) > 0)
        - title: Cache size
          description: >-
            Memory used by each cache. It levels off at its limit. Raise the limit only if repeated reads miss.
          unit: bytes
          queries:
            '{{cluster}} {{node}} {{cache}}': max by (cluster, node, cache) (dbfs_cache_bytes{@})
        - title: Background task failures
          description: >-
            Failed steps, which are retried. Empty until the first failure. Some are normal at an election. If they
            continue, read the node's log.
          unit: ops
          queries:
            '{{cluster}} {{node}} {{loop}}': >-
              sum by (cluster, node, loop) (rate(dbfs_loop_steps_total{@, outcome!="ok"}[5m]))

- file: users
  title: DBFS / 5 Users
  scope: cluster="supernodes"
  rows:
    - row: Users
      panels:
        - title: Users
          type: stat
          description: All accounts. `dbfs user list` names them, and `dbfs audit` shows who created them.
          unit: short
          queries:
            users: max(dbfs_users{@})
        - title: Users above 90 % of their quota
          type: stat
          description: >-
            Their uploads fail at 100 %. Find them with `dbfs user list`, and raise their quota or empty their trash.
          unit: short
          queries:
            users: max(dbfs_users_near_quota{@})
        - title: Directories above 90 % of their quota
          type: stat
          description: >-
            Writes to them fail at 100 %. Find them with `dbfs quota list`, and raise their quota or delete files.
          unit: short
          queries:
            directories: max(dbfs_directories_near_quota{@})
        - title: Files
          type: stat
          description: Files in all buckets, without the trash. The supernodes' metadata grows with this number.
          unit: short
          queries:
            files: max(dbfs_files{@})
        - title: Total file size
          type: stat
          description: >-
            Logical size of all files, including the trash. The disks hold more, because copies are not counted here.
          unit: bytes
          queries:
            bytes: max(dbfs_file_bytes{@})
        - title: Room for new files
          type: stat
          description: The size of the new files that fit now, with two replicas. See the runbook of DbfsRoomLow.
          unit: bytes
          queries:
            room: max(dbfs_room_bytes{@})
        - title: What holds the space
          description: >-
            The parts of the used space, as in `dbfs status`. Holes, shared content, small files and tiers take less
            than their parts show.
          unit: bytes
          queries:
            '{{part}}': max by (part) (dbfs_space_bytes{@})
    - row: Largest users (needs metrics.token, except on loopback)
      panels:
        - title: Stored
          description: >-
            Logical bytes of the 20 largest users. Use it to find the source of unexpected growth, then run `dbfs du`.
          unit: bytes
          queries:
            '{{user}}': max by (user) (dbfs_user_used_bytes{@})
        - title: Quota used
          description: For those of the 20 largest users who have a quota. Their uploads fail at 100 %.
          unit: percentunit
          queries:
            '{{user}}': max by (user) (dbfs_user_used_bytes{@} / (dbfs_user_quota_bytes{@} > 0))
    - row: Load of all clients
      panels:
        - title: Client requests
          description: >-
            Requests of clients at supernodes and nodes, including those for chunks. After an unexpected rise, run
            `dbfs top --by client --sort requests`.
          unit: ops
          queries:
            requests: sum(rate(dbfs_client_requests_total{@namespace}[5m]))
        - title: Client bytes
          description: >-
            Content and messages between clients and servers, without further replicas and repair. After an unexpected
            rise, run `dbfs top --by client`.
          unit: Bps
          queries:
            read: sum(rate(dbfs_client_read_bytes_total{@namespace}[5m]))
            written: sum(rate(dbfs_client_written_bytes_total{@namespace}[5m]))
        - title: Servers missing from the busiest
          description: >-
            Servers whose load the next two rows lack, because they do not answer or run an earlier release. It is
            normally 0, and `dbfs top` names them.
          unit: short
          queries:
            servers: max(dbfs_load_uncounted_servers{@})
    - row: Busiest users (needs metrics.token, except on loopback)
      panels:
        - title: Requests by user
          description: >-
            The 10 users with the most requests, in samples of 5 seconds. A share link counts for its creator. To find
            the machine or the mount, run `dbfs top --by client --sort requests`.
          unit: ops
          queries:
            '{{user}}': max by (user) (dbfs_user_requests_per_second{@})
        - title: Bytes by user
          description: >-
            The 10 users who read and write most, in samples of 5 seconds. To find the machine or the mount, run
            `dbfs top --by client`.
          unit: Bps
          queries:
            '{{user}} {{direction}}': max by (user, direction) (dbfs_user_bytes_per_second{@})
    - row: Busiest buckets (needs metrics.token, except on loopback)
      panels:
        - title: Requests by bucket
          description: >-
            The 10 buckets and key-value stores with the most requests, in samples of 5 seconds. For the current list,
            run `dbfs top --by bucket --sort requests`.
          unit: ops
          queries:
            '{{bucket}}': max by (bucket) (dbfs_bucket_requests_per_second{@})
        - title: Bytes by bucket
          description: >-
            The 10 buckets and key-value stores that are read and written most, in samples of 5 seconds. For the current
            list, run `dbfs top --by bucket`.
          unit: Bps
          queries:
            '{{bucket}} {{direction}}': max by (bucket, direction) (dbfs_bucket_bytes_per_second{@})
    - row: Logins and requests
      panels:
        - title: Logins by outcome
          description: >-
            Many `wrong` or `delayed` logins mean an outdated password or guessing: run `dbfs audit --denied`. For
            `provider_failed`, check the identity provider.
          unit: ops
          queries:
            '{{outcome}}': sum by (outcome) (rate(dbfs_logins_total{@}[5m]))
        - title: Machine joins and certificates in 5 minutes
          description: >-
            Normally 0, except when you add a machine or one renews its certificates. Look up an unexpected join with
            `dbfs audit`.
          unit: short
          queries:
            'join {{outcome}}': sum by (outcome) (increase(dbfs_machine_joins_total{@}[5m]))
            certificates: sum(increase(dbfs_certificates_issued_total{@}[5m]))
        - title: Shared cache lookups
          description: >-
            Lookups that clients report. Empty if none uses a shared cache. For `unavailable` or `wrong`, check the
            cache server.
          unit: ops
          queries:
            '{{outcome}}': sum by (outcome) (rate(dbfs_shared_cache_lookups_total{@}[5m]))
        - title: User requests
          description: >-
            Requests of clients to the supernodes, without heartbeats and long polls. `NotFound` is normal. `Full` means
            that a quota or the space is exhausted.
          unit: reqps
          queries:
            '{{outcome}}': sum by (outcome) (cluster_outcome:dbfs_client_requests:rate5m{@})
    - row: Sharing
      panels:
        - title: Buckets
          type: stat
          description: All buckets, including those of dynamic volumes. `dbfs bucket list` names them.
          unit: short
          queries:
            buckets: max(dbfs_buckets{@})
        - title: Groups
          type: stat
          description: Groups of users, who receive grants together. `dbfs group list` names them.
          unit: short
          queries:
            groups: max(dbfs_groups{@})
        - title: Grants
          type: stat
          description: Grants in all buckets. Review them with `dbfs grant list`.
          unit: short
          queries:
            grants: max(dbfs_grants{@})
        - title: Grants to everyone
          type: stat
          description: >-
            Grants that need no login, including suspended ones. It is 0 unless you publish files. Review them with
            `dbfs grant list`.
          unit: short
          queries:
            grants: max(dbfs_public_grants{@})
        - title: Access keys
          type: stat
          description: All access keys, including expired ones. Remove unused ones with `dbfs key revoke`.
          unit: short
          queries:
            keys: max(dbfs_access_keys{@})
    - row: Audit log
      panels:
        - title: Denied requests
          description: >-
            Requests that lacked permission. A few are normal. `dbfs audit --denied` shows their source, except for
            anonymous ones.
          unit: reqps
          queries:
            denials: sum(rate(dbfs_denials_total{@}[5m]))
            anonymous: sum(rate(dbfs_anonymous_denials_total{@}[5m]))
        - title: Audit log size
          description: >-
            Space that the audit log takes on each supernode. It levels off once old records are trimmed. After a jump,
            run `dbfs audit`.
          unit: bytes
          queries:
            bytes: max(dbfs_audit_bytes{@})
        - title: Dropped audit records
          description: Records that are permanently lost. It must be 0; see the runbook of DbfsAuditRecordsDropped.
          unit: ops
          queries:
            '{{node}}': sum by (node) (rate(dbfs_audit_records_dropped_total{@}[5m]))

- file: gateways
  title: DBFS / 6 Gateways
  scope: cluster="gateways"
  rows:
    - row: Health
      panels:
        - title: Live gateways
          type: stat
          description: >-
            Gateways that send heartbeats to the supernodes. If there are fewer than you run, check `dbfs status`.
          unit: short
          good_from: 1
          queries:
            gateways: max(dbfs_gateways{@namespace, state="live"})
        - title: Silent gateways
          type: stat
          description: >-
            Registered gateways without a heartbeat for 5 seconds, normally 0. See the runbook of DbfsGatewaySilent.
          unit: short
          bad_from: 1
          queries:
            gateways: max(dbfs_gateways{@namespace, state="silent"})
        - title: Gateways without supernodes
          type: stat
          description: >-
            Running gateways whose last heartbeat failed, normally 0. See the runbook of DbfsGatewayDisconnected.
          unit: short
          bad_from: 1
          queries:
            gateways: sum(max by (node) (dbfs_gateway_registered{@}) == bool 0)
    - row: HTTP and WebDAV
      panels:
        - title: Requests by status
          description: >-
            Status 4xx is the client's error. 503 means overload or unreachable servers. For other 5xx, read the
            gateway's log.
          unit: reqps
          queries:
            '{{status}}': sum by (status) (rate(dbfs_gateway_requests_total{@}[5m]))
        - title: Requests by route
          description: Answered requests, including health probes. Use it to find the route behind a rise in load.
          unit: reqps
          queries:
            '{{route}}': sum by (route) (rate(dbfs_gateway_requests_total{@}[5m]))
        - title: Latency (p99)
          description: >-
            Time until the response begins, capped at 16 seconds. A write includes its upload, so large files take long.
            For slow reads, check the metadata and disk latencies.
          unit: s
          queries:
            '{{kind}} {{route}}': >-
              histogram_quantile(0.99, sum by (kind, route, le) (rate(dbfs_gateway_request_seconds_bucket{@}[5m]))) > 0
    - row: S3
      panels:
        - title: S3 requests by status
          description: >-
            404 is normal for clients that test whether a key exists. For 403, check the access key and the clock. 503
            means overload or unreachable servers.
          unit: reqps
          queries:
            '{{status}}': sum by (status) (rate(dbfs_gateway_s3_requests_total{@}[5m]))
        - title: S3 requests by operation
          description: Answered requests. Empty until the first one. Use it to find the operation behind a rise in load.
          unit: reqps
          queries:
            '{{operation}}': sum by (operation) (rate(dbfs_gateway_s3_requests_total{@}[5m]))
        - title: S3 latency (p99)
          description: >-
            Time until the result, capped at 16 seconds. It includes an upload or a copy, but not a download. For slow
            reads, check the metadata and disk latencies.
          unit: s
          queries:
            '{{operation}}': >-
              histogram_quantile(0.99, sum by (operation, le) (rate(dbfs_gateway_s3_request_seconds_bucket{@}[5m]))) > 0
    - row: Transfers
      panels:
        - title: Throughput
          description: Bytes of request bodies and downloads. If the gateways differ much, check the load balancer.
          unit: Bps
          queries:
            '{{node}} in': sum by (node) (rate(dbfs_gateway_received_bytes_total{@}[5m]))
            '{{node}} out': sum by (node) (rate(dbfs_gateway_sent_bytes_total{@}[5m]))
        - title: Requests in progress
          description: Includes running downloads. A rise without more throughput means slow clients or slow servers.
          unit: short
          queries:
            '{{node}}': max by (node) (dbfs_gateway_requests_active{@})
        - title: Reserved memory
          description: Memory that transfers have reserved, 0 when idle. At its limit, further transfers wait.
          unit: bytes
          queries:
            '{{node}}': max by (node) (dbfs_gateway_memory_reserved_bytes{@})
        - title: Transfers waiting for memory
          description: Normally 0. If transfers keep waiting, see the runbook of DbfsGatewayOverloaded.
          unit: short
          queries:
            '{{node}}': max by (node) (dbfs_gateway_transfers_waiting{@})
        - title: Failovers in 5 minutes
          description: >-
            Uploads that left a failed cluster, normally 0. If `dbfs status` shows no failure, check the network between
            the gateway and the clusters.
          unit: short
          queries:
            '{{node}}': sum by (node) (increase(dbfs_gateway_failovers_total{@}[5m]))
        - title: Dropped lines of the access log in 5 minutes
          description: >-
            Requests that the access log lacks, normally 0. Check the log's disk, or the program that reads the
            gateway's stdout.
          unit: short
          queries:
            '{{node}}': sum by (node) (increase(dbfs_gateway_access_log_dropped_lines_total{@}[5m]))
        - title: Connections
          description: >-
            Open connections. They follow the number of clients; steady growth suggests a client that leaks them.
          unit: short
          queries:
            '{{node}} {{listener}} {{kind}}': max by (node, listener, kind) (dbfs_connections{@})
    - row: Anonymous requests
      panels:
        - title: Anonymous requests by refusing limit
          description: >-
            `none` counts admitted requests. `address` means that one client sends too many. For `total`, add gateways
            or raise `anonymous_requests_max`.
          unit: reqps
          queries:
            '{{limit}}': sum by (limit) (rate(dbfs_gateway_anonymous_requests_total{@}[5m]))
        - title: Anonymous requests in progress
          description: Reads of public files. If some keep waiting for memory, raise `anonymous_memory_bytes_max`.
          unit: short
          queries:
            '{{node}}': max by (node) (dbfs_gateway_anonymous_requests_active{@})
            '{{node}} waiting': max by (node) (dbfs_gateway_anonymous_requests_waiting{@})
        - title: Memory of anonymous requests
          description: >-
            Anonymous requests have their own memory budget. At its limit they wait, and other requests do not.
          unit: bytes
          queries:
            '{{node}}': max by (node) (dbfs_gateway_anonymous_memory_reserved_bytes{@})
    - row: Process
      panels: *process

- file: kv
  title: DBFS / 7 Key-value stores
  scope: cluster!~"supernodes|gateways|mounts"
  variables: [cluster]
  rows:
    - row: Health
      panels:
        - title: Stores
          type: stat
          description: Key-value stores in each cluster that has a leader. `dbfs kv list` names them.
          unit: short
          queries:
            '{{cluster}}': count by (cluster) (max by (cluster, store) (dbfs_kv_shards{@}))
        - title: Shards
          type: stat
          description: Shards of all stores. Each is a Raft group. `dbfs kv info STORE` shows their replicas.
          unit: short
          queries:
            '{{cluster}}': sum by (cluster) (max by (cluster, store) (dbfs_kv_shards{@}))
        - title: Unavailable shards
          type: stat
          description: >-
            Shards without a leader, whose requests fail. Normally 0; see the runbook of DbfsKvShardUnavailable.
            Unknown: the cluster has no leader.
          unit: short
          bad_from: 1
          texts:
            - *unknown
          queries:
            '{{cluster}}': >-
              sum by (cluster) (max by (cluster, store) (dbfs_kv_shards_unavailable{@}))
              or max by (cluster) (cluster:dbfs_raft_leads:max{@} == 0) - 1
        - title: Degraded shards
          type: stat
          description: >-
            Shards with too few up-to-date replicas. It returns to 0 after a restart; otherwise see the runbook of
            DbfsKvShardDegraded. Unknown: the cluster has no leader.
          unit: short
          bad_from: 1
          texts:
            - *unknown
          queries:
            '{{cluster}}': >-
              sum by (cluster) (max by (cluster, store) (dbfs_kv_shards_degraded{@}))
              or max by (cluster) (cluster:dbfs_raft_leads:max{@} == 0) - 1
    - row: Requests
      panels:
        - title: Requests by store
          description: Requests that the replicas executed. Use it to find the store behind a rise in load.
          unit: reqps
          queries:
            '{{store}} {{operation}}': sum by (store, operation) (rate(dbfs_kv_requests_total{@}[5m]))
        - title: Requests by outcome
          description: Most requests end with `ok`. If errors outlast an election, run `dbfs kv info STORE`.
          unit: reqps
          queries:
            '{{outcome}}': sum by (outcome) (rate(dbfs_kv_requests_total{@}[5m]))
        - title: Latency
          description: >-
            Time that a replica takes, without the client's network. Writes wait for a majority of disks, so check those
            if only writes are slow.
          unit: s
          queries:
            '{{operation}} p50': >-
              histogram_quantile(0.5, sum by (operation, le) (rate(dbfs_kv_request_seconds_bucket{@}[5m]))) > 0
            '{{operation}} p99': >-
              histogram_quantile(0.99, sum by (operation, le) (rate(dbfs_kv_request_seconds_bucket{@}[5m]))) > 0
        - title: Forwarded requests
          description: >-
            Requests passed to another node, which costs one more hop. This is normal for clients that do not know the
            shards' leaders.
          unit: reqps
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (rate(dbfs_kv_forwarded_total{@}[5m]))
    - row: Size
      panels:
        - title: Keys
          description: >-
            Keys in each store. A gap means that a shard was not counted. If a cache only grows, give its keys a time to
            live.
          unit: short
          queries:
            '{{store}}': max by (store) (dbfs_kv_keys{@})
        - title: Size of keys and values
          description: >-
            Logical size of each store. Every replica needs its share of this on disk. A gap means that a shard was not
            counted.
          unit: bytes
          queries:
            '{{store}}': max by (store) (dbfs_kv_bytes{@})
        - title: Quota used by the fullest shard
          description: >-
            Each shard has a part of the quota. Empty without a quota. Above 90 %, see the runbook of
            DbfsKvQuotaNearFull.
          unit: percentunit
          queries:
            '{{store}}': max by (store) (dbfs_kv_fullest_shard_ratio{@})
    - row: Placement
      panels:
        - title: Replicas per node
          description: Shard replicas on each node. The numbers are normally similar, and a draining node falls to 0.
          unit: short
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (max by (cluster, node, store) (dbfs_kv_replicas{@}))
        - title: Leaders per node
          description: >-
            Shards that each node leads. It is uneven after a restart. A node with more leaders does more of the work.
          unit: short
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (max by (cluster, node, store) (dbfs_kv_leaders{@}))
        - title: Dropped stores
          description: >-
            Size of dropped stores that can still be restored. Their space is freed when they expire or are purged.
          unit: bytes
          queries:
            '{{cluster}}': max by (cluster) (dbfs_kv_dropped_bytes{@})
        - title: Shards with problems
          description: Normally 0. A lost shard does not recover by itself; see the runbook of DbfsKvShardLost.
          unit: short
          queries:
            '{{store}} unavailable': max by (store) (dbfs_kv_shards_unavailable{@})
            '{{store}} lost': max by (store) (dbfs_kv_shards_lost{@})
            '{{store}} degraded': max by (store) (dbfs_kv_shards_degraded{@})

- file: protection
  title: DBFS / 8 Data protection
  scope: cluster!="mounts"
  rows:
    - row: Backups and lost content
      panels:
        - title: Backup age
          description: >-
            Time since the latest metadata backup. It drops to 0 at each one. Empty if there has never been one: run
            `dbfs backup create`.
          unit: s
          queries:
            age: min(dbfs_backup_age_seconds{@} and dbfs_backup_exists{@} == 1)
        - title: Failed backups in 5 minutes
          description: >-
            Scheduled backups that failed. It is also 0 if none is scheduled. The supernodes' leader logs the cause.
          unit: short
          queries:
            failures: sum(increase(dbfs_backup_failures_total{@}[5m]))
        - title: Lost content
          description: >-
            File versions that no cluster or tier can deliver. The count is incomplete while clusters are being checked.
            Above 0, see the runbook of DbfsContentLost.
          unit: short
          queries:
            versions: max(dbfs_lost_versions{@})
            clusters being checked: max(dbfs_loss_checks{@})
    - row: Snapshots
      panels:
        - title: Snapshots
          description: Snapshots of all buckets. Overdue schedules should be 0; see the runbook of DbfsSnapshotOverdue.
          unit: short
          queries:
            snapshots: max(dbfs_snapshots{@})
            overdue schedules: max(dbfs_snapshot_schedules_overdue{@})
            unfinished restores: max(dbfs_snapshot_restores_unfinished{@})
        - title: Held only by snapshots
          description: >-
            Logical bytes of deleted and replaced files that snapshots keep. Delete old snapshots to free them.
          unit: bytes
          queries:
            held: max(dbfs_snapshot_held_bytes{@})
    - row: Certificates and keys
      panels:
        - title: Certificate expiry
          description: >-
            Time until the certificate of each server expires. It jumps at a renewal. Below 30 days, see the runbook of
            DbfsCertificateExpiring.
          unit: d
          queries:
            '{{cluster}} {{node}}': >-
              (min by (cluster, node) (dbfs_certificate_expiry_timestamp_seconds{@}) - time()) / 86400
        - title: Failed certificate reloads in 5 minutes
          description: Normally 0. After a failure, the server keeps its previous certificate, and logs the cause.
          unit: short
          queries:
            '{{cluster}} {{node}}': sum by (cluster, node) (increase(dbfs_certificate_reload_failures_total{@}[5m]))
        - title: Servers by master key
          description: >-
            Servers by the id of their current master key; `none` means unencrypted. After a rotation, no server should
            keep the old id.
          unit: short
          queries:
            '{{key}}': count by (key) (max by (cluster, node, key) (dbfs_encrypted{@}))
    - row: Replication between clusters
      panels:
        - title: Files behind or lost
          description: >-
            Files that need a copy in another cluster, and files that only retired clusters held. Both are also 0 if
            nothing is replicated. Unverified files keep a surplus copy until the others are read. Misplaced files
            have a copy outside their bucket's place, and rebalancing ones leave a nearly full cluster. Run
            `dbfs replication status`.
          unit: short
          queries:
            behind: max(dbfs_replication_files_behind{@})
            unverified: max(dbfs_replication_files_unverified{@})
            misplaced: max(dbfs_replication_files_misplaced{@})
            rebalancing: max(dbfs_replication_files_rebalancing{@})
            lost: max(dbfs_replication_files_lost{@})
        - title: Bytes behind
          description: >-
            Logical size of the files that need a copy in another cluster. If it keeps growing, uploads are faster than
            the link or its limit.
          unit: bytes
          queries:
            bytes: max(dbfs_replication_bytes_behind{@})
        - title: Age of the oldest file behind
          description: >-
            The loss of a cluster could lose the uploads of this period. Above 15 minutes, see the runbook of
            DbfsReplicationLag.
          unit: s
          queries:
            lag: max(dbfs_replication_lag_seconds{@})
        - title: Bytes received
          description: >-
            Bytes read from other clusters to copy or fold files. If it is 0 while files are behind, run `dbfs
            replication status`.
          unit: Bps
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_replication_received_bytes_total{@}[5m]))
        - title: Failed copies
          description: >-
            Failed attempts, which are retried. Normally 0. Check the network between the clusters, and the free space.
          unit: ops
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_replication_failures_total{@}[5m]))
    - row: Erasure coding
      panels:
        - title: Coded data and space saved
          description: >-
            Chunks stored as fragments, and the space saved compared with replicas. Both are 0 until `dbfs bucket set
            --erasure`.
          unit: bytes
          queries:
            '{{cluster}} coded': >-
              max by (cluster) (dbfs_erasure_coded_bytes{@})
              and on (cluster) dbfs_cluster_report_age_seconds{@} < 30
            '{{cluster}} saved': >-
              max by (cluster) (dbfs_erasure_saved_bytes{@})
              and on (cluster) dbfs_cluster_report_age_seconds{@} < 30
        - title: Conversion backlog
          description: >-
            Chunks that wait for coding, including those that are too young, or for conversion back to replicas. If it
            only grows, run `dbfs erasure status`.
          unit: bytes
          queries:
            '{{cluster}} waiting': >-
              max by (cluster) (dbfs_erasure_waiting_bytes{@})
              and on (cluster) dbfs_cluster_report_age_seconds{@} < 30
            '{{cluster}} reverting': >-
              max by (cluster) (dbfs_erasure_reverting_bytes{@})
              and on (cluster) dbfs_cluster_report_age_seconds{@} < 30
        - title: Conversion on hold
          description: True while the cluster converts no chunks. If it lasts, see the runbook of DbfsErasureHeld.
          unit: bool
          queries:
            '{{cluster}}': >-
              max by (cluster) (dbfs_erasure_held{@})
              and on (cluster) dbfs_cluster_report_age_seconds{@} < 30
        - title: Failures that coded chunks survive
          description: >-
            Further nodes, hosts or zones that may fail. Empty if no chunk is coded. At 0, stopping one more makes data
            unreadable.
          unit: short
          queries:
            '{{cluster}} {{domain}}': >-
              min by (cluster, domain) (dbfs_erasure_tolerated_failures{@})
              and on (cluster) dbfs_cluster_report_age_seconds{@} < 30
    - row: S3 tiers
      panels:
        - title: Tier failing
          description: >-
            True while requests to the tier fail, or it has lost chunks. Empty without a tier. `dbfs tier status` gives
            the cause.
          unit: bool
          queries:
            '{{tier}}': max by (tier) (dbfs_tier_failing{@})
        - title: Tier read-only
          description: True after a restore or recovery. Nothing is written to the tier until `dbfs tier take-over`.
          unit: bool
          queries:
            '{{tier}}': max by (tier) (dbfs_tier_read_only{@})
        - title: Tier size
          description: >-
            Size of the objects that hold chunks. If the provider bills much more, look for old object versions in its
            bucket.
          unit: bytes
          queries:
            '{{tier}}': max by (tier) (dbfs_tier_bytes{@})
        - title: Bytes only in the tier
          description: Chunks whose replicas are dropped. They cannot be read while the tier is unreachable.
          unit: bytes
          queries:
            '{{tier}}': max by (tier) (dbfs_tier_moved_bytes{@})
        - title: Upload backlog
          description: >-
            Chunks that wait for their upload to the tier. If it keeps growing, see the runbook of DbfsTierBacklog.
          unit: bytes
          queries:
            '{{tier}}': max by (tier) (dbfs_tier_waiting_bytes{@})
    - row: S3 traffic
      panels:
        - title: Written to tiers
          description: Objects written and verified. If it is 0 despite a backlog, run `dbfs tier status`.
          unit: Bps
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_tier_written_bytes_total{@}[5m]))
        - title: Read from tiers
          description: >-
            Chunks read from tiers, without verification. Providers may charge for it. If it stays high, keep replicas
            for longer.
          unit: Bps
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_tier_read_bytes_total{@}[5m]))
        - title: Failed tier reads
          description: Normally 0. Downloads fail if the tier has the only copy; see the runbook of DbfsTierFailing.
          unit: ops
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_tier_read_failures_total{@}[5m]))
        - title: Objects verified in the background
          description: Each object is downloaded once per `chunkserver.tier.scrub_period`, so a low rate is normal.
          unit: ops
          queries:
            '{{cluster}}': sum by (cluster) (rate(dbfs_tier_scrubbed_objects_total{@}[5m]))

- file: mounts
  title: DBFS / 9 Mounts and volumes
  scope: cluster="mounts"
  variables: [node]
  node_variable: mount
  rows:
    - row: Health
      panels:
        - title: Scraped mounts
          type: stat
          description: >-
            Mounts with `--metrics`, and CSI volumes. Only these appear on this dashboard. `dbfs lease list` shows all
            mounts.
          unit: short
          queries:
            mounts: count(max by (node, volume) (dbfs_mount_failed{@}))
        - title: Failed mounts
          type: stat
          description: >-
            Mounts in which every call fails, for example after the loss of a lease. It must be 0; see the runbook of
            DbfsMountFailing.
          unit: short
          bad_from: 1
          queries:
            mounts: sum(max by (node, volume) (dbfs_mount_failed{@}))
        - title: Failed CSI volumes
          type: stat
          description: >-
            Volumes whose mount has ended, and has not been replaced yet. It must be 0; see the runbook of
            DbfsVolumeFailed. No data without the CSI driver.
          unit: short
          bad_from: 1
          queries:
            volumes: sum(max by (node) (dbfs_csi_failed_volumes{@}))
        - title: Unsaved files of CSI volumes
          type: stat
          description: >-
            Files that exist only in a host's recovery directories. It must be 0; see the runbook of
            DbfsVolumeFilesUnsaved. No data without the CSI driver.
          unit: short
          bad_from: 1
          queries:
            files: sum(max by (node) (dbfs_csi_unsaved_files{@}))
    - row: CSI hosts
      panels:
        - title: Volumes per host
          description: >-
            Each volume has one mount process per host. Replace a host's mounter only while it has no volumes.
          unit: short
          queries:
            '{{node}}': max by (node) (dbfs_csi_volumes{@})
            '{{node}} failed': max by (node) (dbfs_csi_failed_volumes{@})
        - title: Mount restarts in 5 minutes
          description: >-
            Mount processes that the mounter started again, normally 0. See the runbook of DbfsVolumeRestarted.
          unit: short
          queries:
            '{{node}}': sum by (node) (increase(dbfs_csi_mount_restarts_total{@}[5m]))
    - row: Activity
      panels:
        - title: Calls
          description: >-
            Calls from the kernel, without those that its cache answers. Use it to find the mount behind a rise in the
            supernodes' load.
          unit: ops
          queries:
            '{{node}} {{volume}}': sum by (node, volume) (rate(dbfs_mount_calls_total{@}[5m]))
        - title: Throughput
          description: >-
            Bytes that programs read and wrote, and bytes sent to the servers. Many more uploaded than written bytes
            mean small changes to large files.
          unit: Bps
          queries:
            '{{node}} {{volume}} read': sum by (node, volume) (rate(dbfs_mount_read_bytes_total{@}[5m]))
            '{{node}} {{volume}} written': sum by (node, volume) (rate(dbfs_mount_written_bytes_total{@}[5m]))
            '{{node}} {{volume}} uploaded': sum by (node, volume) (rate(dbfs_mount_uploaded_bytes_total{@}[5m]))
        - title: Open files
          description: Files that programs hold open. Steady growth suggests a program that does not close them.
          unit: short
          queries:
            '{{node}} {{volume}}': max by (node, volume) (dbfs_mount_open_files{@})
    - row: Pending and failed writes
      panels:
        - title: Unsent data
          description: >-
            Written data that the servers do not have yet. It returns to 0 after the writes. If it does not, check the
            connection and the quota.
          unit: bytes
          queries:
            '{{node}} {{volume}} in memory': max by (node, volume) (dbfs_mount_memory_bytes{@})
            '{{node}} {{volume}} on disk': max by (node, volume) (dbfs_mount_staging_bytes{@})
        - title: Queued changes
          description: >-
            Changes that the servers have not acknowledged. Bursts are normal with `--write-back`. Do not stop the
            machine before it is 0.
          unit: short
          queries:
            '{{node}} {{volume}}': max by (node, volume) (dbfs_mount_queued_changes{@})
        - title: Errors in 5 minutes
          description: >-
            Normally 0. A timeout gives the program `EIO`, a conflict leaves a conflict copy, and an unsaved file goes
            to the recovery directory. A failover only delays a write. Read the mount's log.
          unit: short
          queries:
            '{{node}} {{volume}} timeouts': sum by (node, volume) (increase(dbfs_mount_timeouts_total{@}[5m]))
            '{{node}} {{volume}} failovers': sum by (node, volume) (increase(dbfs_mount_failovers_total{@}[5m]))
            '{{node}} {{volume}} conflicts': sum by (node, volume) (increase(dbfs_mount_conflicts_total{@}[5m]))
            '{{node}} {{volume}} unsaved files': sum by (node, volume) (increase(dbfs_mount_unsaved_files_total{@}[5m]))
            '{{node}} {{volume}} refused changes': >-
              sum by (node, volume) (increase(dbfs_mount_refused_changes_total{@}[5m]))
    - row: Disk cache
      panels:
        - title: Cache hit rate
          description: >-
            The share of bytes read from the disk cache. Empty without a cache or reads. If repeated reads miss, raise
            `--cache-size`.
          unit: percentunit
          queries:
            '{{node}} {{volume}}': >-
              sum by (node, volume) (rate(dbfs_mount_cache_hit_bytes_total{@}[5m]))
              / (sum by (node, volume) (rate(dbfs_mount_cache_hit_bytes_total{@}[5m])
              + rate(dbfs_mount_cache_miss_bytes_total{@}[5m])) > 0)
        - title: Cache size
          description: Disk space that the cache takes. It levels off at `--cache-size`, and is 0 without a cache.
          unit: bytes
          queries:
            '{{node}} {{volume}}': max by (node, volume) (dbfs_mount_cache_bytes{@})
