# Tests for the alerts in the group streamhouse-merges, with unscaled durations.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 1m

tests:
  - name: merges stay behind while the shard changes its leader
    interval: 1m
    input_series:
      - series: 'streamhouse_merge_due_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0",reason="merge"}'
        values: '0+60x179 stale'
      - series: 'streamhouse_merge_due_seconds{job="streamhouse",instance="n2:8080",node="n2",shard="0",reason="merge"}'
        values: '_x182 10920+60x200 0x20'
    alert_rule_test:
      - eval_time: 6h
        alertname: MergesBehind
        exp_alerts: []
      - eval_time: 6h5m
        alertname: MergesBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, shard: "0", reason: "merge"}
            exp_annotations:
              summary: "Merges or compaction in shard 0 are behind"
              description: "Work of type merge in shard 0 has been due for 6h 5m 0s. The bucket, the metadata or a compacted topic is larger than it should be."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MergesBehind.md
      - eval_time: 6h5m
        alertname: PurgeLate
        exp_alerts: []
      - eval_time: 6h30m
        alertname: MergesBehind
        exp_alerts: []

  - name: a purge misses its deadline
    interval: 1m
    input_series:
      - series: 'streamhouse_merge_due_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0",reason="deadline"}'
        values: '0+60x400'
    alert_rule_test:
      - eval_time: 6h
        alertname: PurgeLate
        exp_alerts: []
      - eval_time: 6h5m
        alertname: PurgeLate
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, shard: "0"}
            exp_annotations:
              summary: "Deleted records of shard 0 are still in the bucket"
              description: "An object of shard 0 has held deleted records for 6h 5m 0s longer than --purge-within."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/PurgeLate.md
      - eval_time: 6h5m
        alertname: MergesBehind
        exp_alerts: []

  - name: an upgraded cluster catches up with a month of work within four hours
    interval: 1m
    input_series:
      - series: 'streamhouse_merge_due_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0",reason="merge"}'
        values: '2592000-10800x239 0x200'
      - series: 'streamhouse_merge_due_seconds{job="streamhouse",instance="n1:8080",node="n1",shard="0",reason="deadline"}'
        values: '2592000-10800x239 0x200'
    alert_rule_test:
      - eval_time: 3h
        alertname: MergesBehind
        exp_alerts: []
      - eval_time: 3h
        alertname: PurgeLate
        exp_alerts: []
      - eval_time: 5h5m
        alertname: MergesBehind
        exp_alerts: []
      - eval_time: 5h5m
        alertname: PurgeLate
        exp_alerts: []

  - name: a partition fails every ten minutes, and a merge fails once
    interval: 1m
    input_series:
      - series: 'streamhouse_merge_errors_total{job="streamhouse",instance="n1:8080",node="n1",reason="compact"}'
        values: '0x9 1x9 2x9 3x9 4x9 5x9 6x9 7x9 8x9'
      - series: 'streamhouse_merge_errors_total{job="streamhouse",instance="n1:8080",node="n1",reason="merge"}'
        values: '0x9 1x80'
    alert_rule_test:
      - eval_time: 1h5m
        alertname: MergesFailing
        exp_alerts: []
      - eval_time: 1h15m
        alertname: MergesFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, reason: "compact"}
            exp_annotations:
              summary: "Merges, purges or compaction keep failing"
              description: "Work of type compact has failed at least every 15 minutes for an hour. streamhouse cluster storage shows the error."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MergesFailing.md

  - name: the object store rejects deletes
    interval: 1m
    input_series:
      - series: 'streamhouse_janitor_deletion_overdue_seconds{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+60x90 0x20'
      - series: 'streamhouse_janitor_deletion_overdue_seconds{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0x111'
    alert_rule_test:
      - eval_time: 1h15m
        alertname: ObjectDeletionLate
        exp_alerts: []
      - eval_time: 1h20m
        alertname: ObjectDeletionLate
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse}
            exp_annotations:
              summary: "Unused objects are not being deleted"
              description: "An object should have been deleted 1h 20m 0s ago. The object store rejects deletes, metadata backups fail, or the release queue is behind."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ObjectDeletionLate.md
      - eval_time: 1h40m
        alertname: ObjectDeletionLate
        exp_alerts: []
