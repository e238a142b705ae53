package browse

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/record"
)

func TestStrayTimestampsHideNoPartition(t *testing.T) {
	const partitions, records, limit, hour = 3, 400, 60, 3_600_000
	for name, c := range map[string]struct {
		forward bool
		// The records in [from, to) of the first partitions are shifted.
		partitions, from, to int
		shiftMs              int64
	}{
		"late last record":            {false, 1, 399, 400, -hour},
		"slightly late last record":   {false, 1, 399, 400, -40_000},
		"late record within the page": {false, 1, 395, 396, -hour},
		"late batch":                  {false, 1, 395, 400, -hour},
		"late record everywhere":      {false, 3, 399, 400, -hour},
		"early record":                {false, 1, 345, 346, hour},
		"batch from the future":       {false, 1, 300, 340, 100 * hour},
		"first record is early":       {true, 1, 0, 1, hour},
		"first records are future":    {true, 2, 0, 4, 100 * hour},
		"late record, going forward":  {true, 1, 55, 56, -hour},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, partitions, true)
				for p := range partitions {
					for i := range records {
						r := record.Record{TimestampMs: time.Now().UnixMilli() - 2*hour + int64(i)*1000}
						if p < c.partitions && c.from <= i && i < c.to {
							r.TimestampMs += c.shiftMs
						}
						f.store(int32(p), r)
					}
				}
				var shown [partitions]int
				for _, r := range f.page(PageRequest{Position: Position{Backward: !c.forward}, Limit: limit}).Records {
					shown[r.Partition]++
				}
				require.Equal(t, [partitions]int{20, 20, 20}, shown)
			})
		})
	}
}

func TestBackfillLongerThanPageIsNewest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 2, true)
		for i := range int32(200) {
			f.write(i%2, "new")
		}
		f.store(1, make([]record.Record, 700)...)
		require.Contains(t, offsetsIn(f.page(PageRequest{Position: Position{Backward: true}, Limit: 30}).Records), int64(799))
	})
}

func TestNewestPageDoesNotNeedObjectStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 2, true)
		for i := range int32(200) {
			f.write(i%2, "a")
		}
		f.Upload(t, f.partition(0).ID, 50)
		f.History.Hangs = true
		require.Len(t, f.page(PageRequest{Position: Position{Backward: true}, Limit: 4}).Records, 4)
	})
}
