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
        expr: sum by (namespace, cluster, le) (rate(dbfs_request_seconds_bucket{call!~"ClusterMetadata|GetOutcome|GetUpload|PollCopies|PollDelegations|PollFolds|ReadShard|ReadSnapshot|Seal"}[5m]))
      # Bytes by plane (control: gRPC; data: chunks) and direction, as each process sees them.
      - record: node:dbfs_bytes:rate5m
        expr: |
          label_replace(label_replace(sum by (namespace, cluster, node) (rate(dbfs_request_bytes_total[5m])),
            "plane", "control", "", ""), "direction", "in", "", "")
          or label_replace(label_replace(sum by (namespace, cluster, node) (rate(dbfs_reply_bytes_total[5m])),
            "plane", "control", "", ""), "direction", "out", "", "")
          or label_replace(label_replace(rate(dbfs_data_received_bytes_total[5m]) + rate(dbfs_data_copied_bytes_total[5m]),
            "plane", "data", "", ""), "direction", "in", "", "")
          or label_replace(label_replace(rate(dbfs_data_sent_bytes_total[5m]) + rate(dbfs_data_forwarded_bytes_total[5m]),
            "plane", "data", "", ""), "direction", "out", "", "")
