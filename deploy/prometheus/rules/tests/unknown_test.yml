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
    promql_expr_test:
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="ConsumerLagHigh",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 21m
        expr: count by (alertname) (ALERTS{alertname="ConsumerLagHigh",alertstate="firing"})
        exp_samples: []

  - name: a node with faults goes down
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x47 0x31 1x16'
      - series: 'streamhouse_scrub_damaged_objects{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x47 stale _x31 0x16'
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="starved"}'
        values: '1x47 stale _x31 0x16'
    promql_expr_test:
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="ObjectDamaged",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="ObjectDamaged",alertstate="firing"})
        exp_samples: []
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="NodeUnfit",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="NodeUnfit",alertstate="firing"})
        exp_samples: []

  - name: a full disk becomes unresponsive
    interval: 15s
    input_series:
      - series: 'up{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x96'
      - series: 'streamhouse_disk_free_bytes{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '5x47 stale _x31 50x16'
      - series: 'streamhouse_disk_min_free_bytes{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '10x96'
    promql_expr_test:
      - eval_time: 19m
        expr: sum(count_over_time(ALERTS{alertname="DiskFilling",alertstate="firing"}[470s]))
        exp_samples: [{labels: '{}', value: 32}]
      - eval_time: 21m
        expr: count by (alertname) (ALERTS{alertname="DiskFilling",alertstate="firing"})
        exp_samples: []
