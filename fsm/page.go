package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"slices"
	"sort"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// Old entries of the manifest are sealed: they move into a page, which is an immutable object in the bucket, and a page
// reference takes their place in Partition.Segments. A reference looks like one large merged segment, so code that
// needs only offsets, sizes and times treats it as such. Code that reads records resolves it first, with package
// storage/page.
//
// The manifest changes only in memory. To trim, purge or repair a sealed segment, a command first carries its entry
// back from the page, so Apply never reads the bucket. docs/internals/adr/0060-long-history.md gives the reasons. The
// invariants are:
//
//  1. Segments and references cover the retained offsets exactly once.
//  2. No object with a sealed segment is marked for deletion.
//  3. An object is absent from memory only if all its segments are sealed, and it has never lost one. Its entries in
//     the pages then have the right reference count. Every object with dead bytes is thus in memory, or is reachable
//     from a reference that is trimmed or released.
//  4. The newest backup, its pages and its unswept generations suffice for a recovery.

const (
	// MaxPageEntries is how many entries a page can have.
	MaxPageEntries = 4096
	// PageSuffix is the suffix of the name of every page.
	PageSuffix = ".page"
	// wholeObject is the share of a segment that has an object to itself.
	wholeObject = 1 << 24
)

// IsPage reports whether an object name in the metadata belongs to a page.
func IsPage(name string) bool { return strings.HasSuffix(name, PageSuffix) }

// Usage is what some segments take in the bucket. The segments of one object have equal shares of it, so that the usage
// of a page can be computed without the other pages.
type Usage struct {
	Bytes  int64
	shares int64
}

// Objects returns the number of objects, rounded to the nearest one.
func (u Usage) Objects() int64 { return (u.shares + wholeObject/2) / wholeObject }

// Plus returns the sum of two usages.
func (u Usage) Plus(o Usage) Usage { return Usage{u.Bytes + o.Bytes, u.shares + o.shares} }

// Page summarizes the entries that a page reference stands for. They may be only a part of the page.
type Page struct {
	Segments int64
	// Hash is the sum of the hashes of the entries, so that the parts of a reference can be checked against it.
	Hash  uint64
	Usage Usage
	// FirstGeneration and LastGeneration are the lowest and the highest generation of the entries' objects.
	FirstGeneration, LastGeneration uint32
}

// Sealed reports whether s is a page reference. Object then names the page, and the positions are 0.
func (s *Segment) Sealed() bool { return s.Page != nil }

// NumSegments returns the number of segments that s stands for.
func (s *Segment) NumSegments() int64 {
	if s.Sealed() {
		return s.Page.Segments
	}
	return 1
}

// NumSegments returns the number of the partition's segments, including the sealed ones.
func (p *Partition) NumSegments() (n int64) {
	for i := range p.Segments {
		n += p.Segments[i].NumSegments()
	}
	return n
}

// HasSealed reports whether any of the partition's segments is sealed.
func (p *Partition) HasSealed() bool {
	return slices.ContainsFunc(p.Segments, func(s Segment) bool { return s.Sealed() })
}

// PageEntry is a segment, with the metadata's record of its object.
type PageEntry struct {
	Segment

	ObjectBytes uint64
	// ObjectSegments is the number of the object's segments that the manifest lists, in all partitions.
	ObjectSegments uint32
}

// PageEntry returns the entry for a segment that is not sealed.
func (v *View) PageEntry(s *Segment) PageEntry {
	o, _ := v.objects.Get(s.Object)
	return PageEntry{Segment: *s, ObjectBytes: o.bytes, ObjectSegments: o.live + o.sealed}
}

// Usage returns the entry's share of its object.
func (e *PageEntry) Usage() Usage {
	n := int64(max(e.ObjectSegments, 1))
	return Usage{Bytes: int64(e.ObjectBytes) / n, shares: wholeObject / n} //nolint:gosec // No object has 2^63 bytes.
}

