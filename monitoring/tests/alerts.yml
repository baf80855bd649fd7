# Test input and expected output for every alert: promtool test rules monitoring/tests/alerts.yml
rule_files: [../rules/recorded.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [dbfs-recorded, dbfs]
tests:
  - name: DbfsProcessDown
    interval: 1m
    input_series:
      - {series: 'up{job="dbfs", instance="h:1"}', values: '0x5'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsProcessDown}
      - eval_time: 2m
        alertname: DbfsProcessDown
        exp_alerts:
          - exp_labels: {instance: 'h:1', job: 'dbfs', severity: 'warning'}
            exp_annotations: {summary: "Prometheus cannot scrape h:1", runbook_url: docs/operate/alerts.md#dbfsprocessdown}
  - name: DbfsNoLeader
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_leads{cluster="c1", node="a1"}', values: '1 1 0x3'}
      - {series: 'dbfs_raft_leads{cluster="c1", node="a2"}', values: '0x5'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsNoLeader}
      - eval_time: 4m
        alertname: DbfsNoLeader
        exp_alerts:
          - exp_labels: {cluster: 'c1', severity: 'critical'}
            exp_annotations: {summary: "c1 has no leader and cannot accept writes", runbook_url: docs/operate/alerts.md#dbfsnoleader}
  - name: DbfsNoLeader, when all members are down
    interval: 1m
    external_labels: {dbfs_docs: 'https://example.org/dbfs/'}
    input_series:
      - {series: 'dbfs_raft_leads{cluster="c1", node="a1"}', values: '1 1 stale'}
    alert_rule_test:
      - {eval_time: 1m, alertname: DbfsNoLeader}
      - eval_time: 4m
        alertname: DbfsNoLeader
        exp_alerts:
          - exp_labels: {cluster: 'c1', severity: 'critical'}
            exp_annotations:
              summary: "c1 has no leader and cannot accept writes"
              runbook_url: https://example.org/dbfs/docs/operate/alerts.md#dbfsnoleader
  - name: DbfsClusterDown, which replaces the critical alerts until a file has no other copy
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_leads{cluster="c1", node="a1"}', values: '1 stale'}
      - {series: 'dbfs_cluster_silent{cluster="c1"}', values: '0 1x9'}
      - {series: 'dbfs_cluster_redundant{cluster="c1"}', values: '1x5 0x4'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsClusterDown}
      - {eval_time: 4m, alertname: DbfsNoLeader}
      - {eval_time: 4m, alertname: DbfsClusterCutOff}
      - {eval_time: 9m, alertname: DbfsClusterDown}
      - eval_time: 4m
        alertname: DbfsClusterDown
        exp_alerts:
          - exp_labels: {cluster: 'c1', severity: 'warning'}
            exp_annotations:
              summary: "c1 is down or cut off, and all its files are readable in other clusters"
              runbook_url: docs/operate/alerts.md#dbfsclusterdown
      - eval_time: 9m
        alertname: DbfsNoLeader
        exp_alerts:
          - exp_labels: {cluster: 'c1', severity: 'critical'}
            exp_annotations: {summary: "c1 has no leader and cannot accept writes", runbook_url: docs/operate/alerts.md#dbfsnoleader}
  - name: DbfsClusterCutOff
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_leads{cluster="c1", node="a1"}', values: '1x5'}
      - {series: 'dbfs_cluster_silent{cluster="c1"}', values: '0 1x4'}
      - {series: 'dbfs_cluster_redundant{cluster="c1"}', values: '0x5'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsClusterCutOff}
      - {eval_time: 4m, alertname: DbfsClusterDown}
      - eval_time: 4m
        alertname: DbfsClusterCutOff
        exp_alerts:
          - exp_labels: {cluster: 'c1', severity: 'critical'}
            exp_annotations:
              summary: "c1 does not reach the supernodes, and some of its data has no other copy"
              runbook_url: docs/operate/alerts.md#dbfsclustercutoff
  - name: DbfsSiteDown
    interval: 1m
    input_series:
      - {series: 'dbfs_site_silent{site="lyon"}', values: '0 1x4'}
      - {series: 'dbfs_site_silent{site="paris"}', values: '0x5'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsSiteDown}
      - eval_time: 4m
        alertname: DbfsSiteDown
        exp_alerts:
          - exp_labels: {site: 'lyon', severity: 'warning'}
            exp_annotations:
              summary: "Site lyon is down or cut off"
              runbook_url: docs/operate/alerts.md#dbfssitedown
  - name: DbfsQuorumInOneSite, only once a bucket is replicated
    interval: 1m
    input_series:
      - {series: 'dbfs_critical_domain_voters{kind="site", domain="paris"}', values: '2x40'}
      - {series: 'dbfs_replicated_buckets', values: '0x20 1x19'}
    alert_rule_test:
      - {eval_time: 20m, alertname: DbfsQuorumInOneSite}
      - eval_time: 38m
        alertname: DbfsQuorumInOneSite
        exp_alerts:
          - exp_labels: {kind: 'site', domain: 'paris', severity: 'warning'}
            exp_annotations:
              summary: "Buckets are replicated, but the quorum of the supernodes needs site paris"
              runbook_url: docs/operate/alerts.md#dbfsquoruminonesite
  - name: DbfsQuorumAtRisk
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_voter_reached{cluster="c2", node="a1"}', values: '1x5'}
      - {series: 'dbfs_raft_voter_reached{cluster="c2", node="a2"}', values: '1x5'}
      - {series: 'dbfs_raft_voter_reached{cluster="c2", node="a3"}', values: '0x5'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsQuorumAtRisk}
      - eval_time: 2m
        alertname: DbfsQuorumAtRisk
        exp_alerts:
          - exp_labels: {cluster: 'c2', severity: 'critical'}
            exp_annotations: {summary: "c2 will lose its quorum if another voter fails", runbook_url: docs/operate/alerts.md#dbfsquorumatrisk}
  - name: DbfsMemberDown
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_member_silent_seconds{cluster="c3", node="a1"}', values: '0 60 120 180'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsMemberDown}
      - eval_time: 3m
        alertname: DbfsMemberDown
        exp_alerts:
          - exp_labels: {cluster: 'c3', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "a1 in c3 is not responding to its leader", runbook_url: docs/operate/alerts.md#dbfsmemberdown}
  - name: DbfsMemberDown, when a new leader has only begun to measure the silence
    interval: 30s
    input_series:
      - {series: 'dbfs_raft_member_silent_seconds{cluster="c3", node="a1", instance="old"}', values: '60x3 stale'}
      - {series: 'dbfs_raft_member_silent_seconds{cluster="c3", node="a1", instance="new"}', values: '_x4 5'}
      - {series: 'dbfs_raft_voter_reached{cluster="c3", node="a1", instance="new"}', values: '_x4 0'}
    alert_rule_test:
      - eval_time: 2m
        alertname: DbfsMemberDown
        exp_alerts:
          - exp_labels: {cluster: 'c3', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "a1 in c3 is not responding to its leader", runbook_url: docs/operate/alerts.md#dbfsmemberdown}
  - name: DbfsLeaderFlapping
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_leaderships_total{cluster="c4", node="a1"}', values: '0+1x20'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsLeaderFlapping}
      - eval_time: 20m
        alertname: DbfsLeaderFlapping
        exp_alerts:
          - exp_labels: {cluster: 'c4', severity: 'warning'}
            exp_annotations: {summary: "c4 changed its leader 15 times in 15 minutes", runbook_url: docs/operate/alerts.md#dbfsleaderflapping}
  - name: DbfsApplyLag
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_apply_lag_entries{cluster="c5", node="a1"}', values: '20000x10'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsApplyLag}
      - eval_time: 6m
        alertname: DbfsApplyLag
        exp_alerts:
          - exp_labels: {cluster: 'c5', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "a1 in c5 is 20k log entries behind", runbook_url: docs/operate/alerts.md#dbfsapplylag}
  - name: DbfsRaftSpaceNearFull
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_free_bytes{cluster="c6", node="a1"}', values: '300x10'}
      - {series: 'dbfs_raft_reserve_bytes{cluster="c6", node="a1"}', values: '256x10'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsRaftSpaceNearFull}
      - eval_time: 6m
        alertname: DbfsRaftSpaceNearFull
        exp_alerts:
          - exp_labels: {cluster: 'c6', node: 'a1', severity: 'critical'}
            exp_annotations: {summary: "The metadata disk of a1 is nearly full; c6 will soon reject new files", runbook_url: docs/operate/alerts.md#dbfsraftspacenearfull}
  - name: DbfsDiskOutOfService
    interval: 1m
    input_series:
      - {series: 'dbfs_disk_in_service{cluster="c7", node="a1", disk="/d"}', values: '1 0x5'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsDiskOutOfService}
      - eval_time: 3m
        alertname: DbfsDiskOutOfService
        exp_alerts:
          - exp_labels: {cluster: 'c7', disk: '/d', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "Disk /d on a1 is out of service", runbook_url: docs/operate/alerts.md#dbfsdiskoutofservice}
  - name: DbfsDiskNearFull
    interval: 1m
    input_series:
      - {series: 'dbfs_disk_free_bytes{cluster="c8", node="a1", disk="/d"}', values: '5x20'}
      - {series: 'dbfs_disk_capacity_bytes{cluster="c8", node="a1", disk="/d"}', values: '100x20'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsDiskNearFull}
      - eval_time: 11m
        alertname: DbfsDiskNearFull
        exp_alerts:
          - exp_labels: {cluster: 'c8', disk: '/d', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "Disk /d on a1 has only 5% free space", runbook_url: docs/operate/alerts.md#dbfsdisknearfull}
  - name: DbfsRoomLow
    interval: 1m
    input_series:
      - {series: 'dbfs_room_bytes{cluster="supernodes", node="s1"}', values: '25x20 15x20'}
      - {series: 'dbfs_room_capacity_bytes{cluster="supernodes", node="s1"}', values: '100x41'}
    alert_rule_test:
      - {eval_time: 20m, alertname: DbfsRoomLow}
      - eval_time: 35m
        alertname: DbfsRoomLow
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', severity: 'warning'}
            exp_annotations: {summary: "Only 15% of the room for new files is left", runbook_url: docs/operate/alerts.md#dbfsroomlow}
  - name: DbfsCopiesMissing
    interval: 1m
    input_series:
      - {series: 'dbfs_chunks_short{cluster="c9", node="a1"}', values: '0 7x5 _x3'}
      - {series: 'dbfs_chunks_short{cluster="c9", node="a2"}', values: '_x6 7x20'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsCopiesMissing}
      - eval_time: 12m
        alertname: DbfsCopiesMissing
        exp_alerts:
          - exp_labels: {cluster: 'c9', severity: 'warning'}
            exp_annotations: {summary: "7 chunks in c9 are under-replicated", runbook_url: docs/operate/alerts.md#dbfscopiesmissing}
  - name: DbfsSingleCopies
    interval: 1m
    input_series:
      - {series: 'dbfs_chunks_at_risk{cluster="c10", node="a1"}', values: '3x5'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsSingleCopies}
      - eval_time: 3m
        alertname: DbfsSingleCopies
        exp_alerts:
          - exp_labels: {cluster: 'c10', severity: 'critical'}
            exp_annotations: {summary: "3 chunks in c10 have at most one readable replica", runbook_url: docs/operate/alerts.md#dbfssinglecopies}
  - name: DbfsRepairStalled
    interval: 1m
    input_series:
      - {series: 'dbfs_repair_left_bytes{cluster="c11", node="a1"}', values: '3x20'}
      - {series: 'dbfs_repair_copying{cluster="c11", node="a1"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsRepairStalled}
      - eval_time: 16m
        alertname: DbfsRepairStalled
        exp_alerts:
          - exp_labels: {cluster: 'c11', severity: 'warning'}
            exp_annotations: {summary: "Repair in c11 is making no progress", runbook_url: docs/operate/alerts.md#dbfsrepairstalled}
  - name: DbfsReplicationLag
    interval: 1m
    input_series:
      - {series: 'dbfs_replication_lag_seconds{cluster="supernodes", node="s1"}', values: '0+60x20 0x2'}
    alert_rule_test:
      - {eval_time: 15m, alertname: DbfsReplicationLag}
      - eval_time: 20m
        alertname: DbfsReplicationLag
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations: {summary: "A file has waited 20m 0s for its copy in another cluster", runbook_url: docs/operate/alerts.md#dbfsreplicationlag}
      - {eval_time: 22m, alertname: DbfsReplicationLag}
  - name: DbfsCorruptionFound
    interval: 1m
    input_series:
      - {series: 'dbfs_damaged_copies_total{cluster="c12", node="a1"}', values: '0 0 1x20'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsCorruptionFound}
      - eval_time: 5m
        alertname: DbfsCorruptionFound
        exp_alerts:
          - exp_labels: {cluster: 'c12', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "a1 in c12 found corrupt or missing replicas", runbook_url: docs/operate/alerts.md#dbfscorruptionfound}
  - name: DbfsScrubOverdue
    interval: 1m
    input_series:
      - {series: 'dbfs_disk_unverified_seconds{cluster="c13", node="a1", disk="/d"}', values: '1900800x70'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsScrubOverdue}
      - eval_time: 61m
        alertname: DbfsScrubOverdue
        exp_alerts:
          - exp_labels: {cluster: 'c13', disk: '/d', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "Chunks on disk /d of a1 have not been verified for 22d 0h 0m 0s", runbook_url: docs/operate/alerts.md#dbfsscruboverdue}
  - name: DbfsErrorRatio
    interval: 1m
    input_series:
      - {series: 'dbfs_requests_total{cluster="c14", node="a1", call="Stat", outcome="ok"}', values: '0+90x30'}
      - {series: 'dbfs_requests_total{cluster="c14", node="a1", call="Stat", outcome="Busy"}', values: '0+30x30'}
      - {series: 'dbfs_requests_total{cluster="c14", node="a1", call="Stat", outcome="NotFound"}', values: '0+100x30'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsErrorRatio}
      - eval_time: 20m
        alertname: DbfsErrorRatio
        exp_alerts:
          - exp_labels: {cluster: 'c14', severity: 'warning'}
            exp_annotations: {summary: "13.64% of requests to c14 are failing", runbook_url: docs/operate/alerts.md#dbfserrorratio}
  - name: DbfsLatency
    interval: 1m
    input_series:
      - {series: 'dbfs_request_seconds_bucket{cluster="c15", node="a1", call="Stat", le="1.024"}', values: '0+90x30'}
      - {series: 'dbfs_request_seconds_bucket{cluster="c15", node="a1", call="Stat", le="2.048"}', values: '0+100x30'}
      - {series: 'dbfs_request_seconds_bucket{cluster="c15", node="a1", call="Stat", le="+Inf"}', values: '0+100x30'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsLatency}
      - eval_time: 20m
        alertname: DbfsLatency
        exp_alerts:
          - exp_labels: {cluster: 'c15', severity: 'warning'}
            exp_annotations: {summary: "The p99 request latency of c15 is 1.946s", runbook_url: docs/operate/alerts.md#dbfslatency}
  - name: DbfsQueueNearLimit
    interval: 1m
    input_series:
      - {series: 'dbfs_queue_used{cluster="c16", node="a1", queue="gets"}', values: '90x10'}
      - {series: 'dbfs_queue_limit{cluster="c16", node="a1", queue="gets"}', values: '100x10'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsQueueNearLimit}
      - eval_time: 6m
        alertname: DbfsQueueNearLimit
        exp_alerts:
          - exp_labels: {cluster: 'c16', node: 'a1', queue: 'gets', severity: 'warning'}
            exp_annotations: {summary: "Queue gets on a1 is 90% full", runbook_url: docs/operate/alerts.md#dbfsqueuenearlimit}
  - name: DbfsClockSkew
    interval: 1m
    input_series:
      - {series: 'dbfs_time_seconds{cluster="c17", node="a1"}', values: '60+60x10'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsClockSkew}
      - eval_time: 6m
        alertname: DbfsClockSkew
        exp_alerts:
          - exp_labels: {cluster: 'c17', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "The clock on a1 is off by 1m 0s", runbook_url: docs/operate/alerts.md#dbfsclockskew}
  - name: DbfsCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'dbfs_certificate_expiry_timestamp_seconds{cluster="c18", node="a1"}', values: '86400x70'}
      - {series: 'dbfs_certificate_expiry_timestamp_seconds{cluster="c18", node="g1"}', values: '8640000x70'}
      - {series: 'dbfs_public_certificate_expiry_timestamp_seconds{cluster="c18", node="g1"}', values: '86400x70'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsCertificateExpiring}
      - eval_time: 61m
        alertname: DbfsCertificateExpiring
        exp_alerts:
          - exp_labels: {cluster: 'c18', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "The certificate of a1 expires in 22h 59m 0s", runbook_url: docs/operate/alerts.md#dbfscertificateexpiring}
          - exp_labels: {cluster: 'c18', node: 'g1', severity: 'warning'}
            exp_annotations: {summary: "The certificate of g1 expires in 22h 59m 0s", runbook_url: docs/operate/alerts.md#dbfscertificateexpiring}
  - name: DbfsAuditRecordsDropped
    interval: 1m
    input_series:
      - {series: 'dbfs_audit_records_dropped_total{cluster="supernodes", node="s1"}', values: '0x3 7x70'}
    alert_rule_test:
      - {eval_time: 3m, alertname: DbfsAuditRecordsDropped}
      - eval_time: 5m
        alertname: DbfsAuditRecordsDropped
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', node: 's1', severity: 'warning'}
            exp_annotations: {summary: "s1 dropped audit records", runbook_url: docs/operate/alerts.md#dbfsauditrecordsdropped}
      - {eval_time: 70m, alertname: DbfsAuditRecordsDropped}
  - name: DbfsBackupKeyMissing
    interval: 1m
    input_series:
      - {series: 'dbfs_backup_key_missing{cluster="supernodes", node="s1"}', values: '0x3 1x30 0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: DbfsBackupKeyMissing}
      - eval_time: 30m
        alertname: DbfsBackupKeyMissing
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', severity: 'warning'}
            exp_annotations: {summary: "No complete backup has the current master key", runbook_url: docs/operate/alerts.md#dbfsbackupkeymissing}
      - {eval_time: 40m, alertname: DbfsBackupKeyMissing}
  - name: DbfsBackupOverdue
    interval: 1m
    input_series:
      - {series: 'dbfs_backup_overdue{cluster="supernodes", node="s1"}', values: '0x3 1x70 0x10'}
    alert_rule_test:
      - {eval_time: 6m, alertname: DbfsBackupOverdue}
      - eval_time: 70m
        alertname: DbfsBackupOverdue
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', severity: 'warning'}
            exp_annotations: {summary: "No metadata backup has succeeded for twice the interval", runbook_url: docs/operate/alerts.md#dbfsbackupoverdue}
      - {eval_time: 80m, alertname: DbfsBackupOverdue}
  - name: DbfsFoldsFailing
    interval: 1m
    input_series:
      - {series: 'dbfs_failing_folds{cluster="supernodes", node="s1"}', values: '0x3 2x20 0x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: DbfsFoldsFailing}
      - eval_time: 20m
        alertname: DbfsFoldsFailing
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', severity: 'warning'}
            exp_annotations: {summary: "Patches cannot be folded into chunks", runbook_url: docs/operate/alerts.md#dbfsfoldsfailing}
      - {eval_time: 30m, alertname: DbfsFoldsFailing}
  - name: DbfsSnapshotOverdue
    interval: 1m
    input_series:
      - {series: 'dbfs_snapshot_schedules_overdue{cluster="supernodes", node="s1"}', values: '0x3 2x20 0x10'}
    alert_rule_test:
      - {eval_time: 6m, alertname: DbfsSnapshotOverdue}
      - eval_time: 20m
        alertname: DbfsSnapshotOverdue
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', severity: 'warning'}
            exp_annotations: {summary: "A scheduled snapshot is overdue", runbook_url: docs/operate/alerts.md#dbfssnapshotoverdue}
      - {eval_time: 30m, alertname: DbfsSnapshotOverdue}
  - name: DbfsContentLost
    interval: 1m
    input_series:
      - {series: 'dbfs_lost_versions{cluster="supernodes", node="s1"}', values: '0x3 2x20 0x10'}
    alert_rule_test:
      - {eval_time: 6m, alertname: DbfsContentLost}
      - eval_time: 20m
        alertname: DbfsContentLost
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', severity: 'critical'}
            exp_annotations: {summary: "The content of some files is lost", runbook_url: docs/operate/alerts.md#dbfscontentlost}
      - {eval_time: 30m, alertname: DbfsContentLost}
  - name: DbfsMetadataDiverged
    interval: 1m
    input_series:
      - {series: 'dbfs_metadata_divergences{cluster="supernodes", node="s2"}', values: '0x3 2x10 0x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: DbfsMetadataDiverged}
      - eval_time: 6m
        alertname: DbfsMetadataDiverged
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', severity: 'critical'}
            exp_annotations: {summary: "The members of a Raft group hold contradicting metadata", runbook_url: docs/operate/alerts.md#dbfsmetadatadiverged}
      - {eval_time: 20m, alertname: DbfsMetadataDiverged}
  - name: DbfsRecoveryUnconfirmed
    interval: 1m
    input_series:
      - {series: 'dbfs_recovery_unconfirmed_groups{cluster="supernodes", node="s1"}', values: '0x3 1x70 0x10'}
    alert_rule_test:
      - {eval_time: 6m, alertname: DbfsRecoveryUnconfirmed}
      - eval_time: 70m
        alertname: DbfsRecoveryUnconfirmed
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', severity: 'warning'}
            exp_annotations: {summary: "A recovery or restore is waiting for confirmation", runbook_url: docs/operate/alerts.md#dbfsrecoveryunconfirmed}
      - {eval_time: 80m, alertname: DbfsRecoveryUnconfirmed}
  - name: DbfsGatewayDisconnected
    interval: 1m
    input_series:
      - {series: 'dbfs_gateway_registered{cluster="gateways", node="g1"}', values: '1x3 0x20 1x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: DbfsGatewayDisconnected}
      - eval_time: 20m
        alertname: DbfsGatewayDisconnected
        exp_alerts:
          - exp_labels: {cluster: 'gateways', node: 'g1', severity: 'warning'}
            exp_annotations: {summary: "Gateway g1 cannot reach the supernodes", runbook_url: docs/operate/alerts.md#dbfsgatewaydisconnected}
      - {eval_time: 30m, alertname: DbfsGatewayDisconnected}
  - name: DbfsGatewaySilent
    interval: 1m
    input_series:
      - {series: 'dbfs_gateways{node="s1", state="silent"}', values: '0x3 1x8 0x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: DbfsGatewaySilent}
      - eval_time: 8m
        alertname: DbfsGatewaySilent
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations: {summary: "A gateway sends no heartbeats to the supernodes", runbook_url: docs/operate/alerts.md#dbfsgatewaysilent}
      - {eval_time: 15m, alertname: DbfsGatewaySilent}
  - name: DbfsLinkBroken
    interval: 1m
    input_series:
      - {series: 'dbfs_broken_links{node="s1", port="data"}', values: '0x3 1x8 0x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: DbfsLinkBroken}
      - eval_time: 8m
        alertname: DbfsLinkBroken
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations: {summary: "A running server cannot be reached by another server", runbook_url: docs/operate/alerts.md#dbfslinkbroken}
      - {eval_time: 15m, alertname: DbfsLinkBroken}
  - name: DbfsGatewayOverloaded
    interval: 1m
    input_series:
      - {series: 'dbfs_gateway_transfers_waiting{cluster="gateways", node="g1"}', values: '0x3 5x20 0x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: DbfsGatewayOverloaded}
      - eval_time: 20m
        alertname: DbfsGatewayOverloaded
        exp_alerts:
          - exp_labels: {cluster: 'gateways', node: 'g1', severity: 'warning'}
            exp_annotations: {summary: "Transfers on gateway g1 are waiting for memory", runbook_url: docs/operate/alerts.md#dbfsgatewayoverloaded}
      - {eval_time: 30m, alertname: DbfsGatewayOverloaded}
  - name: DbfsKvShardUnavailable
    interval: 1m
    input_series:
      - {series: 'dbfs_kv_shards_unavailable{cluster="c1", node="a1", store="cache"}', values: '0x3 2x20 0x10'}
      - {series: 'dbfs_kv_shards_unavailable{cluster="c1", node="a1", store="other"}', values: '0x35'}
    alert_rule_test:
      - {eval_time: 4m, alertname: DbfsKvShardUnavailable}
      - eval_time: 20m
        alertname: DbfsKvShardUnavailable
        exp_alerts:
          - exp_labels: {cluster: 'c1', store: 'cache', severity: 'critical'}
            exp_annotations: {summary: "Store cache has shards without a leader", runbook_url: docs/operate/alerts.md#dbfskvshardunavailable}
      - {eval_time: 30m, alertname: DbfsKvShardUnavailable}
  - name: DbfsKvShardLost
    interval: 1m
    input_series:
      - {series: 'dbfs_kv_shards_lost{cluster="c1", node="a1", store="cache"}', values: '0x3 1x30 0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: DbfsKvShardLost}
      - eval_time: 30m
        alertname: DbfsKvShardLost
        exp_alerts:
          - exp_labels: {cluster: 'c1', store: 'cache', severity: 'critical'}
            exp_annotations: {summary: "Store cache has lost shards", runbook_url: docs/operate/alerts.md#dbfskvshardlost}
      - {eval_time: 40m, alertname: DbfsKvShardLost}
  - name: DbfsKvStoreStranded
    interval: 1m
    input_series:
      - {series: 'dbfs_kv_store_stranded{cluster="supernodes", node="s1", store="cache"}', values: '0x3 1x30 0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: DbfsKvStoreStranded}
      - eval_time: 30m
        alertname: DbfsKvStoreStranded
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', store: 'cache', severity: 'warning'}
            exp_annotations: {summary: "Store cache is unregistered, or its cluster is retired", runbook_url: docs/operate/alerts.md#dbfskvstorestranded}
      - {eval_time: 40m, alertname: DbfsKvStoreStranded}
  - name: DbfsKvShardDegraded
    interval: 1m
    input_series:
      - {series: 'dbfs_kv_shards_degraded{cluster="c1", node="a1", store="cache"}', values: '0x3 1x20 0x10'}
      - {series: 'dbfs_kv_shards_degraded{cluster="c1", node="a1", store="other"}', values: '0x35'}
    alert_rule_test:
      - {eval_time: 10m, alertname: DbfsKvShardDegraded}
      - eval_time: 20m
        alertname: DbfsKvShardDegraded
        exp_alerts:
          - exp_labels: {cluster: 'c1', store: 'cache', severity: 'warning'}
            exp_annotations: {summary: "Store cache has shards with too few up-to-date replicas", runbook_url: docs/operate/alerts.md#dbfskvsharddegraded}
      - {eval_time: 30m, alertname: DbfsKvShardDegraded}
  - name: DbfsKvQuotaNearFull
    interval: 1m
    input_series:
      - {series: 'dbfs_kv_fullest_shard_ratio{cluster="c1", node="a1", store="cache"}', values: '0.5x3 0.95x20 0.9x10'}
      - {series: 'dbfs_kv_fullest_shard_ratio{cluster="c1", node="a1", store="other"}', values: '0x35'}
    alert_rule_test:
      - {eval_time: 10m, alertname: DbfsKvQuotaNearFull}
      - eval_time: 20m
        alertname: DbfsKvQuotaNearFull
        exp_alerts:
          - exp_labels: {cluster: 'c1', store: 'cache', severity: 'warning'}
            exp_annotations: {summary: "A shard of store cache uses 95% of its quota", runbook_url: docs/operate/alerts.md#dbfskvquotanearfull}
      - {eval_time: 30m, alertname: DbfsKvQuotaNearFull}
  - name: DbfsBackupIncomplete
    interval: 1m
    input_series:
      - {series: 'dbfs_backup_missing_stores_total{cluster="supernodes", node="s1"}', values: '0x3 1x440'}
    alert_rule_test:
      - {eval_time: 3m, alertname: DbfsBackupIncomplete}
      - eval_time: 6h
        alertname: DbfsBackupIncomplete
        exp_alerts:
          - exp_labels: {cluster: 'supernodes', severity: 'warning'}
            exp_annotations: {summary: "A recent scheduled backup lacks a key-value store", runbook_url: docs/operate/alerts.md#dbfsbackupincomplete}
      - {eval_time: 430m, alertname: DbfsBackupIncomplete}
  - name: DbfsErasureHeld
    interval: 1m
    input_series:
      - {series: 'dbfs_erasure_held{cluster="alpha", node="s1"}', values: '0x3 1x70 0x10'}
      - {series: 'dbfs_erasure_held{cluster="beta", node="s1"}', values: '0x85'}
    alert_rule_test:
      - {eval_time: 60m, alertname: DbfsErasureHeld}
      - eval_time: 70m
        alertname: DbfsErasureHeld
        exp_alerts:
          - exp_labels: {cluster: 'alpha', severity: 'warning'}
            exp_annotations: {summary: "Erasure coding in cluster alpha has been on hold for an hour", runbook_url: docs/operate/alerts.md#dbfserasureheld}
      - {eval_time: 80m, alertname: DbfsErasureHeld}
  - name: DbfsWebhookFailing
    interval: 1m
    input_series:
      - {series: 'dbfs_webhook_failing{cluster="supernodes", node="s1", webhook="jobs"}', values: '0x3 1x20 0x10'}
      - {series: 'dbfs_webhook_failing{cluster="supernodes", node="s1", webhook="other"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 8m, alertname: DbfsWebhookFailing}
      - eval_time: 10m
        alertname: DbfsWebhookFailing
        exp_alerts:
          - exp_labels: {webhook: 'jobs', severity: 'warning'}
            exp_annotations: {summary: "Webhook jobs is failing", runbook_url: docs/operate/alerts.md#dbfswebhookfailing}
      - {eval_time: 30m, alertname: DbfsWebhookFailing}
  - name: DbfsWebhookLag
    interval: 1m
    input_series:
      - {series: 'dbfs_webhook_lag_seconds{cluster="supernodes", node="s1", webhook="jobs"}', values: '3000x3 4000x20 60x10'}
      - {series: 'dbfs_webhook_lag_seconds{cluster="supernodes", node="s1", webhook="other"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 18m, alertname: DbfsWebhookLag}
      - eval_time: 20m
        alertname: DbfsWebhookLag
        exp_alerts:
          - exp_labels: {webhook: 'jobs', severity: 'warning'}
            exp_annotations: {summary: "Webhook jobs is more than an hour behind", runbook_url: docs/operate/alerts.md#dbfswebhooklag}
      - {eval_time: 30m, alertname: DbfsWebhookLag}
  - name: DbfsWebhookMissedEvents
    interval: 1m
    input_series:
      - {series: 'dbfs_webhook_missed_buckets{cluster="supernodes", node="s1", webhook="jobs"}', values: '0x3 2x20 0x10'}
      - {series: 'dbfs_webhook_missed_buckets{cluster="supernodes", node="s1", webhook="other"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 3m, alertname: DbfsWebhookMissedEvents}
      - eval_time: 5m
        alertname: DbfsWebhookMissedEvents
        exp_alerts:
          - exp_labels: {webhook: 'jobs', severity: 'warning'}
            exp_annotations: {summary: "Webhook jobs has missed events", runbook_url: docs/operate/alerts.md#dbfswebhookmissedevents}
      - {eval_time: 30m, alertname: DbfsWebhookMissedEvents}
  - name: DbfsWebhookPaused
    interval: 1m
    input_series:
      - {series: 'dbfs_webhook_paused{cluster="supernodes", node="s1", webhook="jobs"}', values: '0x3 1x70 0x10'}
      - {series: 'dbfs_webhook_paused{cluster="supernodes", node="s1", webhook="other"}', values: '0x80'}
    alert_rule_test:
      - {eval_time: 60m, alertname: DbfsWebhookPaused}
      - eval_time: 70m
        alertname: DbfsWebhookPaused
        exp_alerts:
          - exp_labels: {webhook: 'jobs', severity: 'warning'}
            exp_annotations: {summary: "Webhook jobs has not been resumed since a restore", runbook_url: docs/operate/alerts.md#dbfswebhookpaused}
      - {eval_time: 80m, alertname: DbfsWebhookPaused}
  - name: DbfsTierFailing
    interval: 1m
    input_series:
      - {series: 'dbfs_tier_failing{cluster="supernodes", node="s1", tier="cold"}', values: '0x3 1x20 0x10'}
      - {series: 'dbfs_tier_failing{cluster="supernodes", node="s1", tier="other"}', values: '0x35'}
    alert_rule_test:
      - {eval_time: 8m, alertname: DbfsTierFailing}
      - eval_time: 10m
        alertname: DbfsTierFailing
        exp_alerts:
          - exp_labels: {tier: 'cold', severity: 'warning'}
            exp_annotations: {summary: "Tier cold is failing or has lost chunks", runbook_url: docs/operate/alerts.md#dbfstierfailing}
      - {eval_time: 30m, alertname: DbfsTierFailing}
  - name: DbfsTierReadOnly
    interval: 1m
    input_series:
      - {series: 'dbfs_tier_read_only{cluster="supernodes", node="s1", tier="cold"}', values: '0x3 1x70 0x10'}
    alert_rule_test:
      - {eval_time: 6m, alertname: DbfsTierReadOnly}
      - eval_time: 70m
        alertname: DbfsTierReadOnly
        exp_alerts:
          - exp_labels: {tier: 'cold', severity: 'warning'}
            exp_annotations: {summary: "Tier cold has not been taken over since a restore", runbook_url: docs/operate/alerts.md#dbfstierreadonly}
      - {eval_time: 80m, alertname: DbfsTierReadOnly}
  - name: DbfsTierBacklog
    interval: 1m
    input_series:
      - {series: 'dbfs_tier_waiting_bytes{namespace="slow", tier="cold"}', values: '1048576x40 0x10'}
      - {series: 'dbfs_tier_waiting_bytes{namespace="slow", tier="other"}', values: '0x50'}
      - {series: 'dbfs_tier_written_bytes_total{namespace="slow", cluster="c1", node="a1"}', values: '0+1000x50'}
      - {series: 'dbfs_tier_waiting_bytes{namespace="fast", tier="cold"}', values: '1048576x50'}
      - {series: 'dbfs_tier_written_bytes_total{namespace="fast", cluster="c1", node="a1"}', values: '0+1048576x50'}
      - {series: 'dbfs_tier_waiting_bytes{namespace="idle", tier="cold"}', values: '0x50'}
      - {series: 'dbfs_tier_written_bytes_total{namespace="idle", cluster="c1", node="a1"}', values: '0x50'}
    alert_rule_test:
      - {eval_time: 25m, alertname: DbfsTierBacklog}
      - eval_time: 35m
        alertname: DbfsTierBacklog
        exp_alerts:
          - exp_labels: {namespace: 'slow', tier: 'cold', severity: 'warning'}
            exp_annotations: {summary: "Tier cold needs over an hour to upload its backlog of 1MiB", runbook_url: docs/operate/alerts.md#dbfstierbacklog}
      - {eval_time: 45m, alertname: DbfsTierBacklog}
  - name: DbfsMountFailing
    interval: 1m
    input_series:
      - {series: 'dbfs_mount_failed{cluster="mounts", node="a:/mnt"}', values: '0x10 1x5 0x80'}
      - {series: 'dbfs_mount_unsaved_files_total{cluster="mounts", node="a:/mnt"}', values: '0x95'}
      - {series: 'dbfs_mount_failed{cluster="mounts", node="b:/mnt"}', values: '0x95'}
      - {series: 'dbfs_mount_unsaved_files_total{cluster="mounts", node="b:/mnt"}', values: '0x10 2x85'}
    alert_rule_test:
      - {eval_time: 8m, alertname: DbfsMountFailing}
      - eval_time: 13m
        alertname: DbfsMountFailing
        exp_alerts:
          - exp_labels: {node: 'a:/mnt', severity: 'warning'}
            exp_annotations: {summary: "Mount a:/mnt has failed, or could not store files", runbook_url: docs/operate/alerts.md#dbfsmountfailing}
          - exp_labels: {node: 'b:/mnt', severity: 'warning'}
            exp_annotations: {summary: "Mount b:/mnt has failed, or could not store files", runbook_url: docs/operate/alerts.md#dbfsmountfailing}
      - {eval_time: 90m, alertname: DbfsMountFailing}
  - name: DbfsMountFailing, after the mount of a volume has exited
    interval: 1m
    input_series:
      - {series: 'dbfs_mount_failed{cluster="mounts", node="h1", volume="v1"}', values: '0x3 stale'}
      - {series: 'dbfs_mount_unsaved_files_total{cluster="mounts", node="h1", volume="v1"}', values: '0 0 1 1 stale'}
    alert_rule_test:
      - {eval_time: 1m, alertname: DbfsMountFailing}
      - eval_time: 10m
        alertname: DbfsMountFailing
        exp_alerts:
          - exp_labels: {node: 'h1', volume: 'v1', severity: 'warning'}
            exp_annotations: {summary: "Mount v1 on h1 has failed, or could not store files", runbook_url: docs/operate/alerts.md#dbfsmountfailing}
      - {eval_time: 65m, alertname: DbfsMountFailing}
  - name: DbfsVolumeFailed
    interval: 1m
    input_series:
      - {series: 'dbfs_csi_failed_volumes{cluster="mounts", node="h1"}', values: '1x7 0x2'}
    alert_rule_test:
      - {eval_time: 4m, alertname: DbfsVolumeFailed}
      - eval_time: 6m
        alertname: DbfsVolumeFailed
        exp_alerts:
          - exp_labels: {node: 'h1', severity: 'critical'}
            exp_annotations: {summary: "Host h1 cannot mount volumes that its pods need", runbook_url: docs/operate/alerts.md#dbfsvolumefailed}
      - {eval_time: 9m, alertname: DbfsVolumeFailed}
  - name: DbfsVolumeFilesUnsaved
    interval: 1m
    input_series:
      - {series: 'dbfs_csi_unsaved_files{cluster="mounts", node="h1", pod="old"}', values: '0 2 stale'}
      - {series: 'dbfs_csi_unsaved_files{cluster="mounts", node="h1", pod="new"}', values: '_x4 2x3 0x2'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsVolumeFilesUnsaved}
      - eval_time: 3m
        alertname: DbfsVolumeFilesUnsaved
        exp_alerts:
          - exp_labels: {node: 'h1', severity: 'warning'}
            exp_annotations: {summary: "Host h1 holds files that its volumes could not store", runbook_url: docs/operate/alerts.md#dbfsvolumefilesunsaved}
      - {eval_time: 9m, alertname: DbfsVolumeFilesUnsaved}
  - name: DbfsCorruptionFound, before the first scrape
    interval: 1m
    input_series:
      - {series: 'dbfs_damaged_copies_total{cluster="c1", node="a1"}', values: '_ 3x65'}
      - {series: 'process_start_time_seconds{cluster="c1", node="a1"}', values: '_ 50x65'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsCorruptionFound}
      - eval_time: 2m
        alertname: DbfsCorruptionFound
        exp_alerts:
          - exp_labels: {cluster: 'c1', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "a1 in c1 found corrupt or missing replicas", runbook_url: docs/operate/alerts.md#dbfscorruptionfound}
      - {eval_time: 62m, alertname: DbfsCorruptionFound}
  - name: DbfsAuditRecordsDropped, before the first scrape
    interval: 1m
    input_series:
      - {series: 'dbfs_audit_records_dropped_total{cluster="c1", node="a1"}', values: '_ 3x65'}
      - {series: 'process_start_time_seconds{cluster="c1", node="a1"}', values: '_ 50x65'}
    alert_rule_test:
      - {eval_time: 0m, alertname: DbfsAuditRecordsDropped}
      - eval_time: 2m
        alertname: DbfsAuditRecordsDropped
        exp_alerts:
          - exp_labels: {cluster: 'c1', node: 'a1', severity: 'warning'}
            exp_annotations: {summary: "a1 dropped audit records", runbook_url: docs/operate/alerts.md#dbfsauditrecordsdropped}
      - {eval_time: 62m, alertname: DbfsAuditRecordsDropped}
  - name: DbfsVolumeRestarted
    interval: 1m
    input_series:
      - {series: 'dbfs_csi_mount_restarts_total{cluster="mounts", node="h1"}', values: '0 0 1 1'}
    alert_rule_test:
      - {eval_time: 1m, alertname: DbfsVolumeRestarted}
      - eval_time: 3m
        alertname: DbfsVolumeRestarted
        exp_alerts:
          - exp_labels: {node: 'h1', severity: 'warning'}
            exp_annotations: {summary: "A mount on host h1 was replaced; its containers may need a restart", runbook_url: docs/operate/alerts.md#dbfsvolumerestarted}
