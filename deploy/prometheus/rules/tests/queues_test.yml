# Tests for the alerts in the group streamhouse-queues, with unscaled durations.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 1m

tests:
  - name: QueueRecordsDeleted fires and resolves
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="retention"}'
        values: '0x4 7x50'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueRecordsDeleted"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: []

  - name: QueueBacklogOld fires and resolves
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_oldest_due_age_seconds{job="streamhouse",instance="n1:8080",node="n1",queue="mailer"}'
        values: '0x4 1000x30 0x20'
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname) (ALERTS{alertname="QueueBacklogOld",alertstate="firing"})
        exp_samples: []
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="QueueBacklogOld",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueBacklogOld"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueBacklogOld",alertstate="firing"})
        exp_samples: []

  - name: QueueDeadLettersStuck fires and resolves
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_dead_letter_errors_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer"}'
        values: '0x4 1+1x25 26x20'
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="QueueDeadLettersStuck",alertstate="firing"})
        exp_samples: []
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="QueueDeadLettersStuck",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueDeadLettersStuck"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueDeadLettersStuck",alertstate="firing"})
        exp_samples: []

  - name: QueueDeadLettersWaiting fires and resolves
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_waiting_letters{job="streamhouse",instance="n1:8080",node="n1",queue="mailer"}'
        values: '0x4 20x30 0x20'
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="QueueDeadLettersWaiting",alertstate="firing"})
        exp_samples: []
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="QueueDeadLettersWaiting",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueDeadLettersWaiting"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueDeadLettersWaiting",alertstate="firing"})
        exp_samples: []

  - name: QueueDeadLettersWaiting counts the letters once when their leader moves
    interval: 15s
    input_series:
      - series: 'streamhouse_queue_waiting_letters{job="streamhouse",instance="n1:8080",node="n1",queue="mailer"}'
        values: '20x23 stale'
      - series: 'streamhouse_queue_waiting_letters{job="streamhouse",instance="n2:8080",node="n2",queue="mailer"}'
        values: '_x24 20x4'
    alert_rule_test:
      - eval_time: 6m
        alertname: QueueDeadLettersWaiting
        exp_alerts:
          - exp_labels: {job: streamhouse, severity: warning, queue: mailer}
            exp_annotations:
              summary: "Queue mailer has failed jobs that wait for a redrive"
              description: "The largest backlog of a node is 20 dead letters. Their jobs do not run until you redrive them."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueDeadLettersWaiting.md

  - name: QueueFull fires and resolves
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_full_partitions{job="streamhouse",instance="n1:8080",node="n1",queue="mailer"}'
        values: '0x4 1x30 0x20'
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="QueueFull",alertstate="firing"})
        exp_samples: []
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="QueueFull",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueFull"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueFull",alertstate="firing"})
        exp_samples: []

  - name: QueueFull counts a partition once when its leader moves
    interval: 15s
    input_series:
      - series: 'streamhouse_queue_full_partitions{job="streamhouse",instance="n1:8080",node="n1",queue="mailer"}'
        values: '1x23 stale'
      - series: 'streamhouse_queue_full_partitions{job="streamhouse",instance="n2:8080",node="n2",queue="mailer"}'
        values: '_x24 1x4'
    alert_rule_test:
      - eval_time: 6m
        alertname: QueueFull
        exp_alerts:
          - exp_labels: {job: streamhouse, severity: warning, queue: mailer}
            exp_annotations:
              summary: "Queue mailer has too many unsettled records"
              description: "At least 1 of the queue's partitions read no further records."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueFull.md

  - name: QueueRecordsFailing fires and resolves
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="failed"}'
        values: '0x4 7x50'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsFailing",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsFailing",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueRecordsFailing"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsFailing",alertstate="firing"})
        exp_samples: []

  - name: QueueRecordsSkipped fires and resolves
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="compaction"}'
        values: '0x4 7x50'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsSkipped",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsSkipped",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueRecordsSkipped"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsSkipped",alertstate="firing"})
        exp_samples: []

  - name: QueueDueTimesUnusable fires and resolves
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_malformed_due_times_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer"}'
        values: '0x4 7x50'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="QueueDueTimesUnusable",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="QueueDueTimesUnusable",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueDueTimesUnusable"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueDueTimesUnusable",alertstate="firing"})
        exp_samples: []

  - name: QueueRecordsDeleted fires for a series that starts above 0
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="retention"}'
        values: '_x5 7x50'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueRecordsDeleted"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: []

  - name: QueueRecordsFailing fires for a series that starts above 0
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="failed"}'
        values: '_x5 7x50'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsFailing",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsFailing",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueRecordsFailing"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsFailing",alertstate="firing"})
        exp_samples: []

  - name: QueueRecordsSkipped fires for a series that starts above 0
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="reset"}'
        values: '_x5 7x50'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsSkipped",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsSkipped",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueRecordsSkipped"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsSkipped",alertstate="firing"})
        exp_samples: []

  - name: QueueDueTimesUnusable fires for a series that starts above 0
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_malformed_due_times_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer"}'
        values: '_x5 7x50'
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertname="QueueDueTimesUnusable",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="QueueDueTimesUnusable",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueDueTimesUnusable"}', value: 1}]
      - eval_time: 37m
        expr: count by (alertname) (ALERTS{alertname="QueueDueTimesUnusable",alertstate="firing"})
        exp_samples: []

  - name: QueueRecordsDeleted fires if a restarted node reaches its old count
    interval: 1m
    input_series:
      - series: 'streamhouse_queue_dropped_records_total{job="streamhouse",instance="n1:8080",node="n1",queue="mailer",reason="retention"}'
        values: '7x60'
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '5+60x29 5+60x30'
    promql_expr_test:
      - eval_time: 29m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: [{labels: '{alertname="QueueRecordsDeleted"}', value: 1}]
      - eval_time: 45m
        expr: count by (alertname) (ALERTS{alertname="QueueRecordsDeleted",alertstate="firing"})
        exp_samples: []
