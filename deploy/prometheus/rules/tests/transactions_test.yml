# Tests for the alerts in the group streamhouse-transactions, with unscaled durations.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 15s

tests:
  - name: markers stay undelivered while the coordinator changes
    interval: 15s
    input_series:
      - series: 'streamhouse_transaction_undelivered_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="2"}'
        values: '0+15x7 stale'
      - series: 'streamhouse_transaction_undelivered_seconds{job="streamhouse",instance="n2:8080",node="n2",shard="2"}'
        values: '_x9 135+15x10 0x20'
    alert_rule_test:
      - eval_time: 1m
        alertname: TransactionMarkersUndelivered
        exp_alerts: []
      - eval_time: 2m
        alertname: TransactionMarkersUndelivered
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse, shard: "2"}
            exp_annotations:
              summary: "Shard 2 cannot complete its transactions"
              description: "A transaction that shard 2 decided 1m 45s ago has not reached all of its partitions and groups. Committed reads of those partitions are blocked."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TransactionMarkersUndelivered.md
      - eval_time: 7m
        alertname: TransactionMarkersUndelivered
        exp_alerts: []

  - name: a transaction with a timeout of one hour alerts only after that hour
    interval: 1m
    input_series:
      - series: 'streamhouse_transaction_oldest_open_seconds{job="streamhouse",instance="n1:8080",node="n1",topic="orders"}'
        values: '0+60x65 0x10'
      - series: 'streamhouse_transaction_overdue_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '0x60 60+60x4 0x10'
    promql_expr_test:
      - expr: ALERTS{alertname=~"Transaction.*"}
        eval_time: 61m
        exp_samples: []
    alert_rule_test:
      - eval_time: 63m
        alertname: TransactionOverdue
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse, shard: "0"}
            exp_annotations:
              summary: "A transaction in shard 0 is not timing out"
              description: "A transaction in shard 0 has been past its timeout, or without a coordinator, for 3m 0s. Committed reads of its partitions are blocked."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TransactionOverdue.md
      - eval_time: 70m
        alertname: TransactionOverdue
        exp_alerts: []

  - name: transactions keep timing out
    interval: 1m
    input_series:
      - series: 'streamhouse_transactions_total{job="streamhouse",instance="n1:8080",node="n1",outcome="timed_out"}'
        values: '0+1x40 40x20'
    alert_rule_test:
      - eval_time: 15m
        alertname: TransactionTimeoutsHigh
        exp_alerts: []
      - eval_time: 30m
        alertname: TransactionTimeoutsHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse}
            exp_annotations:
              summary: "Transactions keep timing out"
              description: "10 transactions timed out in the last 10 minutes. Each one blocked committed reads until its timeout."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TransactionTimeoutsHigh.md
      - eval_time: 50m
        alertname: TransactionTimeoutsHigh
        exp_alerts: []

  - name: one crash with many transactions, and aborts by producers, do not alert
    interval: 1m
    input_series:
      - series: 'streamhouse_transactions_total{job="streamhouse",instance="n1:8080",node="n1",outcome="timed_out"}'
        values: '0x10 200x50'
      - series: 'streamhouse_transactions_total{job="streamhouse",instance="n1:8080",node="n1",outcome="aborted"}'
        values: '0+100x60'
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertname="TransactionTimeoutsHigh",alertstate="firing"}[1h])
        eval_time: 1h
        exp_samples: []

  - name: a shard nears its limit of transactional ids
    interval: 1m
    input_series:
      - series: 'streamhouse_transaction_limit_usage_ratio{job="streamhouse",instance="n1:8080",node="n1",shard="1",limit="ids"}'
        values: '0.99x50'
      - series: 'streamhouse_transaction_limit_usage_ratio{job="streamhouse",instance="n1:8080",node="n1",shard="1",limit="active_ids"}'
        values: '0.79x9 0.85x20 0.5x20'
      - series: 'streamhouse_transaction_limit_usage_ratio{job="streamhouse",instance="n1:8080",node="n1",shard="1",limit="open_parts"}'
        values: '0.79x50'
    alert_rule_test:
      - eval_time: 14m
        alertname: TransactionLimitNear
        exp_alerts: []
      - eval_time: 16m
        alertname: TransactionLimitNear
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, shard: "1", limit: active_ids}
            exp_annotations:
              summary: "Shard 1 is near a limit on transactions"
              description: "Shard 1 uses 85% of its limit on active_ids. At the limit, it rejects new transactions."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TransactionLimitNear.md
      - eval_time: 35m
        alertname: TransactionLimitNear
        exp_alerts: []
