package grafana

// queuePanels ignore the node variable, because each node reports only the partitions that it leads.
func queuePanels(c console) []Panel {
	const labels = `{queue=~"$queue"}`
	return []Panel{
		c.panel(lagGraph, "queue-lag", style{steps: activitySteps()},
			query{ifAllShardsServed("sum by (queue) (streamhouse_queue_records" + labels + ")"), "{{queue}}"}),
		c.panel(graph, "queue-records", style{steps: activitySteps()},
			query{ifAllShardsServed("sum by (state) (streamhouse_queue_records" + labels + ")"), "{{state}}"}),
		c.panel(lagGraph, "queue-wait", style{steps: greenThen(threshold(60, "orange"), threshold(300, "red"))},
			query{highestAge("max by (queue) (streamhouse_queue_oldest_due_age_seconds" + labels + ")"), "{{queue}}"}),
		c.panel(graph, "queue-outcomes", style{steps: activitySteps()},
			query{rate("outcome", "streamhouse_queue_outcomes_total"+labels), "{{outcome}}"}),
		withWidth(gridWidth, c.panel(graph, "dead-letters", style{steps: greenThen(threshold(1, "orange"))},
			query{perMinute("", "streamhouse_queue_dead_letters_total"+labels), "stored"},
			query{perMinute("", "streamhouse_queue_dropped_records_total"+labels), "dropped"})),
	}
}
