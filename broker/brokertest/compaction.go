package brokertest

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
)

// CreateCompactedTopic creates a topic with one partition and the compact policy, and returns the partition's id.
//
// The partition has the offsets 0 to 19 in batches of four records. The timestamp of each record is 1000 plus its
// offset. The offsets below 16 are uploaded, with one batch in each of the objects "a", "b", "c" and "d".
func (c *Cluster) CreateCompactedTopic(t *testing.T, name string) uint64 {
	t.Helper()
	c.Meta.FinishUpgrade(t)
	id := c.Meta.CreateTopic(t, name, 1, map[string]string{fsm.ConfigCleanupPolicy: "compact"}).PartitionIDs[0]
	for base := int64(0); base < 20; base += 4 {
		bl := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
		for offset := base; offset < base+4; offset++ {
			bl.Append(record.Record{TimestampMs: 1000 + offset, Key: []byte("key"), Value: []byte("value")})
		}
		b, err := bl.Build()
		require.NoError(t, err)
		c.StoreBatch(t, id, b)
	}
	for i, upload := range []string{"a", "b", "c", "d"} {
		c.UploadAs(t, upload, id, 4*int64(i+1))
	}
	return id
}

// Compact replaces a partition's segment in the object source with one that has only the records at the given offsets,
// and notes that the partition is compacted up to its end. It deletes the object source.
func (c *Cluster) Compact(t *testing.T, id uint64, source string, offsets ...int64) {
	t.Helper()
	p, ok := c.Meta.latest().Partition(id)
	require.True(t, ok)
	old := p.Segments[slices.IndexFunc(p.Segments, func(s fsm.Segment) bool { return s.Object == source })]
	e := &metav1.SegmentEntry{
		PartitionId: id, BaseOffset: old.BaseOffset, EndOffset: old.EndOffset, MaxTimestampMs: -1, IndexPosition: 500, IndexBytes: 10,
		FirstUploadMs: 2, LastUploadMs: 2,
	}
	if old.Transactions.Present {
		e.Transactions = &metav1.SegmentTransactions{DataEnd: old.DataEnd()}
	}
	name := source + "-compacted"
	var batches []record.Batch
	c.History.mu.Lock()
	defer c.History.mu.Unlock()
	for _, b := range c.History.Logs[source] {
		kept, err := b.Filter(func(r record.Record) bool { return slices.Contains(offsets, r.Offset) })
		require.NoError(t, err)
		if kept != nil {
			batches = append(batches, kept)
			e.SizeBytes += uint64(len(kept))
			e.MaxTimestampMs = max(e.MaxTimestampMs, kept.MaxTimestamp())
		}
	}
	c.History.Logs[name], c.History.Errs[source] = batches, object.ErrNotFound
	res := c.Meta.MustApply(t, fsm.NewCommand(&metav1.MergeSegments{
		Object: name, ObjectBytes: 1000, Shard: p.Shard, Sources: []string{source}, Segments: []*metav1.SegmentEntry{e}, Compacted: true, TimeMs: 3,
	}))
	require.Equal(t, []metav1.SegmentOutcome{metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED}, res.GetSegments())
	c.Meta.MustApply(t, fsm.NewCommand(&metav1.NoteCompaction{
		PartitionId: id, EndOffset: old.EndOffset, TimeMs: 3,
	}))
}

// Offsets returns the offsets of the records in a sequence of batches.
func Offsets(t *testing.T, data []byte) []int64 {
	t.Helper()
	batches, err := record.SplitStored(data)
	require.NoError(t, err)
	var offsets []int64
	for _, b := range batches {
		for r, err := range b.All() {
			require.NoError(t, err)
			offsets = append(offsets, r.Offset)
		}
	}
	return offsets
}
