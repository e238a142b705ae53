package scrub

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// Progress describes how much of the sealed history the scrubber has checked. A pass over it can span many rounds.
type Progress struct {
	// Enabled is false if the scrubber is disabled. It then covers nothing.
	Enabled bool
	// TotalSegments is the number of sealed segments in the partitions that this node leads. CoveredSegments is how many
	// of them the current pass has checked, or the last pass if the next one has not started yet.
	CoveredSegments, TotalSegments int64
	// LastPassEnd is when the last full pass ended. It is zero if a shard that this node leads has not had one here.
	LastPassEnd time.Time
}

// Ratio returns the covered fraction. Without sealed segments it is 0 until a pass has ended, because a node that has
// just started leads nothing yet.
func (p Progress) Ratio() float64 {
	switch {
	case p.TotalSegments > 0:
		return float64(p.CoveredSegments) / float64(p.TotalSegments)
	case p.LastPassEnd.IsZero():
		return 0
	default:
		return 1
	}
}

// Progress returns the coverage of sealed history. It takes time in proportion to the manifest's entries in memory.
func (s *Scrubber) Progress() Progress {
	progress, leads := Progress{Enabled: s.cfg.BytesPerSecond > 0}, s.ledShards()
	var passes map[uint32]pass
	if progress.Enabled {
		s.mu.Lock()
		passes = maps.Clone(s.passes)
		s.mu.Unlock()
	}
	reached := make(map[uint32]int64)
	for p, ref := range references(s.cfg.Metadata.View(), func(shard uint32) bool { return leads[shard] }, location{}) {
		progress.TotalSegments += ref.Page.Segments
		// A reference does not tell the offsets of its segments, so assume that they are spread evenly.
		offsets := ref.EndOffset - ref.BaseOffset
		passed := min(max(passes[p.Shard].reachedOffset(p.ID)-ref.BaseOffset, 0), offsets)
		reached[p.Shard] += ref.Page.Segments * passed / offsets
	}
	var ends []time.Time
	for shard := range leads {
		// The pass may have skipped some of the segments that it has reached, and checked ones may be gone.
		progress.CoveredSegments += min(passes[shard].Covered, reached[shard])
		ends = append(ends, passes[shard].LastEnd)
	}
	if len(ends) > 0 {
		progress.LastPassEnd = slices.MinFunc(ends, time.Time.Compare)
	}
	return progress
}

// reachedOffset returns how far the pass has come in a partition. It has not checked what was sealed there afterward.
func (p pass) reachedOffset(partitionID uint64) int64 {
	if partitionID == p.Next.PartitionID {
		return p.Next.Offset
	}
	i, ok := slices.BinarySearchFunc(p.Visited, partitionID, func(l location, id uint64) int { return cmp.Compare(l.PartitionID, id) })
	if !ok {
		return 0
	}
	return p.Visited[i].Offset
}

// covers reports whether a cursor at l has passed an offset of a partition.
func (l location) covers(partitionID uint64, offset int64) bool {
	return partitionID < l.PartitionID || partitionID == l.PartitionID && offset < l.Offset
}

// ledShards returns the shards that this node leads.
func (s *Scrubber) ledShards() map[uint32]bool {
	leads := make(map[uint32]bool)
	for _, r := range s.cfg.Replicas() {
		if !r.IsMetadata && r.IsLeader() {
			leads[r.Shard] = true
		}
	}
	return leads
}

// partitions iterates over the partitions of all topics.
func partitions(view *fsm.View) iter.Seq[*fsm.Partition] {
	return func(yield func(*fsm.Partition) bool) {
		for t := range view.StoredTopics() {
			for _, id := range t.PartitionIDs {
				if p, ok := view.Partition(id); ok && !yield(p) {
					return
				}
			}
		}
	}
}

// references iterates over the page references of the wanted shards that end after from, by partition id and offset.
func references(view *fsm.View, wanted func(shard uint32) bool, from location) iter.Seq2[*fsm.Partition, *fsm.Segment] {
	return func(yield func(*fsm.Partition, *fsm.Segment) bool) {
		if view.Sealed().References == 0 {
			return
		}
		var sorted []*fsm.Partition
		for p := range partitions(view) {
			if wanted(p.Shard) && p.ID >= from.PartitionID {
				sorted = append(sorted, p)
			}
		}
		slices.SortFunc(sorted, func(a, b *fsm.Partition) int { return cmp.Compare(a.ID, b.ID) })
		for _, p := range sorted {
			i := 0
			if p.ID == from.PartitionID {
				i = p.SegmentIndex(from.Offset)
			}
			for ; i < len(p.Segments); i++ {
				if p.Segments[i].Sealed() && !yield(p, &p.Segments[i]) {
					return
				}
			}
		}
	}
}
