# One alert per page in docs/runbooks/. `critical`: somebody has to look now. `warning`: on the same day.
# The external label `dbfs_docs` makes links of the paths of the pages (docs/monitoring.md).
groups:
  - name: dbfs
    rules:
      - alert: DbfsProcessDown
        expr: up{job=~".*dbfs.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsProcessDown.md"
      - alert: DbfsNoLeader
        # The second line is for a group of which no member answers.
        expr: |
          (sum by (cluster) (dbfs_raft_leads)
            or 0 * count by (cluster) (last_over_time(dbfs_raft_leads[1h]))) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has no leader: nothing can be written there"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsNoLeader.md"
      - alert: DbfsQuorumAtRisk
        expr: |
          sum by (cluster) (dbfs_raft_voter_reached)
            <= floor(count by (cluster) (dbfs_raft_voter_reached) / 2) + 1
          and count by (cluster) (dbfs_raft_voter_reached) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} cannot lose another voter"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsQuorumAtRisk.md"
      - alert: DbfsMemberDown
        expr: max by (cluster, node) (dbfs_raft_member_silent_seconds) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} does not answer its leader"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsMemberDown.md"
      - alert: DbfsLeaderFlapping
        expr: sum by (cluster) (increase(dbfs_raft_leaderships_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has changed its leader {{ $value | humanize }} times in 15 minutes"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsLeaderFlapping.md"
      - alert: DbfsApplyLag
        expr: max by (cluster, node) (dbfs_raft_apply_lag_entries or dbfs_raft_member_lag_entries) > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} is {{ $value | humanize }} log entries behind"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsApplyLag.md"
      - alert: DbfsRaftSpaceNearFull
        expr: dbfs_raft_free_bytes < 2 * dbfs_raft_reserve_bytes
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The metadata disk of {{ $labels.node }} is nearly full: soon {{ $labels.cluster }} takes no new files"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsRaftSpaceNearFull.md"
      - alert: DbfsDiskOutOfService
        expr: dbfs_disk_in_service == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk {{ $labels.disk }} of {{ $labels.node }} is out of service"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsDiskOutOfService.md"
      - alert: DbfsDiskNearFull
        expr: dbfs_disk_free_bytes / (dbfs_disk_capacity_bytes > 0) < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk {{ $labels.disk }} of {{ $labels.node }} has {{ $value | humanizePercentage }} left"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsDiskNearFull.md"
      - alert: DbfsCopiesMissing
        expr: max by (cluster) (dbfs_chunks_short) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} chunks of {{ $labels.cluster }} lack copies"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsCopiesMissing.md"
      - alert: DbfsSingleCopies
        expr: max by (cluster) (dbfs_chunks_at_risk) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanize }} chunks of {{ $labels.cluster }} have a single copy, or none"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsSingleCopies.md"
      - alert: DbfsRepairStalled
        expr: max by (cluster) (dbfs_repair_left_bytes) > 0 and max by (cluster) (dbfs_repair_copying) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has copies to make, and makes none"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsRepairStalled.md"
      - alert: DbfsCorruptionFound
        expr: increase(dbfs_damaged_copies_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} has found damaged or missing copies"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsCorruptionFound.md"
      - alert: DbfsScrubOverdue
        expr: dbfs_disk_unverified_seconds > 21 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Some chunks on {{ $labels.disk }} of {{ $labels.node }} were not verified for {{ $value | humanizeDuration }}"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsScrubOverdue.md"
      - alert: DbfsErrorRatio
        expr: cluster:dbfs_request_errors:ratio_rate5m > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.cluster }} fail"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsErrorRatio.md"
      - alert: DbfsLatency
        expr: histogram_quantile(0.99, cluster_le:dbfs_request_seconds_bucket:rate5m) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One request in 100 to {{ $labels.cluster }} takes {{ $value | humanizeDuration }} or longer"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsLatency.md"
      - alert: DbfsQueueNearLimit
        expr: dbfs_queue_used / (dbfs_queue_limit > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The queue {{ $labels.queue }} of {{ $labels.node }} is {{ $value | humanizePercentage }} full"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsQueueNearLimit.md"
      - alert: DbfsClockSkew
        expr: abs(dbfs_time_seconds - timestamp(dbfs_time_seconds)) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.node }} is wrong by {{ $value | humanizeDuration }}"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsClockSkew.md"
      - alert: DbfsCertificateExpiring
        expr: dbfs_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.node }} expires in {{ $value | humanizeDuration }}"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/runbooks/DbfsCertificateExpiring.md"
