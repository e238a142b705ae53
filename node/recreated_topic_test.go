package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// Without the placement, nothing tells the node that the producer's first batches went to the deleted topic.
func TestIdempotentProducerContinuesAfterThePlacementHasExpired(t *testing.T) {
	t.Parallel()
	var n *Node
	addr := freeAddr(t)
	r := startNode(t, testConfig(t, "n1", t.TempDir(), map[string]string{"kafka-addr": addr}), func(started *Node) { n = started })
	r.waitReady()
	require.True(t, waitFor(func() bool { return n.group.View().FeatureLevel() >= fsm.FeatureLevelFloors }))
	r.createTopic()

	// These versions have no topic ids, so the client does not notice the recreation and continues its sequence.
	producer, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.MaxVersions(kversion.V2_7_0()), kgo.StopProducerOnDataLossDetected(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))
	require.NoError(t, err)
	defer producer.Close()
	produce := func(value string) {
		require.NoError(t, producer.ProduceSync(r.callContext(), &kgo.Record{Topic: testTopic, Value: []byte(value)}).FirstErr())
	}
	produce("deleted")

	old, _ := n.group.View().Topic(testTopic)
	other := []byte("uuid-of-topic-02")
	for _, cmd := range []*metav1.Command{
		fsm.NewCommand(&metav1.DeleteTopic{Name: testTopic, Uuid: old.UUID[:], TimeMs: time.Now().Add(-6 * time.Hour).UnixMilli()}),
		fsm.NewCommand(&metav1.CreateTopic{Name: "other", Uuid: other, Partitions: 1}),
		fsm.NewCommand(&metav1.DeleteTopic{Name: "other", Uuid: other, TimeMs: time.Now().UnixMilli()}),
	} {
		_, err := n.group.Propose(r.callContext(), cmd)
		require.NoError(t, err)
		require.True(t, waitFor(func() bool { return len(n.group.View().DeletedTopics()) == 0 }))
	}
	require.Equal(t, 1, n.group.View().NumPlacements(), "only the other topic's placement is left")

	r.createTopic()
	produce("a")
	produce("b")
	require.Equal(t, "a b", r.consume())
}
