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
// --metrics-lag-series omits. It leaves out the groups whose sum may lack a partition.
func lagByGroup(labels string) string {
	omitted := "streamhouse_consumer_lag_omitted_records" + labels
	sum := "sum by (topic, consumer_group) (" + firstOf(lagByPartition(labels), "max by (topic, consumer_group) ("+omitted+")") + ")"
	return ifAllShardsServed(sum) +
		"\nunless on (consumer_group) " + whereLagUnknown("("+firstOf("streamhouse_consumer_lag"+labels, omitted)+")", "records") +
		unlessWithoutCommit
}

// unlessWithoutCommit leaves out each group and topic in which the lag of a partition is unknown for lack of a commit.
const unlessWithoutCommit = "\nunless on (topic, consumer_group) streamhouse_consumer_partitions_without_commit" + clusterGroupSelector

// lagInSeconds returns an expression for the highest age of each group and topic, which is 0 only if all ages are known.
func lagInSeconds(labels string) string {
	ages := "streamhouse_consumer_lag_seconds" + labels
	return highestAge("max by (topic, consumer_group) ("+ages+")") + "\nunless on (consumer_group) " + whereLagUnknown(ages, "seconds") +
		unlessWithoutCommit
}

// maxLag returns an expression for the highest lag, unless that of a selected group may be unknown. Such a group may have
// no series of lag, but it has one of committed records.
func maxLag(labels string) string {
	return ifAllShardsServed("max(streamhouse_consumer_lag"+labels+")") +
		"\nunless on () " + whereLagUnknown("streamhouse_consumer_committed_records_total"+clusterGroupSelector, "records")
}

// whereLagUnknown restricts series to the nodes that do not know the lag of some partition. A node does not report which
// of the groups that it coordinates are affected.
func whereLagUnknown(series, unit string) string {
	return fmt.Sprintf(`(%s and on (node) streamhouse_consumer_lag_omitted_series{unit=%q, cause="unknown"} > 0)`, series, unit)
}
