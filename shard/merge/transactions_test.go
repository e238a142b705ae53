package merge

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

func (h *history) passWithChecks() { h.pass(func() { h.requireMarkers(h.storedBatches()) }) }

func TestMarkersOutliveTheirRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, "compact")
		h.write(1, "a=committed")
		h.end(1, true)
		h.write(1, "a=aborted")
		h.end(1, false)
		h.write(noProducer, "b=1")
		h.uploadAll()
		h.passWithChecks()
		require.Equal(t, []string{"0:a", "1:commit", "3:abort", "4:b"}, h.layout(), "an aborted record does not replace a committed one")
		require.Len(t, h.aborted(0, 5), 1)

		h.passWithChecks()
		require.Equal(t, []string{"0:a", "1:commit", "4:b"}, h.layout(), "a commit marker stays with its records")
		require.Empty(t, h.aborted(0, 5))
		require.Zero(t, h.partition(h.id).Tombstones, "nothing is left for another pass")

		h.write(noProducer, "a=2")
		h.uploadAll()
		h.passWithChecks()
		require.Equal(t, []string{"1:commit", "4:b", "5:a"}, h.layout())
		h.passWithChecks()
		require.Equal(t, []string{"4:b", "5:a"}, h.layout())
	})
}

// Each upload is a chunk of its own. The second and the third list the range, and only the third has the marker.
func TestMarkerStaysWhileAnEarlierSegmentListsItsRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, "compact")
		large := "=" + strings.Repeat("x", 1500)
		h.write(1, "aborted=1")
		h.write(noProducer, "a"+large)
		h.uploadAll()
		h.write(noProducer, "b"+large)
		h.end(1, false)
		h.uploadSome(1)
		h.write(1, "c"+large)
		h.end(1, true)
		h.uploadAll()
		for _, want := range [][]string{
			{"1:a", "2:b", "3:abort", "4:c", "5:commit"}, {"1:a", "2:b", "3:abort", "4:c", "5:commit"}, {"1:a", "2:b", "4:c", "5:commit"},
		} {
			h.passWithChecks()
			require.Equal(t, want, h.layout())
			require.Len(t, h.readCommitted(h.storedBatches(), 0, 6), 3)
		}
	})
}

func TestCompactionStopsAtTheStableOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, "compact")
		h.write(noProducer, "a=1", "a=2")
		h.uploadAll()
		h.write(1, "a=undecided")
		h.uploadAll()
		h.passWithChecks()
		require.Equal(t, []string{"1:a", "2:a"}, h.layout())
		require.Equal(t, CompactionOpenTransaction, h.compaction(h.id).State)

		h.end(1, true)
		h.uploadAll()
		h.passWithChecks()
		require.Equal(t, []string{"2:a", "3:commit"}, h.layout())
	})
}

// A reader that gets no markers reaches the end of the partition only through the last record before them.
func TestTombstoneBeforeTheFinalMarkersStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, "compact")
		h.write(1, "a", "b")
		h.end(1, true)
		h.write(1, "c=aborted")
		h.end(1, false)
		h.uploadAll()
		h.passWithChecks()
		h.passWithChecks()
		require.Equal(t, []string{"1:b", "2:commit", "4:abort"}, h.layout())
		require.Equal(t, CompactionClean, h.compaction(h.id).State)
	})
}

func TestCompactionFailsWithoutTheOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, "compact")
		h.alterTopic("t", "min.compaction.lag.ms", "60000")
		h.write(noProducer, "a=1")
		h.write(1, "a=aborted")
		h.uploadAll()
		h.advance(time.Hour)
		h.end(1, false)
		h.uploadAll()
		outcome := h.partition(h.id).Segments[1].Object
		h.bucket.beforeGet = func(name string) error {
			if name == outcome {
				return object.ErrNotFound
			}
			return nil
		}
		h.drain()
		require.Equal(t, []string{"0:a", "1:a", "2:abort"}, h.layout())
		require.Equal(t, []string{outcome}, h.corrupt)
	})
}

// Random transactions are uploaded with random cuts, and then merged, trimmed and compacted.
func TestTransactionsMatchModel(t *testing.T) {
	for seed := range uint64(transactionSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runTransactionModel(t, seed) })
		})
	}
}

const transactionSeeds = 16

