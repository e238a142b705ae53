# Aggregates that the alerts and dashboards share. Each has a value even while the cluster is idle: 1 for the cache hit
# ratio, and 0 for the other rates, ratios and latencies.
groups:
  - name: streamhouse-recording
    rules:
      - record: job:streamhouse_producer_records:rate2m
        expr: sum by (job) (rate(streamhouse_producer_records_total[2m]))
      - record: job:streamhouse_producer_bytes:rate2m
        expr: sum by (job) (rate(streamhouse_producer_bytes_total[2m]))
      - record: job:streamhouse_consumer_records:rate2m
        expr: sum by (job) (rate(streamhouse_consumer_records_total[2m]))

      # Server-side failures. Errors caused by the client are excluded, and so are the throttled requests of a user who
      # exceeds a quota.
      - record: job:streamhouse_producer_failures:rate2m
        expr: |
          clamp_min(sum by (job) (
            rate(streamhouse_producer_errors_total{error_type=~"unavailable|timeout|outcome_unknown|throttled|internal"}[2m])
            or
            -rate(streamhouse_quota_errors_total{client="producer"}[2m])
          ), 0)
      - record: job:streamhouse_consumer_failures:rate2m
        expr: |
          clamp_min(sum by (job) (
            rate(streamhouse_consumer_errors_total{error_type=~"unavailable|timeout|outcome_unknown|throttled|data_loss|internal"}[2m])
            or
            -rate(streamhouse_quota_errors_total{client="consumer"}[2m])
          ), 0)
      # Failures as a fraction of all batches that were acknowledged or failed.
      - record: job:streamhouse_producer_failures:ratio_rate2m
        expr: |
          job:streamhouse_producer_failures:rate2m
            /
          (job:streamhouse_producer_failures:rate2m + sum by (job) (rate(streamhouse_producer_latency_seconds_count[2m])) > 0)
          or
          0 * job:streamhouse_producer_failures:rate2m

      - record: job:streamhouse_producer_latency_seconds:p99_rate5m
        expr: |
          histogram_quantile(0.99, sum by (job, le) (rate(streamhouse_producer_latency_seconds_bucket[5m]))) >= 0
          or
          0 * sum by (job) (streamhouse_producer_latency_seconds_count)
      - record: job_operation:streamhouse_s3_latency_seconds:p99_rate5m
        expr: |
          histogram_quantile(0.99, sum by (job, operation, le) (rate(streamhouse_s3_latency_seconds_bucket[5m]))) >= 0
          or
          0 * sum by (job, operation) (streamhouse_s3_latency_seconds_count)
      - record: job:streamhouse_s3_errors:ratio_rate5m
        expr: |
          sum by (job) (rate(streamhouse_s3_errors_total[5m]))
            /
          (sum by (job) (rate(streamhouse_s3_requests_total[5m])) > 0)
          or
          0 * sum by (job) (streamhouse_s3_requests_total)
      - record: job:streamhouse_cache_hits:ratio_rate5m
        expr: |
          sum by (job) (rate(streamhouse_cache_hits_total[5m]))
            /
          (sum by (job) (rate(streamhouse_cache_hits_total[5m])) + sum by (job) (rate(streamhouse_cache_misses_total[5m])) > 0)
          or
          0 * sum by (job) (streamhouse_cache_hits_total) + 1
      - record: node:streamhouse_log_write_seconds:p99_rate5m
        expr: |
          histogram_quantile(0.99, sum by (job, instance, node, le) (rate(streamhouse_log_write_seconds_bucket{group="shard"}[5m]))) >= 0
          or
          0 * sum by (job, instance, node) (streamhouse_log_write_seconds_count{group="shard"})

      # The size of a node's local logs as a fraction of --log-max-bytes.
      - record: node:streamhouse_shard_log_bytes:ratio
        expr: |
          sum by (job, instance, node) (streamhouse_shard_log_bytes)
            / on (job, instance, node)
          streamhouse_log_limit_bytes

      # 1 if the leader of the metadata group is scraped, and otherwise 0.
      - record: job:streamhouse_metadata_leader:max
        expr: |
          max by (job) (streamhouse_metadata_leader)
          or
          0 * max by (job) (last_over_time(up{job="streamhouse"}[6h]))
      # 1 if the leaders of the metadata group and of all shards are scraped. Otherwise, the gauges that only leaders
      # report are incomplete. Older releases do not export streamhouse_shard_serving.
      - record: job:streamhouse_leaders_known:bool
        expr: |
          max by (job) (streamhouse_metadata_leader) * (
            sum by (job) (max by (job, shard) (streamhouse_shard_serving or streamhouse_shard_leader))
              >= bool
            max by (job) (streamhouse_shards)
          )
          or
          0 * job:streamhouse_metadata_leader:max
