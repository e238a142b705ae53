package grafana

func storage() Dashboard {
	const c console = "storage"
	// The latency histogram counts an attempt when it completes, as the error counters do, so both cover the same
	// attempts.
	attemptRate := rate("", `streamhouse_s3_latency_seconds_count{operation="PUT", node=~"$node"}`)
	retryRate := rate("", `streamhouse_s3_errors_total{operation="PUT", error_type="retry", node=~"$node"}`)
	failureRate := rate("", `streamhouse_s3_errors_total{operation="PUT", error_type="failed", node=~"$node"}`)
	// A time without completed uploads counts as a success only if none is overdue.
	stuck := "(" + attemptRate + " - " + retryRate + " < 1e-9 unless (" +
		ifAllShardsServed("max(streamhouse_shard_upload_backlog_seconds) < max(streamhouse_upload_interval_seconds) + 30") + "))"
	return dashboard(string(c), "Storage",
		"Uploads, requests to the object store, the size of the bucket, merges, purges, compaction, long history and mirrors.",
		[]Variable{
			topicVariable(),
			variable("partition", "Partitions that have a leader. Applies to the segment panels.",
				`label_values(streamhouse_segment_writes_total{topic=~"$topic"}, partition)`),
			nodeVariable(),
		},
		c.panel(graph, "segment-writes", style{steps: activitySteps()},
			query{rate("topic", "streamhouse_segment_writes_total"+partitionSelector), "{{topic}}"}),
		c.panel(graph, "uploads", style{steps: activitySteps()},
			query{rate("topic", "streamhouse_segment_flushes_total"+partitionSelector), "{{topic}}"}),
		withHelp("Fraction of completed PUT operations that succeeded, with or without retries. It covers segments, metadata backups and committed offsets, and is 100% when there is nothing to upload. A failed upload is started again later. Uploads canceled by a shutdown or a leader change do not count as failures.",
			c.panel(gauge, "upload-success-rate", style{steps: []Step{{Color: "red"}, threshold(0.95, "orange"), threshold(0.999, "green")}, noValue: "Uploads are stuck, a leader is missing"},
				query{"clamp(1 - " + failureRate + " / clamp_min(" + attemptRate + " - " + retryRate + ", 1e-9), 0, 1)\nunless " + stuck, "uploads"})),
		withWidth(18, c.panel(graph, "put-latency", style{steps: greenThen(threshold(1, "orange"), threshold(5, "red"))},
			quantiles("streamhouse_s3_latency_seconds", `{operation="PUT", node=~"$node"}`)...)),
		c.panel(graph, "requests", style{unit: requestsPerSecond, steps: activitySteps()},
			query{rate("operation", `streamhouse_s3_requests_total{operation=~"PUT|GET", node=~"$node"}`), "{{operation}}"}),
		c.panel(graph, "errors", style{steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			query{rate("error_type", "streamhouse_s3_errors_total"+nodeSelector), "{{error_type}}"}),
		// The gauges of a shard move with its leader, so these panels ignore the node variable.
		c.panel(graph, "stored-bytes", style{steps: activitySteps()},
			query{ifAllShardsServed("sum by (state) (max by (shard, state) (streamhouse_object_bytes))"), "{{state}}"}),
		withHelp("Object segments in the manifest of each shard, including the sealed ones, which take no memory.",
			c.panel(graph, "segments", style{steps: activitySteps()},
				query{"max by (shard) (streamhouse_metadata_segments)", "shard {{shard}}"})),
		row("Merges, purges and compaction",
			c.panel(graph, "rewritten-bytes", style{steps: activitySteps()},
				query{rate("reason, direction", "streamhouse_merge_bytes_total"+nodeSelector), "{{reason}}, {{direction}}"},
				query{rate("", "streamhouse_merge_slowed_bytes_total"+nodeSelector), "slowed down for writes"}),
			c.panel(graph, "rewrite-errors", style{steps: greenThen(threshold(0.1, "orange"))},
				query{perMinute("reason", "streamhouse_merge_errors_total"+nodeSelector), "{{reason}}"}),
			c.panel(graph, "due-work", style{steps: greenThen(threshold(3600, "orange"), threshold(6*3600, "red"))},
				query{highestAge("max by (reason) (streamhouse_merge_due_seconds)"), "{{reason}}"}),
			c.panel(graph, "age-of-deleted-data", style{steps: activitySteps()},
				query{highestAge("max(streamhouse_dead_oldest_seconds)"), "oldest dead bytes"},
				query{ifMetadataLed("max(streamhouse_janitor_deletion_overdue_seconds)"), "overdue deletion"}),
			withWidth(18, c.panel(graph, "dirty-ratio", style{steps: activitySteps()},
				query{ifAllShardsServed("max by (topic) (streamhouse_compaction_dirty_ratio)"), "{{topic}}"})),
			withWidth(6, c.panel(stat, "held-topics", style{steps: greenThen(threshold(1, "orange"))},
				query{"max(streamhouse_compaction_held_topics)", "topics"})),
		),
		row("Long history",
			c.panel(graph, "entries-in-memory", style{steps: greenThen(threshold(1_000_000, "orange"))},
				query{"max(streamhouse_history_entries)", "entries"},
				query{"max(streamhouse_history_page_references)", "page references"}),
			c.panel(graph, "segments-in-pages", style{steps: activitySteps()},
				query{"max by (state) (streamhouse_history_segments)", "{{state}}"}),
			withWidth(8, c.panel(graph, "size-of-the-pages", style{steps: activitySteps()},
				query{"max(streamhouse_history_page_bytes)", "pages"})),
			withWidth(8, c.panel(graph, "backup-size", style{steps: activitySteps()},
				query{"max(streamhouse_metadata_checkpoint_bytes)", "last backup"})),
			withWidth(8, c.panel(graph, "generations", style{steps: activitySteps()},
				query{"max(streamhouse_history_newest_generation)", "newest"},
				query{"max(streamhouse_history_unswept_generations)", "unswept"})),
			c.panel(graph, "audit-progress", style{steps: activitySteps()},
				query{"max(streamhouse_history_audit_progress_ratio)", "audit"}),
			c.panel(graph, "scrubber-progress", style{steps: activitySteps()},
				query{"max by (node) (streamhouse_scrub_sealed_progress_ratio" + nodeSelector + ")", "{{node}}"}),
		),
		row("Mirrors",
			c.panel(graph, "mirror-throughput", style{steps: activitySteps()},
				query{rate("mirror", "streamhouse_mirror_copied_bytes_total"), "{{mirror}}"}),
			c.panel(graph, "mirror-lag", style{steps: greenThen(threshold(60, "orange"), threshold(300, "red"))},
				query{mirrorLag("streamhouse_mirror_lag_seconds"), "{{mirror}}"}),
		),
	)
}
