# The inputs are unknown from minute 12 to minute 20. A count of 32 means that the alert fired at every evaluation.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 15s

tests:
  - name: the quorum is lost while alerts fire
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x96'
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x96'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x47 0x31 1x16'
      - series: 'streamhouse_shard_serving{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x47 0x31 1x16'
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="g"}'
        values: '2000x47 stale _x31 0x16'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="g"}'
        values: '400x47 stale _x31 0x16'
      - series: 'streamhouse_queue_oldest_due_age_seconds{job="streamhouse",instance="n1:8080",node="n1",queue="q"}'
        values: '1000x47 stale _x31 0x16'
      - series: 'streamhouse_mirror_topics{job="streamhouse",instance="n1:8080",node="n1",mirror="m",state="gap"}'
        values: '1x47 stale _x31 0x16'
      - series: 'streamhouse_shard_upload_backlog_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '900x47 0x48'
      - series: 'streamhouse_upload_interval_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '60x96'
      - series: 'streamhouse_schema_unsaved_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '90x47 0x48'
      - series: 'streamhouse_transaction_overdue_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '90x47 stale _x31 0x16'
    promql_expr_test:
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="ConsumerLagHigh",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="ConsumerLagSecondsHigh",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="QueueBacklogOld",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="MirrorTopicStopped",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="UploadBacklogHigh",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="SchemasUnsaved",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="TransactionOverdue",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagSecondsHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="QueueBacklogOld",alertstate="firing"})
        exp_samples: []
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="MirrorTopicStopped",alertstate="firing"})
        exp_samples: []
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="UploadBacklogHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="SchemasUnsaved",alertstate="firing"})
        exp_samples: []
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="TransactionOverdue",alertstate="firing"})
        exp_samples: []

  - name: a lagging group is deleted
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x96'
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x96'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x96'
      - series: 'streamhouse_shard_serving{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x96'
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="g"}'
        values: '2000x47 stale'
    promql_expr_test:
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ConsumerLagHigh"}', value: 1}]
      - eval_time: 14m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: []

  - name: a group and a topic are deleted while the lag of another group is unknown
    interval: 1m
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x10'
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x10'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x10'
      - series: 'streamhouse_shard_serving{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x10'
      - series: 'streamhouse_consumer_lag_omitted_series{job="streamhouse",instance="n1:8080",node="n1",unit="records",cause="unknown"}'
        values: '1x10'
      - series: 'streamhouse_consumer_lag_omitted_series{job="streamhouse",instance="n1:8080",node="n1",unit="seconds",cause="unknown"}'
        values: '1x10'
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="unknown"}'
        values: '2000x6 stale'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="unknown"}'
        values: '400x6 stale'
      - series: 'streamhouse_consumer_committed_records_total{job="streamhouse",instance="n1:8080",node="n1",topic="t",consumer_group="unknown"}'
        values: '0x10'
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="deleted"}'
        values: '2000x6 stale'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="deleted"}'
        values: '400x6 stale'
      - series: 'streamhouse_consumer_committed_records_total{job="streamhouse",instance="n1:8080",node="n1",topic="t",consumer_group="deleted"}'
        values: '0x6 stale'
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="deleted",partition="0",consumer_group="unknown"}'
        values: '2000x6 stale'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="deleted",partition="0",consumer_group="unknown"}'
        values: '400x6 stale'
      - series: 'streamhouse_consumer_committed_records_total{job="streamhouse",instance="n1:8080",node="n1",topic="deleted",consumer_group="unknown"}'
        values: '0x6 stale'
    promql_expr_test:
      - eval_time: 6m
        expr: count(ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 10m
        expr: count by (topic, consumer_group) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: [{labels: '{topic="t",consumer_group="unknown"}', value: 1}]
      - eval_time: 6m
        expr: count(ALERTS{alertname="ConsumerLagSecondsHigh",alertstate="firing"})
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 10m
        expr: count by (topic, consumer_group) (ALERTS{alertname="ConsumerLagSecondsHigh",alertstate="firing"})
        exp_samples: [{labels: '{topic="t",consumer_group="unknown"}', value: 1}]

  - name: the coordinator cannot reach the partition's leader
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x96'
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x96'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x96'
      - series: 'streamhouse_shard_serving{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x96'
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="g"}'
        values: '2000x47 stale _x31 0x16'
      - series: 'streamhouse_consumer_lag_omitted_series{job="streamhouse",instance="n1:8080",node="n1",unit="records",cause="unknown"}'
        values: '0x47 1x31 0x16'
      - series: 'streamhouse_consumer_committed_records_total{job="streamhouse",instance="n1:8080",node="n1",topic="t",consumer_group="g"}'
        values: '0x96'
    promql_expr_test:
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="ConsumerLagHigh",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 21m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: []

  - name: inputs recover while another shard has no leader
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x80'
      - series: 'streamhouse_shards{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '2x80'
      - series: 'streamhouse_metadata_leader{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x80'
      - series: 'streamhouse_shard_serving{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '1x80'
      - series: 'streamhouse_shard_serving{job="streamhouse",instance="n1:8080",node="n1",shard="1"}'
        values: '1x47 0x32'
      - series: 'streamhouse_transaction_overdue_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '90x47 0x32'
      - series: 'streamhouse_transaction_overdue_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="1"}'
        values: '90x47 stale'
      - series: 'streamhouse_upload_interval_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '60x80'
      - series: 'streamhouse_shard_upload_backlog_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '900x47 0x32'
      - series: 'streamhouse_shard_upload_backlog_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="1"}'
        values: '900x47 0x32'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="recovered"}'
        values: '400x47 0x32'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="unknown"}'
        values: '400x47 stale'
      - series: 'streamhouse_queue_full_partitions{job="streamhouse",instance="n1:8080",node="n1",queue="q"}'
        values: '1x47 0x32'
      - series: 'streamhouse_queue_waiting_letters{job="streamhouse",instance="n1:8080",node="n1",queue="q"}'
        values: '1x47 0x32'
      - series: 'streamhouse_mirror_topics{job="streamhouse",instance="n1:8080",node="n1",mirror="deleted",state="gap"}'
        values: '1x47 stale'
      - series: 'streamhouse_schema_unsaved_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '90x47 0x32'
      - series: 'streamhouse_producer_errors_total{job="streamhouse",instance="n1:8080",node="n1",error_type="unavailable"}'
        values: '0+10x47 470x32'
      - series: 'streamhouse_producer_latency_seconds_count{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+10x80'
    promql_expr_test:
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="TransactionOverdue",alertstate="firing"})
        exp_samples: [{labels: '{alertname="TransactionOverdue"}', value: 2}]
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="TransactionOverdue",alertstate="firing"})
        exp_samples: [{labels: '{alertname="TransactionOverdue"}', value: 1}]
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="UploadBacklogHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="UploadBacklogHigh"}', value: 2}]
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="UploadBacklogHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="UploadBacklogHigh"}', value: 1}]
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagSecondsHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ConsumerLagSecondsHigh"}', value: 2}]
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagSecondsHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ConsumerLagSecondsHigh"}', value: 1}]
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="QueueFull",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueFull"}', value: 1}]
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="QueueDeadLettersWaiting",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueDeadLettersWaiting"}', value: 1}]
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="QueueFull",alertstate="firing"})
        exp_samples: []
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="QueueDeadLettersWaiting",alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="MirrorTopicStopped",alertstate="firing"})
        exp_samples: [{labels: '{alertname="MirrorTopicStopped"}', value: 1}]
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="MirrorTopicStopped",alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="SchemasUnsaved",alertstate="firing"})
        exp_samples: [{labels: '{alertname="SchemasUnsaved"}', value: 1}]
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="SchemasUnsaved",alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="ProduceErrorRatioHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ProduceErrorRatioHigh"}', value: 1}]
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="ProduceErrorRatioHigh",alertstate="firing"})
        exp_samples: []
    alert_rule_test:
      - eval_time: 15m
        alertname: TransactionOverdue
        exp_alerts:
          - exp_labels: {job: streamhouse, severity: critical, shard: "1"}
            exp_annotations:
              summary: "A transaction in shard 1 is not timing out"
              description: "The current value is unknown."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TransactionOverdue.md

  - name: NodeDown replaces the alerts of a node
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x47 0x32'
      - series: 'streamhouse_scrub_damaged_objects{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x47 stale'
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="starved"}'
        values: '1x47 stale'
    promql_expr_test:
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="ObjectDamaged",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ObjectDamaged"}', value: 1}]
      - eval_time: 17m
        expr: count by (alertname) (ALERTS{alertname="ObjectDamaged",alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeUnfit"}', value: 1}]
      - eval_time: 17m
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: []
      - eval_time: 17m
        expr: count by (alertname) (ALERTS{alertname="NodeDown",alertstate="firing"})
        exp_samples: [{labels: '{alertname="NodeDown"}', value: 1}]
