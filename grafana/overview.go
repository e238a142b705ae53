package grafana

import "strings"

func overview() Dashboard {
	const c console = "overview"
	traffic := []Panel{
		withHelp("Records committed per second by the leaders on the selected nodes. A drop to 0 while producers are running means that writes are not being committed. The records that mirrors copy are a separate series.",
			c.panel(graph, "producer-throughput", style{steps: activitySteps()},
				query{rate("", "streamhouse_producer_records_total"+topicSelector), "records"},
				query{rate("", "streamhouse_mirror_copied_records_total"+nodeSelector), "mirrored, all topics"})),
		withHelp("Records served to consumers per second by the selected nodes. It exceeds the producer throughput when several groups read a topic or a group is catching up. Kafka fetch requests do not name a group, so a selected Kafka group shows how fast its committed offsets advance on its coordinator, up to the rate at which the topic is read.",
			c.panel(graph, "consumer-throughput", style{steps: activitySteps()},
				query{totalThroughput(), "records"})),
		c.panel(lagGraph, "consumer-lag", style{steps: greenThen(threshold(1000, "orange"), threshold(10000, "red"))},
			query{lagByGroup(clusterGroupSelector), "{{topic}} / {{consumer_group}}"}),
		c.panel(graph, "producer-latency", style{steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			commitQuantiles("streamhouse_producer_latency_seconds", topicSelector)...),
		c.panel(graph, "partition-leaders-per-node", style{steps: []Step{{Color: "orange"}, threshold(1, "green")}},
			query{"max by (node) (streamhouse_partitions_led" + nodeSelector + ")", "{{node}}"}),
		withHelp("Failed produce, consume and object store requests per second. Retried object store requests are excluded, and so are requests that a client canceled, for example when closing. Kafka metadata counts responses with a partition that has no leader, to which Kafka clients send nothing. The other dashboards show the error types.",
			c.panel(graph, "error-rates", style{steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
				query{rate("", "streamhouse_producer_errors_total"+notCanceled(topicSelector)), "produce"},
				query{rate("", "streamhouse_consumer_errors_total"+notCanceled(topicGroupSelector)), "consume"},
				query{rate("", `streamhouse_s3_errors_total{error_type="failed", node=~"$node"}`), "object store"},
				query{rate("", "streamhouse_kafka_leaderless_responses_total"+nodeSelector), "Kafka metadata"})),
		c.panel(graph, "average-batch-size", style{steps: activitySteps()},
			query{average("", "streamhouse_producer_batch_size", topicSelector), "records per batch"}),
		row("Clients", clientPanels()...),
	}
	return dashboard(string(c), "Overview",
		"Whether the cluster is healthy and which node is not, followed by throughput, latency, lag, errors and clients.",
		[]Variable{topicVariable(), groupVariable(), nodeVariable()},
		append(diagnosisPanels(), traffic...)...)
}

// notCanceled extends a label selector to exclude requests that the client canceled.
func notCanceled(labels string) string {
	return strings.TrimSuffix(labels, "}") + `, error_type!="canceled"}`
}
