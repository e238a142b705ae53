package merge

import (
	"cmp"
	"math"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// footerBytes approximates the size of a segment's entry in an object's footer, without the topic name.
const footerBytes = 96

// objectUsage describes how much of an object the manifest needs.
type objectUsage struct {
	name string
	// The sums over the listed segments.
	dataBytes, overheadBytes, trimmedBytes int64
	// firstIndexPosition is the lowest position of a listed segment's index.
	firstIndexPosition int64
	// shared is nil unless other shards have segments in the object too. The other fields then describe this shard's share.
	shared *sharedObject

	bytes, deadBytes, deadSinceMs int64
}

func (s *Shard) countSegment(p partition, seg *fsm.Segment) {
	o := s.objects[seg.Object]
	if o == nil {
		if fsm.IsLost(seg.Object) {
			return
		}
		o = &objectUsage{name: seg.Object, firstIndexPosition: math.MaxInt64}
		s.objects[seg.Object] = o
	}
	o.count(p.rules.name, p.Partition, seg)
}

// count adds a listed segment.
func (o *objectUsage) count(topic string, p *fsm.Partition, seg *fsm.Segment) {
	o.dataBytes += int64(seg.SizeBytes)
	o.overheadBytes += int64(seg.IndexBytes) + footerBytes + int64(len(topic))
	o.firstIndexPosition = min(o.firstIndexPosition, int64(seg.IndexPosition))
	if seg.BaseOffset < p.LogStart {
		share := float64(p.LogStart-seg.BaseOffset) / float64(seg.EndOffset-seg.BaseOffset)
		o.trimmedBytes += int64(math.Ceil(share * float64(seg.SizeBytes)))
	}
}

// measure computes the dead bytes. Their amount is an estimate, but whether there are any is exact, because the deadline
// depends on it: the listed segments fill the space before the first index if and only if no other segment has bytes.
func (o *objectUsage) measure(view *fsm.View, nowMs int64) {
	bytes, _ := view.ObjectBytes(o.name)
	o.bytes = int64(bytes)
	if unlisted := o.firstIndexPosition - segment.DataPosition - o.dataBytes; unlisted > 0 {
		o.deadBytes = max(unlisted, o.bytes-o.dataBytes-o.overheadBytes)
	}
	if o.deadBytes += o.trimmedBytes; o.deadBytes > 0 {
		// The time is unknown if the bytes died before an upgrade, or by a wrong clock. They cannot be older than their object.
		if o.deadSinceMs = view.ObjectDeadSinceMs(o.name); o.deadSinceMs == 0 || o.deadSinceMs > nowMs+maxClockSkewMs {
			o.deadSinceMs = min(fsm.ObjectCreatedMs(o.name), nowMs)
		}
	}
}

func (o *objectUsage) deadShare() float64 { return float64(o.deadBytes) / float64(o.bytes) }

// findPurges totals the shard's objects, and finds those that are due for Deadline or DeadBytes.
func (s *Shard) findPurges(view *fsm.View, nowMs int64) {
	var settled []*objectUsage
	var settledBytes int64
	for _, o := range s.objects {
		if o.shared == nil {
			o.measure(view, nowMs)
		} else {
			o.measureShare(view, nowMs)
		}
		if o.shared == nil || o.shared.firstShard == s.Number {
			s.Objects++
		}
		s.LiveBytes += o.bytes - o.deadBytes
		if o.deadBytes == 0 {
			continue
		}
		s.baseline.dead[o.name] = true
		s.DeadBytes += o.deadBytes
		s.DeadSinceMs = min(cmp.Or(s.DeadSinceMs, o.deadSinceMs), o.deadSinceMs)
		if deadlineMs := after(o.deadSinceMs, s.policy.PurgeWithin.Milliseconds()); deadlineMs <= nowMs {
			s.overdue = append(s.overdue, o)
			s.Due[Deadline].add(deadlineMs)
		}
		if after(o.deadSinceMs, s.policy.settleMs()) <= nowMs {
			settled = append(settled, o)
			settledBytes += o.deadBytes
		}
	}
	slices.SortFunc(s.overdue, func(a, b *objectUsage) int {
		return cmp.Or(cmp.Compare(a.deadSinceMs, b.deadSinceMs), cmp.Compare(a.name, b.name))
	})
	s.purgeableBytes = settledBytes
	if !s.isWasteful() {
		return
	}
	// The objects with the largest dead share free the most space for each byte that is copied.
	slices.SortFunc(settled, func(a, b *objectUsage) int {
		return cmp.Or(cmp.Compare(b.deadShare(), a.deadShare()), cmp.Compare(a.name, b.name))
	})
	for _, o := range settled {
		if !s.exceeds(settledBytes, purgeToPercent) {
			break
		}
		settledBytes -= o.deadBytes
		s.wasteful = append(s.wasteful, o)
		s.Due[DeadBytes].add(o.deadSinceMs + s.policy.settleMs())
	}
}

// isWasteful reports whether enough of the shard's bytes are dead for a purge without a deadline.
func (s *Shard) isWasteful() bool {
	return s.purgeableBytes >= negligibleBytes && s.exceeds(s.purgeableBytes, purgeAbovePercent)
}

func (s *Shard) exceeds(deadBytes, percent int64) bool {
	return 100*deadBytes > percent*(deadBytes+s.LiveBytes)
}

// purgeRuns returns the runs that move the live segments out of the first objects. An object may need several jobs, for
// example if its segments belong to different groups.
func (s *Shard) purgeRuns(due []*objectUsage) (runs []Run) {
	// An object whose remaining segments are all skipped yields no runs, so the search continues after it.
	for len(runs) == 0 && len(due) > 0 {
		var names []string
		for bytes := int64(0); len(due) > 0 && len(names) < fsm.MaxMergeSources && bytes < s.policy.objectBytes(); due = due[1:] {
			if !s.scope.skipsObject(due[0].name) {
				names = append(names, due[0].name)
				bytes += due[0].dataBytes
			}
		}
		s.runsIn(names, func(r Run, _ bool) { runs = append(runs, r) })
	}
	return runs
}
