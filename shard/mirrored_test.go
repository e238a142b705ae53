package shard

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/mirrortest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// laggingMetadata is the metadata of a node that can miss changes until its next barrier.
type laggingMetadata struct {
	Metadata

	stale atomic.Pointer[fsm.View]
}

func (m *laggingMetadata) lag() { m.stale.Store(m.View()) }

func (m *laggingMetadata) View() *fsm.View {
	current := m.Metadata.View()
	if v := m.stale.Load(); v != nil {
		return v
	}
	return current
}

func (m *laggingMetadata) Barrier(ctx context.Context) error {
	if err := m.Metadata.Barrier(ctx); err != nil || m.stale.Swap(nil) == nil {
		return err
	}
	_, err := m.Propose(ctx, fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel})) // wakes the watchers
	return err
}

func newLaggingNode(t *testing.T) (*node, *laggingMetadata) {
	t.Helper()
	m := new(laggingMetadata)
	return newNode(t, 0, func(cfg *Config) { m.Metadata, cfg.Metadata = cfg.Metadata, m }), m
}

// addMirroredTopic creates the topic "copy", and returns the id of its partition.
func (n *node) addMirroredTopic() uint64 {
	n.metadata.do(n.t, mirrortest.Create(false))
	n.metadata.do(n.t, mirrortest.AddTopic("copy", nil))
	id, _ := n.metadata.View().PartitionID("copy", 0)
	return id
}

func (n *node) copySegment(id uint64, dataEnd, end int64) {
	p, _ := n.metadata.View().Partition(id)
	n.metadata.do(n.t, mirrortest.Commit(fmt.Sprint("copy-", end), p, dataEnd, end))
}

func (n *node) awaitBounds(id uint64, want Bounds) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	require.NoError(n.t, n.shard.WaitBounds(ctx, id, func(b Bounds) bool { return b == want }))
}

func (n *node) storeOne(id uint64) AppendResult {
	n.t.Helper()
	results, err := n.shard.Append(n.t.Context(), []AppendBatch{{PartitionID: id, Mirrored: true, Data: plainBatch(n.t, 1, "v")}}, false)
	require.NoError(n.t, err)
	return results[0]
}

func TestLeaderFollowsTheManifestOfAMirroredPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0, nil)
		id, changed := n.addMirroredTopic(), make(chan struct{}, 1)
		defer n.shard.Watch([]uint64{id}, changed)()
		n.metadata.do(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: id, LogStartOffset: 100, Mirrored: true}))
		n.awaitBounds(id, Bounds{100, 100, 100})
		require.Len(t, changed, 1)

		n.copySegment(id, 108, 110)
		n.awaitBounds(id, Bounds{110, 110, 108})
		require.Equal(t, []Usage{{PartitionID: id, HighWatermark: 110, AfterData: 2, RetainedBytes: 500}}, n.usage(UsageQuery{}))
		_, err := n.shard.Read(t.Context(), id, 105, 1)
		require.ErrorIs(t, err, ErrBelowLocalLogStart)
		_, err = n.shard.RepairObject(t.Context(), "copy-110", n.listedIn("copy-110"))
		require.ErrorIs(t, err, ErrBelowLocalLogStart)

		n.checkpoint()
		n.shutDown()
		n.copySegment(id, 115, 120)
		n.metadata.do(t, mirrortest.Promote("copy"))
		n.start()
		n.awaitBounds(id, Bounds{120, 120, 115})
		require.Equal(t, AppendResult{BaseOffset: 120}, n.storeOne(id))
		require.NoError(t, n.shard.Flush(t.Context(), id, 121))
	})
}

func TestRecoveredShardContinuesAfterMirroredSegments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0, nil)
		id := n.addMirroredTopic()
		n.metadata.do(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: id, LogStartOffset: 100, Mirrored: true}))
		n.recoverCluster("01R")
		n.wipe()
		n.waitLeader()
		require.Equal(t, reason.TopicMirrored, n.storeOne(id).Reason)
		n.metadata.do(t, mirrortest.Promote("copy"))
		require.Equal(t, AppendResult{BaseOffset: 100}, n.storeOne(id))
	})
}

