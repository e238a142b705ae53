package shard

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func TestDestinationAcceptsNothingBeforeItKnowsTheMove(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, to := newTwoShards(t, neverUpload).owner()
		entry, err := encodeMove(0, &metav1.ShardMove{Move: 1, Op: opCopy, PartitionIds: []uint64{moving}}, nil)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, err = to.shard.HandOver(ctx, entry[entryHeaderBytes:])
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Empty(t, to.shard.dueMoves())
	})
}

func TestFencedLeaderWithoutMetadataTransfersItsLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := newThreeNodes(t, neverUpload)
		var leader *node
		require.Eventually(t, func() bool {
			for _, leader = range nodes {
				if leader.shard.proposeMove(t.Context(), &metav1.ShardMove{Move: 1, Op: opFence, PartitionIds: []uint64{moving}}) == nil {
					return true
				}
			}
			return false
		}, 30*time.Second, 10*time.Millisecond)
		leader.metadata.unavailable.Store(true)
		require.Eventually(t, func() bool { return !leader.shard.Replica().IsLeader() }, time.Minute, 10*time.Millisecond)
	})
}

func TestMarkerReachesTheNeighborsOfAFencedPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		c.noCoordinator.Store(true)
		c.metadata.do(t, &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
			Name: "u", Uuid: []byte("uuid-of-topic-u."), Partitions: 2,
		}}})
		const staying = 3
		from, _ := c.owner()
		ref := transactionOf(5, 0, 0)
		from.appendPart(ref, "moving")
		from.store([]AppendBatch{partBatch(t, staying, ref, 0, "staying")})
		c.startFencedMove()
		require.ErrorIs(t, from.shard.WriteMarker(t.Context(), *markerOf(ref, true, moving, staying)), ErrMoved)
		require.EqualValues(t, 2, from.shard.Bounds(staying).LastStable)
		require.Zero(t, from.shard.Bounds(moving).LastStable)
	})
}

func TestArrivingBatchesDoNotTriggerUploads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		c.storeDown.Store(true)
		from, to := c.owner()
		from.store(numbered(t, 0))
		_, resume := c.startFencedMove()
		require.Positive(t, to.shard.PendingBytes())
		require.Zero(t, to.shard.uploadableBytes())
		resume()
		c.awaitSettled()
		require.Equal(t, to.shard.PendingBytes(), to.shard.uploadableBytes())
	})
}

// The test installs the state in which a partition arrives if its source has uploaded the copied batches, and has then
// dropped their aborted ranges.
func TestBatchesWithoutTheirAbortedRangesAreNotUploaded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		c.storeDown.Store(true)
		n, _ := c.owner()
		n.store(numbered(t, 0))
		n.store(numbered(t, 1))
		n.shard.fsm.mu.Lock()
		n.shard.fsm.state.partitions[moving].txns = &partitionTransactions{completeFrom: 1, dataEnd: 2}
		n.shard.fsm.mu.Unlock()
		next, err := n.shard.collectPending(t.Context(), nil)
		require.NoError(t, err)
		require.Empty(t, next.runs)
		require.Equal(t, []uint64{moving}, next.outdated)

		require.NoError(t, n.shard.logUploaded(t.Context(), []uploadedEnd{{moving, 1}}))
		next, err = n.shard.collectPending(t.Context(), nil)
		require.NoError(t, err)
		require.Len(t, next.runs[moving], 1)
	})
}
