package grafana

func internals() Dashboard {
	shardSelector := `{shard=~"$shard", node=~"$node"}`
	panels := append(clusterPanels(),
		row("Raft", raftPanels()...),
		row("Shards", shardPanels(shardSelector)...),
		row("Connections and security", securityPanels()...),
		row("Schema registry", schemaPanels()...),
		row("Mirrors", mirrorPanels()...),
		row("Controller and balancer", controllerPanels()...),
		row("Processes", processPanels()...),
	)
	return dashboard("internals", "Internals",
		"Raft, shards, the schema registry, mirrors, the controller and the processes. Use it to investigate a problem that another dashboard shows.",
		[]Variable{
			variable("shard", "Shards of the cluster. Each shard is a Raft group.", `label_values(streamhouse_shard_leader, shard)`),
			nodeVariable(),
		}, panels...)
}

func clusterPanels() []Panel {
	return []Panel{
		stat("Metadata leader", "Number of nodes that report leading the metadata group. It should be 1, and is briefly 0 during an election. Without a leader, topics cannot be created and shards cannot move.",
			style{unit: count, steps: []Step{{Color: "red"}, threshold(1, "green"), threshold(2, "orange")}},
			query{"sum(streamhouse_metadata_leader)", "leaders"}),
		stat("Live nodes", "The lowest number of live nodes that any node sees in gossip, and the number of members of the cluster.",
			style{unit: count, steps: []Step{{Color: "red"}, threshold(1, "text")}},
			query{"min(streamhouse_agents_active)", "live"},
			query{"max(streamhouse_nodes_registered)", "registered"}),
		withWidth(12, stat("Topics and partitions", "Number of topics and partitions in the cluster metadata, and of the deleted topics that can still be restored.",
			style{unit: count, steps: activitySteps()},
			query{"max(streamhouse_topics_total)", "topics"},
			query{"sum(max by (topic) (streamhouse_partitions_total)) or 0 * max(streamhouse_topics_total)", "partitions"},
			query{"max(streamhouse_trash_topics)", "in the trash"})),
		graph("Faults", "Number of selected nodes that are unfit to lead, by cause, and the nodes that are recovering from a fault.",
			style{unit: count, steps: greenThen(threshold(1, "red"))},
			query{"sum by (cause) (streamhouse_node_unfit" + nodeSelector + ")", "{{cause}}"},
			query{"max by (node) (streamhouse_node_recovering" + nodeSelector + ")", "{{node}} recovering"}),
		graph("Disk latency", "The p99 duration of a log write on each node, or the age of a write that has been pending for more than a second.",
			style{unit: seconds, steps: greenThen(threshold(0.1, "orange"), threshold(0.5, "red"))},
			query{logWriteTime(nodeSelector), "{{node}}" + roughLegend}),
		graph("Busy nodes", "The resources that the selected nodes' own work saturates. A busy node is healthy, and keeps its leaderships.",
			style{unit: count, steps: activitySteps()},
			query{"max by (node, resource) (streamhouse_node_busy" + nodeSelector + ")", "{{node}} {{resource}}"}),
		graph("CPU throttling", "The time in each second for which the CPU limit of its container stops each node.",
			style{unit: seconds, steps: greenThen(threshold(0.2, "orange"))},
			query{rate("node", "streamhouse_cpu_throttled_seconds_total"+nodeSelector), "{{node}}"}),
	}
}

