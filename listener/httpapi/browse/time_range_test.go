package browse

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/timerange"
	"github.com/streamhouse/streamhouse/storage/record"
)

// pages follows the cursors of a page to the end, and returns all records and the last page.
func (f *fixture) pages(at Position, limit int) (records []Record, last *Page) {
	f.t.Helper()
	for last = (&Page{More: true}); last.More; at = (Position{}) {
		last = f.page(PageRequest{Position: at, Cursor: last.Cursor, Limit: limit})
		records = append(records, last.Records...)
	}
	return records, last
}

func FuzzPagesOfTimeRange(f *testing.F) {
	for seed := range uint64(12) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		rng, ordered := rand.New(rand.NewPCG(seed, 4)), seed%2 == 0
		f := newSearchFixture(t, rng, ordered)
		partitions := f.visible()
		f.rangePageBytes = 1 << rng.IntN(24)
		for _, backward := range []bool{false, true} {
			since := 2*yearMs + rng.Int64N(2000)
			at := Position{Backward: backward, SinceMs: &since, UntilMs: new(since + rng.Int64N(2000))}
			want, _ := modelSearch(partitions, SearchRequest{Position: at})
			got, _ := f.pages(at, 50+rng.IntN(200))
			if !ordered {
				byPartition := func(a, b Record) int { return int(a.Partition - b.Partition) }
				slices.SortStableFunc(want, byPartition)
				slices.SortStableFunc(got, byPartition)
			}
			require.Equal(t, places(want), places(got), "backward=%t", backward)
		}
	})
}

func TestReversedRangeIsRejected(t *testing.T) {
	f := newFixture(t, 1, true)
	at := Position{SinceMs: new(int64(2)), UntilMs: new(int64(1))}
	_, err := f.Page(t.Context(), PageRequest{Source: all, Position: at, Limit: 1})
	brokertest.RequireReason(t, reason.InvalidField, err)
	_, _, err = f.search(t.Context(), SearchRequest{Position: at, Limit: 1})
	brokertest.RequireReason(t, reason.InvalidField, err)
}

func TestPageOfRangePollsOnlyForItsRecords(t *testing.T) {
	f := newFixture(t, 1, true)
	f.write(0, "a", "b")
	page := f.page(PageRequest{Position: Position{SinceMs: new(int64(1)), UntilMs: new(int64(3))}})
	require.Equal(t, "b", values(page.Records))
	f.write(0, "c", "d")
	require.Equal(t, "c", values(f.page(PageRequest{Cursor: page.Cursor}).Records))
	_, err := f.Tail(t.Context(), TailRequest{Source: all, Cursor: page.Cursor})
	require.ErrorContains(t, err, "time range")
}

// The topic has one segment for each hour, and its first record is dated a year ahead.
func TestRangeReadsOnlyTheSegmentsThatCanHoldIt(t *testing.T) {
	const hours, size = 20, 10 << 10
	f, hour := newFixture(t, 1, true), time.Hour.Milliseconds()
	for i := range int64(hours) {
		r := record.Record{TimestampMs: i * hour, Key: strconv.AppendInt(nil, i, 10), Value: make([]byte, size)}
		if i == 0 {
			r.TimestampMs += yearMs
		}
		f.store(0, r)
		f.UploadAs(t, ulid.MustNew(uint64(i*hour), nil).String()+".seg", f.partition(0).ID, i+1)
	}
	for i := range f.partition(0).Segments {
		f.partition(0).Segments[i].SizeBytes = timerange.MinSkippedBytes
	}
	keys := func(records []Record) (out string) {
		for _, r := range records {
			out += " " + string(r.Key)
		}
		return strings.TrimSpace(out)
	}
	for backward, want := range map[bool]string{false: "10 11", true: "11 10"} {
		at := Position{Backward: backward, SinceMs: new(10 * hour), UntilMs: new(12 * hour)}
		records, last := f.pages(at, 1)
		require.Equal(t, want, keys(records))
		require.Equal(t, []int32{0}, last.EndedEarly)
		require.Empty(t, f.page(PageRequest{Cursor: last.Cursor, Wait: time.Second}).Records)

		first, reports, err := f.search(t.Context(), SearchRequest{Position: at, Limit: 1})
		require.NoError(t, err)
		rest, reports, err := f.search(t.Context(), SearchRequest{Cursor: reports[len(reports)-1].Cursor, Limit: 10})
		require.NoError(t, err)
		require.Equal(t, want, keys(append(first, rest...)))
		require.Equal(t, []int32{0}, reports[len(reports)-1].EndedEarly)
	}
	_, reports, err := f.search(t.Context(), SearchRequest{Position: Position{SinceMs: new(10 * hour), UntilMs: new(12 * hour)}, Limit: 10})
	require.NoError(t, err)
	require.Less(t, reports[len(reports)-1].Bytes, int64(7*size))

	f.store(0, record.Record{TimestampMs: 11 * hour, Key: []byte("late")})
	for backward, want := range map[bool]string{false: "10 11 late", true: "late 11 10"} {
		at := Position{Backward: backward, SinceMs: new(10 * hour), UntilMs: new(12 * hour), Exhaustive: true}
		records, last := f.pages(at, 1)
		require.Equal(t, want, keys(records))
		require.Empty(t, last.EndedEarly)

		first, reports, err := f.search(t.Context(), SearchRequest{Position: at, Limit: 1})
		require.NoError(t, err)
		rest, reports, err := f.search(t.Context(), SearchRequest{Cursor: reports[len(reports)-1].Cursor, Limit: 10})
		require.NoError(t, err)
		require.Equal(t, want, keys(append(first, rest...)))
		c, _ := parseCursor(reports[len(reports)-1].Cursor)
		require.True(t, c.exhaustive, "the later groups of partitions need it")
	}
}
