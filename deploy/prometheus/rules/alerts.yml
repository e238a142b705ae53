# Every alert has a runbook in docs/runbooks/. A critical alert needs immediate attention, and a warning needs attention
# the same day. integration/alerts_test.go triggers each alert by injecting the corresponding fault.
#
# An alert must not resolve because its input has vanished with a leader. A clause that selects ALERTS keeps it firing,
# with the value -1, until that input is back. The clause also checks why the input is absent, so that deleting a group,
# queue, mirror or shard resolves the alert. The alert's own range must bridge the time until the recording rule notices
# a missing leader. Alerts on a node need no such clause, because NodeDown replaces them.
#
# With Prometheus's default scrape interval, a range of up to a minute is empty at times, which would reset "for". Such a
# range therefore falls back to the latest sample, as in "last_over_time(X[45s]) or X".
#
# A restart is a reset of streamhouse_uptime_seconds, which follows the monotonic clock. The start time of the process
# would also change at every step of the wall clock.
groups:
  - name: streamhouse-consumers
    rules:
      # The series disappears briefly when the group's coordinator changes. last_over_time bridges the gap. The
      # coordinator exports the committed records of every group and topic that exists, even while their lag is unknown.
      - alert: ConsumerLagHigh
        expr: |
          max by (job, topic, partition, consumer_group) (last_over_time(streamhouse_consumer_lag[1m]) or streamhouse_consumer_lag) > 1000
          or
          -1 * max by (job, topic, partition, consumer_group) (
            ALERTS{alertname="ConsumerLagHigh",alertstate="firing"} and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            or
            ALERTS{alertname="ConsumerLagHigh",alertstate="firing"} and on (job, topic, consumer_group) (
              streamhouse_consumer_committed_records_total
                and on (job, instance) streamhouse_consumer_lag_omitted_series{unit="records",cause="unknown"} > 0
            )
          )
            unless on (job, topic, partition, consumer_group) streamhouse_consumer_lag
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Consumer group {{ $labels.consumer_group }} is lagging on topic {{ $labels.topic }}"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}Group {{ $labels.consumer_group }} has a lag of {{ $value | humanize }} records on partition {{ $labels.partition }} of topic {{ $labels.topic }}. The lag has been above 1000 for 5 minutes.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConsumerLagHigh.md
      # Unlike ConsumerLagHigh, this alert also detects a consumer that has stopped on a quiet topic, and one that is
      # stuck before its first commit. The lag of the latter is unknown, but is at least the wait of a record that arrived later.
      - alert: ConsumerLagSecondsHigh
        expr: |
          max by (job, topic, consumer_group) (
            last_over_time(streamhouse_consumer_lag_seconds[1m]) or streamhouse_consumer_lag_seconds
            or last_over_time(streamhouse_consumer_first_commit_wait_seconds[1m]) or streamhouse_consumer_first_commit_wait_seconds
          ) > 300
          or
          -1 * max by (job, topic, consumer_group) (
            ALERTS{alertname="ConsumerLagSecondsHigh",alertstate="firing"} and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            or
            ALERTS{alertname="ConsumerLagSecondsHigh",alertstate="firing"} and on (job, topic, consumer_group) (
              streamhouse_consumer_committed_records_total
                and on (job, instance) streamhouse_consumer_lag_omitted_series{unit="seconds",cause="unknown"} > 0
            )
          )
            unless on (job, topic, consumer_group) streamhouse_consumer_lag_seconds
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Consumer group {{ $labels.consumer_group }} is late on topic {{ $labels.topic }}"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}The oldest record of topic {{ $labels.topic }} that group {{ $labels.consumer_group }} has not read is at least {{ $value | humanizeDuration }} old. The age has been above 5 minutes for 5 minutes.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConsumerLagSecondsHigh.md
      # This is a rate rather than a ratio, because no metric counts successful requests.
      - alert: ConsumeErrorsHigh
        expr: job:streamhouse_consumer_failures:rate2m > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Consumer requests are failing"
          description: "{{ $value | humanize }} reads and commits per second are failing with server-side errors. The rate has been above 0.5 for 5 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConsumeErrorsHigh.md
      - alert: DataCorrupt
        expr: |
          increase(streamhouse_consumer_errors_total{error_type="data_loss"}[10m]) > 0
          or
          (streamhouse_consumer_errors_total{error_type="data_loss"} > 0 unless last_over_time(streamhouse_consumer_errors_total[1h] offset 10m))
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} cannot read stored records of topic {{ $labels.topic }}"
          description: "A consumer on node {{ $labels.node }} requested records of topic {{ $labels.topic }} that are corrupt or missing from the object store."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/DataCorrupt.md
      # The rebalances that a deployment causes should be over within 15 minutes.
      - alert: ConsumerRebalancesHigh
        expr: sum by (job, consumer_group) (increase(streamhouse_consumer_rebalances_total[5m])) > 10
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Consumer group {{ $labels.consumer_group }} is rebalancing frequently"
          description: "Group {{ $labels.consumer_group }} rebalanced {{ $value | humanize }} times in the last 5 minutes. The count has been above 10 for 15 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConsumerRebalancesHigh.md
      - alert: ObjectDamaged
        expr: streamhouse_scrub_damaged_objects > 0
        labels:
          severity: critical
        annotations:
          summary: "Objects in the object store are corrupt or missing"
          description: "The scrubber on node {{ $labels.node }} found {{ $value }} corrupt or missing objects. Their records cannot be read."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ObjectDamaged.md
      # The ratio is 1 while there are no reads. The minimum miss rate prevents alerts under low traffic.
      - alert: CacheHitRateLow
        expr: |
          job:streamhouse_cache_hits:ratio_rate5m < 0.7
            and on (job)
          sum by (job) (rate(streamhouse_cache_misses_total[5m])) > 2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The block cache hit rate is low"
          description: "The block cache hit rate is {{ $value | humanizePercentage }} and has been below 70% for 10 minutes. Consumers of older records are waiting for the object store."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CacheHitRateLow.md

  - name: streamhouse-producers
    rules:
      - alert: ProduceErrorRatioHigh
        expr: job:streamhouse_producer_failures:ratio_rate2m > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Produce requests are failing"
          description: "{{ $value | humanizePercentage }} of produced batches are failing with server-side errors. The ratio has been above 5% for 5 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ProduceErrorRatioHigh.md
      # Latency thresholds are histogram bucket boundaries, because a quantile between two boundaries is only an
      # estimate.
      - alert: ProduceLatencyHigh
        expr: job:streamhouse_producer_latency_seconds:p99_rate5m > 1.024
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Produce latency is high"
          description: "The p99 produce latency is {{ $value | humanizeDuration }} and has been above 1.024s for 5 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ProduceLatencyHigh.md

  - name: streamhouse-clients
    rules:
      # A finding has already lasted for minutes, so the alert needs no "for". A node that restarts forgets its
      # findings, and the range bridges the time until it has made them again. Several nodes report the same client, so
      # a sum would be too high.
      - alert: ClientMisbehaving
        expr: max by (job, finding) (max_over_time(streamhouse_client_findings[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "A client has the finding {{ $labels.finding }}"
          description: "At least {{ $value | humanize }} of the clients kept making this mistake in the last 5 minutes. The command streamhouse client list names them."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ClientMisbehaving.md

  - name: streamhouse-cluster
    rules:
      # Service discovery removes the target of a pod that has no address, so its "up" series disappears. The second
      # expression detects this by comparing the targets with the registered nodes. The third fires when no target is
      # left.
      - alert: NodeDown
        expr: |
          up{job="streamhouse"} == 0
          or
          max by (job) (streamhouse_nodes_registered) - count by (job) (up{job="streamhouse"}) > 0
          or
          absent(up{job="streamhouse"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ if $labels.node }}Node {{ $labels.node }} is down or unreachable{{ else if query `up{job='streamhouse'}` }}Nodes without a scrape target: {{ $value | humanize }}{{ else }}Prometheus has no StreamHouse targets{{ end }}"
          description: "{{ if $labels.node }}Prometheus has been unable to scrape node {{ $labels.node }} at {{ $labels.instance }} for 2 minutes.{{ else if query `up{job='streamhouse'}` }}Prometheus has had no target for {{ $value | humanize }} of the cluster's nodes for 2 minutes{{ with query `last_over_time(up{job='streamhouse'}[1h]) unless on (node) up{job='streamhouse'}` }} (targets lost in the last hour:{{ range sortByLabel `node` . }} {{ .Labels.node }}{{ end }}){{ end }}.{{ else }}Prometheus has had no target in job {{ $labels.job }} for 2 minutes.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/NodeDown.md
      - alert: NodeRestarting
        expr: resets(streamhouse_uptime_seconds{job="streamhouse"}[20m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} is restarting repeatedly"
          description: "Node {{ $labels.node }} restarted {{ $value | humanize }} times in the last 20 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/NodeRestarting.md
      # The second expression fires when no node can be scraped, and the third when all targets are gone. A ready node
      # suppresses the alert, because it knows a leader, even if Prometheus cannot reach that leader.
      - alert: NoQuorum
        expr: |
          (
            max by (job) (streamhouse_metadata_leader)
            or
            0 * max by (job) (up{job="streamhouse"})
            or
            0 * absent(up{job="streamhouse"})
          ) == 0
          unless on (job) max by (job) (streamhouse_ready) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The metadata group has no leader"
          description: "For 1 minute, no reachable node has been ready or has led the metadata group. Prometheus can reach {{ with query `sum(up{job='streamhouse'}) or vector(0)` }}{{ . | first | value }}{{ end }} nodes. Topics cannot be created or changed."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/NoQuorum.md
      # The shard count comes from the metadata, because all nodes with a replica of a shard may be down. The fallback
      # to 0 covers the case where no node has any replica. If no node is left at all, NoQuorum fires instead.
      - alert: ShardWithoutLeader
        expr: |
          max by (job) (streamhouse_shards)
            - on (job)
          (
            sum by (job) (max by (job, shard) (streamhouse_shard_serving or streamhouse_shard_leader))
            or
            0 * max by (job) (streamhouse_shards)
          ) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Shards without a leader: {{ $value | humanize }}"
          description: "For 1 minute, no reachable node has led {{ $value | humanize }} of the cluster's shards{{ with printf `max by (shard) (streamhouse_shard_serving{job='%[1]s'} or streamhouse_shard_leader{job='%[1]s'} or 0 * last_over_time(streamhouse_shard_leader{job='%[1]s'}[1h])) == 0` $labels.job | query }} (known ids:{{ range sortByLabel `shard` . }} {{ .Labels.shard }}{{ end }}){{ end }}. Unless the leader is a node that Prometheus cannot reach, their partitions reject writes and their consumer groups are stalled."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ShardWithoutLeader.md
      # The cluster size comes from the metadata, because the target of a node that is down may disappear.
      - alert: ShardUnderReplicated
        expr: |
          count by (job, shard) (streamhouse_shard_leader)
            < on (job) group_left ()
          clamp_max(max by (job) (streamhouse_nodes_registered) or count by (job) (up{job="streamhouse"}), 3)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} is under-replicated"
          description: "Shard {{ $labels.shard }} has had only {{ $value | humanize }} running replicas for 15 minutes. It needs two of its three replicas to accept writes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ShardUnderReplicated.md
      # Comparing with the highest index of a minute ago makes the result independent of load and scrape timing.
      - alert: ReplicaBehind
        expr: |
          (
            max by (job, shard) (streamhouse_shard_applied_index offset 1m)
              - on (job, shard) group_right ()
            streamhouse_shard_applied_index
          ) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The replica of shard {{ $labels.shard }} on node {{ $labels.node }} is lagging"
          description: "The replica of shard {{ $labels.shard }} on node {{ $labels.node }} has been more than a minute behind for 5 minutes. It lacks at least {{ $value | humanize }} entries."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ReplicaBehind.md
      - alert: MetadataBehind
        expr: |
          (
            max by (job) (streamhouse_metadata_applied_index offset 1m)
              - on (job) group_right ()
            streamhouse_metadata_applied_index
          ) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The metadata replica on node {{ $labels.node }} is lagging"
          description: "The metadata replica on node {{ $labels.node }} has been more than a minute behind for 5 minutes. It lacks at least {{ $value | humanize }} entries."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MetadataBehind.md
      # A replica that disagrees with a majority is rebuilt within minutes, which resolves the difference.
      - alert: ReplicasDiffer
        expr: streamhouse_scrub_diverged_replicas > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Replicas on node {{ $labels.node }} have diverged"
          description: "For 5 minutes, {{ $value }} of the replicas on node {{ $labels.node }} had log entries that differ from other replicas in the same Raft group. The scrubber cannot determine which are correct."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ReplicasDiffer.md
      # The leader sends the entries again, but even one corrupt request points to faulty hardware.
      - alert: RaftRequestsCorrupt
        expr: increase(streamhouse_raft_corrupt_requests_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} is receiving corrupt Raft requests"
          description: "In the last hour, node {{ $labels.node }} rejected at least one Raft request because of a wrong checksum or an invalid encoding."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/RaftRequestsCorrupt.md
      # Every election starts a new term. A rolling restart of three nodes causes at most six elections per shard.
      - alert: LeaderChangesHigh
        expr: |
          (
            max by (job, shard) (streamhouse_shard_term) - max by (job, shard) (streamhouse_shard_term offset 10m)
            or
            max by (job) (streamhouse_metadata_term) - max by (job) (streamhouse_metadata_term offset 10m)
          ) > 8
        labels:
          severity: warning
        annotations:
          summary: "{{ if $labels.shard }}Shard {{ $labels.shard }}{{ else }}The metadata group{{ end }} is changing leaders frequently"
          description: "{{ if $labels.shard }}Shard {{ $labels.shard }}{{ else }}The metadata group{{ end }} had {{ $value | humanize }} elections in the last 10 minutes. Writes pause during each election."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/LeaderChangesHigh.md
      # The right side counts the nodes that NodeDown reports: targets that are down, and nodes without a target.
      - alert: GossipSplit
        expr: |
          abs(streamhouse_nodes_registered - streamhouse_agents_active)
            > on (job) group_left ()
          count by (job) (up{job="streamhouse"}) - sum by (job) (up{job="streamhouse"})
            + clamp_min(max by (job) (streamhouse_nodes_registered) - count by (job) (up{job="streamhouse"}), 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Gossip membership on node {{ $labels.node }} does not match the cluster"
          description: "For 5 minutes, the number of live nodes that node {{ $labels.node }} sees in gossip has differed from the cluster size by {{ $value | humanize }}. Nodes that are down do not explain the difference."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/GossipSplit.md
      # The controller retries a failed step after about 10 seconds. Transfers to a node that has just died fail only until
      # gossip notices, so the alert requires both old and recent failures. The last range is shorter than "for", which
      # ignores the separate bursts of a rolling restart.
      - alert: ControllerFailing
        expr: |
          sum by (job, action) (increase(streamhouse_controller_failures_total[10m])) > 2
            and
          sum by (job, action) (increase(streamhouse_controller_failures_total[10m] offset 6m)) > 0
            and
          sum by (job, action) (increase(streamhouse_controller_failures_total[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Controller actions are failing"
          description: "{{ $value | humanize }} controller actions of type {{ $labels.action }} failed in the last 10 minutes. Replicas and leaders may not be moved where they are needed."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ControllerFailing.md
      # Every node counts all moves. The moves that one failure cancels leave the window before the alert fires.
      - alert: MovesCanceled
        expr: max by (job) (sum by (job, instance) (increase(streamhouse_moves_total{result="canceled"}[10m]))) > 2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Moves between shards keep being canceled"
          description: "{{ $value | humanize }} moves were canceled in the last 10 minutes. The count has been above 2 for 15 minutes. Each attempt can pause the producers of the moving partitions."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MovesCanceled.md
      # Shards are added and retired one after another, so a large change is stuck only if their number stays the same.
      # The minimum ignores a lagging node.
      - alert: ShardChangeStuck
        expr: |
          min by (job, state) (streamhouse_shards_by_state{state=~"starting|draining"}) > 0
            unless on (job)
          changes(streamhouse_shards[5m]) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "A shard stays {{ $labels.state }}"
          description: "{{ $value | humanize }} of the cluster's shards are {{ $labels.state }}, and no shard has been added or retired for 30 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ShardChangeStuck.md

  - name: streamhouse-fitness
    rules:
      # The first range is shorter than "for", so one brief fault does not fire the alert. last_over_time covers a
      # starved node that misses scrapes, and the sum ignores a single sample from a node that then dies. The last
      # expression covers a fault that comes and goes.
      - alert: NodeUnfit
        expr: |
          (max_over_time(streamhouse_node_unfit[30s]) == 1 or last_over_time(streamhouse_node_unfit[5m]) == 1)
            and
          sum_over_time(streamhouse_node_unfit[5m]) >= 2
          or
          changes(streamhouse_node_unfit[5m]) > 2
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} is unfit to lead: {{ $labels.cause }}"
          description: "Node {{ $labels.node }} has reported the fault {{ $labels.cause }} for 1 minute, or repeatedly. It yields its leaderships if a fitter node can take them."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/NodeUnfit.md
      - alert: NodeRelapsing
        expr: |
          (last_over_time(streamhouse_node_relapses[1m]) or streamhouse_node_relapses) >= 2
            and on (job, instance)
          (
            (max_over_time(streamhouse_node_recovering[1m]) or streamhouse_node_recovering) == 1
            or (max_over_time(streamhouse_node_unfit[1m]) or streamhouse_node_unfit) == 1
          )
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} keeps failing after it recovers"
          description: "Node {{ $labels.node }} has failed {{ $value | humanize }} times soon after a recovery. Each relapse can interrupt writes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/NodeRelapsing.md
      # A stalled leader steps down, so a lasting stall moves from node to node. The alert therefore covers the whole
      # cluster, and the range bridges the elections.
      - alert: CommitsStalled
        expr: max by (job) (max_over_time(streamhouse_raft_groups_stalled[30s]) or streamhouse_raft_groups_stalled) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Raft groups have a leader but commit nothing"
          description: "For 1 minute, leaders have been unable to commit{{ with query `max by (node) (max_over_time(streamhouse_raft_groups_stalled[1m])) > 0` }} (nodes:{{ range sortByLabel `node` . }} {{ .Labels.node }}{{ end }}){{ end }}. Writes to their Raft groups time out."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CommitsStalled.md
      - alert: LogOutputBlocked
        expr: |
          streamhouse_log_output_blocked == 1
          or
          increase(streamhouse_log_lines_dropped_total[5m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} cannot write its log output"
          description: "The log output of node {{ $labels.node }} is blocked, or the node has dropped log lines in the last 5 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/LogOutputBlocked.md
      # A single burst leaves the range before the alert fires. The counter covers the nodes of earlier releases, and
      # rejections that the gauge has forgotten by the next scrape.
      - alert: ConnectionsRejected
        expr: |
          max_over_time(streamhouse_connection_limit_reached[2m]) == 1
          or on (job, instance)
          increase(streamhouse_connections_refused_total[2m]) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} rejects new client connections{{ with $labels.limit }} ({{ . }}){{ end }}"
          description: "For 3 minutes, node {{ $labels.node }} has been at {{ with $labels.limit }}its limit {{ . }}{{ else }}a limit that its log names{{ end }}. Clients that are connected keep working."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConnectionsRejected.md
      # Only the other nodes see this fault, so their peer label names the node.
      - alert: ConnectionsDropped
        expr: count by (job, node) (label_replace(streamhouse_link_fault{kind="connect"} == 1, "node", "$1", "peer", "(.*)"))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "New connections to node {{ $labels.node }} fail"
          description: "For 2 minutes, {{ $value | humanize }} of the other nodes have been unable to connect to node {{ $labels.node }}, although it is alive. A firewall or the limit nf_conntrack_max is the likely cause."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConnectionsDropped.md
      - alert: GossipPacketsLost
        expr: count by (job, instance, node, kind) (streamhouse_link_fault{kind=~"gossip|gossip_key"} == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} {{ if eq $labels.kind `gossip` }}receives no{{ else }}cannot decrypt the{{ end }} gossip packets from some nodes"
          description: "For 5 minutes, the gossip packets from {{ $value | humanize }} of the other nodes have {{ if eq $labels.kind `gossip` }}not reached{{ else }}matched no gossip key of{{ end }} node {{ $labels.node }}."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/GossipPacketsLost.md

  - name: streamhouse-storage
    rules:
      # A single failure fires the alert. The second and third expressions catch a failure that happens before a process
      # is first scraped.
      - alert: S3UploadFailed
        expr: |
          increase(streamhouse_s3_errors_total{operation="PUT",error_type="failed"}[5m]) > 0
          or
          (streamhouse_s3_errors_total{operation="PUT",error_type="failed"} > 0 unless last_over_time(streamhouse_s3_errors_total{operation="PUT",error_type="failed"}[1h] offset 5m))
          or
          (streamhouse_s3_errors_total{operation="PUT",error_type="failed"} > 0 and on (job, instance, node) resets(streamhouse_uptime_seconds[5m]) > 0)
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} failed to upload an object"
          description: "In the last 5 minutes, a PUT request from node {{ $labels.node }} to the object store was rejected or failed after all retries."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/S3UploadFailed.md
      - alert: S3ErrorRatioHigh
        expr: job:streamhouse_s3_errors:ratio_rate5m > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Object store requests are failing"
          description: "{{ $value | humanizePercentage }} of object store requests are failing, including those that are retried. The ratio has been above 10% for 10 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/S3ErrorRatioHigh.md
      - alert: S3LatencyHigh
        expr: job_operation:streamhouse_s3_latency_seconds:p99_rate5m > 8.192
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Object store latency is high"
          description: "The p99 latency of {{ $labels.operation }} requests to the object store is {{ $value | humanizeDuration }} and has been above 8.192s for 10 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/S3LatencyHigh.md
      - alert: UploadBacklogHigh
        expr: |
          max by (job, shard) (max_over_time(streamhouse_shard_upload_backlog_seconds[1m]) or streamhouse_shard_upload_backlog_seconds)
            > on (job) group_left ()
          10 * max by (job) (streamhouse_upload_interval_seconds) + 10
          or
          -1 * max by (job, shard) (ALERTS{alertname="UploadBacklogHigh",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            unless on (job, shard) (streamhouse_shard_serving or streamhouse_shard_leader) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Uploads of shard {{ $labels.shard }} are falling behind"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}The oldest pending record of shard {{ $labels.shard }} has waited {{ $value | humanizeDuration }} for its upload, which is more than ten upload intervals.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/UploadBacklogHigh.md
      # A new leader of the metadata group restarts the timer when it is elected. max_over_time bridges the reset.
      - alert: MetadataCheckpointLate
        expr: |
          max by (job) (max_over_time(streamhouse_metadata_checkpoint_pending_seconds[3m])) > 60
          or
          -1 * max by (job) (ALERTS{alertname="MetadataCheckpointLate",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The metadata backup is out of date"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}A topic change has waited {{ $value | humanizeDuration }} to be backed up to the object store. The delay has been above a minute for 10 minutes. A cluster recovered from the object store would not have this change.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MetadataCheckpointLate.md
      - alert: LogFilling
        expr: node:streamhouse_shard_log_bytes:ratio > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The local logs on node {{ $labels.node }} are nearly full"
          description: "Node {{ $labels.node }} is using {{ $value | humanizePercentage }} of --log-max-bytes. It rejects writes at 100%."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/LogFilling.md
      - alert: LogExpiryLate
        expr: |
          streamhouse_shard_log_oldest_record_seconds
            > on (job, instance) group_left ()
          (streamhouse_log_retain_age_seconds > 0) + 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} keeps records of shard {{ $labels.shard }} for too long"
          description: "The oldest record of shard {{ $labels.shard }} on node {{ $labels.node }} is {{ $value | humanizeDuration }} old, which is more than --log-retain-age. Deleted records may still be on that node's disk."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/LogExpiryLate.md
      - alert: DiskFilling
        expr: streamhouse_disk_free_bytes < 2 * streamhouse_disk_min_free_bytes
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of node {{ $labels.node }} is nearly full"
          description: "The disk of node {{ $labels.node }} has {{ $value | humanize1024 }}B free, which is less than twice --disk-min-free. The node rejects writes below --disk-min-free."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/DiskFilling.md
      # The histogram counts a write only when it completes, so the second expression detects a disk that has stalled.
      - alert: LogWriteSlow
        expr: |
          node:streamhouse_log_write_seconds:p99_rate5m > 0.512
          or
          max by (job, instance, node) (streamhouse_log_write_oldest_seconds) > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of node {{ $labels.node }} is slow"
          description: "Log writes on node {{ $labels.node }} are taking {{ $value | humanizeDuration }}, including the fsync. For 10 minutes, the p99 has been above 0.512s or a write has been pending for more than 10s."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/LogWriteSlow.md

  - name: streamhouse-merges
    rules:
      # The gauge moves with a shard's leader, and max_over_time bridges the gap. After an upgrade, old work has been due
      # since long ago, so most of the six hours are in "for". The threshold ignores a busy shard, in which some work is
      # always due but none for long.
      - alert: MergesBehind
        expr: |
          max by (job, shard, reason) (max_over_time(streamhouse_merge_due_seconds{reason!="deadline"}[5m])) > 3600
          or
          -1 * max by (job, shard, reason) (ALERTS{alertname="MergesBehind",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            unless on (job, shard) streamhouse_merge_due_seconds
        for: 5h
        labels:
          severity: warning
        annotations:
          summary: "Merges or compaction in shard {{ $labels.shard }} are behind"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}Work of type {{ $labels.reason }} in shard {{ $labels.shard }} has been due for {{ $value | humanizeDuration }}. The bucket, the metadata or a compacted topic is larger than it should be.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MergesBehind.md
      - alert: PurgeLate
        expr: |
          max by (job, shard) (max_over_time(streamhouse_merge_due_seconds{reason="deadline"}[5m])) > 3600
          or
          -1 * max by (job, shard) (ALERTS{alertname="PurgeLate",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            unless on (job, shard) streamhouse_merge_due_seconds
        for: 5h
        labels:
          severity: warning
        annotations:
          summary: "Deleted records of shard {{ $labels.shard }} are still in the bucket"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}An object of shard {{ $labels.shard }} has held deleted records for {{ $value | humanizeDuration }} longer than --purge-within.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/PurgeLate.md
      # A leader retries a failing object or partition at least every 10 minutes.
      - alert: MergesFailing
        expr: sum by (job, reason) (increase(streamhouse_merge_errors_total[15m])) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Merges, purges or compaction keep failing"
          description: "Work of type {{ $labels.reason }} has failed at least every 15 minutes for an hour. streamhouse cluster storage shows the error."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MergesFailing.md
      - alert: ObjectDeletionLate
        expr: |
          max by (job) (max_over_time(streamhouse_janitor_deletion_overdue_seconds[5m])) > 3600
          or
          -1 * max by (job) (ALERTS{alertname="ObjectDeletionLate",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Unused objects are not being deleted"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}An object should have been deleted {{ $value | humanizeDuration }} ago. The object store rejects deletes, metadata backups fail, or the release queue is behind.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ObjectDeletionLate.md

  - name: streamhouse-history
    rules:
      # A healthy cluster has at most 400,000 entries after a year. Every node exports the gauge, so no leader is needed.
      - alert: ManifestLarge
        expr: max by (job) (streamhouse_history_entries) > 1000000
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The manifest takes too much memory"
          description: "Every node holds {{ $value | humanize }} entries of the manifest in memory, at about 480 bytes each. Sealing has stalled, or compacted topics are large."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ManifestLarge.md
      - alert: CompactionBlocked
        expr: max by (job, topic) (streamhouse_compaction_blocked_segments) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Topic {{ $labels.topic }} is too large to compact"
          description: "Topic {{ $labels.topic }} has {{ $value | humanize }} segments, which is too many to unseal. It keeps the older values of its keys, including deleted ones."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CompactionBlocked.md
      # Several nodes may have found the same range.
      - alert: PageLost
        expr: max by (job, topic, partition, offsets, page) (streamhouse_history_lost_segments) > 0
        labels:
          severity: critical
        annotations:
          summary: "Offsets {{ $labels.offsets }} of topic {{ $labels.topic }}, partition {{ $labels.partition }}, cannot be read"
          description: "Both copies of the page {{ $labels.page }} are corrupt or missing. The objects of its {{ $value }} segments stay in the bucket. Restore an earlier version of either copy."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/PageLost.md

  - name: streamhouse-transactions
    rules:
      # The gauges move with a shard's leader, and max_over_time bridges the gap.
      - alert: TransactionMarkersUndelivered
        expr: |
          max by (job, shard) (max_over_time(streamhouse_transaction_undelivered_seconds[1m]) or streamhouse_transaction_undelivered_seconds) > 60
          or
          -1 * max by (job, shard) (ALERTS{alertname="TransactionMarkersUndelivered",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            unless on (job, shard) streamhouse_transaction_undelivered_seconds
        labels:
          severity: critical
        annotations:
          summary: "Shard {{ $labels.shard }} cannot complete its transactions"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}A transaction that shard {{ $labels.shard }} decided {{ $value | humanizeDuration }} ago has not reached all of its partitions and groups. Committed reads of those partitions are blocked.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TransactionMarkersUndelivered.md
      # The gauge counts from each transaction's own timeout, so a Flink transaction may stay open for its whole hour.
      - alert: TransactionOverdue
        expr: |
          max by (job, shard) (max_over_time(streamhouse_transaction_overdue_seconds[1m]) or streamhouse_transaction_overdue_seconds) > 60
          or
          -1 * max by (job, shard) (ALERTS{alertname="TransactionOverdue",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            unless on (job, shard) streamhouse_transaction_overdue_seconds
        labels:
          severity: critical
        annotations:
          summary: "A transaction in shard {{ $labels.shard }} is not timing out"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}A transaction in shard {{ $labels.shard }} has been past its timeout, or without a coordinator, for {{ $value | humanizeDuration }}. Committed reads of its partitions are blocked.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TransactionOverdue.md
      # One crash is a single burst, which leaves the window before the alert fires.
      - alert: TransactionTimeoutsHigh
        expr: sum by (job) (increase(streamhouse_transactions_total{outcome="timed_out"}[10m])) > 3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Transactions keep timing out"
          description: "{{ $value | humanize }} transactions timed out in the last 10 minutes. Each one blocked committed reads until its timeout."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TransactionTimeoutsHigh.md
      - alert: TransactionLimitNear
        expr: |
          max by (job, shard, limit) (
            max_over_time(streamhouse_transaction_limit_usage_ratio{limit!="ids"}[1m])
            or streamhouse_transaction_limit_usage_ratio{limit!="ids"}
          ) > 0.8
          or
          -1 * max by (job, shard, limit) (ALERTS{alertname="TransactionLimitNear",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            unless on (job, shard) streamhouse_transaction_limit_usage_ratio
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} is near a limit on transactions"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}Shard {{ $labels.shard }} uses {{ $value | humanizePercentage }} of its limit on {{ $labels.limit }}. At the limit, it rejects new transactions.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TransactionLimitNear.md

  - name: streamhouse-schemas
    rules:
      # Only the metadata leader reports the time, and a new leader starts at 0. The range bridges that gap.
      - alert: SchemasUnsaved
        expr: |
          max by (job) (max_over_time(streamhouse_schema_unsaved_seconds[1m]) or streamhouse_schema_unsaved_seconds) > 30
          or
          -1 * max by (job) (ALERTS{alertname="SchemasUnsaved",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Schemas are not being saved to the object store"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}A change to the schema registry has waited {{ $value | humanizeDuration }} for its backup. Uploads of records and writes with acks=durable wait for it.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/SchemasUnsaved.md
      - alert: SchemaRegistryNearlyFull
        expr: |
          label_replace(max by (job) (streamhouse_schema_versions) / 100000, "limit", "versions", "", "") > 0.8
          or
          label_replace(max by (job) (streamhouse_schema_stored_bytes) / 67108864, "limit", "bytes", "", "") > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The schema registry is nearly full"
          description: "The schema registry uses {{ $value | humanizePercentage }} of its limit on {{ $labels.limit }}. At the limit, it rejects new versions."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/SchemaRegistryNearlyFull.md

  - name: streamhouse-tls
    rules:
      - alert: CertificateExpiring
        expr: streamhouse_certificate_expires_seconds < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "A certificate of node {{ $labels.node }} expires within 14 days"
          description: "A certificate in --{{ $labels.file }} on node {{ $labels.node }} expires in {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CertificateExpiring.md
      - alert: CertificateAboutToExpire
        expr: streamhouse_certificate_expires_seconds < 2 * 86400
        labels:
          severity: critical
        annotations:
          summary: "A certificate of node {{ $labels.node }} expires within 2 days"
          description: "A certificate in --{{ $labels.file }} on node {{ $labels.node }} expires in {{ $value | humanizeDuration }}. Connections that depend on it will then be closed."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CertificateAboutToExpire.md
      # A single failure is normal, because a reload can happen between copying a certificate and copying its key.
      - alert: CertificateReloadFailing
        expr: increase(streamhouse_certificate_reload_errors_total[10m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} cannot reload its TLS files"
          description: "Node {{ $labels.node }} is still using the last valid files. With the files that are now on disk, it would fail to restart."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CertificateReloadFailing.md
      - alert: CertificateLacksHost
        expr: streamhouse_certificate_missing_hosts > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Clients reject the certificate of node {{ $labels.node }}"
          description: "The certificate of node {{ $labels.node }} lacks {{ $value | humanize }} of the hosts that the node advertises. Kafka clients cannot use the partitions that it leads."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/CertificateLacksHost.md
      # A port scan is a single burst, which leaves the window before the alert fires.
      - alert: TLSHandshakesFailing
        expr: sum by (job, instance, node, port) (increase(streamhouse_tls_refused_total[5m])) > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "TLS handshakes are failing on the {{ $labels.port }} port of node {{ $labels.node }}"
          description: "{{ $value | humanize }} handshakes failed on the {{ $labels.port }} port of node {{ $labels.node }} in the last 5 minutes. The count has been above 10 for 10 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/TLSHandshakesFailing.md

  - name: streamhouse-mirrors
    rules:
      # Only the metadata leader exports these gauges. The maximum keeps an alert's labels the same when the leader changes.
      - alert: MirrorTopicStopped
        expr: |
          max by (job, mirror, state) (
            last_over_time(streamhouse_mirror_topics{state=~"diverged|gap|stale|orphaned|bad_batch"}[45s])
            or streamhouse_mirror_topics{state=~"diverged|gap|stale|orphaned|bad_batch"}
          ) > 0
          or
          -1 * max by (job, mirror, state) (ALERTS{alertname="MirrorTopicStopped",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Mirror {{ $labels.mirror }} has stopped copying topics"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}{{ $value | humanize }} topics of mirror {{ $labels.mirror }} are in the state {{ $labels.state }}. They are not copied until an operator acts.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MirrorTopicStopped.md
      - alert: MirrorStrayWrites
        expr: |
          max by (job, mirror) (last_over_time(streamhouse_mirror_stray_records[45s]) or streamhouse_mirror_stray_records) > 0
          or
          -1 * max by (job, mirror) (ALERTS{alertname="MirrorStrayWrites",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Producers still write to the source of mirror {{ $labels.mirror }}"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}{{ $value | humanize }} records were written at the source after their topics were promoted. Consumers of this cluster do not get them.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MirrorStrayWrites.md
      - alert: MirrorSourceDown
        expr: |
          max by (job, mirror) (last_over_time(streamhouse_mirror_source_up[45s]) or streamhouse_mirror_source_up) == 0
          or
          -1 * max by (job, mirror) (ALERTS{alertname="MirrorSourceDown",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} cannot reach its source"
          description: "The requests of mirror {{ $labels.mirror }} to its source have failed for 5 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MirrorSourceDown.md
      # The first copy of a long history can take days, and is healthy while its backlog shrinks.
      - alert: MirrorLagHigh
        expr: |
          max by (job, mirror) (last_over_time(streamhouse_mirror_lag_seconds[45s]) or streamhouse_mirror_lag_seconds) > 60
            unless
          max by (job, mirror) (last_over_time(streamhouse_mirror_lag_records[45s]) or streamhouse_mirror_lag_records)
            < 0.999 * max by (job, mirror) (streamhouse_mirror_lag_records offset 5m)
          or
          -1 * max by (job, mirror) (ALERTS{alertname="MirrorLagHigh",alertstate="firing"})
            and on (job) (
              min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
              or (streamhouse_mirror_source_up unless streamhouse_mirror_lag_seconds)
            )
            unless on (job, mirror) streamhouse_mirror_lag_seconds
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} is behind and is not catching up"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind its source, and its backlog has not shrunk for 10 minutes.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MirrorLagHigh.md
      - alert: MirrorSyncFailing
        expr: |
          max by (job, mirror, part) (last_over_time(streamhouse_mirror_sync_failing[45s]) or streamhouse_mirror_sync_failing) > 0
            unless on (job, mirror) (last_over_time(streamhouse_mirror_source_up[45s]) or streamhouse_mirror_source_up) == 0
          or
          -1 * max by (job, mirror, part) (ALERTS{alertname="MirrorSyncFailing",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} cannot copy {{ $labels.part }}"
          description: "Mirror {{ $labels.mirror }} has failed to copy {{ $labels.part }} for 5 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MirrorSyncFailing.md
      # The lag does not show a pause of the offsets, ACLs, schemas and new topics.
      - alert: MirrorPaused
        expr: |
          max by (job, mirror) (last_over_time(streamhouse_mirror_topics{state="paused"}[45s]) or streamhouse_mirror_topics{state="paused"}) > 0
          or
          -1 * max by (job, mirror) (ALERTS{alertname="MirrorPaused",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} has been paused for an hour"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}{{ $value | humanize }} topics of mirror {{ $labels.mirror }} are paused. They are not copied until an operator resumes them.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MirrorPaused.md
      # Consumer groups have no offsets here during the first copy, in which the lag is high and the backlog shrinks.
      - alert: MirrorIncomplete
        expr: |
          max by (job, mirror) (last_over_time(streamhouse_mirror_incomplete[45s]) or streamhouse_mirror_incomplete) > 0
            unless (
              max by (job, mirror) (last_over_time(streamhouse_mirror_lag_seconds[45s]) or streamhouse_mirror_lag_seconds) > 60
                and
              max by (job, mirror) (last_over_time(streamhouse_mirror_lag_records[45s]) or streamhouse_mirror_lag_records)
                < 0.999 * max by (job, mirror) (streamhouse_mirror_lag_records offset 5m)
            )
          or
          -1 * max by (job, mirror) (ALERTS{alertname="MirrorIncomplete",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The copy of mirror {{ $labels.mirror }} is incomplete"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}Mirror {{ $labels.mirror }} has {{ $value | humanize }} notices about topics, configs, groups, ACLs or schemas that are missing here or do not work here.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MirrorIncomplete.md
      - alert: MirrorGroupWaiting
        expr: |
          max by (job, mirror) (last_over_time(streamhouse_mirror_groups_waiting[45s]) or streamhouse_mirror_groups_waiting) > 0
          or
          -1 * max by (job, mirror) (ALERTS{alertname="MirrorGroupWaiting",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_metadata_leader:max[1m]) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Consumers wait for mirror {{ $labels.mirror }} to take over their group"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}{{ $value | humanize }} consumer groups wait for their takeover. Their consumers in this cluster get no records.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/MirrorGroupWaiting.md

  - name: streamhouse-queues
    rules:
      # A new queue or a restarted node can count a drop before the first scrape, so that increase never sees it.
      - alert: QueueRecordsDeleted
        expr: |
          sum by (job, queue) (
            increase(streamhouse_queue_dropped_records_total{reason="retention"}[10m]) > 0
            or
            (streamhouse_queue_dropped_records_total{reason="retention"} > 0 unless last_over_time(streamhouse_queue_dropped_records_total{reason="retention"}[1h] offset 10m))
            or
            (streamhouse_queue_dropped_records_total{reason="retention"} > 0 and on (job, instance, node) resets(streamhouse_uptime_seconds[10m]) > 0)
          )
        labels:
          severity: critical
        annotations:
          summary: "Queue {{ $labels.queue }} has lost records to retention or a deletion"
          description: "{{ $value | humanize }} records were deleted in the last 10 minutes before the queue had settled them."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueRecordsDeleted.md
      - alert: QueueBacklogOld
        expr: |
          max by (job, queue) (max_over_time(streamhouse_queue_oldest_due_age_seconds[45s]) or streamhouse_queue_oldest_due_age_seconds) > 900
          or
          -1 * max by (job, queue) (ALERTS{alertname="QueueBacklogOld",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            unless on (job, queue) streamhouse_queue_oldest_due_age_seconds
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} has records that no worker takes"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}The oldest ready record has been due for {{ $value | humanizeDuration }}.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueBacklogOld.md
      - alert: QueueDeadLettersStuck
        expr: sum by (job, queue) (increase(streamhouse_queue_dead_letter_errors_total[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} cannot store its dead letters"
          description: "Writes to the dead-letter topic of queue {{ $labels.queue }} have failed for 5 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueDeadLettersStuck.md
      - alert: QueueDeadLettersWaiting
        expr: |
          max by (job, queue) (max_over_time(streamhouse_queue_waiting_letters[45s]) or streamhouse_queue_waiting_letters) > 0
          or
          -1 * max by (job, queue) (ALERTS{alertname="QueueDeadLettersWaiting",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            unless on (job, queue) streamhouse_queue_waiting_letters
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} has failed jobs that wait for a redrive"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}The largest backlog of a node is {{ $value | humanize }} dead letters. Their jobs do not run until you redrive them.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueDeadLettersWaiting.md
      # A sum would count a partition on both its old and its new leader.
      - alert: QueueFull
        expr: |
          max by (job, queue) (max_over_time(streamhouse_queue_full_partitions[45s]) or streamhouse_queue_full_partitions) > 0
          or
          -1 * max by (job, queue) (ALERTS{alertname="QueueFull",alertstate="firing"})
            and on (job) min_over_time(job:streamhouse_leaders_known:bool[1m]) == 0
            unless on (job, queue) streamhouse_queue_full_partitions
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} has too many unsettled records"
          description: "{{ if lt $value 0.0 }}The current value is unknown.{{ else }}At least {{ $value | humanize }} of the queue's partitions read no further records.{{ end }}"
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueFull.md
      - alert: QueueRecordsFailing
        expr: |
          sum by (job, queue) (
            increase(streamhouse_queue_dropped_records_total{reason="failed"}[10m]) > 0
            or
            (streamhouse_queue_dropped_records_total{reason="failed"} > 0 unless last_over_time(streamhouse_queue_dropped_records_total{reason="failed"}[1h] offset 10m))
            or
            (streamhouse_queue_dropped_records_total{reason="failed"} > 0 and on (job, instance, node) resets(streamhouse_uptime_seconds[10m]) > 0)
          )
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} drops records that have failed"
          description: "{{ $value | humanize }} records were rejected or reached the delivery limit in the last 10 minutes, and the queue has no dead-letter topic."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueRecordsFailing.md
      - alert: QueueRecordsSkipped
        expr: |
          sum by (job, queue, reason) (
            increase(streamhouse_queue_dropped_records_total{reason!~"retention|failed"}[10m]) > 0
            or
            (streamhouse_queue_dropped_records_total{reason!~"retention|failed"} > 0 unless last_over_time(streamhouse_queue_dropped_records_total{reason!~"retention|failed"}[1h] offset 10m))
            or
            (streamhouse_queue_dropped_records_total{reason!~"retention|failed"} > 0 and on (job, instance, node) resets(streamhouse_uptime_seconds[10m]) > 0)
          )
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} has skipped records because of a {{ $labels.reason }}"
          description: "A {{ $labels.reason }} has dropped {{ $value | humanize }} unsettled records in the last 10 minutes."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueRecordsSkipped.md
      - alert: QueueDueTimesUnusable
        expr: |
          sum by (job, queue) (
            increase(streamhouse_queue_malformed_due_times_total[10m]) > 0
            or
            (streamhouse_queue_malformed_due_times_total > 0 unless last_over_time(streamhouse_queue_malformed_due_times_total[1h] offset 10m))
            or
            (streamhouse_queue_malformed_due_times_total > 0 and on (job, instance, node) resets(streamhouse_uptime_seconds[10m]) > 0)
          )
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} cannot honor the due times of some records"
          description: "In the last 10 minutes, {{ $value | humanize }} records had a due time that is malformed, or later than the topic's queue.retention.ms allows."
          runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/QueueDueTimesUnusable.md