func raftPanels() []Panel {
	disk := style{unit: seconds, steps: greenThen(threshold(0.1, "orange"), threshold(0.5, "red"))}
	return []Panel{
		graph("Raft: commit", "Time from when a leader on the selected nodes accepts an entry until the entry is committed. It is 0 when there are no writes.", disk,
			commitQuantiles("streamhouse_raft_commit_seconds", nodeSelector)...),
		graph("Raft: log writes", "The p99 time to write entries to disk, as leader and as follower. It is dominated by the fsync, and directly affects produce latency. Only Disk latency shows a write that never completes.", disk,
			quantile(99, "leader", "streamhouse_raft_leader_store_seconds", nodeSelector),
			quantile(99, "follower", "streamhouse_raft_follower_store_seconds", nodeSelector)),
		graph("Raft: timeouts", "Elections started after a missed heartbeat, and leaders that lost their quorum, per minute. A few occur whenever a node stops. A steady rate indicates overload or network problems.",
			style{unit: eventsPerMinute, steps: greenThen(threshold(1, "orange"), threshold(10, "red"))},
			query{perMinute("kind", "streamhouse_raft_timeouts_total"+nodeSelector), "{{kind}}"}),
		graph("Raft: corrupt requests", "Raft requests per minute that a node rejected because of a wrong checksum or an invalid encoding. Any value above 0 points to faulty memory or network hardware.",
			style{unit: eventsPerMinute, steps: greenThen(threshold(0.01, "orange"), threshold(1, "red"))},
			query{perMinute("node", "streamhouse_raft_corrupt_requests_total"+nodeSelector), "{{node}}"}),
		graph("Raft: state changes", "Times per minute that a replica became a follower, a candidate or a leader.",
			style{unit: eventsPerMinute, steps: greenThen(threshold(10, "orange"), threshold(60, "red"))},
			query{perMinute("state", "streamhouse_raft_transitions_total"+nodeSelector), "{{state}}"}),
		graph("Raft: last contact with followers", "The p99 time since a leader last heard from each voter. If a voter is down, the value grows until the voter returns or is replaced.",
			style{unit: seconds, steps: greenThen(threshold(0.25, "orange"), threshold(0.5, "red"))},
			query{ifAllShardsServed(quantile(99, "p99", "streamhouse_raft_leader_last_contact_seconds", nodeSelector).expr), "p99" + roughLegend}),
		graph("Raft: metadata term", "The Raft term of the metadata group. It increases with each election.",
			style{unit: count, steps: activitySteps()},
			query{"max by (node) (streamhouse_metadata_term" + nodeSelector + ")", "{{node}}"}),
		graph("Raft: metadata lag", "Committed metadata entries that the node does not yet know about. If the value grows on one node, that node is partitioned or too slow. Small values come from scraping the nodes at different times.",
			style{unit: count, steps: greenThen(threshold(100, "orange"), threshold(1000, "red"))},
			query{ifMetadataLed("scalar(max(streamhouse_metadata_commit_index)) - max by (node) (streamhouse_metadata_commit_index" + nodeSelector + ")"), "{{node}}"}),
		graph("Raft: snapshots", "The p99 duration of a snapshot, or 0 when there are none. A shard snapshot waits for its records to be uploaded, which can take a minute at low throughput.",
			style{unit: seconds, steps: activitySteps()},
			quantile(99, "p99", "streamhouse_raft_snapshot_seconds", nodeSelector)),
	}
}

