package browse

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

const yearMs = 365 * 24 * 3_600_000

// places returns the partition and the offset of each record.
func places(records []Record) []string {
	out := make([]string, len(records))
	for i, r := range records {
		out[i] = fmt.Sprintf("%d/%d", r.Partition, r.Offset)
	}
	return out
}

// newSearchFixture returns a topic with long partitions, stray timestamps, compacted batches, large records and
// transactions. Unless ordered is set, its timestamps go back and forth.
func newSearchFixture(t *testing.T, rng *rand.Rand, ordered bool) *fixture {
	t.Helper()
	partitions := 1 + rng.Int32N(6)
	empty := rng.Int32N(2) << (5 + rng.IntN(3)) // further partitions shorten the horizon
	f := newFixture(t, uint32(partitions+empty), rng.IntN(2) == 0)
	f.Meta.FinishUpgrade(t)
	now, batches := int64(2*yearMs), make(map[uint64][]record.Batch)
	for range 1 + rng.IntN(40) {
		records := make([]record.Record, 1+rng.IntN(1<<rng.IntN(12)))
		for i := range records {
			now += rng.Int64N(3)
			records[i] = record.Record{TimestampMs: now, Value: strconv.AppendInt(nil, rng.Int64N(1000), 10)}
		}
		if !ordered {
			disorder(rng, records)
		}
		var shape batchShape
		switch rng.IntN(10) {
		case 0:
			shape.gap = rng.Int64N(1 << rng.IntN(30))
		case 1:
			shape.keep = func(record.Record) bool { return rng.IntN(3) == 0 }
		case 2:
			for i := range min(len(records), 4) {
				records[i].Value = append(records[i].Value, make([]byte, rng.IntN(700<<10))...)
			}
		}
		number := rng.Int32N(partitions)
		id := f.partition(number).ID
		batches[id] = append(batches[id], f.build(number, shape, records...))
	}
	f.restore(batches)
	for number := range partitions {
		if id := f.partition(number).ID; rng.IntN(2) == 0 {
			f.ScriptAt(t, id, now, "1 2 1 p a1 2 c2 1 1 c1 2 a2 p 3 p")
		}
	}
	return f
}

func disorder(rng *rand.Rand, records []record.Record) {
	from := rng.IntN(len(records))
	switch kind := rng.IntN(4); kind {
	case 0:
		for i := range records {
			records[i].TimestampMs -= rng.Int64N(200)
		}
	case 1, 2:
		for i := from; i < min(from+1+rng.IntN(1<<rng.IntN(9)), len(records)); i++ {
			records[i].TimestampMs += int64(2*kind-3) * yearMs
		}
	}
}

// visible returns the records of each partition, as single-partition pages without a time range show them.
func (f *fixture) visible() (partitions [][]Record) {
	f.t.Helper()
	for _, number := range f.scope().partitions() {
		var records []Record
		for page := (&Page{More: true}); page.More; {
			page = f.page(PageRequest{Source: Source{Topic: "t", Partition: number}, Cursor: page.Cursor, Limit: MaxRecords})
			records = append(records, page.Records...)
		}
		partitions = append(partitions, records)
	}
	return partitions
}