func TestStaleLeaderAdmitsByTheCurrentPhase(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, view := newLaggingNode(t)
		view.lag()
		id := n.addMirroredTopic()
		require.Equal(t, reason.TopicMirrored, n.storeOne(id).Reason, "the view lacked the partition")

		view.lag()
		n.metadata.do(t, mirrortest.BeginPromotion("copy"))
		require.Equal(t, reason.TopicPromoting, n.storeOne(id).Reason, "the view lacked the promotion")
	})
}

func TestLeaderWithoutMetadataRejectsNoWritePermanently(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		id := n.addMirroredTopic()
		n.metadata.unavailable.Store(true)
		for _, id := range []uint64{id, id + 1} {
			_, err := n.shard.Append(t.Context(), []AppendBatch{{PartitionID: id, Mirrored: true, Data: plainBatch(t, 1, "v")}}, false)
			require.ErrorIs(t, err, errBehindManifest)
			require.ErrorIs(t, n.shard.CatchUp(t.Context(), id), errBehindManifest)
		}
		for _, id := range []uint64{1, id + 1} {
			results, err := n.shard.Append(t.Context(), []AppendBatch{{PartitionID: id, Data: plainBatch(t, 1, "v")}}, false)
			require.NoError(t, err, "an ordinary partition needs no barrier, even if it is newer than the view")
			require.Equal(t, []AppendResult{{}}, results)
		}
		require.NoError(t, n.shard.CatchUp(t.Context(), 1))
	})
}

func TestNoWriteIsAdmittedBeforeTheLastAdvance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0, nil)
		id := n.addMirroredTopic()
		n.shutDown() // nothing follows the manifest
		n.copySegment(id, 10, 10)
		n.metadata.do(t, mirrortest.Promote("copy"))
		require.Equal(t, reason.TopicPromoting, n.shard.rejectReason(n.metadata.View(), &AppendBatch{PartitionID: id, Data: plainBatch(t, 1, "v")}))
	})
}

// A Kafka transaction can enlist a mirrored partition. Its marker must succeed, or the transaction would never end.
func TestMarkerGetsNoOffsetInAMirroredPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0, nil)
		id := n.addMirroredTopic()
		n.copySegment(id, 9, 10)
		n.awaitBounds(id, Bounds{10, 10, 9})
		require.NoError(t, n.shard.WriteMarker(t.Context(), txn.Marker{Ref: n.initTransactions(), Participants: txn.NewParticipants([]uint64{id}, nil)}))
		require.EqualValues(t, 10, n.shard.HighWatermark(id))
	})
}

func TestCatchUpIncludesSegmentsThatTheViewLacks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, view := newLaggingNode(t)
		id := n.addMirroredTopic()
		view.lag()
		n.copySegment(id, 10, 10)
		require.Eventually(t, func() bool { return n.shard.CatchUp(t.Context(), id) == nil }, time.Minute, time.Millisecond)
		require.EqualValues(t, 10, n.shard.HighWatermark(id))
	})
}

func TestSegmentCommittedDuringAFenceIsAdvancedAfterTheMove(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, func(*Config) {})
		id := c.nodes[0].addMirroredTopic()
		for i, cancel := range []bool{true, false, false} {
			p, _ := c.metadata.View().Partition(id)
			from, end, resume := c.nodes[p.Shard], int64(10*(i+1)), c.stall()
			c.metadata.do(t, fsm.StartMoveCommand(fsm.Move{From: p.Shard, To: 1 - p.Shard, Partitions: []uint64{id}}, uint64(i+1)))
			c.await(func() bool { return !from.shard.Holds(id) })
			from.copySegment(id, end-1, end)
			if cancel {
				c.metadata.do(t, fsm.CancelMoveCommand(c.metadata.View().LastMoveID(), "canceled", 1))
			}
			resume()
			c.awaitSettled()
			p, _ = c.metadata.View().Partition(id)
			c.nodes[p.Shard].awaitBounds(id, Bounds{end, end, end - 1})
		}
	})
}
