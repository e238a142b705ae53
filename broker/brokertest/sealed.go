package brokertest

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/page"
)

// Seal moves the elements of a partition's manifest that hold the offsets in [from, to) into a new page, and returns
// its name. It first finishes the upgrade and sweeps generation 0, so Upload fails afterward. Readers need
// History.Pages.
func (c *Cluster) Seal(t *testing.T, id uint64, from, to int64) string {
	t.Helper()
	if c.Meta.latest().Generations().FirstUnswept == 0 {
		c.Meta.FinishUpgrade(t)
		for generation := range uint32(2) {
			c.Meta.MustApply(t, fsm.NewCommand(&metav1.OpenGeneration{Generation: generation + 1, TimeMs: 2}))
		}
		c.Meta.MustApply(t, fsm.NewCommand(&metav1.SweepGenerations{End: 1}))
	}
	view := c.Meta.latest()
	p, ok := view.Partition(id)
	require.True(t, ok)
	var entries []fsm.PageEntry
	for i := p.SegmentIndex(from); i < p.SegmentIndex(to); i++ {
		if s := &p.Segments[i]; s.Sealed() {
			old, err := page.Read(t.Context(), c.History.PageStore.Bucket, &fsm.Reference{Segment: *s, PartitionID: id})
			require.NoError(t, err)
			entries = append(entries, old...)
		} else {
			entries = append(entries, view.PageEntry(s))
		}
	}
	ref := c.History.PageStore.Write(t, view.Generations().Newest, id, entries)
	c.Meta.MustApply(t, fsm.NewCommand(&metav1.SealSegments{
		PartitionId: id, BaseOffset: from, EndOffset: to, Page: ref.Object, PageBytes: 1000, Hash: ref.Page.Hash, CheckedIndex: view.Index(),
	}))
	return ref.Object
}
