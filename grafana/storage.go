package grafana

func storage() Dashboard {
	// The latency histogram counts an attempt when it completes, as the error counters do, so both cover the same
	// attempts.
	attemptRate := rate("", `streamhouse_s3_latency_seconds_count{operation="PUT", node=~"$node"}`)
	retryRate := rate("", `streamhouse_s3_errors_total{operation="PUT", error_type="retry", node=~"$node"}`)
	failureRate := rate("", `streamhouse_s3_errors_total{operation="PUT", error_type="failed", node=~"$node"}`)
	return dashboard("storage", "Storage",
		"Uploads, requests to the object store, the size of the bucket, and merges, purges and compaction.",
		[]Variable{
			topicVariable(),
			variable("partition", "Partitions that have a leader. Applies to the segment panels.",
				`label_values(streamhouse_segment_writes_total{topic=~"$topic"}, partition)`),
			nodeVariable(),
		},
		graph("Segment writes", "Object segments per second whose upload has started.",
			style{unit: opsPerSecond, steps: activitySteps()},
			query{rate("topic", "streamhouse_segment_writes_total"+partitionSelector), "{{topic}}"}),
		graph("Uploads", "Object segments per second that were uploaded and added to the manifest. If this stays below the segment writes, uploads are failing.",
			style{unit: opsPerSecond, steps: activitySteps()},
			query{rate("topic", "streamhouse_segment_flushes_total"+partitionSelector), "{{topic}}"}),
		gauge("Upload success rate", "Fraction of completed PUT operations that succeeded, with or without retries. It covers segments, metadata backups and committed offsets, and is 100% when there are no uploads. A failed upload is started again later. Uploads canceled by a shutdown or a leader change do not count as failures.",
			style{unit: ratio, steps: []Step{{Color: "red"}, threshold(0.95, "orange"), threshold(0.999, "green")}},
			query{"clamp(1 - " + failureRate + " / clamp_min(" + attemptRate + " - " + retryRate + ", 1e-9), 0, 1)", "uploads"}),
		withWidth(18, graph("PUT latency", "Duration of each upload attempt, including failed attempts. It is 0 when there are no uploads.",
			style{unit: seconds, steps: greenThen(threshold(1, "orange"), threshold(5, "red"))},
			quantiles("streamhouse_s3_latency_seconds", `{operation="PUT", node=~"$node"}`)...)),
		graph("Requests", "Object store requests per second, including retries. PUT requests are uploads, and GET requests read records that are not cached. Providers charge for both.",
			style{unit: requestsPerSecond, steps: activitySteps()},
			query{rate("operation", `streamhouse_s3_requests_total{operation=~"PUT|GET", node=~"$node"}`), "{{operation}}"}),
		graph("Errors", "Failed object store requests per second. retry counts attempts that are retried, and failed counts operations that failed without a further retry.",
			style{unit: opsPerSecond, steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			query{rate("error_type", "streamhouse_s3_errors_total"+nodeSelector), "{{error_type}}"}),
		// The gauges of a shard move with its leader, so these panels ignore the node variable.
		graph("Stored bytes", "Size of the objects that hold live records. Dead bytes were deleted or copied, and await a purge. Objects that only await their deletion are not included.",
			style{unit: bytesUnit, steps: activitySteps()},
			query{"sum by (state) (max by (shard, state) (streamhouse_object_bytes))", "{{state}}"}),
		graph("Segments", "Object segments in the manifest of each shard. Every node holds all of them in memory. Merges keep their number from growing with time.",
			style{unit: count, steps: activitySteps()},
			query{"max by (shard) (streamhouse_metadata_segments)", "shard {{shard}}"}),
		graph("Rewritten bytes", "Bytes per second that merges, purges and compaction read and write. --merge-bytes-per-second limits their sum on each node.",
			style{unit: bytesPerSecond, steps: activitySteps()},
			query{rate("reason, direction", "streamhouse_merge_bytes_total"+nodeSelector), "{{reason}}, {{direction}}"}),
		graph("Rewrite errors", "Failed merges, purges and compaction passes per minute. The work is retried, and streamhouse cluster storage shows the last error.",
			style{unit: eventsPerMinute, steps: greenThen(threshold(0.1, "orange"))},
			query{perMinute("reason", "streamhouse_merge_errors_total"+nodeSelector), "{{reason}}"}),
		graph("Due work", "How long the oldest pending merge, purge or compaction has been due. deadline is the time by which dead bytes have exceeded --purge-within.",
			style{unit: seconds, steps: greenThen(threshold(3600, "orange"), threshold(6*3600, "red"))},
			query{"max by (reason) (streamhouse_merge_due_seconds)", "{{reason}}"}),
		graph("Age of deleted data", "Age of the oldest dead bytes, which is normally below --purge-within, and how long the deletion of an unused object is overdue, which is normally 0.",
			style{unit: seconds, steps: activitySteps()},
			query{"max(streamhouse_dead_oldest_seconds)", "oldest dead bytes"},
			query{"max(streamhouse_janitor_deletion_overdue_seconds)", "overdue deletion"}),
		withWidth(18, graph("Dirty ratio", "The highest share of uncompacted bytes among the partitions of each compacted topic. A pass starts above min.cleanable.dirty.ratio.",
			style{unit: ratio, steps: activitySteps()},
			query{"max by (topic) (streamhouse_compaction_dirty_ratio)", "{{topic}}"})),
		withWidth(6, stat("Held topics", "Topics that are not compacted since an upgrade, until you run streamhouse topic alter with --enable-compaction.",
			style{unit: count, steps: greenThen(threshold(1, "orange"))},
			query{"max(streamhouse_compaction_held_topics)", "topics"})),
	)
}
