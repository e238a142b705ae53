# Tests for the alerts in the group streamhouse-schemas, with unscaled durations.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 15s

tests:
  - name: schemas stay unsaved while the metadata leader changes
    interval: 15s
    input_series:
      - series: 'streamhouse_schema_unsaved_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+15x7 0x30'
      - series: 'streamhouse_schema_unsaved_seconds{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x7 0+15x10 0x20'
    alert_rule_test:
      - eval_time: 2m30s
        alertname: SchemasUnsaved
        exp_alerts: []
      - eval_time: 3m
        alertname: SchemasUnsaved
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse}
            exp_annotations:
              summary: "Schemas are not being saved to the object store"
              description: "A change to the schema registry has waited 1m 0s for its backup. Uploads of records and writes with acks=durable wait for it."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/SchemasUnsaved.md
      - eval_time: 6m
        alertname: SchemasUnsaved
        exp_alerts: []

  - name: a backup that takes 45 seconds does not alert
    interval: 15s
    input_series:
      - series: 'streamhouse_schema_unsaved_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+15x3 0x30'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="SchemasUnsaved",alertstate="firing"}[7m])
        eval_time: 7m
        exp_samples: []

  - name: each limit of the registry alerts once for the whole cluster
    interval: 1m
    input_series:
      - series: 'streamhouse_schema_versions{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '80000x9 85000x9 100x10'
      - series: 'streamhouse_schema_versions{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '80000x9 85000x9 100x10'
      - series: 'streamhouse_schema_stored_bytes{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '53000000x9 58720256x9 100x10'
    alert_rule_test:
      - eval_time: 14m
        alertname: SchemaRegistryNearlyFull
        exp_alerts: []
      - eval_time: 16m
        alertname: SchemaRegistryNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, limit: versions}
            exp_annotations:
              summary: "The schema registry is nearly full"
              description: "The schema registry uses 85% of its limit on versions. At the limit, it rejects new versions."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/SchemaRegistryNearlyFull.md
          - exp_labels: {severity: warning, job: streamhouse, limit: bytes}
            exp_annotations:
              summary: "The schema registry is nearly full"
              description: "The schema registry uses 87.5% of its limit on bytes. At the limit, it rejects new versions."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/SchemaRegistryNearlyFull.md
      - eval_time: 21m
        alertname: SchemaRegistryNearlyFull
        exp_alerts: []
