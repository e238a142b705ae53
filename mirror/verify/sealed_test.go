package verify

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/page/pagetest"
)

func TestSealingDoesNotExcuseAMissingRecord(t *testing.T) {
	pages, store := pagetest.NewCache(t)
	p := store.Seal(t, &fsm.Partition{ID: 1, Segments: []fsm.Segment{
		{Object: "uploaded", EndOffset: 1},
		{Object: "merged", BaseOffset: 1, EndOffset: 2, LastUploadMs: 1},
		{Object: "other", BaseOffset: 2, EndOffset: 3},
	}}, 3, 2)
	r := &run{Comparison: &Comparison{Pages: pages, Compacted: true}, manifest: p}
	for offset, want := range []bool{false, true} {
		removed, err := r.copyMayHaveRemoved(t.Context(), int64(offset))
		require.NoError(t, err)
		require.Equal(t, want, removed)
	}
	store.Lose(t, p.Segments[1].Object)
	_, err := r.copyMayHaveRemoved(t.Context(), 2)
	require.True(t, page.Damaged(err), "%v", err)
}
