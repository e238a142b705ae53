package fsm

import (
	"slices"
	"sort"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func init() {
	declare((*mutation).replaceSegments, commandRules{level: FeatureLevelReplace, appliesBelowLevel: true})
}

// replaceSegments points segments of the manifest at a replacement object that holds the same offsets. Each segment is
// a separate compare-and-swap, which fails unless the manifest still lists that segment in the old object. If two nodes
// repair the same object, the first one wins and the second changes nothing. The replaced segments are released, and
// the janitor deletes the old object once it has no live segments. The command has no time, so an object that keeps some
// of its segments is purged without delay.
func (m *mutation) replaceSegments(c *metav1.ReplaceSegments) *Rejection {
	name := c.GetReplacement()
	if r := validateString("object", c.GetObject(), true); r != nil {
		return r
	}
	if name == c.GetObject() {
		return invalid("replacement", "object %s cannot replace itself", name)
	}
	var replaced []Segment
	r := m.commitObject("replacement", name, c.GetReplacementBytes(), c, 0, func(e *metav1.SegmentEntry) metav1.SegmentOutcome {
		old, outcome := m.replaceSegment(c.GetObject(), name, c.GetShard(), e)
		if outcome == metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED {
			replaced = append(replaced, old)
		}
		return outcome
	})
	m.releaseSegments(replaced, 0)
	return r
}

// replaceSegment replaces one segment and, on success, returns the previous one.
func (m *mutation) replaceSegment(object, replacement string, shard uint32, e *metav1.SegmentEntry) (Segment, metav1.SegmentOutcome) {
	known, ok := m.Partition(e.GetPartitionId())
	if !ok || known.Shard != shard {
		return Segment{}, metav1.SegmentOutcome_SEGMENT_OUTCOME_NO_PARTITION
	}
	seg := newSegment(replacement, e)
	i := sort.Search(len(known.Segments), func(i int) bool { return known.Segments[i].EndOffset >= seg.EndOffset })
	if i == len(known.Segments) {
		return Segment{}, metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE
	}
	old := known.Segments[i]
	switch {
	case old == seg:
		return Segment{}, metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED
	case old.Object != object || old.BaseOffset != seg.BaseOffset || old.EndOffset != seg.EndOffset ||
		old.SizeBytes != seg.SizeBytes || old.MaxTimestampMs != seg.MaxTimestampMs || old.Transactions != seg.Transactions:
		return Segment{}, metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE
	}
	p := *known
	p.Segments = slices.Clone(p.Segments)
	p.Segments[i] = seg
	m.partitions = m.partitions.Set(p.ID, &p)
	return old, metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED
}
