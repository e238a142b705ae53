package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client/clienttest"
)

func TestSenderChecksOnlyQueuesThatAreDue(t *testing.T) {
	const partitions = 1000
	withTopics(t, 0, func(t *testing.T, c *Client, cluster *clienttest.Cluster) {
		t.Helper()
		_, err := NewAdmin(c).CreateTopic(t.Context(), "t", partitions, nil)
		require.NoError(t, err)
		cluster.MoveAll("t", 0, 0)
		p, err := NewProducer(c, ProducerConfig{Partitioner: Manual, Linger: time.Second})
		require.NoError(t, err)
		defer func() { require.NoError(t, p.Close(t.Context())) }()
		for partition := range int32(partitions) {
			require.NoError(t, p.Produce(t.Context(), &Record{Topic: "t", Partition: partition}, nil))
			synctest.Wait()
		}
		require.NoError(t, p.ProduceSync(t.Context(), &Record{Topic: "t"}))
		synctest.Wait()
		require.Equal(t, partitions-1, p.BufferedRecords(), "the other partitions should linger")
		<-time.After(2 * time.Second)
		require.Zero(t, p.BufferedRecords())
		p.mu.Lock()
		defer p.mu.Unlock()
		require.Less(t, p.senders[0].lastTurn, uint64(10*partitions), "each check of a queue takes a turn")
		require.Empty(t, p.senders[0].active)
	})
}