// modelSearch ranks every record by the definition, and returns the sorted matches and the number of examined records.
func modelSearch(partitions [][]Record, req SearchRequest) (matches []Record, examined int64) {
	h, sign := horizonOf(len(partitions)), int64(1)
	if req.Backward {
		sign = -1
	}
	times := make(map[[2]int64]int64)
	for _, stored := range partitions {
		records := slices.DeleteFunc(slices.Clone(stored), func(r Record) bool {
			return req.SinceMs != nil && r.TimestampMs < *req.SinceMs || req.UntilMs != nil && r.TimestampMs >= *req.UntilMs
		})
		if examined += int64(len(records)); req.Backward {
			slices.Reverse(records)
		}
		latest := int64(math.MinInt64)
		for i, r := range records {
			n, size, older := 0, 0, 0
			for ; i+1+n < len(records) && n < h.records && (size < h.bytes || n < minHorizonRecords); n++ {
				next := &records[i+1+n]
				if size += 8 + next.SizeBytes; sign*next.TimestampMs < sign*r.TimestampMs {
					older++
				}
			}
			if older < 2 || 2*older <= n {
				latest = max(latest, sign*r.TimestampMs)
			}
			if bytes.Contains(r.Value, []byte(req.Filter.Text)) {
				matches, times[[2]int64{int64(r.Partition), r.Offset}] = append(matches, r), latest
			}
		}
	}
	timeOf := func(r Record) int64 { return times[[2]int64{int64(r.Partition), r.Offset}] }
	slices.SortStableFunc(matches, func(a, b Record) int { return cmp.Compare(timeOf(a), timeOf(b)) })
	return matches, examined
}

// searchPages follows the cursors of a search to its end. Some requests resume after an event that was not the last,
// as a client does when its node dies.
func (f *fixture) searchPages(rng *rand.Rand, req SearchRequest, maxLimit int) (found []Record, examined int64) {
	f.t.Helper()
	for more := true; more; {
		req.Limit = 1 + rng.IntN(maxLimit)
		page, reports, err := f.search(f.t.Context(), req)
		require.NoError(f.t, err)
		require.LessOrEqual(f.t, len(page), req.Limit)
		last := reports[len(reports)-1]
		require.True(f.t, len(page) == req.Limit || !last.More, "a short page is not the last")
		if rng.IntN(3) == 0 {
			last = reports[rng.IntN(len(reports))]
		}
		require.Zero(f.t, last.Skipped)
		found, examined, more = append(found, page[:last.Matches]...), examined+last.Examined, last.More
		req.Position, req.Cursor = Position{}, last.Cursor
	}
	return found, examined
}

func FuzzSearchOrder(f *testing.F) {
	for seed := range uint64(24) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		rng, ordered := rand.New(rand.NewPCG(seed, 3)), seed%4 == 0
		f := newSearchFixture(t, rng, ordered)
		partitions := f.visible()
		for _, text := range []string{"", "7", "42", "123"} {
			for _, backward := range []bool{false, true} {
				req := SearchRequest{Position: Position{Backward: backward}, Filter: Filter{Text: text}}
				if rng.IntN(3) == 0 {
					req.SinceMs = new(2*yearMs + rng.Int64N(2000))
				}
				if rng.IntN(3) == 0 {
					req.UntilMs = new(2*yearMs + 2000 + rng.Int64N(4000))
				}
				want, wantExamined := modelSearch(partitions, req)
				got, examined := f.searchPages(rng, req, min(1+len(want)/4, MaxRecords))
				require.Equal(t, places(want), places(got), "text=%q backward=%t", text, backward)
				require.True(t, slices.EqualFunc(want, got, func(a, b Record) bool { return bytes.Equal(a.Value, b.Value) }))
				require.Equal(t, wantExamined, examined)
				if backward {
					slices.Reverse(got)
				}
				require.True(t, !ordered || slices.IsSortedFunc(got, func(a, b Record) int { return cmp.Compare(a.TimestampMs, b.TimestampMs) }))
			}
		}
	})
}

func TestStrayTimestampsHoldBackNoMatches(t *testing.T) {
	const records = 1500
	for _, backward := range []bool{false, true} {
		for _, run := range []int{1, 70} {
			f, shift, first := newFixture(t, 2, true), int64(yearMs), 10
			if backward {
				shift, first = -yearMs, records-10-run
			}
			for number := range int32(2) {
				batch := make([]record.Record, records)
				for i := range batch {
					if batch[i].TimestampMs = 2*yearMs + int64(i); number == 0 && first <= i && i < first+run {
						batch[i].TimestampMs += shift
					}
				}
				f.store(number, batch...)
			}
			found, _, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: backward}, Limit: 200})
			require.NoError(t, err)
			var shown [2]int
			for _, r := range found {
				shown[r.Partition]++
			}
			require.Equal(t, [2]int{100, 100}, shown, "backward=%t run=%d", backward, run)
		}
	}
}

