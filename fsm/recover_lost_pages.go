package fsm

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// An older backup refers to pages that the cluster has since replaced or released, and the objects behind them may have
// been purged or deleted too. Such a page cannot be rebuilt, so the recovery removes its references, and chooses among
// the footers of its period as if there were no backup for those offsets.

// LostPages describes the pages of a backup that cannot be read, and the objects of their period.
type LostPages struct {
	// First and Last are the generations of the period. It includes all generations of References.
	First, Last uint32
	// References holds every reference with objects in the period whose page is corrupt or missing.
	References []Reference
	// Sealed holds what the readable pages say about the objects of the period, by name.
	Sealed map[string]SealedObject
}

// SealedObject describes an object that has entries in readable pages.
type SealedObject struct {
	// Bytes and Segments are the ObjectBytes and the ObjectSegments of its entries, and Entries is their number.
	Bytes             uint64
	Segments, Entries uint32
}

// Includes reports whether an object belongs to the period.
func (l *LostPages) Includes(name string) bool {
	generation := GenerationOf(name)
	return l.First <= generation && generation <= l.Last && !IsPage(name)
}

// MayList reports whether a lost page may have listed an object, because the backup and its readable pages do not
// account for all its segments.
func (l *LostPages) MayList(base *View, name string) bool {
	if !l.Includes(name) || base.ObjectDropped(name) {
		return false
	}
	o, known := l.record(base, name)
	return !known || o.sealed > l.Sealed[name].Entries
}

// record returns the backup's record of an object, from memory or from a readable page.
func (l *LostPages) record(base *View, name string) (object, bool) {
	if o, ok := base.objects.Get(name); ok {
		return o, true
	}
	s, ok := l.Sealed[name]
	return object{bytes: s.Bytes, sealed: s.Segments}, ok
}

// removeLostReferences replaces the backup with one that lacks the references to lost pages. Their entries count as
// unsealed, so that the remaining pages and the records of the objects agree. The result serves only to rebuild the
// manifest, because its partitions have holes.
func (rb *rebuild) removeLostReferences() {
	lost, base := rb.in.LostPages, rb.base
	if lost == nil {
		return
	}
	v := *base
	rb.base, rb.lostReferences, rb.formerlySealed = &v, make(map[uint64][]Reference), make(map[string]bool)
	m := &mutation{View: &v}
	for i := range lost.References {
		ref := &lost.References[i]
		v.sealed.count(&ref.Segment, -1)
		if ref.DeletedMs != 0 {
			m.replaceReleased(ref, nil)
			continue
		}
		known, _ := v.Partition(ref.PartitionID)
		p, k := *known, known.SegmentIndex(ref.BaseOffset)
		p.Segments = slices.Concat(known.Segments[:k], known.Segments[k+1:])
		v.partitions = v.partitions.Set(p.ID, &p)
		rb.lostReferences[p.ID] = append(rb.lostReferences[p.ID], *ref)
		rb.found[p.ID] = nil // The partition must be rebuilt even if no object is found.
	}
	unseal := func(name string) {
		if o, known := lost.record(base, name); known && lost.MayList(base, name) {
			remaining := lost.Sealed[name].Entries
			o.live, o.sealed = o.live+o.sealed-remaining, remaining
			v.setObject(name, o)
			rb.formerlySealed[name] = true
		}
	}
	for name := range base.objects.All() {
		unseal(name)
	}
	for name := range lost.Sealed {
		unseal(name)
	}
}

// lostReferenceAt returns the removed reference that had an offset.
func (rb *rebuild) lostReferenceAt(partitionID uint64, offset int64) (*Reference, bool) {
	refs := rb.lostReferences[partitionID]
	i := slices.IndexFunc(refs, func(ref Reference) bool { return ref.BaseOffset <= offset && offset < ref.EndOffset })
	if i < 0 {
		return nil, false
	}
	return &refs[i], true
}

// fitsLostReference reports whether a segment of an object lies within the offsets and the generations of a removed
// reference.
func (rb *rebuild) fitsLostReference(name string, e *metav1.SegmentEntry) bool {
	ref, ok := rb.lostReferenceAt(e.GetPartitionId(), e.GetBaseOffset())
	generation := GenerationOf(name)
	return ok && e.GetEndOffset() <= ref.EndOffset && ref.Page.FirstGeneration <= generation && generation <= ref.Page.LastGeneration
}

// addFormerlySealed offers the segments of an object that lost pages may have listed. It reports whether the object has
// been dealt with.
func (rb *rebuild) addFormerlySealed(o *FoundObject) bool {
	known := rb.base.ObjectKnown(o.Name)
	if rb.in.LostPages == nil || known && !rb.formerlySealed[o.Name] || o.Footer.GetClusterId() != rb.in.ClusterID {
		return false
	}
	fits := func(s *metav1.FooterSegment) bool { return rb.fitsLostReference(o.Name, s.GetEntry()) }
	if !known && !slices.ContainsFunc(o.Footer.GetSegments(), fits) {
		return false
	}
	for _, s := range o.Footer.GetSegments() {
		p, exists := rb.base.Partition(s.GetEntry().GetPartitionId())
		switch {
		case fits(s):
			rb.addCandidate(o, s).formerlySealed = true
		case !exists || s.GetEntry().GetEndOffset() <= p.LogStart:
			rb.released[o.Name] = true
		case !known: // A sealed object would be known by this segment, so this one is an orphan that the janitor has kept.
			rb.inDoubt[o.Name] = true
		}
	}
	return !known
}
