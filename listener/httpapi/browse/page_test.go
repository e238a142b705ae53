package browse

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/timerange"
	"github.com/streamhouse/streamhouse/storage/record"
)

func (f *fixture) page(req PageRequest) *Page {
	f.t.Helper()
	req.Source, req.Limit = cmp.Or(req.Source, all), cmp.Or(req.Limit, 100)
	page, err := f.Page(f.t.Context(), req)
	require.NoError(f.t, err)
	return page
}

// FuzzPages reads random topics in both directions, with a different limit for each page.
func FuzzPages(f *testing.F) {
	for seed := range uint64(12) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		rng, sorted := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		f := newRandomFixture(t, rng, sorted)
		for _, backward := range []bool{false, true} {
			var got []Record
			for page := (&Page{More: true}); page.More; {
				limit := 1 + rng.IntN(100)
				page = f.page(PageRequest{Position: Position{Backward: backward}, Cursor: page.Cursor, Limit: limit})
				size := 0
				for _, r := range page.Records {
					size += r.cost()
				}
				require.LessOrEqual(t, len(page.Records), limit)
				require.True(t, size <= MaxPageBytes || len(page.Records) == 1, "a page has %d bytes", size)
				require.True(t, len(page.Records) > 0 || !page.More, "an empty page is not the last")
				got = append(got, page.Records...)
			}
			f.requireRecords(got, backward, nil)
			if backward {
				slices.Reverse(got)
			}
			require.True(t, !sorted || slices.IsSortedFunc(got, func(a, b Record) int { return cmp.Compare(a.TimestampMs, b.TimestampMs) }))
		}
	})
}

func TestPageStartsAtPosition(t *testing.T) {
	f := newFixture(t, 2, true)
	f.write(0, "a", "b")
	f.write(1, "c", "d")
	f.write(0, "e")
	first := Source{Topic: "t"}
	for want, req := range map[string]PageRequest{
		"a b c d e": {},
		"e d c":     {Position: Position{Backward: true}, Limit: 3},
		"b e":       {Source: first, Position: Position{Offset: new(int64(1))}},
		"":          {Source: first, Position: Position{Offset: new(int64(3))}},
		"b a":       {Source: first, Position: Position{Offset: new(int64(2)), Backward: true}},
		"d e":       {Position: Position{TimestampMs: new(int64(3))}},
		"c b a":     {Position: Position{TimestampMs: new(int64(3)), Backward: true}},
	} {
		require.Equal(t, want, values(f.page(req).Records))
	}
	f.trim(0, 1)
	for _, c := range []struct {
		want reason.Reason
		req  PageRequest
	}{
		{reason.OffsetOutOfRange, PageRequest{Source: first, Position: Position{Offset: new(int64(0))}}},
		{reason.OffsetOutOfRange, PageRequest{Source: first, Position: Position{Offset: new(int64(math.MaxInt64))}}},
		{reason.InvalidField, PageRequest{Source: all, Position: Position{Offset: new(int64(1))}}},
		{reason.InvalidField, PageRequest{Source: first, Position: Position{Offset: new(int64(1)), TimestampMs: new(int64(1))}}},
		{reason.InvalidField, PageRequest{Source: first, Cursor: f.page(PageRequest{}).Cursor}},
		{reason.PartitionNotFound, PageRequest{Source: Source{Topic: "t", Partition: 2}}},
	} {
		c.req.Limit = 1
		_, err := f.Page(t.Context(), c.req)
		brokertest.RequireReason(t, c.want, err)
	}
}

func TestPagesOfCompactedTopicInObjectStore(t *testing.T) {
	f := newFixture(t, 1, true)
	id := f.CreateCompactedTopic(t, "c")
	f.Compact(t, id, "a", 1)
	f.Compact(t, id, "b")
	f.Compact(t, id, "c", 8, 10)
	f.Compact(t, id, "d")
	src := Source{Topic: "c"}
	for _, backward := range []bool{false, true} {
		var offsets []int64
		for page := (&Page{More: true}); page.More; {
			page = f.page(PageRequest{Source: src, Position: Position{Backward: backward}, Cursor: page.Cursor, Limit: 2})
			for _, r := range page.Records {
				offsets = append(offsets, r.Offset)
			}
		}
		if backward {
			slices.Reverse(offsets)
		}
		require.Equal(t, []int64{1, 8, 10, 16, 17, 18, 19}, offsets)
	}
	r, err := f.Record(t.Context(), src, 10)
	require.NoError(t, err)
	require.EqualValues(t, 1010, r.TimestampMs)
	for _, offset := range []int64{0, 5, 9, 15, 20, 21} {
		_, err := f.Record(t.Context(), src, offset)
		brokertest.RequireReason(t, reason.OffsetOutOfRange, err)
	}
}

// After a wide gap, the window of a backward read covers far more records than the page needs.
func TestBackwardPageReadsLittleAfterGap(t *testing.T) {
	f := newFixture(t, 1, false)
	const batches = 400
	for i := range batches {
		f.write(0, strconv.Itoa(i)+strings.Repeat(" ", 64<<10))
	}
	id, last := f.partition(0).ID, f.build(0, batchShape{gap: 1 << 40}, record.Record{Value: []byte("last")})
	f.restore(map[uint64][]record.Batch{id: append(f.Shards[0].Batches(t, id), last)})
	l := &lane{scope: f.scope(), backward: true, to: batches + 1<<40 + 1}
	readBytes, got := 0, ""
	s := step{matcher: newMatcher(Filter{}), maxRecords: 1, maxBytes: MaxPageBytes, readBytes: 64 << 10, windowBytes: 64 << 10}
	s.onRead = func(_ context.Context, bytes int) error { readBytes += bytes; return nil }
	for steps := 0; !strings.HasPrefix(got, "last399"); steps++ {
		require.Less(t, steps, 200)
		records, err := l.next(t.Context(), s)
		require.NoError(t, err)
		got += values(records)
	}
	require.Less(t, readBytes, batches*64<<10/2)
}

