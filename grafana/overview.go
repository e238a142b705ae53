package grafana

import "strings"

func overview() Dashboard {
	const c console = "overview"
	return dashboard(string(c), "Overview",
		"Overall cluster health: throughput, latency, lag and errors.",
		[]Variable{topicVariable(), groupVariable(), nodeVariable()},
		withHelp("Records committed per second by the leaders on the selected nodes. A drop to 0 while producers are running means that writes are not being committed.",
			c.panel(graph, "producer-throughput", style{steps: activitySteps()},
				query{rate("", "streamhouse_producer_records_total"+topicSelector), "records"})),
		withHelp("Records served to consumers per second by the selected nodes. It exceeds the producer throughput when several groups read a topic or a group is catching up. Kafka fetch requests do not name a group, so a selected Kafka group shows how fast its committed offsets advance on its coordinator.",
			c.panel(graph, "consumer-throughput", style{steps: activitySteps()},
				query{totalThroughput(), "records"})),
		c.panel(graph, "consumer-lag", style{steps: greenThen(threshold(1000, "orange"), threshold(10000, "red"))},
			query{"sum by (topic, consumer_group) (" + lagByPartition(`{topic=~"$topic", consumer_group=~"$group"}`) + ")", "{{topic}} / {{consumer_group}}"}),
		c.panel(graph, "producer-latency", style{steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			quantiles("streamhouse_producer_latency_seconds", topicSelector)...),
		withHelp("Number of partitions that each node leads. A large difference between nodes means that the load is uneven. A drained node leads none.",
			c.panel(graph, "partition-leaders-per-node", style{steps: []Step{{Color: "orange"}, threshold(1, "green")}},
				query{`count by (node) (streamhouse_segment_writes_total` + topicSelector + `) or 0 * sum by (node) (streamhouse_uptime_seconds` + nodeSelector + `)`, "{{node}}"})),
		withHelp("Failed produce, consume and object store requests per second. Retried object store requests are excluded, and so are requests that a client canceled, for example when closing. The other dashboards show the error types.",
			c.panel(graph, "error-rates", style{steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
				query{rate("", "streamhouse_producer_errors_total"+notCanceled(topicSelector)), "produce"},
				query{rate("", "streamhouse_consumer_errors_total"+notCanceled(topicGroupSelector)), "consume"},
				query{rate("", `streamhouse_s3_errors_total{error_type="failed", node=~"$node"}`), "object store"})),
		c.panel(graph, "average-batch-size", style{steps: activitySteps()},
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
