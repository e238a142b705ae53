package scrub

import (
	"cmp"
	"iter"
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
	// LastPassEnd is when the last full pass ended. It is zero if none has.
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

// location identifies a segment by its partition and one of its offsets.
type location struct {
	PartitionID uint64 `json:"partition_id"`
	Offset      int64  `json:"offset"`
}

// pass is the state of a pass over the sealed segments, which goes by partition id and offset.
type pass struct {
	// Next is where the pass resumes.
	Next location `json:"next"`
	// Covered is the number of segments that the pass has checked.
	Covered int64 `json:"covered_segments"`
	// Skipped is set if the pass has left out segments that it could not read.
	Skipped bool `json:"skipped,omitempty"`
	// Ended is set between the end of the pass and the start of the next one.
	Ended bool `json:"ended,omitempty"`
}

// Progress returns the coverage of sealed history. It takes time in proportion to the manifest's entries in memory.
func (s *Scrubber) Progress() Progress {
	s.mu.Lock()
	current, lastEnd := s.pass, s.lastPassEnd
	s.mu.Unlock()
	progress := Progress{Enabled: s.cfg.BytesPerSecond > 0}
	var reached int64
	for p, ref := range ledReferences(s.cfg.Metadata.View(), s.ledShards(), location{}) {
		progress.TotalSegments += ref.Page.Segments
		if next := current.Next; current.Ended || p.ID < next.PartitionID || p.ID == next.PartitionID && ref.BaseOffset < next.Offset {
			reached += ref.Page.Segments
		}
	}
	if progress.Enabled {
		// The cursor may have passed segments before they were sealed or led here, and checked ones may be gone.
		progress.CoveredSegments, progress.LastPassEnd = min(current.Covered, reached), lastEnd
	}
	return progress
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
		for t := range view.Topics() {
			for _, id := range t.PartitionIDs {
				if p, ok := view.Partition(id); ok && !yield(p) {
					return
				}
			}
		}
	}
}

// ledReferences iterates over the page references of the given shards that end after from, by partition id and offset.
func ledReferences(view *fsm.View, leads map[uint32]bool, from location) iter.Seq2[*fsm.Partition, *fsm.Segment] {
	return func(yield func(*fsm.Partition, *fsm.Segment) bool) {
		if view.Sealed().References == 0 {
			return
		}
		var led []*fsm.Partition
		for p := range partitions(view) {
			if leads[p.Shard] && p.ID >= from.PartitionID {
				led = append(led, p)
			}
		}
		slices.SortFunc(led, func(a, b *fsm.Partition) int { return cmp.Compare(a.ID, b.ID) })
		for _, p := range led {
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
