package brokertest

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/mirrortest"
	"github.com/streamhouse/streamhouse/storage/record"
)

// CreateMirroredTopic creates a read-only topic with one partition, and returns the partition's id.
func (c *Cluster) CreateMirroredTopic(t *testing.T, name string) uint64 {
	t.Helper()
	c.Meta.FinishUpgrade(t)
	c.Meta.MustApply(t, mirrortest.Create(false))
	c.Meta.MustApply(t, mirrortest.AddTopic(name, nil))
	id, ok := c.Meta.latest().PartitionID(name, 0)
	require.True(t, ok)
	return id
}

// CopySegment extends a mirrored partition with transactional records at the given offsets, and a marker just below end. The
// shard learns of the segment at its next metadata barrier.
func (c *Cluster) CopySegment(t *testing.T, id uint64, end int64, offsets ...int64) {
	t.Helper()
	p, ok := c.Meta.latest().Partition(id)
	require.True(t, ok)
	var batches []record.Batch
	dataEnd := p.DataEnd()
	for _, offset := range offsets {
		b := record.Batch(RawBatch(t, record.BuilderConfig{ProducerID: 1, Transactional: true}, "copied"))
		b.SetBaseOffset(offset)
		batches, dataEnd = append(batches, b), offset+1
	}
	marker, name := record.NewMarker(1, 0, true, 5), fmt.Sprintf("copy-%d-%d", id, end)
	marker.SetBaseOffset(end - 1)
	c.History.mu.Lock()
	c.History.Logs[name] = append(batches, marker)
	c.History.mu.Unlock()
	c.Meta.MustApply(t, mirrortest.Commit(name, p, dataEnd, end))
}