func TestLongRunOfLateRecordsHoldsBackNoMatches(t *testing.T) {
	for _, c := range []struct{ matches, run int }{{500, 70}, {5000, horizonOf(2).records / 2}} {
		f := newFixture(t, 2, true)
		batch := make([]record.Record, c.matches)
		for i := range batch {
			batch[i] = record.Record{TimestampMs: yearMs + int64(i), Value: []byte("match")}
		}
		f.store(0, batch...)
		f.store(1, batch...)
		f.store(0, make([]record.Record, c.run)...)
		found, _, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: true}, Filter: Filter{Text: "match"}, Limit: 200})
		require.NoError(t, err)
		require.Len(t, slices.DeleteFunc(found, func(r Record) bool { return r.Partition != 0 }), 100, "run=%d", c.run)
	}
}

func TestStrayLastRecordDoesNotMoveItsPredecessor(t *testing.T) {
	f := newFixture(t, 2, true)
	for number, seconds := range [][]int64{{-9, -1, -86400}, {-8, -7, -6}} {
		for _, s := range seconds {
			f.store(int32(number), record.Record{TimestampMs: yearMs + 1000*s, Value: strconv.AppendInt(nil, s, 10)})
		}
	}
	for backward, want := range map[bool]string{false: "-9 -8 -7 -6 -1 -86400", true: "-86400 -1 -6 -7 -8 -9"} {
		found, _, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: backward}, Limit: 10})
		require.NoError(t, err)
		require.Equal(t, want, values(found))
	}
}

func TestSearchCursorFitsOnlyItsSearch(t *testing.T) {
	f := newFixture(t, 2, true)
	f.write(0, "a1", "a2")
	f.write(1, "a3")
	req := SearchRequest{Source: all, Position: Position{SinceMs: new(int64(0))}, Filter: Filter{Text: "a"}, Limit: 1}
	_, reports, err := f.search(t.Context(), req)
	require.NoError(t, err)
	req.Cursor, req.Limit = reports[len(reports)-1].Cursor, 10
	f.Meta.CreateTopic(t, "other", 2, nil)
	for name, change := range map[string]func(*SearchRequest){
		"text":      func(r *SearchRequest) { r.Filter.Text = "b" },
		"key":       func(r *SearchRequest) { r.Filter.Key = []byte{} },
		"field":     func(r *SearchRequest) { r.Filter.Field, _ = ParseField("a") },
		"decoding":  func(r *SearchRequest) { r.ValueFormat = Latin1 },
		"isolation": func(r *SearchRequest) { r.Isolation = fetch.ReadUncommitted },
		"range":     func(r *SearchRequest) { r.UntilMs = new(int64(5)) },
		"topic":     func(r *SearchRequest) { r.Topic = "other" },
		"partition": func(r *SearchRequest) { r.Partition = 1 },
		"page":      func(r *SearchRequest) { r.Cursor = f.page(PageRequest{}).Cursor },
		"truncated": func(r *SearchRequest) { r.Cursor = r.Cursor[:len(r.Cursor)-4] },
	} {
		changed := req
		change(&changed)
		_, err := f.Search(t.Context(), changed)
		require.Equal(t, "cursor", brokertest.RequireReason(t, reason.InvalidField, err)["field"], name)
	}
	_, err = f.Page(t.Context(), PageRequest{Source: all, Cursor: req.Cursor, Limit: 1})
	require.ErrorContains(t, err, "belongs to a search")

	f.write(1, "a4")
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "t", Partitions: 3}))
	f.write(2, "a5")
	f.limit(64 << 20) // another browser, as on another node
	found, _, err := f.search(t.Context(), req)
	require.NoError(t, err)
	require.Equal(t, "a2 a3", values(found), "the search keeps its ends")
}

