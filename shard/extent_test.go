package shard

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/storage/raftlog"
	"github.com/streamhouse/streamhouse/storage/record"
)

// newDiskNode starts a replica that keeps only its newest batch in memory.
func newDiskNode(t *testing.T, partitions uint32, change func(*Config)) *node {
	t.Helper()
	n := newNode(t, partitions, func(c *Config) {
		uploadOnDemand(c)
		c.TailBytes = 0
		change(c)
	})
	n.shard.replica.SetLogCacheBytes(0)
	return n
}

// largeValue returns a value whose batch gets an extent.
func largeValue(name string) string { return name + strings.Repeat(".", minExtentBytes) }

func TestExtentsReturnWhatAScanReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const partitions = 3
		n, rnd := newDiskNode(t, partitions, func(*Config) {}), rand.New(rand.NewPCG(1, 2))
		for i := range 20 {
			var batches []AppendBatch
			for j := range 1 + rnd.IntN(5) {
				value := fmt.Sprintf("%d/%d", i, j)
				if rnd.IntN(5) > 0 {
					value = largeValue(value)
				}
				batches = append(batches, AppendBatch{PartitionID: 1 + rnd.Uint64N(partitions), Topic: "t", Data: plainBatch(t, 1+rnd.IntN(3), value)})
			}
			_, err := n.shard.Append(t.Context(), batches, false)
			require.NoError(t, err)
		}
		served := 0
		for id := uint64(1); id <= partitions; id++ {
			for offset := range n.shard.HighWatermark(id) {
				maxBytes := 1 + rnd.IntN(10*minExtentBytes)
				got := n.shard.readExtents(nil, id, offset, maxBytes)
				if got == nil {
					continue
				}
				served++
				scanned, err := n.shard.readOnce(t.Context(), id, offset, maxBytes)
				require.NoError(t, err)
				want := encodeBatches(nil, scanned)
				require.True(t, bytes.HasPrefix(want, got), "partition %d, offset %d, limit %d", id, offset, maxBytes)
				require.GreaterOrEqual(t, len(got), min(len(want), maxBytes/2))
			}
		}
		require.Greater(t, served, 30)

		n.checkpoint()
		require.Empty(t, n.shard.fsm.local.extents, "a checkpoint must drop the extents of truncated entries")
	})
}

func TestReadFillsOneLeasedBuffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newDiskNode(t, 1, func(*Config) {})
		values := []string{"scanned", largeValue("extent"), "in memory"}
		for _, value := range values {
			n.write(1, 1, value, false)
		}
		var lease buffers.Lease
		for i, value := range values {
			data, err := n.shard.Read(buffers.WithLease(t.Context(), &lease), 1, int64(i), 1)
			require.NoError(t, err)
			require.Contains(t, string(data), value)
			require.Equal(t, i+1, lease.Len())
		}
	})
}

// The CRC of a batch does not cover the first bytes of its header, so the test also corrupts those.
func TestCorruptExtentIsNotServed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var fatal atomic.Bool
		n := newDiskNode(t, 1, func(c *Config) { c.Replica.Fatal = func(error) { fatal.Store(true) } })
		batch := plainBatch(t, 1, largeValue("first"))
		_, err := n.shard.Append(t.Context(), []AppendBatch{{PartitionID: 1, Topic: "t", Data: batch}}, false)
		require.NoError(t, err)
		n.write(1, 1, "second", false)

		files, err := filepath.Glob(filepath.Join(n.dir, "*.wal"))
		require.NoError(t, err)
		require.Len(t, files, 1)
		content, err := os.ReadFile(files[0])
		require.NoError(t, err)
		start := bytes.Index(content, batch)
		require.Positive(t, start)
		f, err := os.OpenFile(files[0], os.O_WRONLY, 0)
		require.NoError(t, err)
		defer func() { require.NoError(t, f.Close()) }()
		flip := func(at int) {
			content[start+at] ^= 1
			_, err := f.WriteAt(content[start+at:][:1], int64(start+at))
			require.NoError(t, err)
		}
		for at := range record.HeaderBytes + 10 {
			require.NotNil(t, n.shard.readExtents(nil, 1, 0, 1))
			flip(at)
			require.Nil(t, n.shard.readExtents(nil, 1, 0, 1), "byte %d", at)
			flip(at)
		}

		flip(len(batch) - 1)
		_, err = n.shard.Read(t.Context(), 1, 0, 1)
		var corrupt *raftlog.CorruptError
		require.ErrorAs(t, err, &corrupt)
		require.True(t, fatal.Load(), "the replica must report the corruption")
	})
}

func TestExtentsDoNotServeCompactedOffsets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newDiskNode(t, 1, func(*Config) {})
		n.write(1, 1, largeValue("a"), true)
		n.waitUploaded()
		n.write(1, 1, "b", false)
		require.NotNil(t, n.shard.readExtents(nil, 1, 0, 1))
		n.noteCompaction(1, 1)
		_, err := n.shard.Read(t.Context(), 1, 0, 1)
		require.ErrorIs(t, err, ErrBelowLocalLogStart)
	})
}

func TestSmallBatchesGetExtentsBetweenLargeOnes(t *testing.T) {
	t.Parallel()
	large, small := plainBatch(t, 1, strings.Repeat(".", 3*minExtentBytes)), plainBatch(t, 1, "small")
	l := newLocal(0)
	for i, b := range [][]byte{small, large, small, small, small, small, large, small} {
		l.addExtent(1, 1, 0, memBatch{base: int64(i), data: b})
	}
	var bases []int64
	for _, e := range l.extents[1] {
		bases = append(bases, e.base)
	}
	require.Equal(t, []int64{1, 2, 3, 6, 7}, bases, "each large batch makes up for two small ones")
}

func TestOldestExtentsAreDroppedAtTheLimit(t *testing.T) {
	t.Parallel()
	l, b := newLocal(0), plainBatch(t, 1, largeValue("a"))
	const last = maxExtents + 10
	for i := range uint64(last + 1) {
		l.addExtent(i%2, i+1, 0, memBatch{base: int64(i / 2), data: b})
	}
	require.Equal(t, len(l.extents[0])+len(l.extents[1]), l.extentCount)
	require.Less(t, l.extentCount, maxExtents)
	require.Greater(t, l.extentCount, maxExtents/2)
	require.Empty(t, l.extents.find(0, 0, last, 1))
	require.Len(t, l.extents.find(0, last/2, last, 1), 1)
}
