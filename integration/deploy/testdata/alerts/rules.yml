# Run by TestAlerts with promtool: when alerts are raised, and when not.
rule_files: [../../../../deploy/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: the last pod is deleted
    interval: 1m
    input_series:
      - {series: 'up{job="atoll",instance="atoll-meta-0"}', values: '1x10 stale'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 10m}
      - expr: 'ALERTS'
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollAbsent",alertstate="firing",job="atoll",severity="critical"}', value: 1}
  - name: the primary is a node that nobody scrapes
    interval: 1m
    input_series:
      - {series: 'atoll_replication_primary{instance="data-1:9379"}', values: '0x10'}
      - {series: 'atoll_control_primary_serving{instance="meta-1:9379"}', values: '1x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="AtollNoPrimary"}', eval_time: 5m}
  - name: group 1 has one primary, group 2 has two, and group 3 has none
    interval: 1m
    input_series:
      - {series: 'atoll_replication_primary{instance="a1:9379"}', values: '1x10'}
      - {series: 'atoll_replication_group{instance="a1:9379"}', values: '1x10'}
      - {series: 'atoll_replication_primary{instance="b1:9379"}', values: '1x10'}
      - {series: 'atoll_replication_group{instance="b1:9379"}', values: '2x10'}
      - {series: 'atoll_replication_primary{instance="b2:9379"}', values: '1x10'}
      - {series: 'atoll_replication_group{instance="b2:9379"}', values: '2x10'}
      - {series: 'atoll_group_primary_serving{group="1",instance="meta-1:9379"}', values: '1x10'}
      - {series: 'atoll_group_primary_serving{group="3",instance="meta-1:9379"}', values: '0x10'}
    promql_expr_test:
      - expr: 'ALERTS{alertname=~"AtollTwoPrimaries|AtollGroupNoPrimary"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollTwoPrimaries",alertstate="firing",group="2",severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="AtollGroupNoPrimary",alertstate="firing",group="3",severity="critical"}', value: 1}
  - name: the primary is down
    interval: 1m
    input_series:
      - {series: 'atoll_replication_primary{instance="data-1:9379"}', values: '0x10'}
      - {series: 'atoll_control_primary_serving{instance="meta-1:9379"}', values: '0x10'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="AtollNoPrimary"}'
        eval_time: 5m
        exp_samples: [{labels: 'ALERTS{alertname="AtollNoPrimary",alertstate="firing",severity="critical"}', value: 1}]
  - name: the primary is down, and no metadata node tells of it
    interval: 1m
    input_series:
      - {series: 'atoll_replication_primary{instance="data-1:9379"}', values: '0x10'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="AtollNoPrimary"}'
        eval_time: 5m
        exp_samples: [{labels: 'ALERTS{alertname="AtollNoPrimary",alertstate="firing",severity="critical"}', value: 1}]
  - name: a certificate of 10 hours that isn't renewed, with 3 hours left, and with 30 minutes
    interval: 2m
    input_series:
      - {series: 'atoll_tls_not_before_seconds{certificate="cluster",instance="data-1:9379"}', values: '0x300'}
      - {series: 'atoll_tls_not_after_seconds{certificate="cluster",instance="data-1:9379"}', values: '36000x300'}
      - {series: 'atoll_tls_not_before_seconds{certificate="authority",instance="data-1:9379"}', values: '0x300'}
      - {series: 'atoll_tls_not_after_seconds{certificate="authority",instance="data-1:9379"}', values: '315360000x300'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname=~"AtollCertificateEnds|AtollAuthorityEnds"}', eval_time: 7h}
      - expr: 'ALERTS{alertname=~"AtollCertificateEnds|AtollAuthorityEnds"}'
        eval_time: 570m
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollCertificateEnds",alertstate="firing",certificate="cluster",instance="data-1:9379",severity="critical"}', value: 1}
  - name: problems raise an alert only where no other alert covers them
    interval: 1m
    input_series:
      - {series: 'up{job="atoll",instance="meta-1:9379"}', values: '1x60'}
      - {series: 'atoll_problems{code="replicated_writes_refused",severity="critical",instance="meta-1:9379"}', values: '1x30'}
      - {series: 'atoll_problems{code="min_insync_low",severity="warning",instance="meta-1:9379"}', values: '1x30'}
      - {series: 'atoll_problems{code="disk_low",severity="warning",instance="meta-1:9379"}', values: '0x30'}
      - {series: 'atoll_problems{code="node_down",severity="warning",instance="meta-1:9379"}', values: '1x30'}
    promql_expr_test:
      - expr: 'ALERTS'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollReplicatedWritesRefused",alertstate="firing",severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="AtollProblem",alertstate="firing",code="min_insync_low",severity="warning"}', value: 1}
  - name: writes that don't commit raise an alert without a known cause
    interval: 1m
    input_series:
      - {series: 'up{job="atoll",instance="meta-1:9379"}', values: '1x30'}
      - {series: 'atoll_problems{code="commits_stalled",severity="critical",instance="meta-1:9379"}', values: '0x9 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 9m}
      - expr: 'ALERTS'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollWritesStalled",alertstate="firing",code="commits_stalled",severity="critical"}', value: 1}
  - name: failed moves and refused namespaces raise their own alerts, and running moves none
    interval: 1m
    input_series:
      - {series: 'up{job="atoll",instance="meta-1:9379"}', values: '1x60'}
      - {series: 'atoll_problems{code="namespace_refused",severity="critical",instance="meta-1:9379"}', values: '0x9 1x20'}
      - {series: 'atoll_control_moves{state="running",instance="meta-1:9379"}', values: '2x30'}
      - {series: 'atoll_control_moves{state="failed",instance="meta-1:9379"}', values: '0x9 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 9m}
      - expr: 'ALERTS'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollNamespaceRefused",alertstate="firing",severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="AtollMoveFailed",alertstate="firing",severity="warning"}', value: 1}
  - name: data nodes of the evacuated group 2 and of group 3 stop, as does a server of group 2; then group 2 is removed
    interval: 1m
    input_series:
      - {series: 'up{job="atoll",instance="b1:9379"}', values: '1x4 0x30'}
      - {series: 'up{job="atoll",instance="b2:9379"}', values: '1x4 0x30'}
      - {series: 'up{job="atoll",instance="c1:9379"}', values: '1x4 0x30'}
      - {series: 'atoll_replication_group{instance="b1:9379"}', values: '2x4 stale'}
      - {series: 'atoll_replication_group{instance="b2:9379"}', values: '2x4 stale'}
      - {series: 'atoll_raft_ready{instance="b2:9379"}', values: '1x4 stale'}
      - {series: 'atoll_replication_group{instance="c1:9379"}', values: '3x4 stale'}
      - {series: 'atoll_group_drained{group="2",instance="meta-1:9379"}', values: '1x15 stale'}
      - {series: 'atoll_group_drained{group="3",instance="meta-2:9379"}', values: '1x1 stale'}
      - {series: 'atoll_group_drained{group="3",instance="meta-1:9379"}', values: '_x2 0x30'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="AtollDown"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollDown",alertstate="firing",instance="b2:9379",job="atoll",severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="AtollDown",alertstate="firing",instance="c1:9379",job="atoll",severity="critical"}', value: 1}
  - name: one disk fills up, one is fuller and steady, and one fills quickly but is still mostly empty
    interval: 5m
    input_series:
      - {series: 'atoll_disk_free_bytes{instance="filling"}', values: '240-1x96'}
      - {series: 'atoll_disk_free_bytes{instance="steady"}', values: '100x96'}
      - {series: 'atoll_disk_free_bytes{instance="new"}', values: '990-5x96'}
      - {series: 'atoll_disk_capacity_bytes{instance="filling"}', values: '1000x96'}
      - {series: 'atoll_disk_capacity_bytes{instance="steady"}', values: '1000x96'}
      - {series: 'atoll_disk_capacity_bytes{instance="new"}', values: '1000x96'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="AtollDiskFillingUp"}'
        eval_time: 7h
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollDiskFillingUp",alertstate="firing",instance="filling",severity="warning"}', value: 1}
  - name: a standby region is cut off, and has no copy of group 3
    interval: 1m
    input_series:
      - {series: 'atoll_region_lag_seconds{region="east",group="1"}', values: '0x10'}
      - {series: 'atoll_region_lag_seconds{region="west",group="1"}', values: '0+60x10'}
      - {series: 'atoll_region_lag_seconds{region="west",group="2"}', values: '0+60x10'}
      - {series: 'atoll_region_lag_seconds{region="west",group="3"}', values: 'NaN NaN NaN NaN NaN NaN'}
      - {series: 'atoll_replication_source_up{instance="west-1:9379"}', values: '0x10'}
      - {series: 'atoll_replication_primary{instance="west-1:9379"}', values: '0x10'}
      - {series: 'atoll_replication_standby_connected{instance="west-1:9379",node="west-1"}', values: '0x10'}
    promql_expr_test:
      - expr: 'ALERTS{alertname=~"AtollStandbyBehind|AtollReplicaAlone"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollStandbyBehind",alertstate="firing",region="west",severity="warning"}', value: 1}
  - name: the commit leader is busy nine tenths of the time, the flush half, and an applier catches up for ten minutes
    interval: 1m
    input_series:
      - {series: 'atoll_store_busy_seconds_total{instance="data-1:9379",stage="commit"}', values: '0+54x45'}
      - {series: 'atoll_store_busy_seconds_total{instance="data-1:9379",stage="flush"}', values: '0+30x45'}
      - {series: 'atoll_store_busy_seconds_total{instance="data-2:9379",stage="apply"}', values: '0x29 0+60x10 600x5'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="AtollWritesNearCeiling",alertstate="firing"}'
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="AtollWritesNearCeiling",alertstate="firing",instance="data-1:9379",severity="warning",stage="commit"}', value: 1}
