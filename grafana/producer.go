package grafana

func producer() Dashboard {
	const c console = "producer"
	return dashboard(string(c), "Producers",
		"Producer throughput, latency, batch sizes, errors and transactions.",
		[]Variable{topicVariable(), nodeVariable()},
		c.panel(graph, "throughput-by-topic", style{steps: activitySteps()},
			query{rate("topic", "streamhouse_producer_records_total"+topicSelector), "{{topic}}"}),
		c.panel(graph, "bytes-by-topic", style{steps: activitySteps()},
			query{rate("topic", "streamhouse_producer_bytes_total"+topicSelector), "{{topic}}"}),
		c.panel(graph, "latency-percentiles", style{steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			commitQuantiles("streamhouse_producer_latency_seconds", topicSelector)...),
		c.panel(graph, "batch-sizes", style{steps: activitySteps()},
			append(sizeQuantiles("streamhouse_producer_batch_size", topicSelector),
				query{average("", "streamhouse_producer_batch_size", topicSelector), "average"})...),
		withWidth(gridWidth, c.panel(graph, "error-rates", style{steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
			query{rate("error_type", "streamhouse_producer_errors_total"+topicSelector), "{{error_type}}"})),
		row("Transactional producers",
			c.panel(graph, "transactions", style{steps: activitySteps()},
				query{rate("outcome", "streamhouse_transactions_total"+nodeSelector), "{{outcome}}"}),
			c.panel(graph, "commit-latency", style{steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))},
				commitQuantiles("streamhouse_transaction_commit_seconds", nodeSelector)...),
			withWidth(8, c.panel(graph, "open-transactions", style{steps: activitySteps()},
				query{ifAllShardsServed("sum(streamhouse_transactions_open" + nodeSelector + ")"), "transactions"})),
			withWidth(8, c.panel(graph, "delayed-transactions", style{steps: greenThen(threshold(10, "orange"), threshold(60, "red"))},
				query{highestAge("max(streamhouse_transaction_undelivered_seconds)"), "undelivered markers"},
				query{highestAge("max(streamhouse_transaction_overdue_seconds)"), "overdue"})),
			withWidth(8, c.panel(graph, "transaction-limits", style{steps: greenThen(threshold(0.8, "orange"), threshold(1, "red"))},
				query{ifAllShardsServed("max by (limit) (streamhouse_transaction_limit_usage_ratio)"), "{{limit}}"})),
		),
	)
}
