package merge

import (
	"cmp"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// A full survey reads every segment, which is too slow to repeat for each job. It therefore divides each partition at a
// settled offset, below which neither an upload nor a merge can make a merge due. The segments from there on are the
// tail. A refresh reads only the tails that have changed or had a merge due, the recent uploads, and the purges and
// compactions that are due already.
//
// A refresh builds its runs from the current view, so an old survey never causes a job on segments that are gone. It
// can only miss work until the next full survey: a purge or a compaction that has become due, a merge after a config
// change, or one of settled segments after a rewrite.

// baseline is what a full survey of a shard leaves for the refreshes, which share it and do not modify it.
type baseline struct {
	// settled holds the settled offsets by partition id. The offset of a partition that the survey did not see is 0.
	settled map[uint64]int64
	// idle holds the partitions in which no merge was due, by id. Any change replaces a partition with a new one.
	idle map[uint64]*fsm.Partition
	// locations holds all segments of the objects that are due for a purge, and the settled segments of the objects that
	// a merge may read.
	locations map[string][]location
	// dead is the set of the objects with dead bytes.
	dead map[string]bool
	// waitingSinceMs is like Shard.DeadSinceMs for the objects that are not due for a purge.
	waitingSinceMs int64
}

func newBaseline() *baseline {
	return &baseline{
		settled: make(map[uint64]int64), idle: make(map[uint64]*fsm.Partition),
		locations: make(map[string][]location), dead: make(map[string]bool),
	}
}

// location identifies a segment by its last offset, which stays valid when other segments are trimmed or merged.
type location struct {
	partitionID uint64
	offset      int64
}

// tailIndex returns the index of the first segment that is not settled.
func (b *baseline) tailIndex(p partition) int { return p.SegmentIndex(b.settled[p.ID]) }

// settledOffset returns where the tail of a partition starts. The tail includes the small segments before the earliest
// due run, or before the end of the partition, because the result of a merge or an upload can complete their stretch.
func settledOffset(part partition, mergedEnd int64) int64 {
	offset := mergedEnd
	for _, seg := range slices.Backward(part.Segments[:part.SegmentIndex(offset)]) {
		if !IsSmall(seg) || fsm.IsLost(seg.Object) {
			break
		}
		offset = seg.BaseOffset
	}
	return offset
}

// locateSegments records where the segments are that runsIn and refreshPurges would otherwise have to search for.
func (s *Shard) locateSegments() {
	purged := s.purgedObjects()
	merged := make(map[string]bool)
	for _, p := range s.partitions {
		for _, seg := range p.Segments[s.baseline.tailIndex(p):] {
			if IsSmall(seg) {
				merged[seg.Object] = true
			}
		}
	}
	for _, p := range s.partitions {
		tail := s.baseline.tailIndex(p)
		for i := range p.Segments {
			if seg := &p.Segments[i]; purged[seg.Object] != nil || i < tail && merged[seg.Object] {
				s.baseline.locations[seg.Object] = append(s.baseline.locations[seg.Object], location{p.ID, seg.EndOffset - 1})
			}
		}
	}
	for name := range s.baseline.dead {
		if purged[name] == nil {
			s.baseline.waitingSinceMs = earlier(s.baseline.waitingSinceMs, s.objects[name].deadSinceMs)
		}
	}
}

// purgedObjects returns the objects that are due for a purge, for either reason.
func (s *Shard) purgedObjects() map[string]*objectUsage {
	objects := make(map[string]*objectUsage, len(s.overdue)+len(s.wasteful))
	for _, o := range slices.Concat(s.overdue, s.wasteful) {
		objects[o.name] = o
	}
	return objects
}

// earlier returns the earlier of two times, either of which may be 0 for none.
func earlier(aMs, bMs int64) int64 { return min(cmp.Or(aMs, bMs), cmp.Or(bMs, aMs)) }

// refresh updates the result of a survey, or of an earlier refresh, to a later view. It does not modify last, which the
// metrics may be reading. Objects and LiveBytes remain those of the full survey, and the dead bytes only decrease.
func (p Policy) refresh(last []*Shard, view *fsm.View, now time.Time, scope Scope) []*Shard {
	previous := make(map[uint32]*Shard, len(last))
	compactions := make(map[uint64]*Compaction)
	for _, s := range last {
		previous[s.Number] = s
		for i := range s.compactions {
			compactions[s.compactions[i].ID] = &s.compactions[i].Compaction
		}
	}
	shards := make(map[uint32]*Shard, len(last))
	for part := range scope.partitions(view) {
		s := shards[part.Shard]
		if s == nil {
			s = &Shard{Number: part.Shard, policy: p, scope: &scope, baseline: newBaseline()}
			if old := previous[part.Shard]; old != nil {
				s.baseline, s.Objects, s.LiveBytes = old.baseline, old.Objects, old.LiveBytes
				s.SealedSegments, s.Pages, s.Segments = old.SealedSegments, old.Pages, old.SealedSegments-old.Pages
				s.refreshPurges(old, view)
			}
			shards[part.Shard] = s
		}
		switch c := compactions[part.ID]; {
		case !part.rules.compacts:
		case c == nil || c.State == CompactionDue:
			s.addCompaction(compaction{part, p.compactionOf(part, now.UnixMilli())})
		default:
			s.addCompaction(compaction{part, *c})
		}
		s.addPartition(part, now.UnixMilli())
	}
	return sortShards(shards)
}

// refreshPurges takes over the purges that are not done yet, and subtracts the dead bytes of the others.
func (s *Shard) refreshPurges(old *Shard, view *fsm.View) {
	s.DeadBytes, s.purgeableBytes, s.DeadSinceMs = old.DeadBytes, old.purgeableBytes, s.baseline.waitingSinceMs
	done := make(map[*objectUsage]bool)
	pending := func(due []*objectUsage) (rest []*objectUsage) {
		for _, o := range due {
			switch {
			case done[o]: // It was due for both reasons.
			case s.usesObject(view, o.name):
				rest = append(rest, o)
				s.DeadSinceMs = earlier(s.DeadSinceMs, o.deadSinceMs)
			default:
				done[o] = true
				s.DeadBytes -= o.deadBytes
				s.purgeableBytes -= o.deadBytes
			}
		}
		return rest
	}
	s.overdue, s.wasteful = pending(old.overdue), pending(old.wasteful)
	for _, o := range s.overdue {
		s.Due[Deadline].add(after(o.deadSinceMs, s.policy.PurgeWithin.Milliseconds()))
	}
	if s.isWasteful() { // Otherwise the list only keeps the age of its dead bytes.
		for _, o := range s.wasteful {
			s.Due[DeadBytes].add(o.deadSinceMs + s.policy.settleMs())
		}
	}
}

// usesObject reports whether the shard still has a segment in an object that was due for a purge.
func (s *Shard) usesObject(view *fsm.View, name string) bool {
	return slices.ContainsFunc(s.baseline.locations[name], func(l location) bool {
		p, ok := view.Partition(l.partitionID)
		if !ok || p.Shard != s.Number {
			return false
		}
		seg, ok := p.FindSegment(l.offset)
		return ok && seg.Object == name
	})
}