func (f *fixture) scope() *scope {
	f.t.Helper()
	s, err := f.open(f.t.Context(), all)
	require.NoError(f.t, err)
	return s
}

func TestCursorFollowsChangesOfTopic(t *testing.T) {
	f := newFixture(t, 1, true)
	f.write(0, "a", "b", "c", "d")
	page := f.page(PageRequest{Limit: 1})

	f.trim(0, 3)
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "t", Partitions: 2}))
	f.store(1, record.Record{TimestampMs: 9, Value: []byte("e")})
	page = f.page(PageRequest{Cursor: page.Cursor})
	require.Equal(t, "d e", values(page.Records))
	require.EqualValues(t, 2, page.Skipped)

	f.Meta.RecreateTopic(t, "t", 2)
	_, err := f.Page(t.Context(), PageRequest{Source: all, Cursor: page.Cursor, Limit: 1})
	require.ErrorContains(t, err, "recreated")
}

func TestPageWaitsAtEnd(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, 2, replicas)
			start := time.Now()
			page := f.page(PageRequest{Wait: 8 * time.Second})
			require.Empty(t, page.Records)
			require.Equal(t, 8*time.Second, time.Since(start))

			time.AfterFunc(time.Second, func() { f.write(1, "a") })
			require.Equal(t, "a", values(f.page(PageRequest{Cursor: page.Cursor, Wait: time.Minute}).Records))
			require.InDelta(t, 9, time.Since(start).Seconds(), 0.2)
		})
	}
}

func TestPageNamesPartitionsOfFrozenLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 200, true)
		f.write(0, "a")
		f.write(1, "b")
		f.Peers["n2"].Stalled = true
		start := time.Now()
		page := f.page(PageRequest{Position: Position{Backward: true}})
		require.LessOrEqual(t, time.Since(start), time.Second)
		require.Equal(t, "b a", values(page.Records), "the local follower has the record")
		require.Len(t, page.Unconfirmed, 100)
	})
}

func TestPageOfManyPartitions(t *testing.T) {
	for _, oldRelease := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, MaxMergedPartitions, true)
			f.Peers["n2"].OldRelease = oldRelease
			f.restore(map[uint64][]record.Batch{f.partition(7).ID: {f.build(7, batchShape{gap: 1 << 53}, record.Record{Value: []byte("a")})}})
			f.write(MaxMergedPartitions-1, "b")
			page := f.page(PageRequest{})
			require.Equal(t, "a b", values(page.Records))
			require.Empty(t, page.Unconfirmed)
			require.Less(t, len(page.Cursor), 3000)
			require.Equal(t, oldRelease, f.Peers["n2"].Count("GetHighWatermark") > 0)

			f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "t", Partitions: uint32(MaxMergedPartitions + 1)}))
			_, err := f.Page(t.Context(), PageRequest{Source: all, Limit: 1})
			require.Equal(t, "2000", brokertest.RequireReason(t, reason.InvalidField, err)["limit"])
		})
	}
}

func TestTruncationKeepsTextValid(t *testing.T) {
	r := record.Record{Key: []byte("a€b"), Value: []byte("\x80\x80\x80\x80"), Headers: make([]record.Header, 101)}
	r.Headers[0] = record.Header{Key: "😀", Value: []byte{}}
	got := newRecord(0, &r, 3)
	require.Equal(t, "a", string(got.Key))
	require.Equal(t, "\x80\x80\x80", string(got.Value))
	require.Equal(t, []record.Header{{Value: []byte{}}, {}}, got.Headers[:2])
	require.Len(t, got.Headers, 100)
	require.True(t, got.Truncated)
	require.Equal(t, 13, got.SizeBytes)
	require.Equal(t, Record{Record: r, SizeBytes: 13}, newRecord(0, &r, 0))
}

func FuzzCursor(f *testing.F) {
	plain := func(partition int32, offsets ...int64) cursor {
		return cursor{incarnation: -5, partition: partition, offsets: offsets, times: timerange.All()}
	}
	f.Add(plain(AllPartitions, math.MaxInt64, 0, 7).String())
	f.Add(plain(3, 42).String())
	f.Add(plain(3, -1).String())
	f.Add(cursor{
		backward: true, partition: AllPartitions, offsets: []int64{9, 7}, ends: []int64{1, 7}, laneTimes: []int64{math.MinInt64, 5},
		times: timerange.Range{UntilMs: 8}, fingerprint: -3, first: MaxMergedPartitions, early: []int32{1}, unconfirmed: []int32{0, 2001},
	}.String())
	f.Add("AAAA")
	f.Fuzz(func(t *testing.T, text string) {
		c, ok := parseCursor(text)
		if !ok {
			return
		}
		require.GreaterOrEqual(t, slices.Min(c.offsets), int64(0))
		again, ok := parseCursor(c.String())
		require.True(t, ok)
		require.Equal(t, c, again)
		_, ok = parseCursor(c.String()[:len(c.String())-2])
		require.False(t, ok, "a truncated cursor is accepted")
	})
}
