package fsm

import "slices"

// A recovery keeps the page references of the backup as they are. Its caller unseals the entries that other objects
// overlap, and lets footers replace the pages that cannot be read. A reference that still overlaps an object has a lost
// page for which that would have taken too long.

// mayBeSealed reports whether an object that the backup does not know may have a segment in one of its pages. The
// recovery must then leave it unknown, because any record would contradict the reference count in the page.
func (rb *rebuild) mayBeSealed(o *FoundObject) bool {
	return rb.base.MayBeSealed(o.Name) && o.Footer != nil && !rb.base.ProvesUnsealed(FooterEntries(o.Footer))
}

// dropUnderReferences removes the found segments that overlap a page reference of the partition.
func (rb *rebuild) dropUnderReferences(p *Partition, found []*candidate) []*candidate {
	return slices.DeleteFunc(slices.Clone(found), func(s *candidate) bool {
		refs := rb.base.ReferencesIn(p.ID, s.BaseOffset, s.EndOffset)
		overlaps := slices.ContainsFunc(refs, func(ref Reference) bool { return ref.DeletedMs == 0 })
		if overlaps {
			rb.reject(s, "its offsets are sealed in a page that cannot be read; add --verify-all to use it")
		}
		return overlaps
	})
}

// releaseTrimmedReferences applies a log start offset that is newer than the backup to the references of a partition,
// which must still have the segments of the backup.
func (rb *rebuild) releaseTrimmedReferences(p *Partition) {
	n := p.SegmentIndex(p.LogStart)
	rb.queues.enqueue(p.ID, p.Segments[:n], rb.in.TimeMs)
	if p.trimmedMs = 0; n < len(p.Segments) && p.Segments[n].Sealed() && p.Segments[n].BaseOffset < p.LogStart {
		p.trimmedMs = rb.in.TimeMs
	}
}

// PageEntry returns the entry that a page would have for the object's segment of a partition, according to its footer.
// An object is sealed only while the manifest lists all its segments.
func (o *FoundObject) PageEntry(partitionID uint64) (PageEntry, bool) {
	entries := FooterEntries(o.Footer)
	for _, e := range entries {
		if e.GetPartitionId() == partitionID {
			return PageEntry{newSegment(o.Name, e), uint64(max(o.SizeBytes, 0)), uint32(len(entries))}, true
		}
	}
	return PageEntry{}, false
}
