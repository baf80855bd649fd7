# Two installations with the same cluster and node names: promtool test rules monitoring/tests/namespaces.yml
rule_files: [../rules/recorded.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [dbfs-recorded, dbfs]
tests:
  - name: A healthy installation neither hides nor shares the alerts of another
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_leads{namespace="bad", cluster="c", node="a1"}', values: '0x30'}
      - {series: 'dbfs_raft_leads{namespace="good", cluster="c", node="a1"}', values: '1x30'}
      - {series: 'dbfs_raft_voter_reached{namespace="bad", cluster="c", node="a1"}', values: '1x30'}
      - {series: 'dbfs_raft_voter_reached{namespace="good", cluster="c", node="a1"}', values: '1x30'}
      - {series: 'dbfs_raft_voter_reached{namespace="bad", cluster="c", node="a2"}', values: '1x30'}
      - {series: 'dbfs_raft_voter_reached{namespace="good", cluster="c", node="a2"}', values: '1x30'}
      - {series: 'dbfs_raft_voter_reached{namespace="bad", cluster="c", node="a3"}', values: '0x30'}
      - {series: 'dbfs_raft_voter_reached{namespace="good", cluster="c", node="a3"}', values: '1x30'}
      - {series: 'dbfs_raft_member_silent_seconds{namespace="bad", cluster="c", node="a1"}', values: '60x30'}
      - {series: 'dbfs_raft_member_silent_seconds{namespace="good", cluster="c", node="a1"}', values: '0x30'}
      - {series: 'dbfs_raft_leaderships_total{namespace="bad", cluster="c", node="a1"}', values: '0+1x30'}
      - {series: 'dbfs_raft_leaderships_total{namespace="good", cluster="c", node="a1"}', values: '1x30'}
      - {series: 'dbfs_raft_apply_lag_entries{namespace="bad", cluster="c", node="a1"}', values: '20000x30'}
      - {series: 'dbfs_raft_apply_lag_entries{namespace="good", cluster="c", node="a1"}', values: '0x30'}
      - {series: 'dbfs_chunks_short{namespace="bad", cluster="c", node="a1"}', values: '7x30'}
      - {series: 'dbfs_chunks_short{namespace="good", cluster="c", node="a1"}', values: '0x30'}
      - {series: 'dbfs_chunks_at_risk{namespace="bad", cluster="c", node="a1"}', values: '3x30'}
      - {series: 'dbfs_chunks_at_risk{namespace="good", cluster="c", node="a1"}', values: '0x30'}
      - {series: 'dbfs_repair_left_bytes{namespace="bad", cluster="c", node="a1"}', values: '3x30'}
      - {series: 'dbfs_repair_left_bytes{namespace="good", cluster="c", node="a1"}', values: '3x30'}
      - {series: 'dbfs_repair_copying{namespace="bad", cluster="c", node="a1"}', values: '0x30'}
      - {series: 'dbfs_repair_copying{namespace="good", cluster="c", node="a1"}', values: '1x30'}
      - {series: 'dbfs_requests_total{namespace="bad", cluster="c", node="a1", outcome="ok"}', values: '0+60x30'}
      - {series: 'dbfs_requests_total{namespace="good", cluster="c", node="a1", outcome="ok"}', values: '0+60000x30'}
      - {series: 'dbfs_requests_total{namespace="bad", cluster="c", node="a1", outcome="Busy"}', values: '0+60x30'}
      - {series: 'dbfs_request_seconds_bucket{namespace="bad", cluster="c", node="a1", le="0.5"}', values: '0x30'}
      - {series: 'dbfs_request_seconds_bucket{namespace="good", cluster="c", node="a1", le="0.5"}', values: '0+60000x30'}
      - {series: 'dbfs_request_seconds_bucket{namespace="bad", cluster="c", node="a1", le="2"}', values: '0+60x30'}
      - {series: 'dbfs_request_seconds_bucket{namespace="good", cluster="c", node="a1", le="2"}', values: '0+60000x30'}
      - {series: 'dbfs_request_seconds_bucket{namespace="bad", cluster="c", node="a1", le="+Inf"}', values: '0+60x30'}
      - {series: 'dbfs_request_seconds_bucket{namespace="good", cluster="c", node="a1", le="+Inf"}', values: '0+60000x30'}
      - {series: 'dbfs_request_bytes_total{namespace="bad", cluster="c", node="a1"}', values: '0+60x30'}
      - {series: 'dbfs_request_bytes_total{namespace="good", cluster="c", node="a1"}', values: '0+120x30'}
      - {series: 'dbfs_reply_bytes_total{namespace="bad", cluster="c", node="a1"}', values: '0+180x30'}
      - {series: 'dbfs_reply_bytes_total{namespace="good", cluster="c", node="a1"}', values: '0+240x30'}
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="DbfsNoLeader", namespace="bad"}', value: 1}
          - {labels: '{alertname="DbfsQuorumAtRisk", namespace="bad"}', value: 1}
          - {labels: '{alertname="DbfsMemberDown", namespace="bad"}', value: 1}
          - {labels: '{alertname="DbfsLeaderFlapping", namespace="bad"}', value: 1}
          - {labels: '{alertname="DbfsApplyLag", namespace="bad"}', value: 1}
          - {labels: '{alertname="DbfsCopiesMissing", namespace="bad"}', value: 1}
          - {labels: '{alertname="DbfsSingleCopies", namespace="bad"}', value: 1}
          - {labels: '{alertname="DbfsRepairStalled", namespace="bad"}', value: 1}
          - {labels: '{alertname="DbfsErrorRatio", namespace="bad"}', value: 1}
          - {labels: '{alertname="DbfsLatency", namespace="bad"}', value: 1}
      - expr: sum by (namespace) (cluster:dbfs_request_errors:ratio_rate5m)
        eval_time: 25m
        exp_samples:
          - {labels: '{namespace="bad"}', value: 0.5}
          - {labels: '{namespace="good"}', value: 0}
      - expr: sum by (namespace) (node:dbfs_bytes:rate5m)
        eval_time: 25m
        exp_samples:
          - {labels: '{namespace="bad"}', value: 4}
          - {labels: '{namespace="good"}', value: 6}
  - name: DbfsNoLeader, when all members of one installation are down
    interval: 1m
    input_series:
      - {series: 'dbfs_raft_leads{namespace="bad", cluster="c", node="a1"}', values: '1 1 stale'}
      - {series: 'dbfs_raft_leads{namespace="good", cluster="c", node="a1"}', values: '1x5'}
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="DbfsNoLeader", namespace="bad"}', value: 1}
