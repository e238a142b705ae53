rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 15s

tests:
  - name: a fault lasts for three minutes
    interval: 15s
    input_series:
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="starved"}'
        values: '0x3 1x11 0x12'
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="network"}'
        values: '0x28'
    promql_expr_test:
      - eval_time: 75s
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="pending"})
        exp_samples: [{labels: '{alertname="NodeUnfit"}', value: 1}]
      - eval_time: 2m
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: []
      - eval_time: 135s
        expr: count by (alertname, node, cause) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeUnfit",node="n1",cause="starved"}', value: 1}]
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: []

  - name: one brief fault
    interval: 15s
    input_series:
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="starved"}'
        values: '0x3 1 1 0x14'
    promql_expr_test:
      - eval_time: 5m
        expr: count_over_time(ALERTS{alertname="NodeUnfit",alertstate="firing"}[5m])
        exp_samples: []

  - name: a node reports a fault once and dies
    interval: 15s
    input_series:
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="starved"}'
        values: '0x3 1 stale'
    promql_expr_test:
      - eval_time: 7m
        expr: count_over_time(ALERTS{alertname="NodeUnfit"}[7m])
        exp_samples: []

  - name: a fault comes and goes
    interval: 15s
    input_series:
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="starved"}'
        values: '0 1 0x4 1 0x4 1 0x4 1 0x24'
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeUnfit"}', value: 1}]
      - eval_time: 270s
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeUnfit"}', value: 1}]
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: []

  - name: a starved node misses most scrapes
    interval: 15s
    input_series:
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="starved"}'
        values: '0 1 stale _x8 1 stale _x8'
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: []
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeUnfit"}', value: 1}]

  - name: a node relapses twice and then recovers
    interval: 15s
    input_series:
      - series: 'streamhouse_node_relapses{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x7 2x32'
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="starved"}'
        values: '0x7 1x7 0x24'
      - series: 'streamhouse_node_recovering{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x7 0x7 1x11 0x12'
    promql_expr_test:
      - eval_time: 1m
        expr: count by (alertname) (ALERTS{alertname="NodeRelapsing",alertstate="firing"})
        exp_samples: []
      - eval_time: 225s
        expr: count by (alertname) (ALERTS{alertname="NodeRelapsing",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeRelapsing"}', value: 1}]
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertname="NodeRelapsing",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeRelapsing"}', value: 1}]
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="NodeRelapsing",alertstate="firing"})
        exp_samples: []

  - name: a stalled leader is replaced
    interval: 15s
    input_series:
      - series: 'streamhouse_raft_groups_stalled{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0 3 0x10'
    promql_expr_test:
      - eval_time: 3m
        expr: count_over_time(ALERTS{alertname="CommitsStalled",alertstate="firing"}[3m])
        exp_samples: []

  - name: every new leader stalls too
    interval: 15s
    input_series:
      - series: 'streamhouse_raft_groups_stalled{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1 0 0 0 1 0 0 0 1 0x8'
      - series: 'streamhouse_raft_groups_stalled{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0 0 1 0 0 0 1 0x10'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="CommitsStalled",alertstate="firing"})
        exp_samples: []
    alert_rule_test:
      - eval_time: 2m
        alertname: CommitsStalled
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse}
            exp_annotations:
              summary: "Raft groups have a leader but commit nothing"
              description: "For 1 minute, leaders have been unable to commit (nodes: n1 n2). Writes to their Raft groups time out."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CommitsStalled.md

  - name: a leader does not serve its shard
    interval: 15s
    input_series:
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '2x8'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x8'
      - series: 'streamhouse_shard_leader{job="streamhouse",instance="n1:8080",node="n1",shard="1"}'
        values: '1x8'
      - series: 'streamhouse_shard_serving{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x8'
      - series: 'streamhouse_shard_serving{job="streamhouse",instance="n1:8080",node="n1",shard="1"}'
        values: '0x8'
    alert_rule_test:
      - eval_time: 2m
        alertname: ShardWithoutLeader
        exp_alerts:
          - exp_labels: {job: streamhouse, severity: critical}
            exp_annotations:
              summary: "Shards without a leader: 1"
              description: "For 1 minute, no reachable node has led 1 of the cluster's shards (known ids: 1). Unless the leader is a node that Prometheus cannot reach, their partitions reject writes and their consumer groups are stalled."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ShardWithoutLeader.md

  - name: one log output is blocked, and another drops lines
    interval: 15s
    input_series:
      - series: 'streamhouse_log_output_blocked{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0 1x10 0x20'
      - series: 'streamhouse_log_lines_dropped_total{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0 40x30'
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname) (ALERTS{alertname="LogOutputBlocked",alertstate="firing"})
        exp_samples: [{labels: '{alertname="LogOutputBlocked"}', value: 2}]
      - eval_time: 7m
        expr: count by (alertname) (ALERTS{alertname="LogOutputBlocked",alertstate="firing"})
        exp_samples: []

  - name: a few transfers to a node that has just died fail
    interval: 15s
    input_series:
      - series: 'streamhouse_controller_failures_total{job="streamhouse",instance="n1:8080",node="n1",action="transfer"}'
        values: '0x8 2 5x70'
    promql_expr_test:
      - eval_time: 20m
        expr: count_over_time(ALERTS{alertname="ControllerFailing"}[20m])
        exp_samples: []
