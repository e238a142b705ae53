package grafana

import "fmt"

// A Kafka fetch request names no group, so its records are counted under consumer_group="" and the group's own series
// stays 0. For a Kafka group, the expressions in this file therefore use the rate at which its committed offsets
// advance.
//
// The expressions must not count records twice. A gRPC group appears in both servedMetric and committedMetric, and a
// Kafka group's records are also in the series without a group.
const (
	servedMetric    = "streamhouse_consumer_records_total"
	committedMetric = "streamhouse_consumer_committed_records_total"
	byGroup         = "topic, consumer_group"

	// clusterGroupSelector ignores the selected nodes, because a group's coordinator may not be the node that serves its
	// reads.
	clusterGroupSelector = `{topic=~"$topic", consumer_group=~"$group"}`
	noGroupSelector      = `{topic=~"$topic", consumer_group=~"$group", consumer_group="", node=~"$node"}`
)

// ofKafkaGroups restricts an expression to the groups under whose name no records are being served. It ignores the topic,
// because --metrics-topics applies to servedMetric but not to committedMetric.
func ofKafkaGroups(expr string) string {
	return fmt.Sprintf("((%s)\nunless on (consumer_group) rate(%s[$__rate_interval]) > 0)", expr, servedMetric+clusterGroupSelector)
}

func commitRate() string { return rate(byGroup, committedMetric+topicGroupSelector) }

// kafkaGroupRate returns an expression for the read rate of each Kafka group. Offsets also advance without reads: in a
// reset, through a mirror, and over deleted records and transaction markers. The commit rate is therefore limited to
// what was served without a group, for the topic if it has its own series, and otherwise for all topics.
func kafkaGroupRate() string {
	const reads = servedMetric + `{consumer_group=""}`
	return ofKafkaGroups(firstOf(
		rate("topic", reads)+" < on (topic) group_right () "+commitRate(),
		rate("", reads)+" < on () group_right () "+commitRate(),
		commitRate()))
}

// throughputByGroup returns an expression with a series for each topic and group, and one per topic for the remaining
// reads.
func throughputByGroup() string {
	commits := ofKafkaGroups(commitRate())
	commitsByTopic := firstOf("sum by (topic) "+commits,
		`label_replace(sum(`+commits+` unless on (topic) `+servedMetric+`), "topic", "(other)", "", "")`)
	remaining := fmt.Sprintf("clamp_min(%s\n- on (topic) group_left () (%s), 0)", rate(byGroup, servedMetric+noGroupSelector), commitsByTopic)
	return firstOf(kafkaGroupRate(), remaining, rate(byGroup, servedMetric+topicGroupSelector))
}

// totalThroughput returns an expression for the total read rate. The series without a group already includes the reads
// of Kafka groups, so their rates are added only if that series is not selected.
func totalThroughput() string {
	allReads := `{consumer_group=~"$group", consumer_group=""}`
	return fmt.Sprintf("sum(%s\nunless on () %s\nor %s)", kafkaGroupRate(), servedMetric+allReads, rate(byGroup, servedMetric+topicGroupSelector))
}
