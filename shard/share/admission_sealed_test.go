package share

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

func TestRetentionOfASealedRecordCountsFromItsOwnUpload(t *testing.T) {
	var entries []fsm.PageEntry
	for i := range int64(3) {
		s := fsm.Segment{BaseOffset: i, EndOffset: i + 1, FirstUploadMs: 100*i + 50, LastUploadMs: 100*i + 100}
		entries = append(entries, fsm.PageEntry{Segment: s})
	}
	a := &admission{nowMs: 1000, manifest: &fsm.Partition{Segments: []fsm.Segment{fsm.NewReference("p", entries)}}}
	a.scan(&reading{sealed: []fsm.Segment{entries[1].Segment}})
	require.EqualValues(t, 200, a.retainedSinceMs(1))
	require.EqualValues(t, 50, a.retainedSinceMs(0), "without the entry, only the earliest time is safe")
	require.EqualValues(t, 1000, a.retainedSinceMs(3))
}
