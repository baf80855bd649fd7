# Each alert has a runbook in docs/operate/alerts.md. `critical` needs attention immediately, `warning` the same day.
# The external label `dbfs_docs` turns the runbook paths into links (docs/operate/monitoring.md).
# Every aggregation keeps `namespace`, which separates installations on Kubernetes and routes their alerts. Elsewhere the
# label is absent, and grouping by it has no effect.
# Only a leader exports the gauges of its group. `last_over_time` bridges an election, which would otherwise resolve the
# alert and restart its `for`. With a short `for` it is only the fallback, so that a former leader cannot fire the alert.
groups:
  - name: dbfs
    rules:
      - alert: DbfsProcessDown
        expr: up{job=~".*dbfs.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsprocessdown"
      - alert: DbfsNoLeader
        expr: cluster:dbfs_raft_leads:max == 0 unless cluster:dbfs_cluster_redundant:max == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has no leader and cannot accept writes"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsnoleader"
      - alert: DbfsClusterDown
        expr: |
          cluster:dbfs_cluster_redundant:max == 1
          and (cluster:dbfs_raft_leads:max == 0 or cluster:dbfs_cluster_silent:max == 1)
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} is down or cut off, and all its files are readable in other clusters"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsclusterdown"
      - alert: DbfsClusterCutOff
        expr: |
          cluster:dbfs_cluster_silent:max == 1 and cluster:dbfs_raft_leads:max == 1
          unless cluster:dbfs_cluster_redundant:max == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} does not reach the supernodes, and some of its data has no other copy"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsclustercutoff"
      - alert: DbfsSiteDown
        expr: |
          (max by (namespace, site) (dbfs_site_silent)
            or max by (namespace, site) (last_over_time(dbfs_site_silent[1m]))) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} is down or cut off"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfssitedown"
      - alert: DbfsQuorumInOneSite
        expr: |
          max by (namespace, kind, domain) (last_over_time(dbfs_critical_domain_voters[1m])) > 0
          and on (namespace) last_over_time(dbfs_replicated_buckets[1m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Buckets are replicated, but the quorum of the supernodes needs {{ $labels.kind }} {{ $labels.domain }}"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsquoruminonesite"
      - alert: DbfsQuorumAtRisk
        expr: |
          sum by (namespace, cluster) (node:dbfs_raft_voter_reached:max)
            <= floor(count by (namespace, cluster) (node:dbfs_raft_voter_reached:max) / 2) + 1
          and count by (namespace, cluster) (node:dbfs_raft_voter_reached:max) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} will lose its quorum if another voter fails"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsquorumatrisk"
      - alert: DbfsMemberDown
        # The last two lines cover a new leader, which measures the silence only from its election.
        expr: |
          (max by (namespace, cluster, node) (dbfs_raft_member_silent_seconds)
            or max by (namespace, cluster, node) (last_over_time(dbfs_raft_member_silent_seconds[1m]))) > 10
          or (max by (namespace, cluster, node) (last_over_time(dbfs_raft_member_silent_seconds[1m])) > 10
            and node:dbfs_raft_voter_reached:max == 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.cluster }} is not responding to its leader"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsmemberdown"
      - alert: DbfsLeaderFlapping
        expr: sum by (namespace, cluster) (increase(dbfs_raft_leaderships_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} changed its leader {{ $value | humanize }} times in 15 minutes"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsleaderflapping"
      - alert: DbfsApplyLag
        expr: max by (namespace, cluster, node) (dbfs_raft_apply_lag_entries or last_over_time(dbfs_raft_member_lag_entries[1m])) > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.cluster }} is {{ $value | humanize }} log entries behind"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsapplylag"
      - alert: DbfsRaftSpaceNearFull
        expr: dbfs_raft_free_bytes < 2 * dbfs_raft_reserve_bytes
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The metadata disk of {{ $labels.node }} is nearly full; {{ $labels.cluster }} will soon reject new files"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsraftspacenearfull"
      - alert: DbfsDiskOutOfService
        expr: dbfs_disk_in_service == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Disk {{ $labels.disk }} on {{ $labels.node }} is out of service"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsdiskoutofservice"
      - alert: DbfsDiskNearFull
        expr: dbfs_disk_free_bytes / (dbfs_disk_capacity_bytes > 0) < 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Disk {{ $labels.disk }} on {{ $labels.node }} has only {{ $value | humanizePercentage }} free space"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsdisknearfull"
      - alert: DbfsRoomLow
        expr: max by (namespace, cluster) (last_over_time(dbfs_room_bytes[1m]) / (last_over_time(dbfs_room_capacity_bytes[1m]) > 0)) < 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the room for new files is left"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsroomlow"
      - alert: DbfsCopiesMissing
        expr: max by (namespace, cluster) (last_over_time(dbfs_chunks_short[1m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} chunks in {{ $labels.cluster }} are under-replicated"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfscopiesmissing"
      - alert: DbfsSingleCopies
        expr: |
          (max by (namespace, cluster) (dbfs_chunks_at_risk)
            or max by (namespace, cluster) (last_over_time(dbfs_chunks_at_risk[1m]))) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanize }} chunks in {{ $labels.cluster }} have at most one readable replica"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfssinglecopies"
      - alert: DbfsRepairStalled
        expr: |
          max by (namespace, cluster) (last_over_time(dbfs_repair_left_bytes[1m])) > 0
          and max by (namespace, cluster) (last_over_time(dbfs_repair_copying[1m])) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Repair in {{ $labels.cluster }} is making no progress"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsrepairstalled"
      - alert: DbfsReplicationLag
        expr: |
          (max by (namespace) (dbfs_replication_lag_seconds)
            or max by (namespace) (last_over_time(dbfs_replication_lag_seconds[1m]))) > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A file has waited {{ $value | humanizeDuration }} for its copy in another cluster"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsreplicationlag"
      - alert: DbfsCorruptionFound
        # The second line covers events before the first scrape of a process.
        expr: |
          increase(dbfs_damaged_copies_total[1h]) > 0
          or dbfs_damaged_copies_total > 0 and time() - process_start_time_seconds < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.cluster }} found corrupt or missing replicas"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfscorruptionfound"
      - alert: DbfsScrubOverdue
        expr: dbfs_disk_unverified_seconds > 21 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Chunks on disk {{ $labels.disk }} of {{ $labels.node }} have not been verified for {{ $value | humanizeDuration }}"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsscruboverdue"
      - alert: DbfsErrorRatio
        expr: cluster:dbfs_request_errors:ratio_rate5m > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of requests to {{ $labels.cluster }} are failing"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfserrorratio"
      - alert: DbfsLatency
        expr: histogram_quantile(0.99, cluster_le:dbfs_request_seconds_bucket:rate5m) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 request latency of {{ $labels.cluster }} is {{ $value | humanizeDuration }}"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfslatency"
      - alert: DbfsQueueNearLimit
        expr: dbfs_queue_used / (dbfs_queue_limit > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} on {{ $labels.node }} is {{ $value | humanizePercentage }} full"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsqueuenearlimit"
      - alert: DbfsClockSkew
        expr: abs(dbfs_time_seconds{cluster!="mounts"} - timestamp(dbfs_time_seconds)) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock on {{ $labels.node }} is off by {{ $value | humanizeDuration }}"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsclockskew"
      - alert: DbfsCertificateExpiring
        expr: |
          dbfs_certificate_expiry_timestamp_seconds - time() < 30 * 86400
          or dbfs_public_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.node }} expires in {{ $value | humanizeDuration }}"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfscertificateexpiring"
      - alert: DbfsAuditRecordsDropped
        # The second line covers events before the first scrape of a process.
        expr: |
          increase(dbfs_audit_records_dropped_total[1h]) > 0
          or dbfs_audit_records_dropped_total > 0 and time() - process_start_time_seconds < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} dropped audit records"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsauditrecordsdropped"
      - alert: DbfsBackupKeyMissing
        expr: max by (namespace, cluster) (last_over_time(dbfs_backup_key_missing[1m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No complete backup has the current master key"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsbackupkeymissing"
      - alert: DbfsBackupOverdue
        expr: max by (namespace, cluster) (last_over_time(dbfs_backup_overdue[1m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No metadata backup has succeeded for twice the interval"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsbackupoverdue"
      - alert: DbfsSnapshotOverdue
        expr: max by (namespace, cluster) (last_over_time(dbfs_snapshot_schedules_overdue[1m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A scheduled snapshot is overdue"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfssnapshotoverdue"
      - alert: DbfsFoldsFailing
        expr: max by (namespace, cluster) (last_over_time(dbfs_failing_folds[1m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Patches cannot be folded into chunks"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsfoldsfailing"
      - alert: DbfsContentLost
        expr: max by (namespace, cluster) (last_over_time(dbfs_lost_versions[1m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The content of some files is lost"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfscontentlost"
      - alert: DbfsMetadataDiverged
        expr: |
          (max by (namespace, cluster) (dbfs_metadata_divergences)
            or max by (namespace, cluster) (last_over_time(dbfs_metadata_divergences[1m]))) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The members of a Raft group hold contradicting metadata"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsmetadatadiverged"
      - alert: DbfsRecoveryUnconfirmed
        expr: max by (namespace, cluster) (last_over_time(dbfs_recovery_unconfirmed_groups[1m])) > 0
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "A recovery or restore is waiting for confirmation"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsrecoveryunconfirmed"
      - alert: DbfsGatewayDisconnected
        expr: dbfs_gateway_registered == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.node }} cannot reach the supernodes"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsgatewaydisconnected"
      - alert: DbfsGatewaySilent
        expr: |
          (max by (namespace) (dbfs_gateways{state="silent"})
            or max by (namespace) (last_over_time(dbfs_gateways{state="silent"}[1m]))) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A gateway sends no heartbeats to the supernodes"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsgatewaysilent"
      - alert: DbfsLinkBroken
        expr: |
          (max by (namespace) (dbfs_broken_links)
            or max by (namespace) (last_over_time(dbfs_broken_links[1m]))) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A running server cannot be reached by another server"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfslinkbroken"
      - alert: DbfsGatewayOverloaded
        expr: dbfs_gateway_transfers_waiting > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Transfers on gateway {{ $labels.node }} are waiting for memory"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsgatewayoverloaded"
      - alert: DbfsKvShardUnavailable
        expr: |
          (max by (namespace, cluster, store) (dbfs_kv_shards_unavailable)
            or max by (namespace, cluster, store) (last_over_time(dbfs_kv_shards_unavailable[1m]))) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Store {{ $labels.store }} has shards without a leader"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfskvshardunavailable"
      - alert: DbfsKvShardLost
        expr: |
          (max by (namespace, cluster, store) (dbfs_kv_shards_lost)
            or max by (namespace, cluster, store) (last_over_time(dbfs_kv_shards_lost[1m]))) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Store {{ $labels.store }} has lost shards"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfskvshardlost"
      - alert: DbfsKvStoreStranded
        expr: max by (namespace, cluster, store) (last_over_time(dbfs_kv_store_stranded[1m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Store {{ $labels.store }} is unregistered, or its cluster is retired"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfskvstorestranded"
      - alert: DbfsKvShardDegraded
        expr: max by (namespace, cluster, store) (last_over_time(dbfs_kv_shards_degraded[1m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Store {{ $labels.store }} has shards with too few up-to-date replicas"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfskvsharddegraded"
      - alert: DbfsKvQuotaNearFull
        expr: max by (namespace, cluster, store) (last_over_time(dbfs_kv_fullest_shard_ratio[1m])) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A shard of store {{ $labels.store }} uses {{ $value | humanizePercentage }} of its quota"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfskvquotanearfull"
      - alert: DbfsBackupIncomplete
        # The range exceeds the default interval between backups.
        expr: sum by (namespace, cluster) (increase(dbfs_backup_missing_stores_total[7h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A recent scheduled backup lacks a key-value store"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsbackupincomplete"
      - alert: DbfsTierFailing
        expr: max by (namespace, tier) (last_over_time(dbfs_tier_failing[1m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tier {{ $labels.tier }} is failing or has lost chunks"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfstierfailing"
      - alert: DbfsTierReadOnly
        expr: max by (namespace, tier) (last_over_time(dbfs_tier_read_only[1m])) > 0
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "Tier {{ $labels.tier }} has not been taken over since a restore"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfstierreadonly"
      - alert: DbfsTierBacklog
        # Under steady uploads the backlog is never empty, so it is compared with the write rate of all tiers.
        expr: |
          max by (namespace, tier) (last_over_time(dbfs_tier_waiting_bytes[1m]))
            > on (namespace) group_left () 3600 * sum by (namespace) (rate(dbfs_tier_written_bytes_total[15m]))
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Tier {{ $labels.tier }} needs over an hour to upload its backlog of {{ $value | humanize1024 }}B"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfstierbacklog"
      - alert: DbfsWebhookFailing
        expr: max by (namespace, webhook) (last_over_time(dbfs_webhook_failing[1m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Webhook {{ $labels.webhook }} is failing"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfswebhookfailing"
      - alert: DbfsWebhookLag
        expr: max by (namespace, webhook) (last_over_time(dbfs_webhook_lag_seconds[1m])) > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Webhook {{ $labels.webhook }} is more than an hour behind"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfswebhooklag"
      - alert: DbfsWebhookMissedEvents
        expr: max by (namespace, webhook) (last_over_time(dbfs_webhook_missed_buckets[1m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Webhook {{ $labels.webhook }} has missed events"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfswebhookmissedevents"
      - alert: DbfsWebhookPaused
        expr: max by (namespace, webhook) (last_over_time(dbfs_webhook_paused[1m])) > 0
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "Webhook {{ $labels.webhook }} has not been resumed since a restore"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfswebhookpaused"
      - alert: DbfsErasureHeld
        expr: max by (namespace, cluster) (last_over_time(dbfs_erasure_held[1m])) > 0
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "Erasure coding in cluster {{ $labels.cluster }} has been on hold for an hour"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfserasureheld"
      - alert: DbfsMountFailing
        expr: max by (namespace, node, volume) (dbfs_mount_failed > 0 or increase(dbfs_mount_unsaved_files_total[1h]) > 0)
        labels: {severity: warning}
        annotations:
          summary: "Mount {{ with $labels.volume }}{{ . }} on {{ end }}{{ $labels.node }} has failed, or could not store files"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsmountfailing"
      - alert: DbfsVolumeFailed
        expr: max by (namespace, node) (dbfs_csi_failed_volumes) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Host {{ $labels.node }} cannot mount volumes that its pods need"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsvolumefailed"
      - alert: DbfsVolumeFilesUnsaved
        # The range bridges a restart of the mounter.
        expr: max by (namespace, node) (last_over_time(dbfs_csi_unsaved_files[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Host {{ $labels.node }} holds files that its volumes could not store"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsvolumefilesunsaved"
      - alert: DbfsVolumeRestarted
        # The mounter replaces a failed mount so quickly that the other alerts miss it.
        expr: sum by (namespace, node) (increase(dbfs_csi_mount_restarts_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A mount on host {{ $labels.node }} was replaced; its containers may need a restart"
          runbook_url: "{{ $externalLabels.dbfs_docs }}docs/operate/alerts.md#dbfsvolumerestarted"
