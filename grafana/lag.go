package grafana

import "fmt"

// maxLagSeries limits the series of a lag panel at each point, because there can be tens of thousands.
const maxLagSeries = 20

// lagGraph is like graph, but shows only the highest series.
func lagGraph(title, help string, s style, queries ...query) Panel {
	for i, q := range queries {
		queries[i].expr = fmt.Sprintf("topk(%d, %s)", maxLagSeries, q.expr)
	}
	return graph(title, help+lagLimitHelp, s, queries...)
}

var lagLimitHelp = fmt.Sprintf(" Each point shows the %d highest series; use the variables to see others.", maxLagSeries)

// lagByPartition returns an expression that counts each partition once, even while two nodes report its lag during a
// coordinator change.
func lagByPartition(labels string) string {
	return "max by (topic, partition, consumer_group) (streamhouse_consumer_lag" + labels + ")"
}

// lagByGroup returns an expression for the lag of each group and topic, including the partitions that
// --metrics-lag-series omits.
func lagByGroup(labels string) string {
	omitted := "max by (topic, consumer_group) (streamhouse_consumer_lag_omitted_records" + labels + ")"
	return ifLagKnown("sum by (topic, consumer_group) (" + firstOf(lagByPartition(labels), omitted) + ")")
}

// lagInSeconds returns an expression for the highest age of each group and topic, which is 0 only if all ages are known.
func lagInSeconds(labels string) string {
	return highestAge("max by (topic, consumer_group) (streamhouse_consumer_lag_seconds"+labels+")") +
		"\nunless on () " + `streamhouse_consumer_lag_omitted_series{unit="seconds", cause="unknown"} > 0`
}

// ifLagKnown restricts an aggregate of lags to the times at which no partition is missing from it.
func ifLagKnown(expr string) string {
	return ifAllShardsServed(expr) + "\nunless on () " + `streamhouse_consumer_lag_omitted_series{unit="records", cause="unknown"} > 0`
}
