package fetch

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// A partition whose move is stuck fails with the same reason as a shard without a leader.
func TestOnlyAMissingLeaderIsAnOutageOfTheLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Meta.FinishUpgrade(t)
		topic := f.Meta.CreateTopic(t, "t", 2, nil)
		isOutage := func(partition int32) bool {
			err := f.Read(t.Context(), Read{Topic: "t", Partition: partition}, nil)
			brokertest.RequireReason(t, reason.NoLeader, err)
			return (&lane{key: laneKey(partition)}).isOutage(err)
		}
		finish := f.Fence(t, topic.PartitionIDs[0])
		require.False(t, isOutage(0))
		finish()
		f.Shards[1].Set(func() { f.Shards[1].LeaderID = "" })
		require.True(t, isOutage(1))
	})
}
