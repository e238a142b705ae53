package recovery

import (
	"context"
	"math"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/inventory"
)

// DefaultLostPageObjects is the number of sealed objects in the period of the lost pages up to which a recovery reads
// footers in their place. It may have to read the footer of each, which takes about a quarter of an hour.
const DefaultLostPageObjects = 500_000

// replaceLostPages gives a recovery the objects that the lost pages of its base may have listed. If their period has
// more than limit objects, it leaves the references as they are, so that the pages can still be rebuilt later.
func (s *search) replaceLostPages(ctx context.Context, r *fsm.Recovery, limit int) error {
	lost := &fsm.LostPages{First: math.MaxUint32}
	for ref := range r.Base.References() {
		if _, exists := s.found[ref.Object]; ref.DeletedMs == 0 && (!exists || s.lostPages[ref.Object]) {
			lost.References = append(lost.References, ref)
		}
	}
	for widenPeriod(lost) { // The pages of the period can be lost too, and can reach beyond it.
		if sealedObjectsIn(r.Base, lost) > int64(limit) {
			return nil
		}
		if err := s.readPeriod(ctx, r.Base, lost); err != nil {
			return err
		}
	}
	if len(lost.References) == 0 {
		return nil
	}
	r.LostPages = lost
	return s.addObjectsOfPeriod(ctx, r)
}

// widenPeriod extends the period to the generations of its lost references, and reports whether that has changed it.
func widenPeriod(lost *fsm.LostPages) bool {
	first, last := lost.First, lost.Last
	for i := range lost.References {
		page := lost.References[i].Page
		lost.First, lost.Last = min(lost.First, page.FirstGeneration), max(lost.Last, page.LastGeneration)
	}
	return lost.First != first || lost.Last != last
}

// sealedObjectsIn returns an upper limit for the number of sealed objects in the period.
func sealedObjectsIn(base *fsm.View, lost *fsm.LostPages) int64 {
	var usage fsm.Usage
	for ref := range base.References() {
		if ref.Page.FirstGeneration <= lost.Last && ref.Page.LastGeneration >= lost.First {
			usage = usage.Plus(ref.Page.Usage)
		}
	}
	return usage.Objects()
}

// readPeriod reads the pages of the period, and notes their objects and the references whose pages are lost.
func (s *search) readPeriod(ctx context.Context, base *fsm.View, lost *fsm.LostPages) error {
	lost.Sealed = make(map[string]fsm.SealedObject)
	unread := inventory.ReadPages(ctx, s.bucket, base, lost.First, lost.Last, func(_ *fsm.Reference, entries []fsm.PageEntry) {
		for i := range entries {
			if e := &entries[i]; lost.Includes(e.Object) {
				lost.Sealed[e.Object] = fsm.SealedObject{Bytes: e.ObjectBytes, Segments: e.ObjectSegments, Entries: lost.Sealed[e.Object].Entries + 1}
			}
		}
	})
	lost.References = unread.Lost
	return unread.Err
}

// addObjectsOfPeriod adds the objects that the lost pages may have listed to a recovery, with their footers.
func (s *search) addObjectsOfPeriod(ctx context.Context, r *fsm.Recovery) error {
	wanted := make(map[string]bool)
	for next, end := inventory.FirstOf(r.LostPages.First), inventory.FirstOf(r.LostPages.Last+1); next < end; {
		listing, err := s.lister.Batch(ctx, next, end-1)
		if err != nil {
			return err
		}
		next = listing.Last + 1
		for name, a := range listing.Objects {
			if !r.LostPages.MayList(r.Base, name) {
				continue
			}
			if _, seen := s.found[name]; !seen && !s.covered.Covers(name) {
				s.objects++
			}
			s.found[name], wanted[name] = a, true
		}
	}
	s.complete(r)
	return readFooters(ctx, s.bucket, r, func(name string) bool { return wanted[name] })
}
