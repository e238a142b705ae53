package fetch

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
)

// newGapsFixture returns the reader of a node that leads topic t, whose records are at the offsets 0, 2, 9, 10 and 16
// to 19. The segments of the offsets 4 to 7 and 12 to 15 are empty.
func newGapsFixture(t *testing.T) (f *fixture, id uint64) {
	t.Helper()
	f = newFixture(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	id = f.CreateCompactedTopic(t, "t")
	for _, name := range []string{"a", "b", "c", "d"} {
		f.Compact(t, id, name, 0, 2, 9, 10)
	}
	return f, id
}

func (f *fixture) fetch(t *testing.T, offset int64) *PartitionRead {
	t.Helper()
	reads := []PartitionRead{{Topic: "t", Offset: offset, MaxBytes: 1, AnyReplica: true}}
	f.ReadPartitions(t.Context(), reads, 1, 1000, 0)
	return &reads[0]
}

func fetchedOffsets(t *testing.T, r *PartitionRead) []int64 {
	t.Helper()
	require.NoError(t, r.Err)
	return brokertest.Offsets(t, bytes.Join(r.Records.Parts, nil))
}

// Wherever in a gap a fetch starts, it returns the next record, on a leader and on a follower.
func TestFetchSkipsGaps(t *testing.T) {
	for _, leader := range []string{"n1/r", "n2/r"} {
		f, _ := newGapsFixture(t)
		f.Shards[0].LeaderID, f.Shards[1].LeaderID = leader, leader
		for offset := range int64(20) {
			want := []int64{16, 17, 18, 19}
			if offset <= 2 {
				want = []int64{0, 2}
			} else if offset <= 10 {
				want = []int64{9, 10}
			}
			r := f.fetch(t, offset)
			require.Equal(t, want, fetchedOffsets(t, r), "offset %d, leader %s", offset, leader)
			require.Len(t, want, r.Records.Records)
			require.Equal(t, want[len(want)-1]+1, r.Records.End)
			require.EqualValues(t, 20, r.HighWatermark)
		}
	}
}

func TestFetchCanHideFillers(t *testing.T) {
	f := newFixture(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	id := f.Meta.CreateTopic(t, "fillers", 1, nil).PartitionIDs[0]
	data := func(offset int64) record.Batch {
		b := record.Batch(brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, "v"))
		b.SetBaseOffset(offset)
		return b
	}
	f.Restore(t, map[uint64][]record.Batch{id: {data(0), record.NewFiller(4), record.NewFiller(6), data(7), record.NewFiller(9)}})
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	for offset, want := range map[int64][]int64{0: {0}, 1: {7}, 4: {7}, 7: {7}, 8: nil} {
		reads := []PartitionRead{{Topic: "fillers", Offset: offset, MaxBytes: 1000, HideFillers: true}}
		f.ReadPartitions(t.Context(), reads, 1, 1000, 0)
		require.ElementsMatch(t, want, fetchedOffsets(t, &reads[0]), "offset %d", offset)
	}
}

func TestRereadCrossesGaps(t *testing.T) {
	f, _ := newGapsFixture(t)
	first, second := f.fetch(t, 0), f.fetch(t, 3)
	again, err := f.Reread(t.Context(), first.Source(), 0, first.Bytes()+second.Bytes())
	require.NoError(t, err)
	require.Equal(t, []int64{0, 2, 9, 10}, brokertest.Offsets(t, bytes.Join(again.Parts, nil)))
}

func (f *fixture) listOffset(t *testing.T, at Position) int64 {
	t.Helper()
	found, err := f.ListOffsets(t.Context(), "t", nil, at)
	require.NoError(t, err)
	return found[0].Offset
}

func TestListOffsetsFindsNoRemovedRecord(t *testing.T) {
	f, id := newGapsFixture(t)
	p, _ := f.Meta.View().Partition(id)
	f.Shards[p.Shard].LocalLogStart["n1"] = 0 // a leader with stale metadata searches the removed records too
	for ms, want := range map[int64]int64{-5: 0, 1001: 2, 1003: 9, 1008: 9, 1011: 16, 1017: 17, 1020: 20} {
		require.Equal(t, want, f.listOffset(t, AtTime(ms)), "timestamp %d", ms)
	}
	require.EqualValues(t, 19, f.listOffset(t, Newest))
}

// A node with a stale manifest finds that an object is gone. It reads the replacement instead of reporting corruption.
func TestReadRetriesAfterObjectIsReplaced(t *testing.T) {
	f := newFixture(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	id := f.CreateCompactedTopic(t, "t")
	f.Meta.Lag = true
	f.Compact(t, id, "a", 1, 3)
	require.Equal(t, []int64{1, 3}, fetchedOffsets(t, f.fetch(t, 0)))

	stale, _ := f.Meta.View().Partition(id)
	f.Compact(t, id, "b")
	offset, _, found, err := f.findTimeInSegments(t.Context(), stale, 1005)
	require.NoError(t, err)
	require.True(t, found)
	require.EqualValues(t, 8, offset)

	f.History.Errs["c"] = object.ErrNotFound
	brokertest.RequireReason(t, reason.CorruptData, f.fetch(t, 5).Err)
}