// hash is stored in snapshots, so its result must never change.
func (e *PageEntry) hash() uint64 {
	b, t := make([]byte, 0, 256), &e.Transactions
	for _, field := range [...]int64{
		e.BaseOffset, e.EndOffset, e.MaxTimestampMs, e.FirstUploadMs, e.LastUploadMs, e.MarkerLeadMs, t.UnstableFrom, t.AbortedFrom, t.DataEnd,
	} {
		b = binary.AppendVarint(b, field)
	}
	for _, field := range [...]uint64{
		e.Position, e.SizeBytes, e.IndexPosition, e.IndexBytes, uint64(e.Level), e.ObjectBytes, uint64(e.ObjectSegments),
	} {
		b = binary.AppendUvarint(b, field)
	}
	var flags byte
	for i, set := range [...]bool{t.Present, t.HasOpen, t.HasAborted, t.Abandoned} {
		if set {
			flags |= 1 << i
		}
	}
	sum := sha256.Sum256(append(append(b, flags), e.Object...))
	return binary.BigEndian.Uint64(sum[:])
}

// summary builds a page reference from adjacent entries and references. The result does not depend on how the entries
// were grouped into references.
type summary struct {
	ref  Segment
	page Page
	// broken is set if two parts were not adjacent.
	broken bool
}

func (sm *summary) addEntry(e *PageEntry) {
	generation := GenerationOf(e.Object)
	sm.add(&e.Segment, &Page{Segments: 1, Hash: e.hash(), Usage: e.Usage(), FirstGeneration: generation, LastGeneration: generation})
}

func (sm *summary) add(s *Segment, page *Page) {
	r, p := &sm.ref, &sm.page
	firstMs, lastMs := s.UploadTimes()
	if p.Segments == 0 {
		*r = Segment{BaseOffset: s.BaseOffset, EndOffset: s.BaseOffset, MaxTimestampMs: s.MaxDataTimestampMs(), FirstUploadMs: firstMs}
		p.FirstGeneration = page.FirstGeneration
	}
	sm.broken = sm.broken || s.BaseOffset != r.EndOffset || s.EndOffset <= s.BaseOffset || page.Segments < 1
	maxDataMs := max(r.MaxDataTimestampMs(), s.MaxDataTimestampMs())
	r.MaxTimestampMs = max(r.MaxTimestampMs, s.MaxTimestampMs)
	r.MarkerLeadMs = r.MaxTimestampMs - maxDataMs
	r.EndOffset, r.SizeBytes = s.EndOffset, r.SizeBytes+s.SizeBytes
	r.FirstUploadMs, r.LastUploadMs = min(r.FirstUploadMs, firstMs), max(r.LastUploadMs, lastMs, 1)
	r.Transactions = r.Transactions.followedBy(s)
	p.Segments, p.Hash, p.Usage = p.Segments+page.Segments, p.Hash+page.Hash, p.Usage.Plus(page.Usage)
	p.FirstGeneration, p.LastGeneration = min(p.FirstGeneration, page.FirstGeneration), max(p.LastGeneration, page.LastGeneration)
}

// followedBy returns the summary of a run after s was appended to it. The open parts are those of the last segment, and
// the aborted ranges those of all.
func (t SegmentTransactions) followedBy(s *Segment) SegmentTransactions {
	out := s.Transactions
	out.Present, out.DataEnd = t.Present || out.Present, s.DataEnd()
	if !out.Present {
		return SegmentTransactions{}
	}
	if t.HasAborted && (!out.HasAborted || t.AbortedFrom < out.AbortedFrom) {
		out.HasAborted, out.AbortedFrom = true, t.AbortedFrom
	}
	return out
}

func (sm *summary) reference(page string) Segment {
	ref := sm.ref
	ref.Object, ref.Page = page, new(sm.page)
	return ref
}

// matches reports whether the parts add up to a reference.
func (sm *summary) matches(ref *Segment) bool {
	got := sm.ref
	got.Object, got.Page = ref.Object, ref.Page
	return !sm.broken && got == *ref && sm.page == *ref.Page
}

func summarize(entries []PageEntry) *summary {
	sm := new(summary)
	for i := range entries {
		sm.addEntry(&entries[i])
	}
	return sm
}

// NewReference returns the reference to adjacent entries of a page.
func NewReference(page string, entries []PageEntry) Segment {
	return summarize(entries).reference(page)
}

// StandsFor reports whether a page reference stands for exactly the given entries.
func (s *Segment) StandsFor(entries []PageEntry) bool { return summarize(entries).matches(s) }

