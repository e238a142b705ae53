package scrub

import (
	"context"
	"errors"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/page"
)

// errUnlocated means that a page that may list an object is unreadable, so the object's finding must stay.
var errUnlocated = errors.New("a page that may list the object cannot be read")

// location identifies a segment by its partition and its base offset.
type location struct {
	PartitionID uint64 `json:"partition_id"`
	Offset      int64  `json:"offset"`
}

// sealedSegment is an entry of a page.
type sealedSegment struct {
	fsm.PageEntry

	partitionID uint64
	page        string
}

func (e *sealedSegment) location() location { return location{e.partitionID, e.BaseOffset} }

// partitionIn returns the segment's partition, or nil unless the view still has the segment in the same page.
func (e *sealedSegment) partitionIn(view *fsm.View) *fsm.Partition {
	if p, ref := referenceAt(view, e.location()); ref != nil && ref.Object == e.page && e.EndOffset > p.LogStart {
		return p
	}
	return nil
}

// referenceAt returns the page reference that covers a location, or nil.
func referenceAt(view *fsm.View, at location) (*fsm.Partition, *fsm.Segment) {
	if p, ok := view.Partition(at.PartitionID); ok {
		if ref, ok := p.FindSegment(at.Offset); ok && ref.Sealed() {
			return p, ref
		}
	}
	return nil, nil
}

// mayHaveSealed reports whether a page may list an object.
func mayHaveSealed(view *fsm.View, name string) bool {
	return view.ObjectHasSealed(name) || view.MayBeSealed(name)
}

// readPage returns the entries of a reference. It reports a page whose copies are both corrupt or missing.
func (s *Scrubber) readPage(ctx context.Context, p *fsm.Partition, ref *fsm.Segment) ([]fsm.PageEntry, error) {
	entries, err := page.Read(ctx, s.cfg.Bucket, &fsm.Reference{Segment: *ref, PartitionID: p.ID})
	if page.Damaged(err) {
		s.addPage(ref.Object)
	}
	if err != nil {
		return nil, err
	}
	return entries, s.pacePage(ctx, ref.Object)
}

// sealedAt returns up to limit sealed segments with retained records that an object has at the given locations. The
// error is errUnlocated if there is none, but one of the pages is lost.
func (s *Scrubber) sealedAt(ctx context.Context, view *fsm.View, name string, locations []location, limit int) ([]sealedSegment, error) {
	var (
		found []sealedSegment
		lost  error
	)
	for _, at := range locations {
		p, ref := referenceAt(view, at)
		if ref == nil || len(found) == limit {
			continue
		}
		entries, err := s.readPage(ctx, p, ref)
		if page.Damaged(err) {
			lost = errUnlocated
		} else if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(entries, func(e fsm.PageEntry) bool { return e.EndOffset > at.Offset })
		if i >= 0 && entries[i].Object == name && entries[i].EndOffset > p.LogStart {
			found = append(found, sealedSegment{entries[i], p.ID, ref.Object})
		}
	}
	if len(found) > 0 {
		return found, nil
	}
	return nil, lost
}

// findWitness returns a sealed segment of a corrupt object, or nil if none is at the locations of its finding.
func (s *Scrubber) findWitness(ctx context.Context, view *fsm.View, name string) (witness *sealedSegment, _ error) {
	var locations []location
	s.updateObject(name, func(f *finding) { witness, locations = f.witness, f.Locations })
	if witness != nil && witness.partitionIn(view) != nil {
		return witness, nil
	}
	found, err := s.sealedAt(ctx, view, name, locations, 1)
	if len(found) == 0 {
		return nil, err
	}
	s.updateObject(name, func(f *finding) { f.witness = &found[0] })
	return &found[0], nil
}

// searchPages reads all pages that may list the given objects, whose known segments are gone. It replaces the locations
// of the findings, and clears those that no page lists. That can take a page of every partition, so it is the last
// resort.
func (s *Scrubber) searchPages(ctx context.Context, view *fsm.View, names []string) {
	wanted := make(map[uint32][]string) // by generation
	found := make(map[string][]location)
	for _, name := range names {
		s.updateObject(name, func(f *finding) {
			if generation := fsm.GenerationOf(name); f.searches.try(s.effectiveRecheckInterval()) {
				wanted[generation], found[name] = append(wanted[generation], name), nil
			}
		})
	}
	if len(wanted) == 0 {
		return
	}
	unknown := make(map[uint32]bool) // the generations that a lost page may have objects of
	for p, ref := range references(view, func(uint32) bool { return true }, location{}) {
		var generations []uint32
		for generation := range wanted {
			if ref.Page.FirstGeneration <= generation && generation <= ref.Page.LastGeneration {
				generations = append(generations, generation)
			}
		}
		if len(generations) == 0 {
			continue
		}
		entries, err := s.readPage(ctx, p, ref)
		if page.Damaged(err) {
			for _, generation := range generations {
				unknown[generation] = true
			}
		} else if err != nil {
			s.log.Info("failed to search the pages for corrupt objects; retrying later", "error", err)
			return
		}
		for i := range entries {
			e := &entries[i]
			if at, ok := found[e.Object]; ok && e.EndOffset > p.LogStart && len(at) < maxLocations {
				found[e.Object] = append(at, location{p.ID, e.BaseOffset})
			}
		}
	}
	for name, locations := range found {
		if len(locations) > 0 {
			s.updateObject(name, func(f *finding) { f.Locations, f.searches, s.unsaved = locations, backoff{}, true })
		} else if !unknown[fsm.GenerationOf(name)] {
			s.clearRecheckedObject(name)
		}
	}
}

// unsealForRepair unseals the known segments of a corrupt object, and adds them to its listing. It returns their
// number. The janitor seals them again after a failed repair, so it unseals only if a repair has a chance.
func (s *Scrubber) unsealForRepair(ctx context.Context, view *fsm.View, name string, l *listing) (unsealed int, _ error) {
	var locations []location
	s.updateObject(name, func(f *finding) {
		if !f.NotInLog && mayHaveSealed(view, name) && f.unseals.try(s.effectiveRecheckInterval()) {
			locations = f.Locations
		}
	})
	found, err := s.sealedAt(ctx, view, name, locations, maxLocations)
	if err != nil && !errors.Is(err, errUnlocated) {
		return 0, err
	}
	for i := range found {
		e := &found[i]
		p := e.partitionIn(view)
		sources := s.sourcesOf(share{shard: p.Shard, moved: p.MovedMs != 0})
		if slices.ContainsFunc(sources, func(number uint32) bool { return s.replicaError(number) == nil }) {
			if err := s.cfg.History.Unseal(ctx, p.ID, e.BaseOffset, e.EndOffset); err != nil {
				return unsealed, err
			}
			unsealed++
		}
		l.add(p, e.Ref(p.ID).GetEntry()) // Without a source, the repair fails with the reason.
	}
	return unsealed, nil
}
