package fetch

import (
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/timerange"
)

func TestRangeEndsEarlyOnlyIfTheNextRecordsAreLater(t *testing.T) {
	hour := time.Hour.Milliseconds()
	for name, c := range map[string]struct {
		thirdMs   int64 // the timestamp of the record at offset 2
		sizeBytes uint64
		want      int64
	}{
		"in order":           {20 * hour, timerange.MinSkippedBytes, 2},
		"a late record":      {9 * hour, timerange.MinSkippedBytes, 6},
		"few bytes to avoid": {20 * hour, 1000, 6},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Shards[0].LeaderID, f.Shards[1].LeaderID = "n1/r", "n1/r"
			id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
			for i, ms := range []int64{9000 * hour, 9 * hour, c.thirdMs, 20 * hour, 21 * hour, 21 * hour} {
				f.ScriptAt(t, id, ms, "p")
				if i%2 == 1 {
					f.UploadAs(t, ulid.MustNew(uint64(ms), nil).String()+".seg", id, int64(i+1))
				}
			}
			for i := range f.manifest(id).Segments {
				f.manifest(id).Segments[i].SizeBytes = c.sizeBytes
			}
			found, err := f.ListOffsets(t.Context(), "t", nil, RangeEnd(10*hour))
			require.NoError(t, err)
			require.Equal(t, c.want, found[0].Offset)

			reader, err := f.OpenTopic(t.Context(), "t")
			require.NoError(t, err)
			ends, err := reader.RangeEnds(t.Context(), []int32{0}, []int64{6}, 10*hour)
			require.NoError(t, err)
			require.Equal(t, []int64{c.want}, ends)
		})
	}
}
