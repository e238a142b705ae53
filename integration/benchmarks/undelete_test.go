package benchmarks

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/synthetic"
)

// BenchmarkUndelete measures the time that the restore of a deleted topic takes.
func BenchmarkUndelete(b *testing.B) {
	b.Run("wide", measureWideRestore)
	for _, partitions := range fullOrShort([]int32{48, 100, 2000}, []int32{100}) {
		b.Run(fmt.Sprintf("year/partitions=%d", partitions), func(b *testing.B) { measureHistoryRestore(b, partitions) })
	}
}

// timeRestore deletes a topic, and returns the milliseconds that its restore takes. The pauses keep the background work
// of each step out of the next measurement.
func timeRestore(b *testing.B, n *harness.Node, topic string) float64 {
	b.Helper()
	settle := fullOrShort(500*time.Millisecond, 0)
	_, err := n.DeleteTopic(b.Context(), &streamhousev1.DeleteTopicRequest{Name: topic})
	require.NoError(b, err)
	sleep(b.Context(), settle)
	defer sleep(b.Context(), settle)
	return latencies(b, 1, func() error {
		_, err := n.UndeleteTopic(b.Context(), &streamhousev1.UndeleteTopicRequest{Name: topic})
		return err
	})[0]
}

// measureWideRestore restores 1,000 partitions with records through each of three nodes in turn.
func measureWideRestore(b *testing.B) {
	partitions := fullOrShort[int32](1000, 20)
	c := harness.StartCluster(b, harness.Options{Plaintext: true, Flags: flags(map[string]string{"upload-interval": "1s"})})
	c.CreateTopic(topicName, partitions, nil)
	ledger := harness.NewLedger(topicName)
	var ms []float64
	for b.Loop() {
		for i := range fullOrShort(9, 1) {
			// A restore must forget the topic's producers, so each round has one.
			c.ProduceN(ledger, harness.ProducerConfig{Name: fmt.Sprint("round-", len(ms)), Partitions: partitions}, 1)
			ms = append(ms, timeRestore(b, c.Nodes[i%len(c.Nodes)], topicName))
		}
	}
	ledger.Verify(b, c.Nodes[0])
	b.Logf("%.3g ms", ms)
	checkResult(b, "restore of 1,000 partitions, slowest", percentile(ms, 100), "ms", atMost(2000))
}

// measureHistoryRestore compares a year of history with an empty topic. That topic has a node of its own, so that a
// cost for the size of the whole manifest counts too.
func measureHistoryRestore(b *testing.B, partitions int32) {
	b.Helper()
	quiet := map[string]string{"scrub-bytes-per-second": "0"} // The bucket would count its reads.
	aged, empty := newAgedNode(b, partitions, longAge(), quiet), newAgedNode(b, partitions, 0, quiet)
	for _, a := range []*agedNode{aged, empty} {
		a.Bucket.SetDelay(storeDelay)
		a.startAndBackUp(b)
	}
	empty.CreateTopic(synthetic.Topic, partitions, aged.Topic(synthetic.Topic).GetConfig())
	before := aged.Bucket.Requests()
	ms := interleave(b, 20,
		func() float64 { return timeRestore(b, aged.node, synthetic.Topic) },
		func() float64 { return timeRestore(b, empty.node, synthetic.Topic) })
	segments := aged.Bucket.Requests().Since(before).Segments
	require.NoError(b, aged.CheckRecords(b.Context(), aged.node, partitions-1, 0))
	label := yearLabel(partitions)
	checkRatio(b, label+"restore vs. an empty topic", "ms", atMost(2), ms[0], ms[1])
	checkResult(b, label+"requests for segments during all restores", float64(segments), "", atMost(0))
}
