package browse

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestLostRecordsAreReportedOnce(t *testing.T) {
	const lost = 5
	f := newFixture(t, 2, true)
	tails := []*Tail{f.tail(TailRequest{}), f.tail(TailRequest{MaxPerSecond: 100})}
	f.write(1, "a", "b", "c")
	f.write(0, "d", "e")
	f.write(0, make([]string, lost)...)
	f.write(0, "f", "g")
	f.write(1, "h", "i", "j")
	id := f.partition(0).ID
	f.UploadAs(t, "before", id, 2)
	f.UploadAs(t, fsm.LostObject("C", id, 2, 2+lost), id, 2+lost)
	f.UploadAs(t, "after", id, 4+lost)

	for _, backward := range []bool{false, true} {
		for limit := 1; limit <= 11; limit++ {
			records, skipped := 0, int64(0)
			for page := (&Page{More: true}); page.More; {
				page = f.page(PageRequest{Position: Position{Backward: backward}, Cursor: page.Cursor, Limit: limit})
				records, skipped = records+len(page.Records), skipped+page.Skipped
			}
			require.Equal(t, 10, records)
			require.EqualValues(t, lost, skipped, "backward=%t limit=%d", backward, limit)

			_, reports, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: backward}, Filter: Filter{Text: "z"}, Limit: limit})
			require.NoError(t, err)
			require.EqualValues(t, lost, reports[len(reports)-1].Skipped)
		}
	}
	for _, tail := range tails {
		require.EqualValues(t, lost, f.next(tail).Skipped)
	}
	_, err := f.Record(t.Context(), Source{Topic: "t"}, 4)
	require.Equal(t, "7", brokertest.RequireReason(t, reason.CorruptData, err)["next_offset"])
}
