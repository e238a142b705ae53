package fetch

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommittedReadersCrossTheGapBeforeAnOpenTransaction(t *testing.T) {
	// Only offset 0 survives compaction, and the transaction of producer 9 is open from offset 3.
	for name, script := range map[string]string{"abort marker": "p 1 a1 9 p", "commit marker": "p 1 c1 9 p", "tombstones": "p p p 9 p"} {
		for _, leader := range []string{"n1/r", "n2/r"} {
			f, id := newScriptFixture(t, script)
			f.Shards[0].LeaderID, f.Shards[1].LeaderID = leader, leader
			f.UploadAs(t, "a", id, 3)
			f.UploadAs(t, "b", id, 5)
			f.Compact(t, id, "a", 0)
			require.Equal(t, []int64{0}, fetchedOffsets(t, f.fetchCommitted(t, 0, 0)), name)
			ref, err := f.locator.Partition(t.Context(), "t", 0)
			require.NoError(t, err)
			for offset := int64(1); offset < 3; offset++ {
				r := f.fetchCommitted(t, offset, 0)
				require.Equal(t, []int64{2}, fetchedOffsets(t, r), name)
				require.Equal(t, f.listOffset(t, Latest.With(ReadStable)), r.Records.End, name)
				require.Zero(t, r.Records.Records, "the batch must be a marker")

				native, err := f.readVisible(t.Context(), ref, readQuery{offset: offset, maxBytes: 1000}, 3)
				require.NoError(t, err)
				require.Empty(t, native.Batches, name)
				require.Equal(t, f.listOffset(t, Latest), native.Offset, name)
			}
			require.Empty(t, fetchedOffsets(t, f.fetchCommitted(t, 3, 0)), name)
		}
	}
}

func TestCommittedSearchByTimeDoesNotScanABackfill(t *testing.T) {
	const segments, perSegment = 30, 5
	f, id := newScriptFixture(t, strings.Repeat("1 a1 1 1 c1 ", segments))
	for i := range segments {
		f.UploadAs(t, strconv.Itoa(i), id, int64(i+1)*perSegment)
	}
	for offset := range int64(segments*perSegment - 1) {
		f.History.Reads = 0
		require.Equal(t, offset+[]int64{2, 1, 0, 0, 3}[offset%perSegment], f.listOffset(t, AtTime(1000+offset)))
		require.LessOrEqual(t, f.History.Reads, 1, "offset %d", offset)
	}
	f.History.Reads = 0
	require.Equal(t, f.listOffset(t, Latest), f.listOffset(t, AtTime(4_000_000)))
	require.Zero(t, f.History.Reads)
}
