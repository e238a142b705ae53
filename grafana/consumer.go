package grafana

func consumer() Dashboard {
	lagLabels := `{topic=~"$topic", consumer_group=~"$group", partition=~"$partition"}`
	lagSteps := greenThen(threshold(1000, "orange"), threshold(10000, "red"))
	return dashboard("consumer", "Consumers",
		"Consumer throughput, lag, rebalances and errors.",
		[]Variable{
			topicVariable(), groupVariable(),
			variable("partition", "Partitions with committed offsets. Applies to the lag panels.",
				`label_values(streamhouse_consumer_lag{topic=~"$topic", consumer_group=~"$group"}, partition)`),
			nodeVariable(),
		},
		graph("Throughput by topic and group", "Records read per second. For gRPC groups, these are the records served by the selected nodes. Kafka fetch requests do not name a group, so a Kafka group shows how fast its committed offsets advance on its coordinator. That rate follows the commit interval, and is 0 if the group never commits. The series without a group name shows all remaining reads.",
			style{unit: recordsPerSecond, steps: activitySteps()},
			query{throughputByGroup(), "{{topic}} / {{consumer_group}}"}),
		graph("Lag by partition", "High watermark minus committed offset, even while all consumers are down. Growing lag on one partition indicates a stuck consumer or a hot key. Growing lag on all partitions indicates too few consumers.",
			style{unit: count, steps: lagSteps},
			query{lagByPartition(lagLabels), "{{topic}}-{{partition}} / {{consumer_group}}"}),
		withWidth(gridWidth, graph("Lag in seconds", "The age of the oldest unread record of each group and topic. It grows by one second per second while no consumer commits, even on a quiet topic. A group that keeps up stays below its commit interval.",
			style{unit: seconds, steps: greenThen(threshold(60, "orange"), threshold(300, "red"))},
			query{"max by (topic, consumer_group) (streamhouse_consumer_lag_seconds" + lagLabels + ")", "{{topic}} / {{consumer_group}}"})),
		gauge("Max lag", "The highest lag of any group on any partition, in records.",
			style{unit: count, steps: lagSteps, noValue: "No group has committed offsets", max: new(20000.0)},
			query{"max(streamhouse_consumer_lag" + lagLabels + ")", "records"}),
		withWidth(18, graph("Rebalances", "Completed rebalances per minute. A few occur whenever a consumer starts or stops. A steady rate means that members are losing their sessions.",
			style{unit: eventsPerMinute, steps: greenThen(threshold(5, "orange"), threshold(20, "red"))},
			query{perMinute("consumer_group", `streamhouse_consumer_rebalances_total{consumer_group=~"$group"}`), "{{consumer_group}}"})),
		withWidth(gridWidth, graph("Error rates", "Failed consume and commit requests per second, by error type. out_of_range usually means that retention has deleted the requested records. membership means that a member has lost its partitions. data_loss always needs investigation.",
			style{unit: opsPerSecond, steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			query{rate("error_type", "streamhouse_consumer_errors_total"+topicGroupSelector), "{{error_type}}"})),
		withWidth(gridWidth, graph("Oldest open transaction", "Age of the oldest record that awaits the outcome of its transaction. Consumers that read committed records stop there. streamhouse topic describe names the transaction.",
			style{unit: seconds, steps: greenThen(threshold(60, "orange"), threshold(900, "red"))},
			query{`max by (topic) (streamhouse_transaction_oldest_open_seconds{topic=~"$topic"})`, "{{topic}}"})),
	)
}
