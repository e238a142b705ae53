package shard

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/mirrortest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
)

// loseAndRecover recovers the metadata with the default offset gap, and restarts the shard with an empty log.
func (n *node) loseAndRecover(id string) {
	n.t.Helper()
	n.metadata.mu.Lock()
	r := &fsm.Recovery{ID: id, Base: n.metadata.state.View(), ClusterID: "C1", ClusterName: "c", Shards: 1, OffsetGap: fsm.OffsetGap}
	v, _, err := fsm.Recover(r)
	require.NoError(n.t, err)
	var b bytes.Buffer
	require.NoError(n.t, fsm.WriteSnapshot(v, &b))
	require.NoError(n.t, n.metadata.state.Restore(&b))
	n.metadata.mu.Unlock()
	n.wipe()
}

func TestRecoveredShardContinuesAfterTheOffsetGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		groups := &fakeGroupBackups{}
		n := newNode(t, 2, func(c *Config) { c.Groups = groups })
		n.mustAppend(1, 5)
		n.waitUploaded()
		for name, offset := range map[string]int64{"behind": 3, "ahead": 8} {
			require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), name, group.Committer{}, []group.Offset{{PartitionID: 1, Offset: offset}}))
		}
		require.Eventually(t, func() bool {
			data := groups.data.Load()
			return data != nil && bytes.Contains(*data, []byte("behind")) && bytes.Contains(*data, []byte("ahead"))
		}, time.Minute, 5*time.Millisecond)

		n.loseAndRecover("01R")
		n.waitLeader()
		const next = 5 + fsm.OffsetGap
		require.Equal(t, Bounds{HighWatermark: next, LastStable: next, DataEnd: 5}, n.shard.Bounds(1))
		p, _ := n.metadata.View().Partition(1)
		data, err := n.segments.Read(t.Context(), p.Segments[1].Ref(1), 8, 1<<10)
		require.NoError(t, err)
		require.Equal(t, record.NewGapFiller(5, next), record.Batch(data), "the bucket has the gap before any record follows it")
		require.EqualValues(t, next, n.mustAppend(1, 1))
		require.EqualValues(t, fsm.OffsetGap, n.mustAppend(2, 1), "an empty partition may have lost records too")
		for name, want := range map[string]int64{"behind": 3, "ahead": next} {
			offsets, err := n.shard.groups.Offsets(t.Context(), name, nil)
			require.NoError(t, err)
			require.Equal(t, want, offsets[0].Offset, name)
		}
		afterGap := []group.Offset{{PartitionID: 1, Offset: next + 1}}
		require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), "behind", group.Committer{}, afterGap))
		require.EqualValues(t, 3, n.shard.CommittedRecords()["behind"][1], "the counter omits the gap")
	})
}

func TestUnfinishedTransactionIsAbortedAfterTheOffsetGaps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		groups := &fakeGroupBackups{}
		n := newNode(t, 1, func(c *Config) { uploadOnDemand(c); c.Groups = groups })
		n.write(1, 1, "plain", false)
		n.openTransaction("open", 6)
		n.flushManifest()

		groups.unavailable.Store(true) // The first recovery never uploads its marker.
		n.loseAndRecover("01R")
		require.Eventually(t, func() bool { return groups.failedSaves.Load() > 0 && n.shard.HighWatermark(1) > 2 }, time.Minute, time.Millisecond)
		n.loseAndRecover("01S")
		groups.unavailable.Store(false)
		n.waitLeader()

		const marker = 2 + 2*fsm.OffsetGap
		aborted := n.shard.Aborted(1, 0, marker+1)
		require.Equal(t, Bounds{HighWatermark: marker + 1, LastStable: marker + 1, DataEnd: 1}, aborted.Bounds)
		n.requireUploadedAborts(n.flushManifest(), true, record.AbortedRange{ProducerID: 6, First: 1, Last: marker})
	})
}

func TestForcedPromotionAcceptsNoWriteBeforeItsOffsetGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 0, nil)
		id := n.addMirroredTopic()
		n.copySegment(id, 10, 10)
		n.awaitBounds(id, Bounds{10, 10, 10})

		before, promote := n.metadata.View(), mirrortest.Promote("copy")
		promote.GetChangeMirror().GetPromote().OffsetGap = fsm.OffsetGap
		promote.GetChangeMirror().GetPromote().SourceEnds = map[uint64]int64{id: 30}
		pending := fsm.New()
		var snapshot bytes.Buffer
		require.NoError(t, fsm.WriteSnapshot(before, &snapshot))
		require.NoError(t, pending.Restore(&snapshot))
		_, err := pending.Apply(before.Index()+1, promote)
		require.NoError(t, err)
		require.Equal(t, reason.TopicPromoting, n.shard.rejectReason(pending.View(), &AppendBatch{PartitionID: id, Data: plainBatch(t, 1, "v")}))

		n.metadata.do(t, promote)
		const next = 30 + fsm.OffsetGap
		n.awaitBounds(id, Bounds{next, next, 10})
		require.Equal(t, AppendResult{BaseOffset: next}, n.storeOne(id))
		require.NoError(t, n.shard.Flush(t.Context(), id, next+1))
		p, _ := n.metadata.View().Partition(id)
		require.EqualValues(t, 10, n.metadata.View().MirroredEnd(p), "a failback needs the end of the copy")
	})
}

func TestPartitionWithALongBacklogRejectsWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, uploadOnDemand)
		const end = maxPendingOffsets + backlogCheckOffsets
		n.write(1, 1, "first", false)
		n.shard.fsm.mu.Lock()
		n.shard.fsm.state.partitions[1].next = end - 1 // Writing that many records would take minutes.
		n.shard.fsm.mu.Unlock()
		n.write(1, 1, "last", false)

		write := func(ctx context.Context, id uint64) error {
			_, err := n.shard.Append(ctx, []AppendBatch{{PartitionID: id, Data: plainBatch(t, 1, "v")}}, false)
			return err
		}
		require.Equal(t, reason.LogFull, reason.Of(write(t.Context(), 1)).Reason)
		require.NoError(t, write(t.Context(), 2))
		require.NoError(t, n.shard.logUploaded(t.Context(), []uploadedEnd{{1, end}}))
		require.NoError(t, write(t.Context(), 1))
	})
}
