package shard

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

func (n *node) usage(q UsageQuery) []Usage {
	n.t.Helper()
	usage, err := n.shard.Usage(n.t.Context(), q)
	require.NoError(n.t, err)
	return usage
}

func TestUsageFollowsRecordsIntoTheBucket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		batch := int64(len(plainBatch(t, 2, "v")))
		n := newNode(t, 3, func(c *Config) {
			uploadOnDemand(c)
			c.TailBytes = 2 * batch
		})
		first := UsageQuery{PartitionIDs: []uint64{1, 3}}
		n.write(2, 2, "v", true)
		for range 3 {
			n.write(1, 2, "v", false)
		}
		want := Usage{PartitionID: 1, HighWatermark: 6, RetainedBytes: 3 * batch, PendingBytes: 3 * batch}
		require.Equal(t, []Usage{want}, n.usage(UsageQuery{PendingOnly: true}))
		want.LocalBytes, want.MemoryBytes = 3*batch, 2*batch
		require.Equal(t, []Usage{want}, n.usage(first))

		n.checkpoint()
		want.MemoryBytes = 3 * batch
		require.Equal(t, []Usage{want}, n.usage(first), "a batch that is pinned and in the tail counts once")

		require.NoError(t, n.shard.Flush(t.Context(), 1, 6))
		want.PendingBytes, want.LocalBytes, want.MemoryBytes = 0, 2*batch, 2*batch // the checkpoint has truncated the log
		require.Equal(t, []Usage{want}, n.usage(first))
		require.Empty(t, n.usage(UsageQuery{PendingOnly: true}))

		n.metadata.do(t, &metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{PartitionId: 1, LogStartOffset: 6}}})
		require.Equal(t, []Usage{{PartitionID: 1, HighWatermark: 6}}, n.usage(first), "deleted records do not count")
	})
}

// The manifest lists an upload before the shard's log does.
func TestUploadedRecordsThatAreStillPendingCountOnce(t *testing.T) {
	manifest := &fsm.Partition{UploadedEnd: 20, Segments: []fsm.Segment{{EndOffset: 10, SizeBytes: 1000}, {BaseOffset: 10, EndOffset: 20, SizeBytes: 100}}}
	p := &partition{next: 40, uploaded: 10, pending: []pendingRun{{base: 10, end: 15, bytes: 50}, {base: 15, end: 30, bytes: 150}, {base: 30, end: 40, bytes: 7}}}
	for offset, want := range map[int64]int64{0: 1207, 5: 707, 10: 207, 20: 107, 30: 7, 39: 1, 40: 0} {
		require.Equal(t, want, p.bytesFrom(manifest, offset), "from offset %d", offset)
	}
}
