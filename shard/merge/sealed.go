package merge

import "github.com/streamhouse/streamhouse/fsm"

// MaxUnsealedSegments limits the segments of a topic that is unsealed so that it can be compacted. They take about 500
// MB of every node's memory.
const MaxUnsealedSegments = 1_000_000

// TooLargeToUnseal reports whether a topic with sealed segments has too many segments to be compacted.
func TooLargeToUnseal(view *fsm.View, t *fsm.Topic) bool {
	var segments, elements int64
	for _, id := range t.PartitionIDs {
		if p, ok := view.Partition(id); ok {
			segments, elements = segments+p.NumSegments(), elements+int64(len(p.Segments))
		}
	}
	return segments > MaxUnsealedSegments && segments > elements
}

// countSealed counts an element of a partition's segments if it is a page reference, or if its object has sealed
// segments. A survey sees only a part of such an object, and so cannot measure it. The object is unsealed soon after it
// gets dead bytes.
func (s *Shard) countSealed(view *fsm.View, seg *fsm.Segment) (counted bool) {
	switch {
	case seg.Sealed():
		s.Pages++
		s.SealedSegments += int(seg.Page.Segments)
		s.sealedUsage = s.sealedUsage.Plus(seg.Page.Usage)
	case view.Sealed().References > 0 && view.ObjectHasSealed(seg.Object):
		s.sealedUsage = s.sealedUsage.Plus(new(view.PageEntry(seg)).Usage())
	default:
		return false
	}
	return true
}
