package stores_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
)

// listGenerations runs the listings that only large clusters use. Their prefixes must not match the generations that
// start with the same digits, and a directory that has never existed or was emptied must be empty.
func listGenerations(t *testing.T, b object.Bucket) {
	t.Helper()
	const (
		hashed, first, ninth = "c/fe/0/A.seg", "c/g1/0/B.seg", "c/g9/1/C.seg"
		tenth, beyondBackup  = "c/g10/0/D.seg", "c/g12/0/E.seg"
		page, emptied        = "c/g10/pages/F.page", "c/g2/0/G.seg"
	)
	ctx, lister := t.Context(), inventory.Lister{Bucket: b, ClusterID: "c", Parallel: 4}
	for _, name := range []string{hashed, first, ninth, tenth, beyondBackup, page, page + ".copy", emptied, "c/g100/0/H.seg", "c2/g9/0/I.seg"} {
		require.NoError(t, b.Put(ctx, name, strings.NewReader("contents"), 8))
	}
	require.NoError(t, b.Delete(ctx, emptied))
	names := func(l *inventory.Listing, err error) []string {
		require.NoError(t, err)
		for name, a := range l.All() {
			require.EqualValues(t, 8, a.SizeBytes, name)
		}
		return slices.Collect(maps.Keys(maps.Collect(l.All())))
	}

	unswept, err := lister.Unswept(ctx, fsm.Generations{FirstUnswept: 9, Newest: 11})
	require.ElementsMatch(t, []string{ninth, tenth, page, beyondBackup}, names(unswept, err))
	require.Equal(t, 2, unswept.Pages[page].Copies)
	require.ElementsMatch(t, []string{hashed, first, ninth}, names(lister.Batch(ctx, inventory.FirstOf(1)-4, inventory.FirstOf(9))))

	lister.Parallel, lister.BatchObjects = 1, 2
	require.ElementsMatch(t, []string{tenth, page, ninth}, names(lister.Batch(ctx, inventory.FirstOf(11), 0)), "a full batch ends early")
}
