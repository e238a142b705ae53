package fsm

import (
	"cmp"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// provenLogStart returns the log start offset in a footer, or 0 if it may no longer apply. A later recovery may have
// missed both a shard's upload and the deletion before it, and given the offsets to other records. That cannot happen
// to offsets that a merge has read from the manifest, or that a mirror's source has assigned.
func (rb *rebuild) provenLogStart(o *FoundObject, s *metav1.FooterSegment) int64 {
	seg := newSegment(o.Name, s.GetEntry())
	recoveredSince := slices.ContainsFunc(rb.in.Epochs, func(epoch string) bool { return epoch > o.RecoveryID })
	if recoveredSince && !seg.Merged() && !s.GetEntry().GetMirrored() {
		return 0
	}
	return s.GetLogStartOffset()
}

// A deletion that ends inside an upload in flight makes the manifest reject that upload. If another deletion then ends
// where the next upload starts, the manifest accepts that one, and its writes are acknowledged as durable. A backup
// from between the two deletions has only the rejected upload, whose footer alone shows that the next one can follow.

// hasOvertakenUploads reports whether records of any partition were deleted before their upload.
func (v *View) hasOvertakenUploads() bool {
	for p := range v.partitions.Values() {
		if p.LogStart > p.UploadedEnd {
			return true
		}
	}
	return false
}

// mayHaveRejectedUpload reports whether an object has unneeded bytes, and is so recent that an upload which overlapped
// it can still be committed.
func (v *View) mayHaveRejectedUpload(name string) bool {
	o, known := v.objects.Get(name)
	unneeded := known && (o.deadSinceMs != 0 || !o.listed()) || v.ObjectDropped(name)
	return unneeded && !IsPage(name) && GenerationOf(name)+1 >= v.generations.FirstOpen()
}

// addRejectedUploads offers the segments of a known object that a deletion has kept out of the manifest, although they
// have retained records.
func (rb *rebuild) addRejectedUploads(o *FoundObject) {
	for _, s := range o.Footer.GetSegments() {
		e := s.GetEntry()
		p, ok := rb.base.Partition(e.GetPartitionId())
		isUpload := o.RecoveryID >= rb.base.recoveryID && e.GetLastUploadMs() == 0 && !e.GetMirrored()
		if ok && isUpload && p.LogStart > p.UploadedEnd && e.GetEndOffset() > p.LogStart {
			rb.addCandidate(o, s).rejected = true
		}
	}
}

// mayFollowDeletedObject reports whether the janitor may have deleted the uploads that were in flight when s was
// written. It deletes only what a backup has marked, so that takes a backup that is newer than both the base and s.
func (rb *rebuild) mayFollowDeletedObject(s *candidate) bool {
	if s.rejected || rb.in.Base != nil && !rb.in.BaseOutdated {
		return false
	}
	return rb.in.NewestBackupMs == 0 || ObjectCreatedMs(s.Object) <= rb.in.NewestBackupMs
}

// committedEnd returns an offset up to which the manifest had listed the partition when the segment was written.
func (s *candidate) committedEnd() int64 {
	if s.Merged() {
		return s.EndOffset
	}
	return s.BaseOffset - s.uncommitted
}

// dropStranded removes the uploads that are in the bucket although an earlier one is not. A shard commits its uploads in
// order, so unless the bucket has lost the earlier one, no write in such a segment was acknowledged as durable. Adopting
// it would leave a permanent gap, which could also hide the outcome of a transaction. An upload that has the first
// retained record needs no earlier one.
//
// A gap below an offset that is known to have been committed is a loss, and the segments after it stay. dropStranded
// raises p.UploadedEnd to that offset, so that the loss is reported even if only a stranded segment proves it.
func (rb *rebuild) dropStranded(p *Partition, found []*candidate) []*candidate {
	if rb.lacksFooter {
		return found // That object may be the earlier upload.
	}
	committed := p.NextBase()
	for _, s := range found {
		committed = max(committed, s.committedEnd())
	}
	end, reached := committed, map[int64]bool{committed: true}
	// If a deletion has ended inside an upload, the manifest may have rejected it and its successors, or have accepted a
	// successor after another deletion. Nor is it known whether it accepted an upload whose predecessor the janitor may
	// have deleted. These uploads stay, but are followed separately so that they strand no others.
	doubtfulEnd, doubtful := committed, make(map[int64]bool)
	stranded := make(map[*candidate]bool)
	for _, s := range slices.SortedStableFunc(slices.Values(found), func(a, b *candidate) int { return cmp.Compare(a.BaseOffset, b.BaseOffset) }) {
		switch {
		case s.EndOffset <= committed:
		case reached[s.BaseOffset]:
			reached[s.EndOffset], end = true, max(end, s.EndOffset)
		case doubtful[s.BaseOffset], s.BaseOffset < p.LogStart && committed == p.LogStart, s.BaseOffset > end && rb.mayFollowDeletedObject(s):
			doubtful[s.EndOffset], doubtfulEnd = true, max(doubtfulEnd, s.EndOffset)
		case s.uncommitted > 0:
			stranded[s], p.UploadedEnd = true, max(p.UploadedEnd, s.committedEnd())
		}
	}
	for s := range stranded {
		if s.EndOffset > max(end, doubtfulEnd) { // Otherwise, another upload has its records.
			rb.reject(s, "it was uploaded in parallel with earlier records that are not in the bucket; "+
				"if their object was deleted, both may hold writes that were acknowledged as durable, so restore it before the recovery")
		}
	}
	return slices.DeleteFunc(found, func(s *candidate) bool { return stranded[s] })
}