func TestResumedSearchCountsDeletedRecords(t *testing.T) {
	for backward, want := range map[bool]string{false: "d e", true: "d"} {
		f := newFixture(t, 1, true)
		f.write(0, "a", "b", "c", "d", "e")
		_, reports, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: backward}, Limit: 1})
		require.NoError(t, err)
		f.trim(0, 3)
		found, reports, err := f.search(t.Context(), SearchRequest{Cursor: reports[len(reports)-1].Cursor, Limit: 10})
		require.NoError(t, err)
		require.Equal(t, want, values(found))
		require.EqualValues(t, 4-len(found), reports[len(reports)-1].Skipped)
	}
}

func TestBackwardSearchCountsDeletedRecordsWhenItReachesThem(t *testing.T) {
	for _, partitions := range []uint32{1, 2} {
		f := newFixture(t, partitions, true)
		f.write(0, make([]string, 1000)...)
		last := Progress{}
		for i, want := range []struct{ limit, matches, skipped int }{{5, 5, 0}, {5, 5, 0}, {889, 889, 0}, {5, 1, 100}} {
			req := SearchRequest{Position: Position{Backward: true}, Cursor: last.Cursor, Limit: want.limit}
			found, reports, err := f.search(t.Context(), req)
			require.NoError(t, err)
			last = reports[len(reports)-1]
			require.Len(t, found, want.matches)
			require.EqualValues(t, want.skipped, last.Skipped, "request %d", i)
			if i == 0 {
				f.trim(0, 100)
			}
		}
		require.False(t, last.More)
	}
}

func TestSearchTakesGroupsOfPartitionsInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 2*MaxMergedPartitions + 5
		f := newFixture(t, partitions, true)
		for _, number := range []int32{partitions - 1, MaxMergedPartitions + 7, MaxMergedPartitions, 1999, 0} {
			f.write(number, strconv.Itoa(int(number)))
		}
		for _, limit := range []int{1, 3, 100} {
			found, examined := f.searchPages(rand.New(rand.NewPCG(1, 1)), SearchRequest{}, limit)
			require.Equal(t, "1999 0 2007 2000 4004", values(found))
			require.EqualValues(t, 5, examined)
		}
	})
}

func TestWaitingMatchesAreBounded(t *testing.T) {
	const partitions, rounds, size = 60, 3, 300 << 10
	f := newFixture(t, partitions, true)
	for i := range partitions * rounds {
		f.write(int32(i%partitions), strconv.Itoa(i)+strings.Repeat(" ", size))
	}
	for _, backward := range []bool{false, true} {
		s, err := f.Search(t.Context(), SearchRequest{Source: all, Position: Position{Backward: backward}, Limit: MaxRecords})
		require.NoError(t, err)
		sent := 0
		require.NoError(t, s.Run(t.Context(), func(records []Record, _ Progress) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			held := s.unrankedBytes
			for _, m := range s.ranked {
				held += m.cost()
			}
			require.LessOrEqual(t, held, 2*maxWaitingBytes)
			require.LessOrEqual(t, len(records)*size, MaxPageBytes)
			for _, r := range records {
				want := sent
				if sent++; backward {
					want = partitions*rounds - sent
				}
				require.Equal(t, strconv.Itoa(want), strings.TrimSpace(string(r.Value)))
			}
			return nil
		}))
		s.Close()
		require.Equal(t, partitions*rounds, sent)
	}
}

func TestCommonMatchesNeedLittleOfEachPartition(t *testing.T) {
	const partitions, batches = 50, 40
	f, batch := newFixture(t, partitions, true), make([]record.Record, 50)
	for i := range partitions * batches {
		for j := range batch {
			batch[j] = record.Record{TimestampMs: int64(i/partitions*len(batch) + j), Value: make([]byte, 100)}
		}
		f.store(int32(i%partitions), batch...)
	}
	for _, backward := range []bool{false, true} {
		_, reports, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: backward}, Limit: 200})
		require.NoError(t, err)
		require.Less(t, reports[len(reports)-1].Bytes, int64(partitions*batches*len(batch)*100/3))
	}
}
