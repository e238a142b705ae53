package aborts

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/page/pagetest"
)

func TestCollectIsTheSameWhenSealed(t *testing.T) {
	for lost := 1; lost <= 5; lost++ { // There is no segment 5, so the last round loses none.
		for pageEntries := 1; pageEntries <= lost; pageEntries++ {
			m := sample()
			m.ID = 1
			if lost < len(m.Segments) {
				m.lose(lost)
			}
			pages, store := pagetest.NewCache(t)
			sealed := store.Seal(t, &m.Partition, lost, pageEntries)
			for from := int64(0); from < 55; from += 3 {
				for to := from; to < 55; to += 2 {
					m.loads = nil
					want, wantComplete, wantErr := Collect(t.Context(), m, nil, &m.Partition, from, to)
					wantLoads := m.loads
					m.loads = nil
					got, complete, err := Collect(t.Context(), m, pages, sealed, from, to)
					require.Equal(t, []any{want, wantComplete, wantErr, wantLoads}, []any{got, complete, err, m.loads},
						"offsets %d to %d, pages of %d, segment %d lost", from, to, pageEntries, lost)
				}
			}
		}
	}
}

func TestCollectReadsOnlyThePagesThatListARange(t *testing.T) {
	m := sample()
	m.ID = 1
	pages, store := pagetest.NewCache(t)
	p := store.Seal(t, &m.Partition, 4, 1)
	store.Lose(t, p.Segments[1].Object)
	got, _, err := Collect(t.Context(), m, pages, p, 0, 12)
	require.NoError(t, err)
	require.Equal(t, ranges{longRange}, got)
	require.Equal(t, 1, store.Gets())
	_, _, err = Collect(t.Context(), m, pages, p, 0, 13)
	require.True(t, page.Damaged(err), "%v", err)
}