func shardPanels(shardSelector string) []Panel {
	return []Panel{
		graph("Shards: leaders per node", "Number of shards that each node leads. The controller balances them across nodes. A drained, cordoned or unfit node normally leads none.",
			style{unit: count, steps: []Step{{Color: "orange"}, threshold(1, "green")}},
			query{"sum by (node) (streamhouse_shard_leader" + shardSelector + ")", "{{node}}"}),
		lagGraph("Shards: replica lag", "Entries that each follower lacks according to its leader, even if the follower is down. A shard without a leader has no series.",
			style{unit: count, steps: greenThen(threshold(10000, "orange"), threshold(100000, "red"))},
			query{`max by (shard, follower) (streamhouse_shard_replica_behind_entries{shard=~"$shard", follower=~"$node"})`, "{{follower}} shard {{shard}}"}),
		graph("Shards: upload backlog", "Bytes that are committed but not yet uploaded. The normal pattern is a sawtooth up to --upload-bytes. During an object store outage, the backlog grows until writes are rejected.",
			style{unit: bytesUnit, steps: greenThen(threshold(256<<20, "orange"), threshold(1<<30, "red"))},
			query{"max by (shard) (streamhouse_shard_upload_backlog_bytes" + shardSelector + ")", "shard {{shard}}"}),
		graph("Uploads: rate", "Bytes per second that the shards, merges and mirrors of each node upload. The limit is --upload-bytes-per-second, or 0 if there is none.",
			style{unit: bytesPerSecond, steps: activitySteps()},
			query{rate("node", "streamhouse_upload_bytes_total"+nodeSelector), "{{node}}"},
			query{"max(streamhouse_upload_limit_bytes_per_second" + nodeSelector + ")", "limit"}),
		graph("Uploads: waiting", "Average number of uploads that wait for a connection or for the rate limit, and the number of nodes that hold back background work because their commits are slow.",
			style{unit: count, steps: activitySteps()},
			query{rate("reason", "streamhouse_upload_wait_seconds_total"+nodeSelector), "{{reason}}"},
			query{"sum(streamhouse_background_yielding" + nodeSelector + ")", "yielding nodes"}),
		graph("Shards: local log", "Total size of the local logs on each node. The node rejects writes when its shard logs reach --log-max-bytes.",
			style{unit: bytesUnit, steps: activitySteps()},
			query{"sum by (node) (streamhouse_shard_log_bytes" + shardSelector + ")", "{{node}} shards"},
			query{"sum by (node) (streamhouse_metadata_log_bytes" + nodeSelector + ")", "{{node}} metadata"}),
		graph("Shards: oldest local record", "Age of the oldest record on each node's disk. It should stay below --log-retain-age, which is shown as the limit unless it is disabled.",
			style{unit: seconds, steps: activitySteps()},
			query{"max by (node) (streamhouse_shard_log_oldest_record_seconds" + shardSelector + ")", "{{node}}"},
			query{"min(streamhouse_log_retain_age_seconds" + nodeSelector + " > 0)", "limit"}),
		graph("Shards: state machine utilization", "Fraction of time spent applying entries, averaged over all Raft groups on a node. A value near 1 limits throughput.",
			style{unit: ratio, steps: greenThen(threshold(0.7, "orange"), threshold(0.9, "red"))},
			query{average("node", "streamhouse_raft_fsm_busy_ratio", nodeSelector), "{{node}}"}),
	}
}

func securityPanels() []Panel {
	return []Panel{
		graph("Connections", "Open client connections on each node.",
			style{unit: count, steps: activitySteps()},
			query{"sum by (node) (streamhouse_connections_active" + nodeSelector + ")", "{{node}}"}),
		graph("Denied and throttled requests", "Failed authentications, failed authorizations and throttled requests per minute. The audit log names the users. In observe mode, the requests were still served.",
			style{unit: eventsPerMinute, steps: activitySteps()},
			query{perMinute("mode, reason", "streamhouse_denied_total"+nodeSelector), "{{mode}} {{reason}}"},
			query{perMinute("quota", "streamhouse_throttled_total"+nodeSelector), "{{quota}} quota"}),
		graph("Certificates: time left", "Time until a node's certificate or CA expires, whichever is first. At 0, the cluster stops working. Nodes without TLS are not shown.",
			style{unit: seconds, steps: activitySteps()},
			query{"min by (node) (streamhouse_certificate_expires_seconds" + nodeSelector + ")", "{{node}}"}),
		graph("Certificates: missing hosts", "Hosts that a node advertises to clients but that are missing from its certificate. Clients reject the node if this is above 0. Run streamhouse cluster status to see the hosts.",
			style{unit: count, steps: greenThen(threshold(1, "red"))},
			query{"max by (node) (streamhouse_certificate_missing_hosts" + nodeSelector + ")", "{{node}}"}),
		graph("TLS: failed handshakes", "Handshakes per minute in which the node rejected the peer or the peer rejected the node. They are not included in the producer and consumer error rates. The node logs the peer and the cause.",
			style{unit: eventsPerMinute, steps: greenThen(threshold(2, "orange"), threshold(60, "red"))},
			query{perMinute("node, port", "streamhouse_tls_refused_total"+nodeSelector), "{{node}} {{port}}"}),
	}
}

