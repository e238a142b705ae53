package fsm

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).sealSegments, commandRules{level: FeatureLevelHistory})
}

// Sealable reports whether element i of a partition's segments may become part of a new page.
//
// The object must be in a swept generation, so that no commit and no ordinary orphan has its name, and it must not
// await a purge. The last segment, lost ranges and their neighbors stay in memory, because writers, recoveries and
// committed reads consult them without reading the bucket.
func (v *View) Sealable(p *Partition, i int) bool {
	s := &p.Segments[i]
	if i == len(p.Segments)-1 || s.BaseOffset < p.LogStart {
		return false
	}
	if s.Sealed() {
		return true
	}
	if !v.generations.Swept(s.Object) || s.Transactions.Abandoned ||
		slices.ContainsFunc(p.Segments[max(i-1, 0):i+2], func(s Segment) bool { return IsLost(s.Object) }) {
		return false
	}
	o, _ := v.objects.Get(s.Object)
	return o.intact()
}

// sealSegments replaces a run with a page reference. It is a compare-and-swap on the hash of the entries, which
// includes the reference counts of their objects.
func (m *mutation) sealSegments(c *metav1.SealSegments) *Rejection {
	known, ok := m.Partition(c.GetPartitionId())
	if !ok {
		return reject(reason.PartitionNotFound, "partition id %d does not exist", c.GetPartitionId())
	}
	from, to := known.SegmentIndex(c.GetBaseOffset()), known.SegmentIndex(c.GetEndOffset())
	if from < to && known.Segments[from].Object == c.GetPage() {
		return nil // a retry
	}
	if r := m.checkNewPage(c); r != nil {
		return r
	}
	if t := m.TopicOf(known); t.compacts() && !known.HasSealed() { // Otherwise no pass can be running.
		return wrongState("topic %s is compacted, so its segments cannot be sealed", t.Name)
	}
	var sm summary
	for i := from; i < to; i++ {
		switch s := &known.Segments[i]; {
		case !m.Sealable(known, i) || sm.page.Segments+s.NumSegments() > MaxPageEntries:
			return wrongState("the segment at offset %d of partition id %d cannot be sealed", s.BaseOffset, known.ID)
		case s.Sealed():
			sm.add(s, s.Page)
		default:
			sm.addEntry(new(m.PageEntry(s)))
		}
	}
	if from >= to || sm.page.Hash != c.GetHash() {
		return wrongState("the segments from offset %d of partition id %d have changed", c.GetBaseOffset(), known.ID)
	}
	for i := from; i < to; i++ {
		m.moveIntoPage(&known.Segments[i])
	}
	ref := sm.reference(c.GetPage())
	m.setObject(ref.Object, object{bytes: c.GetPageBytes()})
	m.countReference(&ref, 1)
	p := *known
	p.Segments = slices.Concat(known.Segments[:from], []Segment{ref}, known.Segments[to:])
	m.partitions = m.partitions.Set(p.ID, &p)
	return nil
}

// checkNewPage rejects a page that the janitor may have deleted, as commitObject does for other objects.
func (v *View) checkNewPage(c *metav1.SealSegments) *Rejection {
	name := c.GetPage()
	if !IsPage(name) || len(name) > maxStringBytes || v.ObjectKnown(name) {
		return invalid("page", "%s is not the name of a new page", quoteShort(name))
	}
	if r := v.checkNeverMarked("page", name, c.GetCheckedIndex()); r != nil {
		return r
	}
	return v.checkOpen("page", name)
}

// moveIntoPage updates the reference counts for a segment or a reference that a new page replaces.
func (m *mutation) moveIntoPage(s *Segment) {
	if s.Sealed() {
		m.countReference(s, -1)
		return
	}
	o, _ := m.objects.Get(s.Object)
	o.live, o.sealed = o.live-1, o.sealed+1
	m.setObject(s.Object, o)
}

// countReference counts a new reference, or one that is gone if sign is -1. A page is deleted after its last reference.
func (m *mutation) countReference(ref *Segment, sign int64) {
	m.sealed.count(ref, sign)
	page, _ := m.objects.Get(ref.Object)
	page.live = uint32(int64(page.live) + sign) //nolint:gosec // A page has at most MaxPageEntries references.
	m.setObject(ref.Object, page)
}
