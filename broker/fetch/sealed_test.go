package fetch

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/object"
)

// newSegmentsFixture returns the reader of a node that leads topic t. Each partition has the offsets 0 to 13, in
// segments of two.
func newSegmentsFixture(t *testing.T, partitions uint32) (f *fixture, ids []uint64) {
	t.Helper()
	f = newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
	ids = f.Meta.CreateTopic(t, "t", partitions, nil).PartitionIDs
	for i, id := range ids {
		f.Script(t, id, "p p p 1 2 p c2 a1 p p p p p p")
		for n := range int64(7) {
			f.UploadAs(t, fmt.Sprintf("o%d-%d", i, n), id, 2*n+2)
		}
	}
	return f, ids
}

// sealThree seals the offsets 0 to 11 into three pages, and returns their names.
func (f *fixture) sealThree(t *testing.T, id uint64) []string {
	t.Helper()
	return []string{f.Seal(t, id, 0, 4), f.Seal(t, id, 4, 8), f.Seal(t, id, 8, 12)}
}

func (f *fixture) manifest(id uint64) *fsm.Partition {
	p, _ := f.Meta.View().Partition(id)
	return p
}

func TestSealingChangesNoRead(t *testing.T) {
	f, ids := newSegmentsFixture(t, 1)
	readAll := func() (results []any) {
		ref, err := f.locator.Partition(t.Context(), "t", 0)
		require.NoError(t, err)
		for offset := range int64(14) {
			committed := f.fetchCommitted(t, offset, 0)
			visible, _, err := f.ReadTrusted(t.Context(), ref, offset, 14, 1000)
			require.NoError(t, err)
			queued, err := f.ReadForQueue(t.Context(), ref, share.ReadRequest{Offset: offset, MaxBytes: 1000, Committed: true})
			require.NoError(t, err)
			queued.Resolve = nil // Functions are never equal.
			results = append(results, fetchedOffsets(t, f.fetch(t, offset)), fetchedOffsets(t, committed), committed.Aborted,
				visible.Batches, queued, f.skipOlder(t.Context(), ref.Partition, offset, 1000+offset))
			for _, isolation := range []Isolation{ReadCommitted, ReadUncommitted} {
				for _, position := range []Position{AtTime(1000 + offset), Newest} {
					found, err := f.ListOffsets(t.Context(), "t", nil, position.With(isolation))
					require.NoError(t, err)
					results = append(results, found)
				}
			}
		}
		return results
	}
	want := readAll()
	f.sealThree(t, ids[0])
	require.Equal(t, want, readAll())
	require.Equal(t, 3, f.History.PageStore.Gets())
}

func TestColdSeekReadsOnePage(t *testing.T) {
	f, ids := newSegmentsFixture(t, 1)
	f.sealThree(t, ids[0])
	require.Equal(t, []int64{10}, fetchedOffsets(t, f.fetch(t, 10)))
	require.Equal(t, 1, f.History.PageStore.Gets())
	found, err := f.ListOffsets(t.Context(), "t", nil, AtTime(1005))
	require.NoError(t, err)
	require.EqualValues(t, 5, found[0].Offset)
	require.Equal(t, 2, f.History.PageStore.Gets())
}

func TestLostPageFailsOnlyItsRange(t *testing.T) {
	f, ids := newSegmentsFixture(t, 1)
	f.History.PageStore.Lose(t, f.sealThree(t, ids[0])[1])
	ref, err := f.locator.Partition(t.Context(), "t", 0)
	require.NoError(t, err)
	for offset := range int64(14) {
		r := f.fetch(t, offset)
		if offset < 4 || offset >= 8 {
			require.Equal(t, []int64{offset}, fetchedOffsets(t, r))
			continue
		}
		require.NotContains(t, brokertest.RequireReason(t, reason.CorruptData, r.Err), "next_offset", "clients would skip the records")
		require.ErrorContains(t, r.Err, "from offset 4 to 7")
		_, err = f.ReadForQueue(t.Context(), ref, share.ReadRequest{Offset: offset})
		brokertest.RequireReason(t, reason.CorruptData, err)
	}
	brokertest.RequireReason(t, reason.CorruptData, f.fetchCommitted(t, 3, 0).Err) // The page has this record's outcome.
	_, err = f.ListOffsets(t.Context(), "t", nil, AtTime(1005))
	brokertest.RequireReason(t, reason.CorruptData, err)
	_, _, err = f.findVisibleTime(t.Context(), ref, 1005, 4, 14)
	brokertest.RequireReason(t, reason.CorruptData, err)
	offset, _, err := f.findVisibleTime(t.Context(), ref, 1011, 0, 14)
	require.NoError(t, err)
	require.EqualValues(t, 11, offset, "the summary shows that the page has only older records")
}

