package scrub

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
)

// Partition 1 is still in shard 0, which has uploaded the object. Partition 2 has moved to shard 1, whose log lacks its
// older records.
func TestSegmentsOfMovedPartitionAreRebuiltFromFormerShard(t *testing.T) {
	m, b, _ := storedTopic(t)
	s := newScrubber(t, m, b, LocalReplica{Replica: &fakeReplica{id: "n1/A"}}, LocalReplica{Replica: &fakeReplica{id: "n1/B"}, Shard: 1})
	var calls [][2]uint64
	s.cfg.Rewrite = func(_ context.Context, number uint32, _ string, listed []*metav1.SegmentEntry) (int, error) {
		require.Len(t, listed, 1, "a call must have the partitions of only one shard")
		if calls = append(calls, [2]uint64{uint64(number), listed[0].GetPartitionId()}); number == 1 {
			return 0, shard.ErrBelowLocalLogStart
		}
		return 1, nil
	}
	var l listing
	l.add(&fsm.Partition{ID: 1}, &metav1.SegmentEntry{PartitionId: 1})
	l.add(&fsm.Partition{ID: 2, Shard: 1, MovedMs: 1}, &metav1.SegmentEntry{PartitionId: 2})
	segments, err := s.rewrite(t.Context(), objectName, l)
	require.NoError(t, err)
	require.Equal(t, 2, segments)
	require.Equal(t, [][2]uint64{{0, 1}, {1, 2}, {0, 2}}, calls)
}
