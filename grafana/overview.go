package grafana

import "strings"

func overview() Dashboard {
	return dashboard("overview", "Overview",
		"Overall cluster health: throughput, latency, lag and errors.",
		[]Variable{topicVariable(), groupVariable(), nodeVariable()},
		graph("Producer throughput", "Records committed per second by the leaders on the selected nodes. A drop to 0 while producers are running means that writes are not being committed.",
			style{unit: recordsPerSecond, steps: activitySteps()},
			query{rate("", "streamhouse_producer_records_total"+topicSelector), "records"}),
		graph("Consumer throughput", "Records served to consumers per second by the selected nodes. It exceeds the producer throughput when several groups read a topic or a group is catching up. Kafka fetch requests do not name a group, so a selected Kafka group shows how fast its committed offsets advance on its coordinator.",
			style{unit: recordsPerSecond, steps: activitySteps()},
			query{totalThroughput(), "records"}),
		graph("Consumer lag", "Records that each group has not yet consumed, summed over the partitions of a topic. Growing lag means that the group is slower than the producers, or is down.",
			style{unit: count, steps: greenThen(threshold(1000, "orange"), threshold(10000, "red"))},
			query{"sum by (topic, consumer_group) (" + lagByPartition(`{topic=~"$topic", consumer_group=~"$group"}`) + ")", "{{topic}} / {{consumer_group}}"}),
		graph("Producer latency", "Time from the arrival of a request at the leader to its acknowledgement. It is 0 when there are no writes.",
			style{unit: seconds, steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			quantiles("streamhouse_producer_latency_seconds", topicSelector)...),
		graph("Partition leaders per node", "Number of partitions that each node leads. A large difference between nodes means that the load is uneven. A drained node leads none.",
			style{unit: count, steps: []Step{{Color: "orange"}, threshold(1, "green")}},
			query{`count by (node) (streamhouse_segment_writes_total` + topicSelector + `) or 0 * sum by (node) (streamhouse_uptime_seconds` + nodeSelector + `)`, "{{node}}"}),
		graph("Error rates", "Failed produce, consume and object store requests per second. Retried object store requests are excluded, and so are requests that a client canceled, for example when closing. The other dashboards show the error types.",
			style{unit: opsPerSecond, steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			query{rate("", "streamhouse_producer_errors_total"+notCanceled(topicSelector)), "produce"},
			query{rate("", "streamhouse_consumer_errors_total"+notCanceled(topicGroupSelector)), "consume"},
			query{rate("", `streamhouse_s3_errors_total{error_type="failed", node=~"$node"}`), "object store"}),
		graph("Average batch size", "Records per committed batch, or 0 when there are no writes. Small batches reduce throughput; increase the producers' linger time to make them larger.",
			style{unit: count, steps: activitySteps()},
			query{average("", "streamhouse_producer_batch_size", topicSelector), "records per batch"}),
	)
}

// lagByPartition returns an expression that counts each partition once, even while two nodes report its lag during a
// coordinator change.
func lagByPartition(labels string) string {
	return "max by (topic, partition, consumer_group) (streamhouse_consumer_lag" + labels + ")"
}

// notCanceled extends a label selector to exclude requests that the client canceled.
func notCanceled(labels string) string {
	return strings.TrimSuffix(labels, "}") + `, error_type!="canceled"}`
}