func TestMissingSealedObjectIsCorruption(t *testing.T) {
	f, ids := newSegmentsFixture(t, 1)
	f.sealThree(t, ids[0])
	f.History.Fail("o0-1", object.ErrNotFound)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // ends a loop of retries
	defer cancel()
	_, err := f.readHistory(ctx, f.manifest(ids[0]), 2, 1)
	require.Equal(t, "o0-1", brokertest.RequireReason(t, reason.CorruptData, err)["object"])
	_, _, _, err = f.findTimeInSegments(ctx, f.manifest(ids[0]), 1002)
	require.Equal(t, "o0-1", brokertest.RequireReason(t, reason.CorruptData, err)["object"])
}

func TestReadFollowsAReplacedPage(t *testing.T) {
	f, ids := newSegmentsFixture(t, 1)
	name := f.Seal(t, ids[0], 0, 8)
	stale := f.manifest(ids[0])
	f.Seal(t, ids[0], 0, 12)
	f.History.PageStore.Lose(t, name)
	data, err := f.readHistory(t.Context(), stale, 2, 1)
	require.NoError(t, err)
	require.Equal(t, []int64{2}, brokertest.Offsets(t, data))
	offset, _, _, err := f.findTimeInSegments(t.Context(), stale, 1002)
	require.NoError(t, err)
	require.EqualValues(t, 2, offset)
	ranges, _, err := f.listedRanges(t.Context(), stale, 0, 3, 4)
	require.NoError(t, err)
	require.Len(t, ranges, 1)
}

// resolvedHistory reports a read as ready unless its page is missing, and records the results.
type resolvedHistory struct {
	History
	prepared [][]bool
}

func (h *resolvedHistory) Prepare(_ context.Context, reqs []prefetch.Request, _ int) (ready []bool) {
	for _, req := range reqs {
		ready = append(ready, !req.Segment.Sealed())
	}
	h.prepared = append(h.prepared, ready)
	return ready
}

func TestFetchDownloadsPagesConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 40 * time.Millisecond
		f, ids := newSegmentsFixture(t, 4)
		history := &resolvedHistory{History: f.History}
		f.cfg.History = history
		f.History.PageStore.OnGet(func(ctx context.Context, _ string) error { return pause.For(ctx, roundTrip) })
		var reads []PartitionRead
		for i, id := range ids {
			f.sealThree(t, id)
			reads = append(reads, PartitionRead{Topic: "t", Partition: int32(i), MaxBytes: 1000})
		}
		started := time.Now()
		f.ReadPartitions(t.Context(), reads, 1, 1<<20, time.Minute)
		require.Equal(t, roundTrip, time.Since(started))
		require.Equal(t, [][]bool{slices.Repeat([]bool{false}, 4), slices.Repeat([]bool{true}, 4)}, history.prepared,
			"the GETs for the records start together")
		for i := range reads {
			require.Equal(t, []int64{0, 1}, fetchedOffsets(t, &reads[i]))
		}

		reads[0].Offset, reads[1].Offset = 4, 12
		f.ReadPartitions(t.Context(), reads[:2], 1, 1<<20, time.Minute)
		require.Equal(t, roundTrip, time.Since(started), "a response with records does not wait for a page")
		require.Empty(t, fetchedOffsets(t, &reads[0]))
		require.Equal(t, []int64{12, 13}, fetchedOffsets(t, &reads[1]))
	})
}

func TestQueueReadResolvesAReferenceFromNewerMetadata(t *testing.T) {
	f, ids := newSegmentsFixture(t, 1)
	f.Script(t, ids[0], "p p p")
	ref, err := f.locator.Partition(t.Context(), "t", 0)
	require.NoError(t, err)
	res, err := f.ReadForQueue(t.Context(), ref, share.ReadRequest{Offset: 12, MaxBytes: 1000})
	require.NoError(t, err)
	for end := int64(15); end <= 17; end++ {
		f.UploadAs(t, fmt.Sprint("later-", end), ids[0], end)
	}
	f.Seal(t, ids[0], 14, 16)
	sealed, _ := f.manifest(ids[0]).FindSegment(15)
	s, err := res.Resolve(sealed, 15)
	require.NoError(t, err)
	require.Equal(t, "later-16", s.Object)
}

func TestQueueReadResolvesItsSealedSegments(t *testing.T) {
	f, ids := newSegmentsFixture(t, 1)
	plain := f.manifest(ids[0])
	f.History.PageStore.Lose(t, f.sealThree(t, ids[0])[1])
	ref, err := f.locator.Partition(t.Context(), "t", 0)
	require.NoError(t, err)
	res, err := f.ReadForQueue(t.Context(), ref, share.ReadRequest{Offset: 2, MaxBytes: 1000})
	require.NoError(t, err)
	intact, lost := &ref.Partition.Segments[0], &ref.Partition.Segments[1]
	s, err := res.Resolve(intact, 2)
	require.NoError(t, err)
	require.Equal(t, plain.Segments[1], *s)
	s, err = res.Resolve(lost, lost.BaseOffset)
	require.NoError(t, err)
	require.Same(t, lost, s)
}
