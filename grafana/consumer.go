package grafana

func consumer() Dashboard {
	const c console = "consumer"
	lagLabels := `{topic=~"$topic", consumer_group=~"$group", partition=~"$partition"}`
	lagSteps := greenThen(threshold(1000, "orange"), threshold(10000, "red"))
	panels := []Panel{
		withHelp("Records read per second. For gRPC groups, these are the records served by the selected nodes. Kafka fetch requests do not name a group, so a Kafka group shows how fast its committed offsets advance on its coordinator, up to the rate at which the topic is read. That rate follows the commit interval, and is 0 if the group never commits. The series without a group name shows all remaining reads.",
			c.panel(graph, "throughput-by-topic-and-group", style{steps: activitySteps()},
				query{throughputByGroup(), "{{topic}} / {{consumer_group}}"})),
		withHelp("Offsets that the group has yet to read, even while all consumers are down. Compaction and transactions leave offsets without records. Growing lag on one partition indicates a stuck consumer or a hot key. Growing lag on all partitions indicates too few consumers."+lagLimitHelp,
			c.panel(lagGraph, "lag-by-partition", style{steps: lagSteps},
				query{lagByPartition(lagLabels), "{{topic}}-{{partition}} / {{consumer_group}}"})),
		withHelp("The age of the oldest unread record of each group and topic. It grows by one second per second while no consumer commits, even on a quiet topic. A group that keeps up stays below its commit interval."+lagLimitHelp,
			withWidth(gridWidth, c.panel(lagGraph, "lag-in-seconds", style{steps: greenThen(threshold(60, "orange"), threshold(300, "red"))},
				query{lagInSeconds(lagLabels), "{{topic}} / {{consumer_group}}"}))),
		c.panel(gauge, "max-lag", style{steps: lagSteps, noValue: "A leader is missing, no group has offsets", max: new(20000.0)},
			query{maxLag(lagLabels), "records"}),
		withWidth(18, c.panel(graph, "rebalances", style{steps: greenThen(threshold(5, "orange"), threshold(20, "red"))},
			query{perMinute("consumer_group", `streamhouse_consumer_rebalances_total{consumer_group=~"$group"}`), "{{consumer_group}}"})),
		withWidth(gridWidth, c.panel(graph, "error-rates", style{steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			query{rate("error_type", "streamhouse_consumer_errors_total"+topicGroupSelector), "{{error_type}}"})),
		row("Transactional reads", withWidth(gridWidth, c.panel(graph, "oldest-open-transaction", style{steps: greenThen(threshold(60, "orange"), threshold(900, "red"))},
			query{highestAge(`max by (topic) (streamhouse_transaction_oldest_open_seconds{topic=~"$topic"})`), "{{topic}}"}))),
		row("Queues", queuePanels(c)...),
	}
	return dashboard(string(c), "Consumers",
		"Consumer throughput, lag, rebalances and errors, and the records of queues.",
		[]Variable{
			topicVariable(), groupVariable(),
			variable("partition", "Partitions with committed offsets. Applies to the lag panels.",
				`label_values(streamhouse_consumer_lag{topic=~"$topic", consumer_group=~"$group"}, partition)`),
			variable("queue", "Queues in the cluster. It is the only variable that applies to their panels.", `label_values(streamhouse_queue_records, queue)`),
			nodeVariable(),
		},
		panels...,
	)
}
