package shard

import (
	"context"
	"math"
	"slices"
	"sort"

	"github.com/streamhouse/streamhouse/fsm"
)

// UsageQuery selects the partitions whose usage is returned.
type UsageQuery struct {
	// PartitionIDs is empty to select all partitions of the shard.
	PartitionIDs []uint64
	// PendingOnly omits the partitions that are completely uploaded, and leaves LocalBytes and MemoryBytes at 0.
	PendingOnly bool
}

// Usage says where the leader has the retained records of a partition. All sizes are those of the stored batches, which
// include batch headers and may be compressed.
//
// A replica does not record the size of every batch, but only that of each object segment and of each pending run. If a
// range starts within one of these, its size is estimated in proportion to the number of offsets.
type Usage struct {
	PartitionID   uint64
	HighWatermark int64
	// Unstable and AfterData are the distances from the last stable offset and from the data end to HighWatermark.
	Unstable, AfterData int64
	// RetainedBytes is the size of the segments in the object store plus PendingBytes. The other sizes are parts of it,
	// and overlap with each other.
	RetainedBytes int64
	// PendingBytes is the part that is not in the object store yet.
	PendingBytes int64
	// LocalBytes is the part that the leader can read without the object store.
	LocalBytes int64
	// MemoryBytes is the part that the leader can read without its disk.
	MemoryBytes int64
}

// Bounds returns the ends of the partition.
func (u Usage) Bounds() Bounds {
	return Bounds{HighWatermark: u.HighWatermark, LastStable: u.HighWatermark - u.Unstable, DataEnd: u.HighWatermark - u.AfterData}
}

// Usage returns the usage of the selected partitions, except for those that never had a record or are in another shard. Like
// LeaderHighWatermark, it fails unless this replica is the leader. It reads neither the log nor the object store.
func (s *Shard) Usage(_ context.Context, q UsageQuery) ([]Usage, error) {
	if err := s.checkLeader(); err != nil {
		return nil, err
	}
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	// An upload is committed to the metadata before the shard's log records it. A view that is taken under the lock
	// therefore lists every batch that is no longer pending.
	view := s.cfg.Metadata.View()
	var out []Usage
	add := func(id uint64, p *partition) {
		if p == nil || !p.uploadsHere() || q.PendingOnly && len(p.pending) == 0 {
			return
		}
		manifest, ok := view.Partition(id)
		if !ok {
			manifest = &fsm.Partition{} // this node has not learned of the partition yet
		}
		u := Usage{PartitionID: id, HighWatermark: p.next, PendingBytes: p.bytesFrom(manifest, manifest.NextBase())}
		ends := p.bounds()
		u.Unstable, u.AfterData = p.next-ends.LastStable, p.next-ends.DataEnd
		u.RetainedBytes = manifest.SegmentBytes() + u.PendingBytes
		if !q.PendingOnly {
			readable := max(manifest.LogStart, manifest.FilteredEnd())
			u.LocalBytes = p.bytesFrom(manifest, max(readable, s.firstLocalOffsetLocked(id)))
			u.MemoryBytes = s.fsm.local.memoryBytesFrom(id, readable)
		}
		out = append(out, u)
	}
	for _, id := range q.PartitionIDs {
		add(id, s.fsm.state.partitions[id])
	}
	if len(q.PartitionIDs) == 0 {
		for id, p := range s.fsm.state.partitions {
			add(id, p)
		}
	}
	return out, nil
}

// bytesFrom returns the size of the partition's records from offset on. Records that are in the manifest but still
// pending count once.
func (p *partition) bytesFrom(manifest *fsm.Partition, offset int64) (bytes int64) {
	for _, seg := range slices.Backward(manifest.Segments) {
		if seg.EndOffset <= offset {
			break
		}
		bytes += shareFrom(offset, seg.BaseOffset, seg.EndOffset, int64(seg.SizeBytes)) //nolint:gosec // the metadata limits the size of a segment
	}
	for _, run := range p.pending {
		bytes += shareFrom(max(offset, manifest.NextBase()), run.base, run.end, run.bytes)
	}
	return bytes
}

// shareFrom estimates how many of the bytes of the offset range [base, end) belong to the records from offset on.
func shareFrom(offset, base, end, bytes int64) int64 {
	if offset <= base {
		return bytes
	}
	return int64(math.Ceil(float64(bytes) * float64(max(end-offset, 0)) / float64(end-base)))
}

// memoryBytesFrom returns the size of the partition's batches in memory that have records at or after offset.
func (l *local) memoryBytesFrom(partitionID uint64, offset int64) (bytes int64) {
	tail := l.tail.runs[partitionID]
	onlyPinned := l.pinned[partitionID]
	if len(tail) > 0 {
		onlyPinned = onlyPinned[:sort.Search(len(onlyPinned), func(i int) bool { return onlyPinned[i].base >= tail[0].base })]
	}
	for _, run := range []memRun{onlyPinned, tail} {
		if len(run) > 0 {
			rest, _ := run.from(max(offset, run[0].base))
			bytes += rest.bytes()
		}
	}
	return bytes
}
