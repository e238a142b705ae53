package fetch

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// newScriptFixture returns the reader of a node that leads topic t, whose only partition has the batches of a script.
func newScriptFixture(t *testing.T, script string) (f *fixture, id uint64) {
	t.Helper()
	f = newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	id = f.Meta.CreateTopic(t, "t", 1, map[string]string{fsm.ConfigCleanupPolicy: "compact"}).PartitionIDs[0]
	f.Script(t, id, script)
	return f, id
}

func (f *fixture) fetchCommitted(t *testing.T, offset int64, wait time.Duration) *PartitionRead {
	t.Helper()
	reads := []PartitionRead{{Topic: "t", Offset: offset, MaxBytes: 1 << 20, AnyReplica: true, Committed: true}}
	f.ReadPartitions(t.Context(), reads, 1, 1<<20, wait)
	return &reads[0]
}

func abortedRange(producerID, first, last int64) record.AbortedRange {
	return record.AbortedRange{ProducerID: producerID, First: first, Last: last}
}

func TestCommittedFetchStopsAtLastStableOffset(t *testing.T) {
	for _, leader := range []string{"n1/r", "n2/r"} {
		f, _ := newScriptFixture(t, "1 2 a2 a1 1 c1 3 2 a2 p")
		f.Shards[0].LeaderID, f.Shards[1].LeaderID = leader, leader
		r := f.fetchCommitted(t, 0, 0)
		require.Equal(t, []int64{0, 1, 2, 3, 4, 5}, fetchedOffsets(t, r))
		require.Equal(t, []record.AbortedRange{abortedRange(1, 0, 3), abortedRange(2, 1, 2)}, r.Aborted)
		require.Equal(t, []int64{6, 10}, []int64{r.LastStable, r.HighWatermark})
		require.Equal(t, 3, r.Records.Records, "markers are not records")
		require.Equal(t, []record.AbortedRange{abortedRange(1, 0, 3)}, f.fetchCommitted(t, 3, 0).Aborted)
		for offset := int64(6); offset <= 10; offset++ {
			require.Empty(t, fetchedOffsets(t, f.fetchCommitted(t, offset, 0)))
		}
		brokertest.RequireReason(t, reason.OffsetOutOfRange, f.fetchCommitted(t, 11, 0).Err)

		uncommitted := f.fetch(t, 7)
		require.Equal(t, []int64{7}, fetchedOffsets(t, uncommitted))
		require.Empty(t, uncommitted.Aborted)
		require.EqualValues(t, 6, uncommitted.LastStable)

		again, err := f.Reread(t.Context(), r.Source(), 0, r.Bytes())
		require.NoError(t, err)
		require.Equal(t, bytes.Join(r.Records.Parts, nil), bytes.Join(again.Parts, nil))
	}
}

// The test runs in virtual time, which would not advance during a busy loop.
func TestCommittedFetchWaitsForMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, id := newScriptFixture(t, "1 p")
		time.AfterFunc(time.Second, func() { f.Script(t, id, "p") })
		time.AfterFunc(3*time.Second, func() { f.Script(t, id, "c1") })
		started := time.Now()
		require.Equal(t, []int64{0, 1, 2, 3}, fetchedOffsets(t, f.fetchCommitted(t, 0, time.Minute)))
		require.Equal(t, 3*time.Second, time.Since(started))
	})
}

// The replica has dropped a range after its upload, and this node's manifest does not have that upload yet.
func TestStaleManifestHidesNoAbortedRange(t *testing.T) {
	f, id := newScriptFixture(t, "1 p a1 p")
	f.UploadAs(t, "a", id, 2)
	f.Meta.Lag = true
	f.UploadAs(t, "b", id, 4)

	f.Meta.Down = errors.New("no quorum")
	r := f.fetchCommitted(t, 0, 0)
	require.Error(t, r.Err)
	require.Zero(t, r.Bytes())

	f.Meta.Down = nil
	r = f.fetchCommitted(t, 0, 0)
	require.Equal(t, []int64{0, 1}, fetchedOffsets(t, r))
	require.Equal(t, []record.AbortedRange{abortedRange(1, 0, 2)}, r.Aborted)
}

func TestUnreadableListFailsCommittedFetch(t *testing.T) {
	f, id := newScriptFixture(t, "1 p a1 p")
	f.UploadAs(t, "a", id, 2)
	f.UploadAs(t, "b", id, 4)
	f.History.Errs["b"] = object.ErrNotFound
	r := f.fetchCommitted(t, 0, 0)
	brokertest.RequireReason(t, reason.CorruptData, r.Err)
	require.Zero(t, r.Bytes())
	require.Equal(t, []int64{0}, fetchedOffsets(t, f.fetch(t, 0)))
}

// Compaction has removed an aborted batch and its marker, but the replica or an older manifest still has the range.
func TestRangeWithoutMarkerIsNotSent(t *testing.T) {
	f, id := newScriptFixture(t, "1 a1 1 c1 2 a2")
	f.UploadAs(t, "a", id, 6)
	old, _ := f.Meta.View().Partition(id)
	f.Compact(t, id, "a", 2, 3, 4, 5)
	batches := f.fetchCommitted(t, 0, 0).Records

	live := shard.Aborted{Bounds: shard.Bounds{LastStable: 6}, Ranges: []record.AbortedRange{abortedRange(1, 0, 1), abortedRange(2, 4, 5)}}
	ranges, err := f.abortedRanges(t.Context(), old, live, 0, batches)
	require.NoError(t, err)
	require.Equal(t, []record.AbortedRange{abortedRange(2, 4, 5)}, ranges)

	_, err = f.abortedRanges(t.Context(), old, shard.Aborted{}, 0, batches)
	require.ErrorIs(t, err, errReadAgain, "the lists of the compacted object may lack ranges of older batches")
}

func TestListOffsetsByIsolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, id := newScriptFixture(t, "")
		start := time.Now().UnixMilli()
		for _, word := range []string{"1", "a1", "1", "c1", "1", "a1", "2", "2"} {
			f.ScriptAt(t, id, start, word)
			<-time.After(time.Millisecond) // so that a marker's timestamp is also start plus its offset
		}
		for _, tt := range []struct {
			at                             Position
			committed, stable, uncommitted int64
		}{
			{Earliest, 0, 0, 0},
			{Latest, 3, 6, 8},
			{AtTime(start), 2, 0, 0},
			{AtTime(start + 3), 3, 3, 3},
			{AtTime(start + 7), 3, 6, 7},
			{Newest, -1, -1, 7},
		} {
			require.Equal(t, []int64{tt.committed, tt.stable, tt.uncommitted},
				[]int64{f.listOffset(t, tt.at), f.listOffset(t, tt.at.With(ReadStable)), f.listOffset(t, tt.at.With(ReadUncommitted))}, "%+v", tt.at)
		}
	})
}

func TestCommittedFetchFailsIfAnOutcomeIsLost(t *testing.T) {
	f, id := newScriptFixture(t, "1 2 c2 c1 p")
	f.UploadAs(t, "a", id, 3)
	f.History.Indexes["a"] = segment.Lists{Open: []record.OpenPart{{ProducerID: 1}}}
	f.UploadAs(t, fsm.LostObject("C", id, 3, 4), id, 4)
	f.UploadAs(t, "c", id, 5)
	err := f.fetchCommitted(t, 0, 0).Err
	brokertest.RequireReason(t, reason.CorruptData, err)
	require.ErrorContains(t, err, "producer id 1 started at offset 0")
	require.Contains(t, fetchedOffsets(t, f.fetchCommitted(t, 1, 0)), int64(1), "the outcome of the other transaction is known")
}
