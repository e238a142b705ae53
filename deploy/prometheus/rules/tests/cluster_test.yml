# Tests for the alerts in the group streamhouse-cluster, with unscaled durations.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 15s

tests:
  - name: a node is down for 2 minutes
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x20 0x20 1x100'
    promql_expr_test:
      - eval_time: 6m45s
        expr: count by (alertname) (ALERTS{alertname="NodeDown",alertstate="firing"})
        exp_samples: []
      - eval_time: 7m30s
        expr: count by (alertname) (ALERTS{alertname="NodeDown",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeDown"}', value: 1}]
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="NodeDown",alertstate="firing"})
        exp_samples: []

  - name: nothing is scraped
    interval: 15s
    input_series:
      - series: 'up{job="node-exporter",instance="n1:9100"}'
        values: '1x60'
    alert_rule_test:
      - eval_time: 1m45s
        alertname: NodeDown
        exp_alerts: []
      - eval_time: 3m
        alertname: NodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse}
            exp_annotations:
              summary: "Prometheus has no StreamHouse targets"
              description: Prometheus has had no target in job streamhouse for 2 minutes.
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/NodeDown.md

  - name: a node is restarted
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x20 0x6 1x100'
    promql_expr_test:
      - eval_time: 6m30s
        expr: count by (alertname) (ALERTS{alertname="NodeDown",alertstate="firing"})
        exp_samples: []
      - eval_time: 8m
        expr: count by (alertname) (ALERTS{alertname="NodeDown",alertstate="firing"})
        exp_samples: []

  - name: a node starts three times
    interval: 15s
    input_series:
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '5+15x20 5+15x10 5+15x10 5+15x200'
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '5+15x40 5+15x200'
    promql_expr_test:
      - eval_time: 10m30s
        expr: count by (alertname) (ALERTS{alertname="NodeRestarting",alertstate="firing"})
        exp_samples: []
      - eval_time: 10m45s
        expr: count by (alertname) (ALERTS{alertname="NodeRestarting",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeRestarting"}', value: 1}]
      - eval_time: 31m
        expr: count by (alertname) (ALERTS{alertname="NodeRestarting",alertstate="firing"})
        exp_samples: []

  - name: steps of the clock are no restarts
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1000x29 1001 1000 90000 1000x30'
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '5+60x63'
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",error_type="failed"}'
        values: '7x63'
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="retention"}'
        values: '7x63'
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="failed"}'
        values: '7x63'
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="reset"}'
        values: '7x63'
      - series: 'streamhouse_queue_malformed_due_times_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer"}'
        values: '7x63'
    promql_expr_test:
      - eval_time: 33m
        expr: count by (alertname) (ALERTS{alertname="NodeRestarting",alertstate="firing"})
        exp_samples: []
      - eval_time: 33m
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: []
      - eval_time: 33m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: []
      - eval_time: 33m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsFailing",alertstate="firing"})
        exp_samples: []
      - eval_time: 33m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsSkipped",alertstate="firing"})
        exp_samples: []
      - eval_time: 33m
        expr: count by (alertname) (ALERTS{alertname="QueueDueTimesUnusable",alertstate="firing"})
        exp_samples: []

  - name: the metadata group has no leader
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x400'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x20 0x20 1x40'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x80'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '0x80'
      - series: 'streamhouse_ready{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x20 0x20 1x40'
      - series: 'streamhouse_ready{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x20 0x20 1x40'
      - series: 'streamhouse_ready{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x20 0x20 1x40'
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertname="NoQuorum",alertstate="firing"})
        exp_samples: []
      - eval_time: 6m30s
        expr: count by (alertname) (ALERTS{alertname="NoQuorum",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NoQuorum"}', value: 1}]
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="NoQuorum",alertstate="firing"})
        exp_samples: []

  - name: the leader is unreachable only from Prometheus
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x20 0x40'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x60'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x20 stale'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x60'
      - series: 'streamhouse_ready{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x20 stale'
      - series: 'streamhouse_ready{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x60'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="NoQuorum"})
        exp_samples: []
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="NodeDown",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeDown"}', value: 1}]

  - name: an election
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x400'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x20 0x40'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x22 1x40'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '0x80'
    promql_expr_test:
      - eval_time: 5m30s
        expr: count by (alertname) (ALERTS{alertname="NoQuorum",alertstate="firing"})
        exp_samples: []
      - eval_time: 7m
        expr: count by (alertname) (ALERTS{alertname="NoQuorum",alertstate="firing"})
        exp_samples: []

  - name: no node is left
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x20 0x40'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x20 0x40'
      - series: 'up{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x20 0x40'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x20 stale'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x20 stale'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '0x20 stale'
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="NoQuorum",alertstate="firing"})
        exp_samples: []
      - eval_time: 6m45s
        expr: count by (alertname) (ALERTS{alertname="NoQuorum",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NoQuorum"}', value: 1}]

  - name: a shard without a leader
    interval: 15s
    input_series:
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '2x60'
      - series: 'streamhouse_shards{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '2x60'
      - series: 'streamhouse_shards{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '2x60'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x20 0x20 1x20'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '0x60'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n3:8080",node="n3",shard="0"}'
        values: '0x60'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n2:8080",node="n2",shard="1"}'
        values: '1x60'
    promql_expr_test:
      - eval_time: 6m
        expr: sum by (alertname) (ALERTS{alertname="ShardWithoutLeader",alertstate="firing"})
        exp_samples: []
      - eval_time: 6m30s
        expr: sum by (alertname) (ALERTS{alertname="ShardWithoutLeader",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ShardWithoutLeader"}', value: 1}]
      - eval_time: 11m
        expr: sum by (alertname) (ALERTS{alertname="ShardWithoutLeader",alertstate="firing"})
        exp_samples: []

  - name: all replicas of two shards are gone for hours
    interval: 15s
    input_series:
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '3x20 stale _x700 3x40'
      - series: 'streamhouse_shards{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '3x20 stale _x700 3x40'
      - series: 'streamhouse_shards{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '3x800'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x20 stale _x700 1x40'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '0x20 stale _x700 0x40'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="2"}'
        values: '0x20 stale _x700 0x40'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n2:8080",node="n2",shard="2"}'
        values: '1x20 stale _x700 1x40'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n3:8080",node="n3",shard="1"}'
        values: '1x800'
    alert_rule_test:
      - eval_time: 6m
        alertname: ShardWithoutLeader
        exp_alerts: []
      - eval_time: 7m
        alertname: ShardWithoutLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse}
            exp_annotations:
              summary: "Shards without a leader: 2"
              description: "For 1 minute, no reachable node has led 2 of the cluster's shards (known ids: 0 2). Unless the leader is a node that Prometheus cannot reach, their partitions reject writes and their consumer groups are stalled."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ShardWithoutLeader.md
      - eval_time: 1h30m
        alertname: ShardWithoutLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse}
            exp_annotations:
              summary: "Shards without a leader: 2"
              description: "For 1 minute, no reachable node has led 2 of the cluster's shards. Unless the leader is a node that Prometheus cannot reach, their partitions reject writes and their consumer groups are stalled."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ShardWithoutLeader.md
      - eval_time: 3h
        alertname: ShardWithoutLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse}
            exp_annotations:
              summary: "Shards without a leader: 2"
              description: "For 1 minute, no reachable node has led 2 of the cluster's shards. Unless the leader is a node that Prometheus cannot reach, their partitions reject writes and their consumer groups are stalled."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ShardWithoutLeader.md
      - eval_time: 3h3m
        alertname: ShardWithoutLeader
        exp_alerts: []

  - name: all replicas of all shards are gone
    interval: 15s
    input_series:
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '2x20 stale'
      - series: 'streamhouse_shards{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '2x200'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x20 stale'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="1"}'
        values: '1x20 stale'
    promql_expr_test:
      - eval_time: 6m
        expr: sum by (alertname) (ALERTS{alertname="ShardWithoutLeader",alertstate="firing"})
        exp_samples: []
      - eval_time: 7m
        expr: sum by (alertname) (ALERTS{alertname="ShardWithoutLeader",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ShardWithoutLeader"}', value: 1}]
      - eval_time: 45m
        expr: sum by (alertname) (ALERTS{alertname="ShardWithoutLeader",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ShardWithoutLeader"}', value: 1}]

  - name: a cluster is bootstrapping, and a node has no metadata yet
    interval: 15s
    input_series:
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x4 2x60'
      - series: 'streamhouse_shards{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x5 2x60'
      - series: 'streamhouse_shards{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '0x60'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '_x5 0x1 1x60'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n2:8080",node="n2",shard="1"}'
        values: '_x6 1x60'
    promql_expr_test:
      - eval_time: 15m
        expr: count_over_time(ALERTS{alertname="ShardWithoutLeader",alertstate="firing"}[15m])
        exp_samples: []

  - name: a leader transfer
    interval: 15s
    input_series:
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x60'
      - series: 'streamhouse_shards{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x60'
      - series: 'streamhouse_shards{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x60'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x20 0x40'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '0x21 1x40'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n3:8080",node="n3",shard="0"}'
        values: '0x60'
    promql_expr_test:
      - eval_time: 5m30s
        expr: sum by (alertname) (ALERTS{alertname="ShardWithoutLeader",alertstate="firing"})
        exp_samples: []
      - eval_time: 7m
        expr: sum by (alertname) (ALERTS{alertname="ShardWithoutLeader",alertstate="firing"})
        exp_samples: []

  - name: only two of three replicas are running
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x400'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x200'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '0x200'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n3:8080",node="n3",shard="0"}'
        values: '0x20 stale'
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="ShardUnderReplicated",alertstate="firing"})
        exp_samples: []
      - eval_time: 21m
        expr: count by (alertname) (ALERTS{alertname="ShardUnderReplicated",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ShardUnderReplicated"}', value: 1}]

  - name: a single-node cluster has one replica
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x400'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x200'
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname) (ALERTS{alertname="ShardUnderReplicated",alertstate="firing"})
        exp_samples: []

  - name: three replicas on five nodes
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n4:8080",node="n4"}'
        values: '1x400'
      - series: 'up{job="streamhouse",instance="n5:8080",node="n5"}'
        values: '1x400'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x200'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '0x200'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n3:8080",node="n3",shard="0"}'
        values: '0x200'
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname) (ALERTS{alertname="ShardUnderReplicated",alertstate="firing"})
        exp_samples: []

  - name: a replica stops applying entries
    interval: 15s
    input_series:
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '0+50x100'
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '0+50x100'
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n3:8080",node="n3",shard="0"}'
        values: '0+50x20 1000x40 3000+50x20'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="ReplicaBehind",alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname) (ALERTS{alertname="ReplicaBehind",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ReplicaBehind"}', value: 1}]
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertname="ReplicaBehind",alertstate="firing"})
        exp_samples: []

  - name: a replica is scraped slightly later than the others
    interval: 15s
    input_series:
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '0+5000x100'
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '0+5000x100'
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n3:8080",node="n3",shard="0"}'
        values: '0x1 0+5000x100'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertname="ReplicaBehind",alertstate="firing"})
        exp_samples: []

  - name: an idle cluster
    interval: 15s
    input_series:
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '900x100'
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '900x100'
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n3:8080",node="n3",shard="0"}'
        values: '900x100'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertname="ReplicaBehind",alertstate="firing"})
        exp_samples: []

  - name: a lagging replica moves to another node
    interval: 15s
    input_series:
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '9000x100'
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '9000x100'
      - series: 'streamhouse_shard_applied_index{job="streamhouse",instance="n3:8080",node="n3",shard="0"}'
        values: '_x20 0+1000x9 9000x60'
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="ReplicaBehind",alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertname="ReplicaBehind",alertstate="firing"})
        exp_samples: []

  - name: a metadata replica is lagging
    interval: 15s
    input_series:
      - series: 'streamhouse_metadata_applied_index{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+2x100'
      - series: 'streamhouse_metadata_applied_index{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0+2x100'
      - series: 'streamhouse_metadata_applied_index{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '0+2x20 40x40 160+2x20'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="MetadataBehind",alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname) (ALERTS{alertname="MetadataBehind",alertstate="firing"})
        exp_samples: [{labels: '{alertname="MetadataBehind"}', value: 1}]
      - eval_time: 18m
        expr: count by (alertname) (ALERTS{alertname="MetadataBehind",alertstate="firing"})
        exp_samples: []

  - name: a shard changes leaders frequently
    interval: 15s
    input_series:
      - series: 'streamhouse_shard_term{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '5x80 5+1x11 16x100'
      - series: 'streamhouse_shard_term{job="streamhouse",instance="n1:8080",node="n1",shard="1"}'
        values: '5x80 5+1x6 11x105'
      - series: 'streamhouse_metadata_term{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '9x200'
      - series: 'streamhouse_shard_term{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '5x80 5+1x11 16x100'
      - series: 'streamhouse_shard_term{job="streamhouse",instance="n2:8080",node="n2",shard="1"}'
        values: '5x80 5+1x6 11x105'
      - series: 'streamhouse_metadata_term{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '9x200'
      - series: 'streamhouse_shard_term{job="streamhouse",instance="n3:8080",node="n3",shard="0"}'
        values: '4x80 4+1x11 15x100'
      - series: 'streamhouse_shard_term{job="streamhouse",instance="n3:8080",node="n3",shard="1"}'
        values: '4x80 4+1x6 10x105'
      - series: 'streamhouse_metadata_term{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '9x200'
    alert_rule_test:
      - eval_time: 20m
        alertname: LeaderChangesHigh
        exp_alerts: []
      - eval_time: 24m
        alertname: LeaderChangesHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, shard: "0"}
            exp_annotations:
              summary: "Shard 0 is changing leaders frequently"
              description: "Shard 0 had 11 elections in the last 10 minutes. Writes pause during each election."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/LeaderChangesHigh.md
      - eval_time: 36m
        alertname: LeaderChangesHigh
        exp_alerts: []

  - name: the metadata group changes leaders frequently while a node is down
    interval: 15s
    input_series:
      - series: 'streamhouse_metadata_term{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '7x40 7+1x20 27x60'
      - series: 'streamhouse_metadata_term{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '7x40 stale _x20 27x60'
    alert_rule_test:
      - eval_time: 16m
        alertname: LeaderChangesHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse}
            exp_annotations:
              summary: "The metadata group is changing leaders frequently"
              description: "The metadata group had 20 elections in the last 10 minutes. Writes pause during each election."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/LeaderChangesHigh.md

  - name: gossip does not reach a node
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x120'
      - series: 'streamhouse_nodes_registered{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '3x120'
      - series: 'streamhouse_agents_active{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '3x20 2x40 3x60'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x120'
      - series: 'streamhouse_nodes_registered{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '3x120'
      - series: 'streamhouse_agents_active{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '3x20 2x40 3x60'
      - series: 'up{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '1x120'
      - series: 'streamhouse_nodes_registered{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '3x120'
      - series: 'streamhouse_agents_active{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '3x20 1x40 3x60'
    promql_expr_test:
      - eval_time: 9m30s
        expr: count by (alertname) (ALERTS{alertname="GossipSplit",alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="GossipSplit",alertstate="firing"})
        exp_samples: [{labels: '{alertname="GossipSplit"}', value: 3}]
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertname="GossipSplit",alertstate="firing"})
        exp_samples: []
    alert_rule_test:
      - eval_time: 9m30s
        alertname: GossipSplit
        exp_alerts: []

  - name: a node is down, and later a decommissioned node keeps running
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x160'
      - series: 'up{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '1x20 0x60 1x80'
      - series: 'streamhouse_nodes_registered{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '2x100 1x60'
      - series: 'streamhouse_agents_active{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '2x20 1x60 2x80'
    promql_expr_test:
      - eval_time: 19m
        expr: count by (alertname) (ALERTS{alertname="GossipSplit",alertstate="firing"})
        exp_samples: []
      - eval_time: 29m
        expr: count by (alertname) (ALERTS{alertname="GossipSplit",alertstate="firing"})
        exp_samples: []
      - eval_time: 31m
        expr: count by (alertname) (ALERTS{alertname="GossipSplit",alertstate="firing"})
        exp_samples: [{labels: '{alertname="GossipSplit"}', value: 1}]

  - name: the controller fails
    interval: 15s
    input_series:
      - series: 'streamhouse_controller_failures_total{job="streamhouse",instance="n1:8080",node="n1",action="transfer"}'
        values: '0x20 0+1x60 60x100'
      - series: 'streamhouse_controller_failures_total{job="streamhouse",instance="n2:8080",node="n2",action="transfer"}'
        values: '0x180'
      - series: 'streamhouse_controller_failures_total{job="streamhouse",instance="n1:8080",node="n1",action="membership"}'
        values: '0x20 5x160'
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="ControllerFailing",alertstate="firing"})
        exp_samples: []
      - eval_time: 17m
        expr: count by (alertname) (ALERTS{alertname="ControllerFailing",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ControllerFailing"}', value: 1}]
      - eval_time: 31m
        expr: count by (alertname) (ALERTS{alertname="ControllerFailing",alertstate="firing"})
        exp_samples: []

  - name: one failure cancels several moves, and later moves keep being canceled
    interval: 1m
    input_series:
      - series: 'streamhouse_moves_total{job="streamhouse",instance="n1:8080",node="n1",result="canceled",cause="drain"}'
        values: '0x2 8x17 9+1x19 28x15'
      - series: 'streamhouse_moves_total{job="streamhouse",instance="n1:8080",node="n1",result="finished",cause="drain"}'
        values: '0+5x56'
    promql_expr_test:
      - eval_time: 19m
        expr: count by (alertname) (ALERTS{alertname="MovesCanceled",alertstate="firing"})
        exp_samples: []
      - eval_time: 40m
        expr: count by (alertname) (ALERTS{alertname="MovesCanceled",alertstate="firing"})
        exp_samples: [{labels: '{alertname="MovesCanceled"}', value: 1}]
      - eval_time: 52m
        expr: count by (alertname) (ALERTS{alertname="MovesCanceled",alertstate="firing"})
        exp_samples: []

  - name: draining makes progress and then stops
    interval: 1m
    input_series:
      - series: 'streamhouse_shards_by_state{job="streamhouse",instance="n1:8080",node="n1",state="draining"}'
        values: '0 11-1x10 1x38 0x2'
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '17 17-1x10 7x38 6x2'
    promql_expr_test:
      - eval_time: 40m
        expr: count by (alertname) (ALERTS{alertname="ShardChangeStuck",alertstate="firing"})
        exp_samples: []
      - eval_time: 48m
        expr: count by (alertname) (ALERTS{alertname="ShardChangeStuck",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ShardChangeStuck"}', value: 1}]
      - eval_time: 52m
        expr: count by (alertname) (ALERTS{alertname="ShardChangeStuck",alertstate="firing"})
        exp_samples: []

  - name: two replicas stay diverged, and another is rebuilt
    interval: 15s
    input_series:
      - series: 'streamhouse_scrub_diverged_replicas{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x4 1x40 0x40'
      - series: 'streamhouse_scrub_diverged_replicas{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x4 1x10 0x70'
    alert_rule_test:
      - eval_time: 6m
        alertname: ReplicasDiffer
        exp_alerts: []
      - eval_time: 7m
        alertname: ReplicasDiffer
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse, instance: "n1:8080", node: n1}
            exp_annotations:
              summary: "Replicas on node n1 have diverged"
              description: "For 5 minutes, 1 of the replicas on node n1 had log entries that differ from other replicas in the same Raft group. The scrubber cannot determine which are correct."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ReplicasDiffer.md
      - eval_time: 12m
        alertname: ReplicasDiffer
        exp_alerts: []

  - name: one node rejects a corrupt Raft request, and another restarts long after it rejected some
    interval: 1m
    input_series:
      - series: 'streamhouse_raft_corrupt_requests_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x9 1x70'
      - series: 'streamhouse_raft_corrupt_requests_total{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '3x19 0x60'
    alert_rule_test:
      - eval_time: 9m
        alertname: RaftRequestsCorrupt
        exp_alerts: []
      - eval_time: 11m
        alertname: RaftRequestsCorrupt
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, instance: "n1:8080", node: n1}
            exp_annotations:
              summary: "Node n1 is receiving corrupt Raft requests"
              description: "In the last hour, node n1 rejected at least one Raft request because of a wrong checksum or an invalid encoding."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/RaftRequestsCorrupt.md
      - eval_time: 67m
        alertname: RaftRequestsCorrupt
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, instance: "n1:8080", node: n1}
            exp_annotations:
              summary: "Node n1 is receiving corrupt Raft requests"
              description: "In the last hour, node n1 rejected at least one Raft request because of a wrong checksum or an invalid encoding."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/RaftRequestsCorrupt.md
      - eval_time: 71m
        alertname: RaftRequestsCorrupt
        exp_alerts: []
