package merge

import (
	"iter"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
)

// findMerge returns a run of the partition that is due for a merge, and the time since which it has been due.
//
// Segments are merged by levels, like the digits of a counter. An upload has level 0, and fanIn adjacent segments of one
// level become one segment of the next. The levels therefore fall from the oldest segment to the newest, and a record is
// copied once per level until its segment is no longer small. Merging each upload into the previous segment would leave
// fewer segments, but would copy the same records again and again.
func (s *Shard) findMerge(p partition) (run Run, sinceMs int64, found bool) {
	if p.rules.trashed || s.baseline.idle[p.ID] == p.Partition || s.scope.skipsPartition(p.ID) && !s.scope.writes(p.ID) {
		return Run{}, 0, false
	}
	for inputs := range s.policy.dueMerges(p, s.baseline.tailIndex(p), s.scope.skipsObject) {
		completing := &inputs[min(len(inputs), fanIn)-1]
		return Run{partition: p, Inputs: inputs, promoted: true}, fsm.ObjectCreatedMs(completing.Object), true
	}
	return Run{}, 0, false
}

// dueMerges returns the oldest due run of each stretch among the segments from the index first, newest stretch first.
//
// It walks backward through the stretches of small segments that have one level. A stretch includes the segments of
// lower levels that lie before or between them, which would otherwise never be merged.
func (p Policy) dueMerges(part partition, first int, skipsObject func(name string) bool) iter.Seq[[]fsm.Segment] {
	return func(yield func([]fsm.Segment) bool) {
		segments := part.Segments[first:]
		mergeable := func(i int) bool { return IsSmall(segments[i]) && !skipsObject(segments[i].Object) }
		growing := true // whether later merges and uploads can extend the stretch
		for to := len(segments); to > 0; {
			if !mergeable(to - 1) {
				to, growing = to-1, false
				continue
			}
			from, level := to-1, segments[to-1].Level
			for from > 0 && mergeable(from-1) && segments[from-1].Level <= level {
				from--
			}
			if inputs := p.dueIn(part, segments[from:to], level, growing); inputs != nil && !yield(inputs) {
				return
			}
			to = from
		}
	}
}

// MergedEnd returns the offset below which no merge is due in a partition of a topic. That is the base offset of the
// earliest run that is due, or UploadedEnd if there is none. Later uploads can still make the small segments at the end
// of the partition due. MergedEnd depends only on its arguments, and takes time in proportion to the segments.
func (p Policy) MergedEnd(t *fsm.Topic, part *fsm.Partition) int64 {
	return p.mergedEnd(partition{part, rulesOf(t)})
}

func (p Policy) mergedEnd(part partition) int64 {
	end := part.UploadedEnd
	for inputs := range p.dueMerges(part, 0, fsm.IsLost) {
		end = inputs[0].BaseOffset
	}
	return end
}

// IsSmall reports whether a segment is small enough to be merged with its neighbors.
func IsSmall(s fsm.Segment) bool { return s.SizeBytes < smallBytes && !s.Sealed() }

// dueIn returns the oldest run of a stretch that is due, or nil.
func (p Policy) dueIn(part partition, stretch []fsm.Segment, level uint32, growing bool) []fsm.Segment {
	if growing && len(stretch) <= minFanIn {
		return nil
	}
	for rest := stretch; len(rest) >= minFanIn; rest = rest[1:] {
		if level == 0 && part.expiresSoon(rest) {
			continue
		}
		switch n := part.copyable(rest, p.objectBytes()); {
		case n < fanIn && n == len(rest) && growing:
			return nil
		case n >= minFanIn:
			return rest[:n]
		}
	}
	return nil
}

// expiresSoon reports whether retention is too short to merge fanIn uploads like these. The partition then has at most
// fanIn times retentionSteps segments, and copying them shortly before their deletion is not worth it.
func (p partition) expiresSoon(uploads []fsm.Segment) bool {
	uploads = uploads[:min(len(uploads), fanIn)]
	e := extent{}.with(&uploads[0]).with(&uploads[len(uploads)-1])
	e.bytes = totalBytes(uploads)
	return !e.fitsRetention(p.rules)
}

// mergeRuns returns the runs that are due, followed by the other small segments in the objects that they use. Those
// are merged early, so that the objects are released as a whole and need no purge.
func (s *Shard) mergeRuns() []Run {
	if len(s.merges) == 0 {
		return nil
	}
	runs := slices.Clone(s.merges)
	due := make(map[uint64]bool, len(runs))
	for i := range runs {
		due[runs[i].ID] = true
	}
	s.runsIn(s.pack(Merge, runs).Sources, func(r Run, complete bool) {
		allSmall := !slices.ContainsFunc(r.Inputs, func(seg fsm.Segment) bool { return !IsSmall(seg) })
		if complete && allSmall && !due[r.ID] {
			r.promoted = true
			runs = append(runs, r)
		}
	})
	return runs
}
