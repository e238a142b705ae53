# Tests for the alerts in the group streamhouse-consumers, with unscaled durations.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 15s

tests:
  - name: lag of 1001 for 5 minutes
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="orders",partition="0",consumer_group="billing"}'
        values: '1000x20 1001x40 1000x20'
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="orders",partition="1",consumer_group="billing"}'
        values: '1000x80'
    alert_rule_test:
      - eval_time: 9m45s
        alertname: ConsumerLagHigh
        exp_alerts: []
      - eval_time: 10m15s
        alertname: ConsumerLagHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, topic: orders, partition: "0", consumer_group: billing}
            exp_annotations:
              summary: "Consumer group billing is lagging on topic orders"
              description: "Group billing has a lag of 1.001k records on partition 0 of topic orders. The lag has been above 1000 for 5 minutes."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConsumerLagHigh.md
      - eval_time: 18m
        alertname: ConsumerLagHigh
        exp_alerts: []

  - name: the coordinator moves while the lag is high
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="orders",partition="0",consumer_group="billing"}'
        values: '5000x15 stale'
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n2:8080",node="n2",topic="orders",partition="0",consumer_group="billing"}'
        values: '_x18 5000x40'
    promql_expr_test:
      - eval_time: 4m30s
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m15s
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ConsumerLagHigh"}', value: 1}]
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ConsumerLagHigh"}', value: 1}]

  - name: only a consumer that leaves new records waiting alerts before its first commit
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_partitions_without_commit{job="streamhouse",instance="n1:8080",topic="orders",consumer_group="tailer"}'
        values: '1x60'
      - series: 'streamhouse_consumer_first_commit_wait_seconds{job="streamhouse",instance="n1:8080",topic="orders",consumer_group="stuck"}'
        values: '0+15x60'
    promql_expr_test:
      - eval_time: 11m
        expr: count by (alertname, consumer_group) (ALERTS{alertname=~"ConsumerLag.*",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ConsumerLagSecondsHigh",consumer_group="stuck"}', value: 1}]

  - name: a short peak
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="orders",partition="0",consumer_group="billing"}'
        values: '0x10 9000x16 0x40'
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 8m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: []

  - name: a consumer stops on a quiet topic, and the coordinator moves
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="orders",partition="0",consumer_group="billing"}'
        values: '0+15x27 stale'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n2:8080",node="n2",topic="orders",partition="0",consumer_group="billing"}'
        values: '_x30 450+15x20 0x20'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n2:8080",node="n2",topic="orders",partition="1",consumer_group="billing"}'
        values: '_x30 0x40'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="orders",partition="0",consumer_group="hourly"}'
        values: '300x20 3600x16 0x40'
    alert_rule_test:
      - eval_time: 10m
        alertname: ConsumerLagSecondsHigh
        exp_alerts: []
      - eval_time: 10m30s
        alertname: ConsumerLagSecondsHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, topic: orders, consumer_group: billing}
            exp_annotations:
              summary: "Consumer group billing is late on topic orders"
              description: "The oldest record of topic orders that group billing has not read is at least 10m 30s old. The age has been above 5 minutes for 5 minutes."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConsumerLagSecondsHigh.md
      - eval_time: 14m
        alertname: ConsumerLagSecondsHigh
        exp_alerts: []

  - name: reads fail
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_errors_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing",error_type="unavailable"}'
        values: '0x20 0+10x40 400x40'
      - series: 'streamhouse_consumer_records_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing"}'
        values: '0+100x100'
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="ConsumeErrorsHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="ConsumeErrorsHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 13m
        expr: count by (alertname) (ALERTS{alertname="ConsumeErrorsHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ConsumeErrorsHigh"}', value: 1}]
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertname="ConsumeErrorsHigh",alertstate="firing"})
        exp_samples: []

  - name: reads fail in a busy cluster
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_errors_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing",error_type="timeout"}'
        values: '0x20 0+10x40'
      - series: 'streamhouse_consumer_errors_total{job="streamhouse",instance="n2:8080",node="n2",topic="clicks",consumer_group="counts",error_type="unavailable"}'
        values: '0x20 0+10x40'
      - series: 'streamhouse_consumer_records_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing"}'
        values: '0+3000000x60'
    alert_rule_test:
      - eval_time: 14m
        alertname: ConsumeErrorsHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse}
            exp_annotations:
              summary: "Consumer requests are failing"
              description: "1.333 reads and commits per second are failing with server-side errors. The rate has been above 0.5 for 5 minutes."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConsumeErrorsHigh.md

  - name: occasional read failures in an idle cluster
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_errors_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing",error_type="timeout"}'
        values: '0+1x100'
      - series: 'streamhouse_consumer_records_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing"}'
        values: '70x100'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="ConsumeErrorsHigh"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertname="ConsumeErrorsHigh"})
        exp_samples: []

  - name: client errors do not count
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_errors_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing",error_type="not_found"}'
        values: '0+10x100'
      - series: 'streamhouse_consumer_errors_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing",error_type="unavailable"}'
        values: '0x100'
      - series: 'streamhouse_consumer_records_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing"}'
        values: '0x100'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertname="ConsumeErrorsHigh",alertstate="firing"})
        exp_samples: []

  - name: one read of corrupt data
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_errors_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing",error_type="data_loss"}'
        values: '0x8 1x100'
    promql_expr_test:
      - eval_time: 1m45s
        expr: count by (alertname) (ALERTS{alertname="DataCorrupt",alertstate="firing"})
        exp_samples: []
      - eval_time: 2m30s
        expr: count by (alertname) (ALERTS{alertname="DataCorrupt",alertstate="firing"})
        exp_samples: [{labels: '{alertname="DataCorrupt"}', value: 1}]
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="DataCorrupt",alertstate="firing"})
        exp_samples: [{labels: '{alertname="DataCorrupt"}', value: 1}]
      - eval_time: 13m
        expr: count by (alertname) (ALERTS{alertname="DataCorrupt",alertstate="firing"})
        exp_samples: []

  - name: the scrubber finds two corrupt objects, and a later round finds none
    interval: 15s
    input_series:
      - series: 'streamhouse_scrub_damaged_objects{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x4 2x40 0x20'
    alert_rule_test:
      - eval_time: 1m
        alertname: ObjectDamaged
        exp_alerts: []
      - eval_time: 2m
        alertname: ObjectDamaged
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse, instance: "n1:8080", node: n1}
            exp_annotations:
              summary: "Objects in the object store are corrupt or missing"
              description: "The scrubber on node n1 found 2 corrupt or missing objects. Their records cannot be read."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ObjectDamaged.md
      - eval_time: 13m
        alertname: ObjectDamaged
        exp_alerts: []

  - name: a scrape fails long after a read of corrupt data
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_errors_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing",error_type="data_loss"}'
        values: '0x4 1x75 stale 1x80'
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname) (ALERTS{alertname="DataCorrupt",alertstate="firing"})
        exp_samples: [{labels: '{alertname="DataCorrupt"}', value: 1}]
      - eval_time: 35m
        expr: count_over_time(ALERTS{alertname="DataCorrupt",alertstate="firing"}[20m])
        exp_samples: []

  - name: the first sample of a series is a failure
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_errors_total{job="streamhouse",instance="n1:8080",node="n1",topic="orders",consumer_group="billing",error_type="data_loss"}'
        values: '_x8 1x100'
    promql_expr_test:
      - eval_time: 2m30s
        expr: count by (alertname) (ALERTS{alertname="DataCorrupt",alertstate="firing"})
        exp_samples: [{labels: '{alertname="DataCorrupt"}', value: 1}]
      - eval_time: 13m
        expr: count by (alertname) (ALERTS{alertname="DataCorrupt",alertstate="firing"})
        exp_samples: []

  - name: hit ratio of 69 % for 10 minutes
    interval: 15s
    input_series:
      - series: 'streamhouse_cache_hits_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+100x40 4000+69x80'
      - series: 'streamhouse_cache_misses_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x40 0+31x80'
    alert_rule_test:
      - eval_time: 20m
        alertname: CacheHitRateLow
        exp_alerts: []
      - eval_time: 28m
        alertname: CacheHitRateLow
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse}
            exp_annotations:
              summary: "The block cache hit rate is low"
              description: "The block cache hit rate is 69% and has been below 70% for 10 minutes. Consumers of older records are waiting for the object store."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CacheHitRateLow.md

  - name: hit ratio of 70 %
    interval: 15s
    input_series:
      - series: 'streamhouse_cache_hits_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+70x100'
      - series: 'streamhouse_cache_misses_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+30x100'
    promql_expr_test:
      - eval_time: 24m
        expr: count by (alertname) (ALERTS{alertname="CacheHitRateLow",alertstate="firing"})
        exp_samples: []

  - name: there are no reads
    interval: 15s
    input_series:
      - series: 'streamhouse_cache_hits_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x100'
      - series: 'streamhouse_cache_misses_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '7x100'
    promql_expr_test:
      - eval_time: 24m
        expr: count by (alertname) (ALERTS{alertname="CacheHitRateLow",alertstate="firing"})
        exp_samples: []

  - name: members keep joining and leaving a group
    interval: 15s
    input_series:
      - series: 'streamhouse_consumer_rebalances_total{job="streamhouse",instance="n1:8080",node="n1",consumer_group="restless"}'
        values: '3x20 3+1x120 123x60'
      - series: 'streamhouse_consumer_rebalances_total{job="streamhouse",instance="n2:8080",node="n2",consumer_group="restless"}'
        values: '0x200'
      - series: 'streamhouse_consumer_rebalances_total{job="streamhouse",instance="n1:8080",node="n1",consumer_group="deployed"}'
        values: '0x20 0+1x40 40x140'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertname="ConsumerRebalancesHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 25m
        expr: count by (alertname) (ALERTS{alertname="ConsumerRebalancesHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ConsumerRebalancesHigh"}', value: 1}]
      - eval_time: 41m
        expr: count by (alertname) (ALERTS{alertname="ConsumerRebalancesHigh",alertstate="firing"})
        exp_samples: []
    alert_rule_test:
      - eval_time: 25m
        alertname: ConsumerRebalancesHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, consumer_group: restless}
            exp_annotations:
              summary: "Consumer group restless is rebalancing frequently"
              description: "Group restless rebalanced 20 times in the last 5 minutes. The count has been above 10 for 15 minutes."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConsumerRebalancesHigh.md

  - name: one read per second misses the cache
    interval: 15s
    input_series:
      - series: 'streamhouse_cache_hits_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+15x20'
      - series: 'streamhouse_cache_misses_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+15x20'
    promql_expr_test:
      - eval_time: 5m
        expr: count_over_time(ALERTS{alertname="CacheHitRateLow"}[5m])
        exp_samples: []
