package grafana

import "fmt"

// maxClientSeries limits the series of a panel of top clients at each point.
const maxClientSeries = 10

// clientPanels ignore the variables for topics and groups, because the metrics of clients have no such labels.
func clientPanels() []Panel {
	return []Panel{
		graph("Client findings", "Clients that keep making a mistake, by finding, on the selected node that has the most. The command streamhouse client list names them, and the runbook ClientMisbehaving explains each finding.",
			style{unit: count, steps: greenThen(threshold(1, "orange"))},
			query{"max by (finding) (streamhouse_client_findings" + nodeSelector + ")", "{{finding}}"}),
		graph("Active clients", "Pairs of a user and a client name that were active on each node in the last minute. A client counts on every node that it uses.",
			style{unit: count, steps: activitySteps()},
			query{"max by (node) (streamhouse_clients" + nodeSelector + ")", "{{node}}"}),
		topClients("Top clients by bytes written", "Bytes that each client writes per second, in keys, values and headers.",
			"streamhouse_client_written_bytes_total", style{unit: bytesPerSecond, steps: activitySteps()}),
		topClients("Top clients by bytes read", "Bytes that each client reads per second.",
			"streamhouse_client_read_bytes_total", style{unit: bytesPerSecond, steps: activitySteps()}),
		topClients("Top clients by requests", "Requests that each client sends per second.",
			"streamhouse_client_requests_total", style{unit: requestsPerSecond, steps: activitySteps()}),
		topClients("Top clients by errors", "Requests of each client that fail per second.",
			"streamhouse_client_errors_total", style{unit: requestsPerSecond, steps: greenThen(threshold(0.1, "orange"), threshold(1, "red"))}),
	}
}

// topClients returns a graph of the clients with the highest rate of a counter. Without the counter, an empty graph
// would look like an outage, and 0 like an idle cluster. The legend then names the setting, in a series that lies below
// the axis.
func topClients(title, help, counter string, s style) Panel {
	help += fmt.Sprintf(" Each point shows the %d highest, with the user in parentheses. This panel needs --metrics-clients on the nodes. The command streamhouse client list shows the current rates without that setting.", maxClientSeries)
	top := fmt.Sprintf("topk(%d, %s)", maxClientSeries, rate("user, client", counter+nodeSelector))
	hint := `label_replace(0 * max(streamhouse_ready` + nodeSelector + `) - 1, "client", "Unknown", "", "")`
	hint = `label_replace(` + hint + `, "user", "needs --metrics-clients", "", "") unless on () ` + counter + nodeSelector
	return withNames(ValueNames{"-1": unknown}, graph(title, help, s, query{firstOf(top, hint), "{{client}} ({{user}})"}))
}
