package persistent

import (
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMapsAgreeWithBuiltinMap(t *testing.T) {
	collect := func(entries iter.Seq2[int, int]) []int { return slices.AppendSeq([]int{}, Values(entries)) }
	random := rand.New(rand.NewPCG(1, 2))
	model, unordered, ordered := map[int]int{}, NewMap[int, int](), NewSortedMap[int, int]()
	for range 1000 {
		key := random.IntN(200)
		want := slices.AppendSeq([]int{}, maps.Keys(model))
		slices.Sort(want)
		oldUnordered, oldOrdered := unordered, ordered
		if random.IntN(3) == 0 {
			delete(model, key)
			unordered, ordered = unordered.Delete(key), ordered.Delete(key)
		} else {
			model[key] = key
			unordered, ordered = unordered.Set(key, key), ordered.Set(key, key)
		}

		// The old maps are read after the change, which must not have affected them.
		require.True(t, slices.Equal(want, slices.Sorted(oldUnordered.Values())))
		require.Equal(t, want, collect(oldOrdered.All()))
		first, _ := slices.BinarySearch(want, key)
		require.Equal(t, want[first:], collect(oldOrdered.From(key)))
		slices.Reverse(want)
		require.Equal(t, want, collect(oldOrdered.Backward()))
	}
}