func runTransactionModel(t *testing.T, seed uint64) {
	t.Helper()
	const producers = 4
	rnd, compacted := rand.New(rand.NewPCG(seed, 0)), seed%4 != 0
	h := newHistory(t, map[bool]string{false: "delete", true: "compact,delete"}[compacted])
	if seed%3 == 0 {
		h.shuffleUploads()
	}
	check := func() { synctest.Wait(); h.requireModel(rnd, compacted) }
	for range 300 {
		switch roll, p := rnd.IntN(100), h.partition(h.id); {
		case roll < 45:
			records := make([]string, 1+rnd.IntN(3))
			for i := range records {
				if records[i] = fmt.Sprint(rnd.IntN(30)); rnd.IntN(6) > 0 {
					records[i] += "=" + strings.Repeat("x", rnd.IntN(60))
				}
			}
			h.write(rnd.Int64N(producers+1)-1, records...)
		case roll < 67:
			h.end(rnd.Int64N(producers), rnd.IntN(2) == 0)
		case roll < 77:
			h.uploadAll()
		case roll < 90:
			h.uploadSome(1 + rnd.IntN(3))
		case roll < 96: // uploads arrive between the jobs of a pass
			h.advance(20 * time.Second)
			h.step(h.merger)
			check()
		case roll < 99:
			h.pass(check)
		case p.UploadedEnd > p.LogStart:
			h.trim(h.id, p.LogStart+rnd.Int64N(p.UploadedEnd-p.LogStart)/2)
		}
	}
	for producer := range int64(producers) {
		h.end(producer, false)
	}
	h.write(noProducer, "last=1")
	h.uploadAll()
	h.advance(2 * time.Hour) // purges the trimmed records
	h.pass(check)
	for passes := 0; h.partition(h.id).Tombstones.End > 0; passes++ {
		require.Less(t, passes, 30, "markers keep causing passes")
		h.pass(check)
	}
	check()
	p := h.partition(h.id)
	require.True(t, slices.ContainsFunc(p.Segments, func(s fsm.Segment) bool { return s.Merged() }), "nothing was rewritten")
	if compacted {
		require.Empty(t, h.aborted(p.LogStart, p.UploadedEnd), "every aborted transaction is removed in the end")
	}
	for _, s := range p.Segments {
		size, _ := h.meta.View().ObjectBytes(s.Object)
		_, err := segment.Inspect(t.Context(), object.RangeReader{Getter: h.store}, s.Object, int64(size))
		require.NoError(t, err)
	}
}

// requireModel checks the markers, and committed reads of all stable offsets and of a random part of them.
func (h *history) requireModel(rnd *rand.Rand, compacted bool) {
	h.t.Helper()
	p, stored := h.partition(h.id), h.storedBatches()
	h.requireMarkers(stored)
	var committed []record.Record
	var local []record.Batch
	newest := make(map[string]int64)
	for _, b := range h.log[:h.uploaded] {
		if local = append(local, b.Batch); b.visible() {
			for _, r := range h.recordsOf(b.Batch) {
				committed, newest[string(r.Key)] = append(committed, r), r.Offset
			}
		}
	}
	offsetsOf := func(records []record.Record, from, to int64) (offsets []int64) {
		for _, r := range records {
			if r.Offset >= from && r.Offset < to {
				offsets = append(offsets, r.Offset)
			}
		}
		return offsets
	}
	needed := slices.DeleteFunc(slices.Clone(committed), func(r record.Record) bool {
		return compacted && (r.Value == nil || newest[string(r.Key)] > r.Offset)
	})
	middle := p.LogStart + rnd.Int64N(p.StableEnd()-p.LogStart+1)
	for _, span := range [][2]int64{{p.LogStart, p.StableEnd()}, {middle, min(middle+rnd.Int64N(8), p.StableEnd())}} {
		from, to := span[0], span[1]
		got := offsetsOf(h.readCommitted(stored, from, to), from, to)
		require.Subset(h.t, offsetsOf(committed, from, to), got, "a read of %d to %d has aborted records", from, to)
		require.Subset(h.t, got, offsetsOf(needed, from, to), "a read of %d to %d lacks committed records", from, to)
	}
	// Until a pass is recorded, readers may combine the local log with the lists of the segments.
	from, to := max(p.LogStart, p.CompactedEnd), p.StableEnd()
	require.Equal(h.t, offsetsOf(committed, from, to), offsetsOf(h.readCommitted(local, from, to), from, to))
}