func controllerPanels() []Panel {
	return []Panel{
		graph("Metadata: backup delay", "Age of the oldest topic change that is not yet backed up, normally a second or two. If it keeps growing, backups are failing, and a cluster recovered from the object store would not have the change.",
			style{unit: seconds, steps: greenThen(threshold(30, "orange"), threshold(60, "red"))},
			query{ifMetadataLed("max by (node) (streamhouse_metadata_checkpoint_pending_seconds" + nodeSelector + ")"), "{{node}}"}),
		graph("Metadata: backups", "Successful and failed metadata backups per minute. Failed backups are retried. The metric names call a backup a checkpoint.",
			style{unit: eventsPerMinute, steps: activitySteps()},
			query{perMinute("", "streamhouse_metadata_checkpoints_total"+nodeSelector), "written"},
			query{perMinute("", "streamhouse_metadata_checkpoint_errors_total"+nodeSelector), "failed"}),
		graph("Controller: actions", "Successful and failed controller actions per minute. Failed actions are retried. The controller runs on the leader of the metadata group.",
			style{unit: eventsPerMinute, steps: greenThen(threshold(60, "orange"), threshold(600, "red"))},
			query{perMinute("action", "streamhouse_controller_actions_total"+nodeSelector), "{{action}}"},
			query{perMinute("action", "streamhouse_controller_failures_total"+nodeSelector), "{{action}} failed"}),
		graph("Moves", "Moves of partitions and consumer groups between shards per minute, by outcome and cause. Run streamhouse partition moves to see why a move was canceled.",
			style{unit: eventsPerMinute, steps: activitySteps()},
			query{"60 * max by (result, cause) (rate(streamhouse_moves_total[$__rate_interval]))", "{{cause}} {{result}}"}),
		graph("Balancer: imbalance", "Traffic of the busiest node divided by the mean, at the balancer's last check. The balancer acts if it stays above 1.25. Run streamhouse cluster balance plan to see the plan.",
			style{unit: count, steps: greenThen(threshold(1.25, "orange"), threshold(2, "red"))},
			query{ifMetadataLed("max(streamhouse_balancer_imbalance_ratio)"), "imbalance"}),
		graph("Controller: retention", "Partitions trimmed by retention, unreferenced objects marked for deletion, and objects deleted after --object-grace, per minute.",
			style{unit: eventsPerMinute, steps: activitySteps()},
			query{perMinute("", "streamhouse_retention_trims_total"+nodeSelector), "trims"},
			query{perMinute("", "streamhouse_janitor_objects_dropped_total"+nodeSelector), "objects marked for deletion"},
			query{perMinute("", "streamhouse_janitor_objects_deleted_total"+nodeSelector), "objects deleted"}),
	}
}

func processPanels() []Panel {
	return []Panel{
		graph("Process: CPU", "CPU cores used by each node.",
			style{unit: count, steps: activitySteps()},
			query{rate("node", "process_cpu_seconds_total"+processSelector), "{{node}}"}),
		graph("Process: memory", "Resident memory of the process, and the allocated Go heap.",
			style{unit: bytesUnit, steps: activitySteps()},
			query{"sum by (node) (process_resident_memory_bytes" + processSelector + ")", "{{node}} resident"},
			query{"sum by (node) (go_memstats_heap_alloc_bytes" + processSelector + ")", "{{node}} heap"}),
		graph("Process: open files", "Open file descriptors as a fraction of the process limit.",
			style{unit: ratio, steps: greenThen(threshold(0.7, "orange"), threshold(0.9, "red"))},
			query{"max by (node) (process_open_fds" + processSelector + " / clamp_min(process_max_fds" + processSelector + ", 1))", "{{node}}"}),
		graph("Process: uptime", "Time since the node started. A drop to 0 indicates a restart.",
			style{unit: seconds, steps: []Step{{Color: "orange"}, threshold(300, "green")}},
			query{"min by (node) (streamhouse_uptime_seconds" + nodeSelector + ")", "{{node}}"}),
		graph("Process: dropped log lines", "Log lines per minute that each node dropped, because its output was blocked or too slow.",
			style{unit: eventsPerMinute, steps: greenThen(threshold(1, "orange"))},
			query{perMinute("node", "streamhouse_log_lines_dropped_total"+nodeSelector), "{{node}}"}),
		graph("Go: goroutines", "Number of goroutines on each node. Continuous growth indicates a leak.",
			style{unit: count, steps: greenThen(threshold(10000, "orange"), threshold(100000, "red"))},
			query{"sum by (node) (go_goroutines" + processSelector + ")", "{{node}}"}),
		graph("Go: garbage collection", "Fraction of time spent in stop-the-world garbage collection pauses.",
			style{unit: ratio, steps: greenThen(threshold(0.01, "orange"), threshold(0.05, "red"))},
			query{rate("node", "go_gc_duration_seconds_sum"+processSelector), "{{node}}"}),
	}
}
