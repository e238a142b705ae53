package fsm

import (
	"cmp"
	"iter"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

func init() {
	declare((*mutation).unsealSegments, commandRules{level: FeatureLevelHistory})
	declare((*mutation).discardReference, commandRules{level: FeatureLevelHistory})
}

// maxUnsealEntries limits the entries in a command, which then has about 150 kB.
const maxUnsealEntries = 1024

// UnsealCommands returns the commands that unseal the wanted entries of a reference, in the order in which they must be
// applied. entries must be all entries of the reference.
func UnsealCommands(ref *Reference, entries []PageEntry, wanted func(i int) bool) iter.Seq[*metav1.Command] {
	part := func(entries []PageEntry) *metav1.SegmentRef {
		if len(entries) == 0 {
			return nil
		}
		return new(NewReference(ref.Object, entries)).Ref(ref.PartitionID)
	}
	return func(yield func(*metav1.Command) bool) {
		start := 0 // the first entry of what is left of the reference
		for from := 0; from < len(entries); from++ {
			if !wanted(from) {
				continue
			}
			to := from + 1
			for to < min(len(entries), from+maxUnsealEntries) && wanted(to) {
				to++
			}
			c := &metav1.UnsealSegments{PartitionId: ref.PartitionID, Page: ref.Object, Before: part(entries[start:from]), After: part(entries[to:])}
			for i := from; i < to; i++ {
				c.Entries = append(c.Entries, entries[i].proto())
			}
			if !yield(NewCommand(c)) {
				return
			}
			start, from = to, to-1
		}
	}
}

// Unsealed returns the view after a command from UnsealCommands. A recovery uses it on a backup.
func (v *View) Unsealed(cmd *metav1.Command) (*View, error) {
	next := *v
	if r := (&mutation{View: &next, result: &metav1.Result{}}).unsealSegments(cmd.GetUnsealSegments()); r != nil {
		return nil, r
	}
	return &next, nil
}

// unsealSegments splits a reference. Page names are never reused, and a reference only shrinks, so a late or repeated
// command no longer adds up to any reference.
func (m *mutation) unsealSegments(c *metav1.UnsealSegments) *Rejection {
	if len(c.GetEntries()) == 0 {
		return invalid("entries", "must not be empty")
	}
	var (
		sm      summary
		parts   []Segment // what replaces the reference
		entries = make([]PageEntry, len(c.GetEntries()))
	)
	addReference := func(message *metav1.SegmentRef) {
		if message != nil {
			part := newReference(message)
			part.Object = c.GetPage()
			sm.add(&part, part.Page)
			parts = append(parts, part)
		}
	}
	addReference(c.GetBefore())
	for i, e := range c.GetEntries() {
		entries[i] = newPageEntry(e)
		sm.addEntry(&entries[i])
		parts = append(parts, entries[i].Segment)
	}
	addReference(c.GetAfter())
	refs := m.ReferencesIn(c.GetPartitionId(), sm.ref.BaseOffset, sm.ref.EndOffset)
	if len(refs) != 1 || refs[0].Object != c.GetPage() || !sm.matches(&refs[0].Segment) {
		return wrongState("partition id %d has no reference to these entries of page %s", c.GetPartitionId(), quoteShort(c.GetPage()))
	}
	for i := range parts {
		if parts[i].Sealed() {
			m.countReference(&parts[i], 1)
		}
	}
	m.countReference(&refs[0].Segment, -1)
	if refs[0].DeletedMs != 0 {
		m.unsealReleased(&refs[0], parts, entries)
	} else {
		m.unsealListed(&refs[0], parts, entries)
	}
	return nil
}

// takeFromPage returns the record of an entry's object, in which the entry no longer counts as sealed.
func (m *mutation) takeFromPage(e *PageEntry) object {
	o, ok := m.objects.Get(e.Object)
	if !ok {
		o = object{bytes: e.ObjectBytes, sealed: e.ObjectSegments}
	}
	o.sealed--
	return o
}

// unsealListed replaces a reference in its partition, and finishes a trim that has ended inside the reference.
func (m *mutation) unsealListed(ref *Reference, parts []Segment, entries []PageEntry) {
	for i := range entries {
		o := m.takeFromPage(&entries[i])
		o.live++
		m.setObject(entries[i].Object, o)
	}
	known, _ := m.Partition(ref.PartitionID)
	p, i := *known, known.SegmentIndex(ref.BaseOffset)
	p.Segments = slices.Concat(known.Segments[:i], parts, known.Segments[i+1:])
	if ref.BaseOffset < p.LogStart {
		m.releaseTrimmed(&p, p.trimmedMs)
	}
	m.setResized(&p)
}

// unsealReleased releases entries of a reference in the release queue. An object without other segments is marked at
// once, with the time at which its last records were deleted, so that the wait in the queue counts toward its grace
// period.
func (m *mutation) unsealReleased(ref *Reference, parts []Segment, entries []PageEntry) {
	for i := range entries {
		name, o := entries[i].Object, m.takeFromPage(&entries[i])
		o.deadSinceMs, o.releasedMs = min(cmp.Or(o.deadSinceMs, ref.DeletedMs), ref.DeletedMs), max(o.releasedMs, ref.DeletedMs)
		if o.inDoubt = o.inDoubt || ref.InDoubt; o.listed() || o.inDoubt {
			m.setObject(name, o)
			continue
		}
		m.deleteObject(name)
		m.dropped = m.dropped.Set(name, marker{timeMs: o.releasedMs})
		m.result.Dropped = append(m.result.Dropped, name)
	}
	var rest []Reference
	for i := range parts {
		if parts[i].Sealed() {
			rest = append(rest, Reference{Segment: parts[i], PartitionID: ref.PartitionID, DeletedMs: ref.DeletedMs, InDoubt: ref.InDoubt})
		}
	}
	m.replaceReleased(ref, rest)
}

// discardReference gives up on the entries of a released reference. An object that they shared with other segments
// keeps too high a count of sealed ones, until dropObjects gets the proof of that.
func (m *mutation) discardReference(c *metav1.DiscardReference) *Rejection {
	refs := m.ReferencesIn(c.GetPartitionId(), c.GetBaseOffset(), c.GetBaseOffset()+1)
	if len(refs) != 1 || refs[0].Object != c.GetPage() || refs[0].DeletedMs == 0 {
		return wrongState("the release queue of partition id %d has no such reference to page %s", c.GetPartitionId(), quoteShort(c.GetPage()))
	}
	m.countReference(&refs[0].Segment, -1)
	m.replaceReleased(&refs[0], nil)
	return nil
}

// replaceReleased replaces a reference in its release queue.
func (m *mutation) replaceReleased(ref *Reference, rest []Reference) {
	queue, _ := m.released.Get(ref.PartitionID)
	i := slices.IndexFunc(queue, func(r Reference) bool { return r.BaseOffset == ref.BaseOffset })
	if queue = slices.Concat(queue[:i], rest, queue[i+1:]); len(queue) > 0 {
		m.released = m.released.Set(ref.PartitionID, queue)
	} else {
		m.released = m.released.Delete(ref.PartitionID)
	}
}

// enqueue adds the page references among deleted segments to their partition's release queue.
func (v *View) enqueue(partitionID uint64, deleted []Segment, nowMs int64) {
	v.enqueueAs(Reference{PartitionID: partitionID, DeletedMs: max(nowMs, 1)}, deleted)
}

// enqueueAs is like enqueue, but takes everything except the segments from a template.
func (v *View) enqueueAs(ref Reference, deleted []Segment) {
	partitionID := ref.PartitionID
	queue, _ := v.released.Get(partitionID)
	n := len(queue)
	queue = slices.Clip(queue)
	for i := range deleted {
		if deleted[i].Sealed() {
			ref.Segment = deleted[i]
			queue = append(queue, ref)
		}
	}
	if len(queue) > n {
		v.released = v.released.Set(partitionID, queue)
	}
}

// ReleaseQueues iterates over the page references whose records were deleted. Each queue belongs to one partition, is
// sorted by offset, and must not be modified.
func (v *View) ReleaseQueues() iter.Seq[[]Reference] { return persistent.Values(v.released.All()) }

// SplitObjects iterates over the objects that have dead bytes while some of their segments are sealed. They can be
// neither purged nor deleted until those are unsealed.
func (v *View) SplitObjects() iter.Seq[string] {
	return func(yield func(string) bool) {
		for name := range v.split.All() {
			if !yield(name) {
				return
			}
		}
	}
}

// ObjectHasSealed reports whether an object in memory has sealed segments too.
func (v *View) ObjectHasSealed(name string) bool {
	o, _ := v.objects.Get(name)
	return o.sealed > 0
}

// ReleasesInFlight returns the number of objects that have lost a segment while they were sealed, and are still in
// memory. It takes time in proportion to all objects in memory.
func (v *View) ReleasesInFlight() (n int) {
	for _, o := range v.objects.All() {
		if o.releasedMs != 0 {
			n++
		}
	}
	for _, d := range v.dropped.All() {
		if d.index == 0 { // unsealReleased sets no index
			n++
		}
	}
	return n
}

// ObjectSegments returns the number of segments that the manifest lists for an object in memory, sealed or not.
func (v *View) ObjectSegments(name string) int {
	o, _ := v.objects.Get(name)
	return int(o.live + o.sealed)
}

// UnsealedForPurges returns the number of segments in the objects that were split and are now wholly in memory, by
// their ObjectDeadSinceMs. It takes time in proportion to all objects in memory.
func (v *View) UnsealedForPurges() map[int64]int {
	segments := make(map[int64]int)
	for _, o := range v.objects.All() {
		if o.releasedMs != 0 && o.sealed == 0 {
			segments[o.deadSinceMs] += int(o.live)
		}
	}
	return segments
}
