package fsm

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func init() {
	declare((*mutation).dropObjects, commandRules{})
}

// object describes an object that a command has added to the manifest, and that is not marked for deletion.
type object struct {
	bytes uint64
	// live is the number of its segments in memory. For a page, it is the number of references.
	live uint32
	// sealed is the number of its segments in pages, including those in the release queue.
	sealed uint32
	// deadSinceMs is when the object first held bytes that are no longer needed. It is recorded from FeatureLevelMerges on.
	deadSinceMs int64
	// releasedMs is when the object last lost a segment while it had sealed ones, or 0.
	releasedMs int64
	// inDoubt is set if a recovery found a segment in the object that may be the only copy of its records.
	inDoubt bool
}

func (o object) listed() bool { return o.live+o.sealed > 0 }

// intact reports whether a PageEntry has all there is to know about the object.
func (o object) intact() bool { return o.deadSinceMs == 0 && o.releasedMs == 0 && !o.inDoubt }

func (o object) isSplit() bool { return o.sealed > 0 && !o.intact() }

// setObject stores the record of an object, unless the pages can restore it.
func (v *View) setObject(name string, o object) {
	if o.live == 0 && o.sealed > 0 && o.intact() {
		v.deleteObject(name)
		return
	}
	v.objects = v.objects.Set(name, o)
	if o.listed() {
		v.unused = v.unused.Delete(name)
	} else {
		v.unused = v.unused.Set(name, struct{}{})
	}
	if o.isSplit() {
		v.split = v.split.Set(name, struct{}{})
	} else {
		v.split = v.split.Delete(name)
	}
}

func (v *View) deleteObject(name string) {
	v.objects, v.unused, v.split = v.objects.Delete(name), v.unused.Delete(name), v.split.Delete(name)
}

// withDeadBytes records that an object holds bytes that are no longer needed. The earliest time counts, because it
// determines when the object must be purged.
func (m *mutation) withDeadBytes(o object, nowMs int64) object {
	backdated := m.featureLevel >= FeatureLevelUndelete && nowMs > 0 && nowMs < o.deadSinceMs // as when a topic leaves the trash
	if m.featureLevel >= FeatureLevelMerges && o.deadSinceMs == 0 || backdated {
		o.deadSinceMs = nowMs
	}
	return o
}

// releaseSegments decrements the reference counts of the segments' objects. It skips page references.
func (m *mutation) releaseSegments(segments []Segment, nowMs int64) {
	for i := range segments {
		if segments[i].Sealed() {
			continue
		}
		o, _ := m.objects.Get(segments[i].Object)
		if o.live--; o.sealed > 0 {
			o.releasedMs = max(o.releasedMs, nowMs, 1) // The reference count in the pages is now too high.
		}
		m.setObject(segments[i].Object, m.withDeadBytes(o, nowMs))
	}
}

// dropObjects marks objects for deletion. It skips objects that have live segments, or may have sealed ones. An object
// that is in doubt is forgotten instead. It then is an unknown object of an earlier recovery epoch, which the janitor
// reports and leaves to the operator.
func (m *mutation) dropObjects(c *metav1.DropObjects) *Rejection {
	for _, name := range c.GetObjects() {
		if r := validateString("objects", name, true); r != nil {
			return r
		}
	}
	unsealed := len(c.GetObjects()) == 1 && m.ProvesUnsealed(c.GetOrphanSegments())
	for _, name := range c.GetObjects() {
		if o, ok := m.objects.Get(name); ok {
			if unsealed && o.isSplit() { // The segments belonged to a discarded reference.
				o.sealed = 0
				m.setObject(name, o)
			}
			if o.listed() {
				continue
			}
			if m.deleteObject(name); o.inDoubt {
				continue
			}
		} else if m.MayBeSealed(name) && !unsealed {
			continue
		}
		if _, ok := m.dropped.Get(name); !ok {
			m.dropped = m.dropped.Set(name, m.newMarker(c.GetTimeMs()))
		}
		m.result.Dropped = append(m.result.Dropped, name)
	}
	return nil
}

// MayBeSealed reports whether an object may be unknown only because all its segments are sealed.
func (v *View) MayBeSealed(name string) bool {
	return v.sealed.References > 0 && v.generations.Swept(name) && !IsPage(name) && !v.ObjectKnown(name)
}

// ProvesUnsealed reports whether the segments in an object's footer prove that none of them is sealed.
func (v *View) ProvesUnsealed(segments []*metav1.SegmentEntry) bool {
	return len(segments) > 0 && !slices.ContainsFunc(segments, func(e *metav1.SegmentEntry) bool {
		return len(v.ReferencesIn(e.GetPartitionId(), e.GetBaseOffset(), e.GetEndOffset())) > 0
	})
}

// FooterEntries returns the entries of the segments in a footer.
func FooterEntries(footer *metav1.ObjectFooter) []*metav1.SegmentEntry {
	entries := make([]*metav1.SegmentEntry, len(footer.GetSegments()))
	for i, s := range footer.GetSegments() {
		entries[i] = s.GetEntry()
	}
	return entries
}

// ObjectUnneeded reports whether an object that the metadata does not list is provably unneeded. That is the case if
// each of its segments belongs to a deleted partition, or covers offsets that are stored in another object or were
// trimmed. An object with an unknown partition or offset may still be needed, because the metadata itself may be
// incomplete.
func (v *View) ObjectUnneeded(footer *metav1.ObjectFooter) bool {
	if footer.GetClusterId() != v.clusterID {
		return false
	}
	for _, s := range footer.GetSegments() {
		id := s.GetEntry().GetPartitionId()
		p, ok := v.Partition(id)
		switch {
		case !ok && id < v.nextPartition: // Ids are allocated in order, so the partition was deleted.
		case ok && p.topic == topicKey(s.GetTopicUuid()) && s.GetEntry().GetEndOffset() <= p.NextBase():
		default:
			return false
		}
	}
	return true
}
