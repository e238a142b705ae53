package kafka

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Permanently rejecting the second of three batches does not resolve the first.
func TestRejectedBatchLeavesPredecessorUnresolved(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 1, map[string]string{"max.message.bytes": "200"})
	s, c := f.Shards[0], f.dial(t)
	s.Set(func() { s.AppendResults = []func() error{func() error { return context.DeadlineExceeded }} })
	require.Equal(t, codeRequestTimedOut, produceBatch(t, c, 9, sequencedBatch(t, 0)).ErrorCode)
	large := brokertest.RawBatch(t, record.BuilderConfig{ProducerID: 21, BaseSequence: 2}, strings.Repeat("x", 300))
	require.Equal(t, codeMessageTooLarge, produceBatch(t, c, 9, large).ErrorCode)
	produceBatch(t, c, 9, sequencedBatch(t, 3))
	var rules shard.Rules
	s.Set(func() { rules = s.Appends[0][0].Rules })
	require.Equal(t, shard.KafkaPipelinedRules, rules)
}

// Just after a move, the producer's first batch may be waiting at the former leader, where this node cannot see it.
func TestBatchAfterMoveCannotStartProducerLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, true)
		ids := f.Meta.CreateTopic(t, "t", 2, nil).PartitionIDs
		f.Meta.FinishUpgrade(t)
		f.Fence(t, ids[1])()
		follows := func(partition, sequence int32) bool {
			return mayFollowAcrossMove(f.Meta.View(), "t", partition, sequencedBatch(t, sequence))
		}
		require.True(t, follows(1, 2))
		require.False(t, follows(1, 0), "a first batch has no predecessor")
		require.False(t, follows(0, 2), "the partition has not moved")
		<-time.After(moveGrace)
		require.False(t, follows(1, 2))
	})
}
