package record

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTrimBeforeKeepsTheLaterRecords(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		b := randomBatch(t, rnd)
		last := b.NextOffset() - 1
		if seed%2 == 0 {
			b = requireFiltered(t, b, func(offset int64) bool { return offset == last || rnd.IntN(2) == 0 })
		}
		offset := b.BaseOffset() + rnd.Int64N(last+2-b.BaseOffset())
		got, err := b.TrimBefore(offset)
		require.NoError(t, err)
		if offset > last {
			require.Nil(t, got)
			continue
		}
		_, _, err = ParseStored(got)
		require.NoError(t, err)
		_, err = got.Check(storedLimits)
		require.NoError(t, err)
		require.Equal(t, slices.DeleteFunc(all(t, b), func(r Record) bool { return r.Offset < offset }), all(t, got), "seed %d", seed)
		require.Equal(t, offset, got.BaseOffset())
		require.Equal(t, b.BaseSequence()+int32(offset-b.BaseOffset()), got.BaseSequence())
		require.True(t, b.Sparse() || !got.Sparse(), "a dense batch stays dense")
	}
}
