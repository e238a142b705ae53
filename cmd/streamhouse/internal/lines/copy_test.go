package lines

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

// randomExport returns the origins of a complete export with at least two records.
func randomExport(rng *rand.Rand) []Origin {
	export, next := make([]Origin, 2+rng.IntN(10)), make(map[int64]int64)
	for i := range export {
		p, last := rng.Int64N(3), i == len(export)-1
		export[i] = Origin{Topic: "t", Partition: p, HasPartition: true, Offset: next[p], HasOffset: true, Partitions: 3, More: !last, Last: last}
		export[i].Records, export[i].HasRecords = int64(i+1), i == 0 || last
		next[p] += 1 + rng.Int64N(2)
	}
	return export
}

func checkSequence(partial bool, parts ...[]Origin) error {
	s := Sequence{Partial: partial}
	for i, o := range slices.Concat(parts...) {
		if err := s.Add(o, true, int64(i+1)); err != nil {
			return err
		}
	}
	return s.End()
}

func TestSequenceAcceptsOnlyCompleteExports(t *testing.T) {
	rng := rand.New(rand.NewPCG(9, 6))
	unmarked := []Origin{{Topic: "t", HasPartition: true, HasOffset: true, Partitions: 3}}
	for range 1000 {
		a, b := randomExport(rng), randomExport(rng)
		require.NoError(t, checkSequence(false, a, a, unmarked, unmarked, b))
		cut, reversed := a[:1+rng.IntN(len(a)-1)], slices.Clone(a)
		slices.Reverse(reversed)
		tail := a[len(cut):]
		for _, parts := range [][][]Origin{{cut}, {b, cut}, {cut, a}, {cut, unmarked, b}, {reversed}, {tail}, {b, tail}, {cut[1:], tail}} {
			require.ErrorIs(t, checkSequence(false, parts...), ErrIncomplete)
			require.NoError(t, checkSequence(true, parts...))
		}
	}
}

func TestPlacementInfersThePartitionCountFromTheKeys(t *testing.T) {
	rng := rand.New(rand.NewPCG(4, 6))
	custom := func([]byte, int32) int32 { return rng.Int32N(2) }
	for range 100 {
		source, target, kind := 1+rng.Int32N(8), 1+rng.Int32N(8), rng.IntN(len(keyHashes)+1)
		hash := custom
		if kind < len(keyHashes) {
			hash = keyHashes[kind]
		}
		p := Placement{Partitions: target, Target: "it has", Exact: true}
		var err error
		for line := range int64(100) {
			r := &client.Record{Key: fmt.Append(nil, rng.Int64())}
			err = errors.Join(err, p.Place(r, Origin{Partition: int64(hash(r.Key, source)), HasPartition: true}, line))
		}
		fits := source == target
		if kind == len(keyHashes) {
			fits = target == 2
		}
		require.Equal(t, fits, errors.Join(err, p.End()) == nil, "hash %d, from %d to %d partitions", kind, source, target)
	}
}

func TestPlacementDoesNotKeepThePartitionOfAChangedKey(t *testing.T) {
	e := Encoders{Key: func([]byte) ([]byte, error) { return []byte{0, 0, 0, 0, 7, 2}, nil }}
	for id, keeps := range map[int]bool{7: true, 8: false} {
		r, origin, err := e.ParseRecord(fmt.Appendf(nil, `{"partition":1,"topic_partitions":2,"key":1,"key_schema_id":%d}`, id), 1)
		require.NoError(t, err)
		require.Equal(t, keeps, (&Placement{Partitions: 2, Exact: true}).Place(r, origin, 1) == nil)
	}
}

func TestPlacementAcceptsTheKeysOfEveryCommonPartitioner(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 6))
	for _, hash := range keyHashes {
		p := Placement{Partitions: 5}
		place := func(shift int32) error {
			r := &client.Record{Key: fmt.Append(nil, rng.Int64())}
			return p.Place(r, Origin{Partition: int64((hash(r.Key, 5) + shift) % 5), HasPartition: true, Partitions: 5}, 1)
		}
		for range 100 {
			require.NoError(t, place(0))
		}
		require.ErrorContains(t, place(1), "--repartition")
	}
}
