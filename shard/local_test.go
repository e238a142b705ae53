package shard

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestMemRunFrom(t *testing.T) {
	run := memRun{newMemBatch(t, 10, 5), newMemBatch(t, 15, 1), newMemBatch(t, 16, 4)} // offsets 10 to 19
	tests := []struct {
		offset int64
		ok     bool
		base   int64
	}{
		{9, false, 0}, {10, true, 10}, {14, true, 10}, {15, true, 15}, {16, true, 16}, {19, true, 16}, {20, false, 0},
	}
	for _, tt := range tests {
		rest, ok := run.from(tt.offset)
		require.Equal(t, tt.ok, ok, "offset %d", tt.offset)
		if ok {
			require.Equal(t, tt.base, rest[0].base, "offset %d", tt.offset)
		}
	}
	_, ok := memRun(nil).from(0)
	require.False(t, ok)
}

func TestTailIsBounded(t *testing.T) {
	one := newMemBatch(t, 0, 1)
	tl := newTail(3 * int64(len(one.data)))
	for i := range int64(5) {
		tl.add(uint64(i%2), memBatch{base: i / 2, data: one.data})
	}
	require.LessOrEqual(t, tl.bytes, tl.maxBytes)
	require.Equal(t, int64(1), tl.runs[0][0].base, "the oldest batch must be evicted first")
	tl.drop(0)
	for base := int64(2); base < 5; base++ {
		tl.add(1, memBatch{base: base, data: one.data})
	}
	require.Equal(t, int64(2), tl.runs[1][0].base, "dropped batches must not count toward the limit")
	require.LessOrEqual(t, tl.bytes, tl.maxBytes)
	require.Len(t, tl.runs, 1)
	require.Equal(t, tl.runs[1].bytes(), tl.bytes, "the byte count must match the contents")
}

func TestTailForgetsDroppedPartitions(t *testing.T) {
	l, batch := newLocal(1<<20), memBatch{data: make([]byte, 100)}
	l.tail.add(1, batch)
	for id := uint64(2); id < 1000; id++ {
		l.tail.add(id, batch)
		l.drop(id)
	}
	require.Less(t, len(l.tail.order), 3)
	l.tail.evict()
	require.Zero(t, l.tail.bytes, "the batch of the remaining partition can still be evicted")
}

func TestPointIndex(t *testing.T) {
	x := &pointIndex{}
	for i := range uint64(200) {
		x.add(point{base: int64(i), index: 1000 + i}, 100)
	}
	require.Len(t, x.points, 4, "a point every %d entries", pointEntries)
	p, ok := x.floor(130, 0)
	require.True(t, ok)
	require.Equal(t, point{base: 128, index: 1128}, p)
	_, ok = x.floor(130, 1129)
	require.False(t, ok, "the entry was truncated")
	x.trim(1100)
	require.Equal(t, uint64(1128), x.points[0].index)
}

// A point in the middle of an entry would give the entry's first batch the offset of a later one.
func TestIndexPointIsFirstBatchOfEntry(t *testing.T) {
	x := &pointIndex{}
	x.add(point{base: 0, index: 7}, pointBytes-100)
	x.add(point{base: 10, index: 8}, 100)
	x.add(point{base: 20, index: 8}, 100)
	x.add(point{base: 30, index: 9}, 100)
	require.Equal(t, []point{{0, 7}, {30, 9}}, x.points)
}

func TestSetMemoryEvictsImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		n.write(1, 1, "old", false)
		n.write(1, 1, "new", false)
		require.Positive(t, n.shard.AppliedBytes())
		_, inMemory := n.shard.ReadShared(1, 0, 1000)
		require.True(t, inMemory)
		n.shard.SetMemory(0, 0)
		_, inMemory = n.shard.ReadShared(1, 0, 1000)
		require.False(t, inMemory)
		require.Contains(t, string(n.read(1, 0)), "old")
	})
}

// A replica without a leader attempts a checkpoint at every tick, which must not copy the index.
func TestTrimCopiesOnlyIfLogStartMoved(t *testing.T) {
	l := newLocal(0)
	l.addBatch(1, 7, newMemBatch(t, 0, 1))
	l.trim(5)
	before := &l.index[1].points[0]
	l.trim(5)
	require.Same(t, before, &l.index[1].points[0])
	l.trim(8)
	require.Empty(t, l.index)
}
