rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 15s

tests:
  - name: each finding has one alert, however many nodes report it
    interval: 1m
    input_series:
      - series: 'streamhouse_client_findings{job="streamhouse",instance="n1:8080",node="n1",finding="failing"}'
        values: '0 0 1x4 0x10'
      - series: 'streamhouse_client_findings{job="streamhouse",instance="n2:8080",node="n2",finding="failing"}'
        values: '0 0 2x4 0x10'
      - series: 'streamhouse_client_findings{job="streamhouse",instance="n1:8080",node="n1",finding="throttled"}'
        values: '0x17'
    alert_rule_test:
      - eval_time: 1m
        alertname: ClientMisbehaving
        exp_alerts: []
      - eval_time: 2m
        alertname: ClientMisbehaving
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, finding: failing}
            exp_annotations:
              summary: "A client has the finding failing"
              description: "At least 2 of the clients kept making this mistake in the last 5 minutes. The command streamhouse client list names them."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ClientMisbehaving.md
      - eval_time: 12m
        alertname: ClientMisbehaving
        exp_alerts: []

  - name: the alert outlasts a restart, after which the node needs 3 minutes to find the client again
    interval: 15s
    input_series:
      - series: 'streamhouse_client_findings{job="streamhouse",instance="n1:8080",node="n1",finding="producer_churn"}'
        values: '1x8 stale _ _ _ 0x12 1x10'
    promql_expr_test:
      - eval_time: 6m15s
        expr: count by (alertname) (ALERTS{alertname="ClientMisbehaving",alertstate="firing"})
        exp_samples: [{labels: '{alertname="ClientMisbehaving"}', value: 1}]
