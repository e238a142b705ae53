package record

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMarkerHasKafkasFormat(t *testing.T) {
	for commit, key := range map[bool][]byte{false: {0, 0, 0, 0}, true: {0, 0, 0, 1}} {
		b, rest, err := Parse(NewMarker(7, 3, commit, 1000))
		require.NoError(t, err)
		require.Empty(t, rest)
		require.True(t, b.Control() && b.Transactional())
		require.Equal(t, []int64{7, 3, -1, 1}, []int64{b.ProducerID(), int64(b.ProducerEpoch()), int64(b.BaseSequence()), int64(b.NumRecords())})
		for r, err := range b.All() {
			require.NoError(t, err)
			require.Equal(t, key, r.Key)
			require.Equal(t, make([]byte, 6), r.Value)
		}
	}
}
