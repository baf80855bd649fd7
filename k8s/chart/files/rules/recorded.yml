# Values that alerts and dashboards share. The label `cluster` is the name of a cluster, or `supernodes`.
# Every aggregation keeps `namespace`, as in alerts.yml.
groups:
  - name: dbfs-recorded
    rules:
      # The share of requests that failed with a server error. Client errors are excluded.
      - record: cluster:dbfs_request_errors:ratio_rate5m
        expr: |
          (sum by (namespace, cluster) (rate(dbfs_requests_total{outcome=~"Busy|Corrupt|Fatal|Retry"}[5m]))
            or 0 * sum by (namespace, cluster) (rate(dbfs_requests_total[5m])))
          / (sum by (namespace, cluster) (rate(dbfs_requests_total[5m])) > 0)
      # Excludes long-polling calls.
      - record: cluster_le:dbfs_request_seconds_bucket:rate5m
        expr: sum by (namespace, cluster, le) (rate(dbfs_request_seconds_bucket{call!~"BatchSeal|ClusterMetadata|GetLoad|GetOutcome|GetUpload|PollCopies|PollDelegations|PollFolds|ReadShard|ReadSnapshot|Seal|Watch"}[5m]))
      # Bytes by plane (control: gRPC; data: chunks) and direction, as each process sees them.
      - record: node:dbfs_bytes:rate5m
        expr: |
          label_replace(label_replace(sum by (namespace, cluster, node) (rate(dbfs_request_bytes_total[5m])),
            "plane", "control", "", ""), "direction", "in", "", "")
          or label_replace(label_replace(sum by (namespace, cluster, node) (rate(dbfs_reply_bytes_total[5m])),
            "plane", "control", "", ""), "direction", "out", "", "")
          or label_replace(label_replace(sum by (namespace, cluster, node) (
            rate(dbfs_data_received_bytes_total[5m]) + rate(dbfs_data_copied_bytes_total[5m])),
            "plane", "data", "", ""), "direction", "in", "", "")
          or label_replace(label_replace(sum by (namespace, cluster, node) (
            rate(dbfs_data_sent_bytes_total[5m]) + rate(dbfs_data_forwarded_bytes_total[5m])),
            "plane", "data", "", ""), "direction", "out", "", "")
      # The next two exclude background calls, whose steady successes would hide the experience of a few clients.
      - record: cluster_outcome:dbfs_client_requests:rate5m
        expr: |
          sum by (namespace, cluster, outcome) (rate(dbfs_requests_total{
            call!~".*Heartbeat|Poll.*|AppendAudit|BeginMoves|CheckIn|ClusterMetadata|GetTicketRules|GetTierRules|Hello",
            call!~"FindPulled|LeaseCopies|Publish|PullChunk|ReadFold|ReadMeter|Register|ReportInventory"}[5m]))
      - record: cluster_le:dbfs_client_request_seconds_bucket:rate5m
        expr: |
          sum by (namespace, cluster, le) (rate(dbfs_request_seconds_bucket{
            call!~".*Heartbeat|Poll.*|AppendAudit|BeginMoves|CheckIn|ClusterMetadata|GetTicketRules|GetTierRules|Hello",
            call!~"FindPulled|LeaseCopies|Publish|PullChunk|ReadFold|ReadMeter|Register|ReportInventory",
            call!~"BatchSeal|GetLoad|GetOutcome|GetUpload|ReadShard|ReadSnapshot|Seal|Watch"}[5m]))
      # 1 if the group has a leader, otherwise 0. A group in which no member responds is remembered for an hour, and a
      # cluster also while the supernodes miss it.
      - record: cluster:dbfs_raft_leads:max
        expr: |
          max by (namespace, cluster) (dbfs_raft_leads)
          or 0 * max by (namespace, cluster) (last_over_time(dbfs_raft_leads[1h]))
          or 0 * max by (namespace, cluster) (dbfs_cluster_silent == 1)
      # 1 if the supernodes have no recent report from the cluster, otherwise 0.
      - record: cluster:dbfs_cluster_silent:max
        expr: |
          max by (namespace, cluster) (dbfs_cluster_silent)
          or max by (namespace, cluster) (last_over_time(dbfs_cluster_silent[1m]))
      # 1 if every file and key-value store is readable without the cluster, otherwise 0.
      - record: cluster:dbfs_cluster_redundant:max
        expr: |
          max by (namespace, cluster) (dbfs_cluster_redundant)
          or max by (namespace, cluster) (last_over_time(dbfs_cluster_redundant[1m]))
      # Each voter once, also while two leaders overlap or none reports.
      - record: node:dbfs_raft_voter_reached:max
        expr: |
          max by (namespace, cluster, node) (dbfs_raft_voter_reached)
          or on (namespace, cluster) max by (namespace, cluster, node) (last_over_time(dbfs_raft_voter_reached[1m]))
      # The bytes that a cluster can take before it gets no new files. A new leader briefly reports no disks.
      - record: cluster:dbfs_cluster_room_bytes:max
        expr: |
          max by (namespace, cluster) (clamp_min(dbfs_cluster_free_bytes - dbfs_cluster_reserve_bytes, 0)
            and dbfs_cluster_capacity_bytes > 0 and dbfs_cluster_report_age_seconds < 30)
      # Growth in bytes per second. It compares each disk with itself, because dbfs_cluster_used_bytes drops while a
      # node is down.
      - record: cluster:dbfs_disk_used_bytes:deriv5m
        expr: |
          sum by (namespace, cluster) (
            max by (namespace, cluster, node, disk) (dbfs_disk_used_bytes)
            - max by (namespace, cluster, node, disk) (dbfs_disk_used_bytes offset 5m)) / 300
      # Its daily mean, for running clusters with at least one hour of history.
      - record: cluster:dbfs_disk_used_bytes:deriv1d
        expr: |
          avg_over_time(cluster:dbfs_disk_used_bytes:deriv5m[1d])
          and last_over_time(cluster:dbfs_disk_used_bytes:deriv5m[23h] offset 55m)
          and on (namespace, cluster) dbfs_disk_used_bytes
