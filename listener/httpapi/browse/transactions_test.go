package browse

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func offsetsIn(records []Record) (offsets []int64) {
	for _, r := range records {
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

// pageOffsets reads all pages, with one record in each.
func (f *fixture) pageOffsets(src Source, backward bool) (offsets []int64) {
	f.t.Helper()
	for page := (&Page{More: true}); page.More; {
		page = f.page(PageRequest{Source: src, Position: Position{Backward: backward}, Cursor: page.Cursor, Limit: 1})
		require.Zero(f.t, page.Skipped)
		offsets = append(offsets, offsetsIn(page.Records)...)
	}
	return offsets
}

func TestPagesAndSearchesSkipAbortedRecords(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, 1, replicas)
			f.Meta.FinishUpgrade(t)
			id := f.partition(0).ID
			f.Script(t, id, "1 c1 "+strings.Repeat("1 ", 100)+"p a1 1 c1 2 p")
			f.Upload(t, id, 50)
			want := []int64{0, 102, 104}
			require.Equal(t, want, f.pageOffsets(all, false))

			search, err := f.Search(t.Context(), SearchRequest{Source: all, Limit: 100})
			require.NoError(t, err)
			defer search.Close()
			var found []Record
			require.NoError(t, search.Run(t.Context(), func(r []Record, _ Progress) error { found = append(found, r...); return nil }))
			require.Equal(t, want, offsetsIn(found))
			p := search.Progress()
			require.Equal(t, []int64{3, 3, 3}, []int64{p.Examined, p.Scanned, p.Total})

			slices.Reverse(want)
			require.Equal(t, want, f.pageOffsets(all, true))
			require.Len(t, f.pageOffsets(Source{Topic: "t", Isolation: fetch.ReadUncommitted}, true), 105)
			for _, hidden := range []int64{1, 2, 106, 107} {
				_, err := f.Record(t.Context(), Source{Topic: "t"}, hidden)
				brokertest.RequireReason(t, reason.OffsetOutOfRange, err)
			}
			require.Empty(t, f.page(PageRequest{Position: Position{Offset: new(int64(108))}}).Records)
		})
	}
}

func TestTailWaitsForCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, true)
		id := f.partition(0).ID
		f.Meta.FinishUpgrade(t)
		f.Script(t, id, "p 1")
		tail, err := f.Tail(t.Context(), TailRequest{Source: all})
		require.NoError(t, err)
		time.AfterFunc(time.Second, func() { f.Script(t, id, "2 a2 p") })
		time.AfterFunc(2*time.Second, func() { f.Script(t, id, "c1") })
		event, err := tail.Next(t.Context())
		require.NoError(t, err)
		require.Equal(t, []int64{1, 4}, offsetsIn(event.Records))
		require.Zero(t, event.Skipped)
	})
}
