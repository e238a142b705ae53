# Tests for the alerts in the group streamhouse-history, with unscaled durations.
rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 1m

tests:
  - name: a year of history on three nodes is not too large
    interval: 1m
    input_series:
      - series: 'streamhouse_history_entries{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '400000x60'
      - series: 'streamhouse_history_entries{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '400000x60'
      - series: 'streamhouse_history_entries{job="streamhouse",instance="n3:8080",node="n3"}'
        values: '400000x60'
    alert_rule_test:
      - eval_time: 1h
        alertname: ManifestLarge
        exp_alerts: []

  - name: sealing stalls, a node stops, and sealing resumes
    interval: 1m
    input_series:
      - series: 'streamhouse_history_entries{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '900000+10000x20 stale'
      - series: 'streamhouse_history_entries{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '900000+10000x60 300000x10'
    alert_rule_test:
      - eval_time: 40m
        alertname: ManifestLarge
        exp_alerts: []
      - eval_time: 45m
        alertname: ManifestLarge
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse}
            exp_annotations:
              summary: "The manifest takes too much memory"
              description: "Every node holds 1.35M entries of the manifest in memory, at about 480 bytes each. Sealing has stalled, or compacted topics are large."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ManifestLarge.md
      - eval_time: 1h2m
        alertname: ManifestLarge
        exp_alerts: []

  - name: a topic is too large to compact until its oldest records are deleted
    interval: 1m
    input_series:
      - series: 'streamhouse_compaction_blocked_segments{job="streamhouse",instance="n1:8080",node="n1",topic="prices"}'
        values: '1200000x30 stale'
      - series: 'streamhouse_compaction_blocked_segments{job="streamhouse",instance="n2:8080",node="n2",topic="prices"}'
        values: '1200000x30 stale'
    alert_rule_test:
      - eval_time: 14m
        alertname: CompactionBlocked
        exp_alerts: []
      - eval_time: 16m
        alertname: CompactionBlocked
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, topic: prices}
            exp_annotations:
              summary: "Topic prices is too large to compact"
              description: "Topic prices has 1.2M segments, which is too many to unseal. It keeps the older values of its keys, including deleted ones."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CompactionBlocked.md
      - eval_time: 32m
        alertname: CompactionBlocked
        exp_alerts: []

  - name: two nodes find the same lost page, which is then restored
    interval: 1m
    input_series:
      - series: 'streamhouse_history_lost_segments{job="streamhouse",instance="n1:8080",node="n1",topic="orders",partition="3",offsets="100-199",page="C/g7/pages/P.page"}'
        values: '64x10 stale'
      - series: 'streamhouse_history_lost_segments{job="streamhouse",instance="n2:8080",node="n2",topic="orders",partition="3",offsets="100-199",page="C/g7/pages/P.page"}'
        values: '64x10 stale'
    alert_rule_test:
      - eval_time: 1m
        alertname: PageLost
        exp_alerts:
          - exp_labels: {severity: critical, job: streamhouse, topic: orders, partition: "3", offsets: "100-199", page: C/g7/pages/P.page}
            exp_annotations:
              summary: "Offsets 100-199 of topic orders, partition 3, cannot be read"
              description: "Both copies of the page C/g7/pages/P.page are corrupt or missing. The objects of its 64 segments stay in the bucket. Restore an earlier version of either copy."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/PageLost.md
      - eval_time: 12m
        alertname: PageLost
        exp_alerts: []
