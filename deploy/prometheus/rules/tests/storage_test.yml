# Tests for the alerts in the group streamhouse-storage, with unscaled durations.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 15s

tests:
  - name: the first failure
    interval: 15s
    input_series:
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",error_type="failed"}'
        values: '0x20 1x60'
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n2:8080",node="n2",operation="PUT",error_type="failed"}'
        values: '0x80'
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '5+15x80'
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '5+15x80'
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n2:8080",node="n2",operation="PUT",error_type="retry"}'
        values: '0+5x80'
    alert_rule_test:
      - eval_time: 5m
        alertname: S3UploadFailed
        exp_alerts: []
      - eval_time: 5m15s
        alertname: S3UploadFailed
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse, instance: "n1:8080", node: n1, operation: PUT, error_type: failed}
            exp_annotations:
              summary: "Node n1 failed to upload an object"
              description: "In the last 5 minutes, a PUT request from node n1 to the object store was rejected or failed after all retries."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/S3UploadFailed.md
      - eval_time: 10m30s
        alertname: S3UploadFailed
        exp_alerts: []

  - name: a scrape fails long after a failure
    interval: 15s
    input_series:
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",error_type="failed"}'
        values: '0x4 1x60 stale 1x60'
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '5+15x65 stale 1010+15x60'
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: [{labels: '{alertname="S3UploadFailed"}', value: 1}]
      - eval_time: 25m
        expr: count_over_time(ALERTS{alertname="S3UploadFailed",alertstate="firing"}[15m])
        exp_samples: []

  - name: a failure before the first scrape
    interval: 15s
    input_series:
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",error_type="failed"}'
        values: '_x20 1x60'
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '_x20 5+15x60'
    promql_expr_test:
      - eval_time: 4m45s
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: []
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: [{labels: '{alertname="S3UploadFailed"}', value: 1}]
      - eval_time: 10m30s
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: []

  - name: a failure before the first scrape after a restart
    interval: 15s
    input_series:
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",error_type="failed"}'
        values: '0x2 1x60 1x60'
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '5+15x62 5+15x60'
    promql_expr_test:
      - eval_time: 1m
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: [{labels: '{alertname="S3UploadFailed"}', value: 1}]
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: [{labels: '{alertname="S3UploadFailed"}', value: 1}]
      - eval_time: 21m
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: []

  - name: a restart after an old failure
    interval: 15s
    input_series:
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",error_type="failed"}'
        values: '0x2 1x60 0x60'
      - series: 'streamhouse_uptime_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '5+15x62 5+15x60'
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertname="S3UploadFailed",alertstate="firing"})
        exp_samples: []

  - name: attempts fail
    interval: 15s
    input_series:
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",error_type="retry"}'
        values: '0+2x100'
      - series: 'streamhouse_s3_requests_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT"}'
        values: '0+10x100'
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="S3ErrorRatioHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname) (ALERTS{alertname="S3ErrorRatioHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="S3ErrorRatioHigh"}', value: 1}]

  - name: there are no object store requests
    interval: 15s
    input_series:
      - series: 'streamhouse_s3_errors_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",error_type="retry"}'
        values: '5x100'
      - series: 'streamhouse_s3_requests_total{job="streamhouse",instance="n1:8080",node="n1",operation="PUT"}'
        values: '6x100'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertname="S3ErrorRatioHigh",alertstate="firing"})
        exp_samples: []

  - name: slow responses
    interval: 15s
    input_series:
      - series: 'streamhouse_s3_latency_seconds_bucket{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",le="8.192"}'
        values: '0+1x40 40+1x80'
      - series: 'streamhouse_s3_latency_seconds_bucket{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",le="16.384"}'
        values: '0+1x40 40+10x80'
      - series: 'streamhouse_s3_latency_seconds_bucket{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",le="+Inf"}'
        values: '0+1x40 40+10x80'
      - series: 'streamhouse_s3_latency_seconds_count{job="streamhouse",instance="n1:8080",node="n1",operation="PUT"}'
        values: '0+1x40 40+10x80'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertname="S3LatencyHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertname="S3LatencyHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="S3LatencyHigh"}', value: 1}]

  - name: requests within 8 seconds
    interval: 15s
    input_series:
      - series: 'streamhouse_s3_latency_seconds_bucket{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",le="4.096"}'
        values: '0+1x100'
      - series: 'streamhouse_s3_latency_seconds_bucket{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",le="8.192"}'
        values: '0+10x100'
      - series: 'streamhouse_s3_latency_seconds_bucket{job="streamhouse",instance="n1:8080",node="n1",operation="PUT",le="+Inf"}'
        values: '0+10x100'
      - series: 'streamhouse_s3_latency_seconds_count{job="streamhouse",instance="n1:8080",node="n1",operation="PUT"}'
        values: '0+10x100'
    promql_expr_test:
      - eval_time: 24m
        expr: count by (alertname) (ALERTS{alertname="S3LatencyHigh"})
        exp_samples: []

  - name: uploads are stalled
    interval: 15s
    input_series:
      - series: 'streamhouse_shard_upload_backlog_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '30x20 30+15x80 0x20'
      - series: 'streamhouse_shard_upload_backlog_seconds{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '0x120'
      - series: 'streamhouse_upload_interval_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '60x120'
      - series: 'streamhouse_upload_interval_seconds{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '60x120'
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="UploadBacklogHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 19m
        expr: count by (alertname) (ALERTS{alertname="UploadBacklogHigh",alertstate="firing"})
        exp_samples: []
      - eval_time: 21m
        expr: count by (alertname) (ALERTS{alertname="UploadBacklogHigh",alertstate="firing"})
        exp_samples: [{labels: '{alertname="UploadBacklogHigh"}', value: 1}]
      - eval_time: 27m
        expr: count by (alertname) (ALERTS{alertname="UploadBacklogHigh",alertstate="firing"})
        exp_samples: []

  - name: a full log
    interval: 15s
    input_series:
      - series: 'streamhouse_shard_log_bytes{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '400x20 500x40 200x40'
      - series: 'streamhouse_shard_log_bytes{job="streamhouse",instance="n1:8080",node="n1",shard="1"}'
        values: '310x100'
      - series: 'streamhouse_log_limit_bytes{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1000x100'
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="LogFilling",alertstate="firing"})
        exp_samples: []
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="LogFilling",alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="LogFilling",alertstate="firing"})
        exp_samples: [{labels: '{alertname="LogFilling"}', value: 1}]
      - eval_time: 17m
        expr: count by (alertname) (ALERTS{alertname="LogFilling",alertstate="firing"})
        exp_samples: []

  - name: records stay on one node beyond their age limit, and another node has no limit
    interval: 1m
    input_series:
      - series: 'streamhouse_shard_log_oldest_record_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0"}'
        values: '86100+60x25 0x10'
      - series: 'streamhouse_shard_log_oldest_record_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="1"}'
        values: '85200x35'
      - series: 'streamhouse_shard_log_oldest_record_seconds{job="streamhouse",instance="n2:8080",node="n2",shard="0"}'
        values: '900000+60x35'
      - series: 'streamhouse_log_retain_age_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '86400x35'
      - series: 'streamhouse_log_retain_age_seconds{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x35'
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="LogExpiryLate",alertstate="firing"})
        exp_samples: []
      - eval_time: 17m
        expr: count by (alertname) (ALERTS{alertname="LogExpiryLate",alertstate="firing"})
        exp_samples: [{labels: '{alertname="LogExpiryLate"}', value: 1}]
      - eval_time: 27m
        expr: count by (alertname) (ALERTS{alertname="LogExpiryLate",alertstate="firing"})
        exp_samples: []

  - name: metadata backups keep failing across a leader change
    interval: 15s
    input_series:
      - series: 'streamhouse_metadata_checkpoint_pending_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x20 1+15x59 stale'
      - series: 'streamhouse_metadata_checkpoint_pending_seconds{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x83 1+15x40 0x60'
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertname="MetadataCheckpointLate",alertstate="firing"})
        exp_samples: []
      - eval_time: 31m
        expr: min by (alertname) (count_over_time(ALERTS{alertname="MetadataCheckpointLate",alertstate="firing"}[14m]))
        exp_samples: [{labels: '{alertname="MetadataCheckpointLate"}', value: 57}]
    alert_rule_test:
      - eval_time: 17m
        alertname: MetadataCheckpointLate
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse}
            exp_annotations:
              summary: "The metadata backup is out of date"
              description: "A topic change has waited 11m 46s to be backed up to the object store. The delay has been above a minute for 10 minutes. A cluster recovered from the object store would not have this change."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MetadataCheckpointLate.md
      - eval_time: 36m
        alertname: MetadataCheckpointLate
        exp_alerts: []

  - name: the object store is down for a minute, or slow
    interval: 15s
    input_series:
      - series: 'streamhouse_metadata_checkpoint_pending_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x20 1+15x8 0x40 8x200'
    promql_expr_test:
      - eval_time: 60m
        expr: count_over_time(ALERTS{alertname="MetadataCheckpointLate",alertstate="firing"}[60m])
        exp_samples: []

  - name: a full disk
    interval: 15s
    input_series:
      - series: 'streamhouse_disk_free_bytes{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '3e9x20 2e9x40 3e9x40'
      - series: 'streamhouse_disk_min_free_bytes{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '1073741824x100'
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertname="DiskFilling",alertstate="firing"})
        exp_samples: []
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="DiskFilling",alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertname="DiskFilling",alertstate="firing"})
        exp_samples: [{labels: '{alertname="DiskFilling"}', value: 1}]
      - eval_time: 17m
        expr: count by (alertname) (ALERTS{alertname="DiskFilling",alertstate="firing"})
        exp_samples: []

  - name: slow writes
    interval: 15s
    input_series:
      - series: 'streamhouse_log_write_seconds_bucket{group="shard",job="streamhouse",instance="n1:8080",node="n1",le="0.512"}'
        values: '0+90x100'
      - series: 'streamhouse_log_write_seconds_bucket{group="shard",job="streamhouse",instance="n1:8080",node="n1",le="1.024"}'
        values: '0+100x100'
      - series: 'streamhouse_log_write_seconds_bucket{group="shard",job="streamhouse",instance="n1:8080",node="n1",le="+Inf"}'
        values: '0+100x100'
      - series: 'streamhouse_log_write_seconds_count{group="shard",job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+100x100'
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertname="LogWriteSlow",alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname) (ALERTS{alertname="LogWriteSlow",alertstate="firing"})
        exp_samples: [{labels: '{alertname="LogWriteSlow"}', value: 1}]

  - name: writes within half a second
    interval: 15s
    input_series:
      - series: 'streamhouse_log_write_seconds_bucket{group="shard",job="streamhouse",instance="n1:8080",node="n1",le="0.256"}'
        values: '0+1x100'
      - series: 'streamhouse_log_write_seconds_bucket{group="shard",job="streamhouse",instance="n1:8080",node="n1",le="0.512"}'
        values: '0+100x100'
      - series: 'streamhouse_log_write_seconds_bucket{group="shard",job="streamhouse",instance="n1:8080",node="n1",le="+Inf"}'
        values: '0+100x100'
      - series: 'streamhouse_log_write_seconds_count{group="shard",job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+100x100'
    promql_expr_test:
      - eval_time: 24m
        expr: count by (alertname) (ALERTS{alertname="LogWriteSlow"})
        exp_samples: []

  - name: a disk stalls permanently
    interval: 15s
    input_series:
      - series: 'streamhouse_log_write_seconds_bucket{group="shard",job="streamhouse",instance="n1:8080",node="n1",le="0.512"}'
        values: '0+100x20 2000x100'
      - series: 'streamhouse_log_write_seconds_bucket{group="shard",job="streamhouse",instance="n1:8080",node="n1",le="+Inf"}'
        values: '0+100x20 2000x100'
      - series: 'streamhouse_log_write_seconds_count{group="shard",job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+100x20 2000x100'
      - series: 'streamhouse_log_write_oldest_seconds{group="shard",job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x20 0+15x99'
      - series: 'streamhouse_log_write_oldest_seconds{group="metadata",job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0x120'
      - series: 'streamhouse_log_write_oldest_seconds{group="shard",job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x4 9 0x4 9 0x110'
    alert_rule_test:
      - eval_time: 15m
        alertname: LogWriteSlow
        exp_alerts: []
      - eval_time: 17m
        alertname: LogWriteSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, instance: "n1:8080", node: n1}
            exp_annotations:
              summary: The disk of node n1 is slow
              description: "Log writes on node n1 are taking 11m 45s, including the fsync. For 10 minutes, the p99 has been above 0.512s or a write has been pending for more than 10s."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/LogWriteSlow.md