// Reference is a page reference, and the partition to which it belongs.
type Reference struct {
	Segment

	PartitionID uint64
	// DeletedMs is set if all its records were deleted. The reference then waits in the release queue until the janitor
	// has unsealed it, and its partition may no longer exist.
	DeletedMs int64
	// InDoubt is set if a recovery has only inferred the deletion, so that the objects must be left to the operator.
	InDoubt bool
}

// References iterates over all page references, including those in the release queue.
func (v *View) References() iter.Seq[Reference] {
	return func(yield func(Reference) bool) {
		if v.sealed.References == 0 {
			return
		}
		for t := range v.StoredTopics() {
			for _, id := range t.PartitionIDs {
				p, _ := v.Partition(id)
				for i := range p.Segments {
					if s := &p.Segments[i]; s.Sealed() && !yield(Reference{Segment: *s, PartitionID: id}) {
						return
					}
				}
			}
		}
		for queue := range v.ReleaseQueues() {
			for i := range queue {
				if !yield(queue[i]) {
					return
				}
			}
		}
	}
}

// ReferencesIn returns the page references that overlap the offsets in [from, to) of a partition, including those in
// the release queue.
func (v *View) ReferencesIn(partitionID uint64, from, to int64) (refs []Reference) {
	queue, _ := v.released.Get(partitionID)
	i := sort.Search(len(queue), func(i int) bool { return queue[i].EndOffset > from })
	for ; i < len(queue) && queue[i].BaseOffset < to; i++ {
		refs = append(refs, queue[i])
	}
	if p, ok := v.Partition(partitionID); ok {
		for i := p.SegmentIndex(from); i < len(p.Segments) && p.Segments[i].BaseOffset < to; i++ {
			if p.Segments[i].Sealed() {
				refs = append(refs, Reference{Segment: p.Segments[i], PartitionID: partitionID})
			}
		}
	}
	return refs
}

// SealedTotals counts the page references, including those in the release queue, and what they stand for.
type SealedTotals struct {
	References, Segments int64
	Usage                Usage
}

// Sealed returns the totals of all page references. It takes constant time.
func (v *View) Sealed() SealedTotals { return v.sealed }

// countSealed computes the totals of a view that was built from a snapshot, and may be inconsistent.
func (v *View) countSealed() (t SealedTotals) {
	for p := range v.partitions.Values() {
		for i := range p.Segments {
			if p.Segments[i].Sealed() {
				t.count(&p.Segments[i], 1)
			}
		}
	}
	for queue := range v.ReleaseQueues() {
		for i := range queue {
			t.count(&queue[i].Segment, 1)
		}
	}
	return t
}

// count adds a reference, or subtracts it if sign is -1.
func (t *SealedTotals) count(ref *Segment, sign int64) {
	t.References += sign
	t.Segments += sign * ref.Page.Segments
	t.Usage = t.Usage.Plus(Usage{sign * ref.Page.Usage.Bytes, sign * ref.Page.Usage.shares})
}

func (p *Page) proto() *metav1.PageSummary {
	if p == nil {
		return nil
	}
	return &metav1.PageSummary{
		Segments: p.Segments, Hash: p.Hash, ObjectBytes: p.Usage.Bytes, ObjectShares: p.Usage.shares,
		FirstGeneration: p.FirstGeneration, LastGeneration: p.LastGeneration,
	}
}

// newReference decodes a page reference. The caller validates it.
func newReference(ref *metav1.SegmentRef) Segment {
	s, p := newSegment(ref.GetObject(), ref.GetEntry()), ref.GetPage()
	s.Page = &Page{
		Segments: p.GetSegments(), Hash: p.GetHash(), Usage: Usage{p.GetObjectBytes(), p.GetObjectShares()},
		FirstGeneration: p.GetFirstGeneration(), LastGeneration: p.GetLastGeneration(),
	}
	return s
}

func (e *PageEntry) proto() *metav1.PageEntry {
	return &metav1.PageEntry{Segment: e.Ref(0), ObjectBytes: e.ObjectBytes, ObjectSegments: e.ObjectSegments}
}

func newPageEntry(e *metav1.PageEntry) PageEntry {
	return PageEntry{newSegment(e.GetSegment().GetObject(), e.GetSegment().GetEntry()), e.GetObjectBytes(), e.GetObjectSegments()}
}
