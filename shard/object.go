package shard

import (
	"fmt"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// buildObject builds an object from the pending batches of the partitions in ids. It returns a nil object if all of
// these partitions have been deleted.
func (s *Shard) buildObject(
	ids []uint64, runs map[uint64]memRun, uncommitted map[uint64]int64, transactions func(*fsm.Partition) *segment.Transactions,
) (name string, obj *segment.Object, err error) {
	view := s.cfg.Metadata.View()
	name, w := upload.NewObject(view, s.cfg.NodeID, s.cfg.Shard)
	hasSegments := false
	for _, pid := range ids {
		p, ok := view.Partition(pid)
		if !ok {
			continue // deleted since its batches were read; the sweep will drop it
		}
		hasSegments = true
		sp := upload.Describe(view, p)
		sp.Merge, sp.Transactions, sp.UncommittedOffsets = mergeOf(p, runs[pid]), transactions(p), uncommitted[pid]
		if run := runs[pid]; len(run) > 0 && p.LogStart > p.UploadedEnd && view.FeatureLevel() >= fsm.FeatureLevelHistory {
			// Records were deleted before their upload, so the manifest skips them. If the metadata backup has missed the
			// deletion, only this footer can tell a recovery that they are not lost. A recovery decides by a segment's offsets
			// whether a later epoch has superseded it, so the footer must claim nothing beyond them. The feature level is
			// required because older versions would apply the deletion to the records of a later epoch.
			sp.Merge.LogStart = min(p.LogStart, run[0].base)
		}
		w.Begin(sp)
		for _, m := range runs[pid] {
			w.Append(m.data, m.base)
		}
	}
	if !hasSegments {
		return name, nil, nil
	}
	obj, err = w.Finish()
	if err != nil {
		return name, nil, fmt.Errorf("build object %s: %w", name, err)
	}
	return name, obj, nil
}

// mergeOf returns the origin of the merged segment that run repairs, or the zero value if the manifest lists no such
// segment. Without it, retention and recovery would take the repaired copy for a new upload.
func mergeOf(p *fsm.Partition, run memRun) segment.Merge {
	if len(run) == 0 {
		return segment.Merge{}
	}
	var bytes uint64
	for _, m := range run {
		bytes += uint64(len(m.data))
	}
	s, ok := p.FindSegment(run[0].base)
	if !ok || s.Sealed() || !s.Merged() || s.BaseOffset != run[0].base || s.SizeBytes != bytes {
		return segment.Merge{}
	}
	return segment.Merge{
		FirstUploadMs: s.FirstUploadMs, LastUploadMs: s.LastUploadMs, Level: s.Level, LogStart: p.LogStart, CompactedMs: p.CompactedMs,
	}
}
