# The alerts fire although Prometheus scrapes rarely. Its default interval is a minute, but a sample appears only when
# its scrape has ended, so the latest sample can be older than that.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 40s

tests:
  - name: every third evaluation has no sample in the last minute
    interval: 2m
    input_series:
      - series: 'streamhouse_consumer_lag{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="g"}'
        values: '2000x9'
      - series: 'streamhouse_consumer_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="t",partition="0",consumer_group="g"}'
        values: '400x9'
      - series: 'streamhouse_node_unfit{job="streamhouse",instance="n1:8080",node="n1",cause="starved"}'
        values: '1x9'
      - series: 'streamhouse_node_relapses{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '2x9'
      - series: 'streamhouse_raft_groups_stalled{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x9'
      - series: 'streamhouse_log_output_blocked{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1x9'
      - series: 'streamhouse_shard_upload_backlog_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '900x9'
      - series: 'streamhouse_upload_interval_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '60x9'
      - series: 'streamhouse_transaction_undelivered_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '90x9'
      - series: 'streamhouse_transaction_overdue_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '90x9'
      - series: 'streamhouse_transaction_limit_usage_ratio{job="streamhouse",instance="n1:8080",node="n1",shard="0",limit="open"}'
        values: '1x9'
      - series: 'streamhouse_schema_unsaved_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '90x9'
      - series: 'streamhouse_mirror_topics{job="streamhouse",instance="n1:8080",node="n1",mirror="m",state="gap"}'
        values: '1x9'
      - series: 'streamhouse_mirror_stray_records{job="streamhouse",instance="n1:8080",node="n1",mirror="m"}'
        values: '1x9'
      - series: 'streamhouse_mirror_source_up{job="streamhouse",instance="n1:8080",node="n1",mirror="down"}'
        values: '0x9'
      - series: 'streamhouse_mirror_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",mirror="m"}'
        values: '90x9'
      - series: 'streamhouse_mirror_sync_failing{job="streamhouse",instance="n1:8080",node="n1",mirror="m",part="groups"}'
        values: '1x9'
      - series: 'streamhouse_mirror_groups_waiting{job="streamhouse",instance="n1:8080",node="n1",mirror="m"}'
        values: '1x9'
      - series: 'streamhouse_queue_oldest_due_age_seconds{job="streamhouse",instance="n1:8080",node="n1",queue="q"}'
        values: '1000x9'
      - series: 'streamhouse_queue_full_partitions{job="streamhouse",instance="n1:8080",node="n1",queue="q"}'
        values: '1x9'
      - series: 'streamhouse_queue_waiting_letters{job="streamhouse",instance="n1:8080",node="n1",queue="q"}'
        values: '1x9'
      # These mirrors must not fire: the backlog of one shrinks, and the source of the other is down.
      - series: 'streamhouse_mirror_lag_seconds{job="streamhouse",instance="n1:8080",node="n1",mirror="shrinking"}'
        values: '90x9'
      - series: 'streamhouse_mirror_lag_records{job="streamhouse",instance="n1:8080",node="n1",mirror="shrinking"}'
        values: '1000-50x9'
      - series: 'streamhouse_mirror_sync_failing{job="streamhouse",instance="n1:8080",node="n1",mirror="down",part="groups"}'
        values: '1x9'
    promql_expr_test:
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="ConsumerLagHigh",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="ConsumerLagSecondsHigh",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="NodeUnfit",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="NodeRelapsing",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="CommitsStalled",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="LogOutputBlocked",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="UploadBacklogHigh",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="TransactionMarkersUndelivered",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="TransactionOverdue",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="TransactionLimitNear",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="SchemasUnsaved",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="MirrorTopicStopped",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="MirrorStrayWrites",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="MirrorSourceDown",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="MirrorLagHigh",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="MirrorSyncFailing",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="MirrorGroupWaiting",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="QueueBacklogOld",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="QueueFull",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: sum(count_over_time(ALERTS{alertname="QueueDeadLettersWaiting",alertstate="firing"}[100s]))
        exp_samples: [{labels: '{}', value: 3}]
      - eval_time: 18m
        expr: count_over_time(ALERTS{alertname="MirrorLagHigh",mirror="shrinking"}[5m])
        exp_samples: []
      - eval_time: 18m
        expr: count_over_time(ALERTS{alertname="MirrorSyncFailing",mirror="down"}[5m])
        exp_samples: []
