package shard

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
)

// noteCompaction makes topic t a compacted topic, and records that a partition is compacted below end.
func (n *node) noteCompaction(partition uint64, end int64) {
	n.t.Helper()
	n.metadata.do(n.t, &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{
		Name: "t", SetConfig: map[string]string{fsm.ConfigCleanupPolicy: "compact"},
	}}})
	n.metadata.do(n.t, &metav1.Command{Command: &metav1.Command_NoteCompaction{NoteCompaction: &metav1.NoteCompaction{
		PartitionId: partition, EndOffset: end, TimeMs: 1,
	}}})
}

// The log and the memory of a replica still have the records that compaction removed, but they do not serve them.
func TestCompactedOffsetsAreNotReadLocally(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		n.write(1, 3, "a", true)
		n.waitUploaded()
		n.write(1, 2, "b", false)
		_, inMemory := n.shard.ReadShared(1, 2, 1000)
		require.True(t, inMemory)

		n.noteCompaction(1, 3)
		require.EqualValues(t, 3, n.shard.LocalStart(1), "the compacted offsets must be prefetched")
		_, err := n.shard.Read(t.Context(), 1, 2, 1000)
		require.ErrorIs(t, err, ErrBelowLocalLogStart)
		_, inMemory = n.shard.ReadShared(1, 2, 1000)
		require.False(t, inMemory)
		data, err := n.shard.Read(t.Context(), 1, 3, 1000)
		require.NoError(t, err)
		require.Equal(t, 2, record.CountRecords(data))
	})
}

// A repair rebuilds the merged segments that have all their records, and no others.
func TestRepairSkipsCompactedSegments(t *testing.T) {
	t.Parallel()
	for name, compact := range map[string]func(n *node, e *metav1.SegmentEntry){
		"during a pass": func(_ *node, e *metav1.SegmentEntry) { e.SizeBytes-- },
		"after a pass":  func(n *node, e *metav1.SegmentEntry) { n.noteCompaction(1, e.GetEndOffset()) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, 2, uploadOnDemand)
				object := n.uploadAndLoseObject()
				listed := n.listedIn(object)
				for _, e := range listed {
					e.FirstUploadMs, e.LastUploadMs = 1, 2
				}
				compact(n, listed[0])
				_, err := n.shard.RepairObject(t.Context(), object, listed[:1])
				require.ErrorIs(t, err, ErrCompacted)
				require.Empty(t, n.objects())

				segments, err := n.shard.RepairObject(t.Context(), object, listed)
				require.NoError(t, err)
				require.Equal(t, 1, segments)
				require.Len(t, n.listedIn(object), 1)
				n.requireUploaded(2, values{"b0", "b1"})
			})
		})
	}
}
