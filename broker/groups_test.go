package broker

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// An owned partition of a topic that this node does not know yet must not count as revoked.
func TestOwnedPartitionOfUnknownTopic(t *testing.T) {
	f := newFixture(t)
	f.Meta.Lag = true
	topic := f.Meta.CreateTopic(t, "t", 1, nil)
	ids, err := f.partitionIDs(t.Context(), []TopicPartitions{{Topic: "t", Partitions: []int32{0, 7}}, {Topic: "gone", Partitions: []int32{0}}})
	require.NoError(t, err)
	require.Equal(t, topic.PartitionIDs, ids)
}

// A heartbeat waits for only one barrier, even if many of the member's partitions were deleted.
func TestOwnedPartitionsOfDeletedTopics(t *testing.T) {
	f := newFixture(t)
	topic := f.Meta.CreateTopic(t, "t", 2, nil)
	owned := []TopicPartitions{{Topic: "t", Partitions: []int32{1, 0, 1}}}
	before := f.Meta.Barriers
	ids, err := f.partitionIDs(t.Context(), owned)
	require.NoError(t, err)
	require.Equal(t, topic.PartitionIDs, ids)
	require.Equal(t, before, f.Meta.Barriers, "known partitions need no barrier")

	for i := range 50 {
		owned = append(owned, TopicPartitions{Topic: fmt.Sprint("gone", i), Partitions: []int32{0, 1, 2}})
	}
	ids, err = f.partitionIDs(t.Context(), owned)
	require.NoError(t, err)
	require.Equal(t, topic.PartitionIDs, ids)
	require.Equal(t, before+1, f.Meta.Barriers)

	for _, bad := range []TopicPartitions{{Topic: "a b"}, {Topic: "t", Partitions: []int32{-1}}} {
		_, err = f.partitionIDs(t.Context(), []TopicPartitions{bad})
		brokertest.RequireReason(t, reason.InvalidField, err)
	}
}
