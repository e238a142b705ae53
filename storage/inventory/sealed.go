package inventory

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// parallelPages is the number of pages that are read concurrently.
	parallelPages = 16
	// maxFailures is the number of failed downloads after which the whole store may be failing.
	maxFailures = 16
	// maxMissing limits the missing segments that one comparison returns.
	maxMissing = 100_000
)

// Unread describes the pages that could not be read.
type Unread struct {
	// Lost holds the references whose pages are corrupt or missing, and Failed those whose downloads failed.
	Lost, Failed []fsm.Reference
	// Err is the first error of such a download.
	Err error
}

// Any reports whether a page could not be read.
func (u *Unread) Any() bool { return len(u.Lost)+len(u.Failed) > 0 }

// GaveUp reports whether so many downloads have failed that the other pages were not even tried.
func (u *Unread) GaveUp() bool { return len(u.Failed) > maxFailures }

// ReadPages calls visit with the entries of each reference that may have objects of the generations from first to last.
// It does not call visit concurrently.
func ReadPages(
	ctx context.Context, b object.Getter, view *fsm.View, first, last uint32, visit func(*fsm.Reference, []fsm.PageEntry),
) (unread Unread) {
	var (
		mu sync.Mutex // guards unread and visit
		eg errgroup.Group
	)
	eg.SetLimit(parallelPages)
	for ref := range view.References() {
		if ref.Page.LastGeneration < first || ref.Page.FirstGeneration > last {
			continue
		}
		eg.Go(func() error {
			mu.Lock()
			gaveUp, err := unread.GaveUp(), unread.Err
			mu.Unlock()
			var entries []fsm.PageEntry
			if !gaveUp {
				entries, err = page.Read(ctx, b, &ref)
			}
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				visit(&ref, entries)
			case page.Damaged(err):
				unread.Lost = append(unread.Lost, ref)
			default:
				unread.Failed, unread.Err = append(unread.Failed, ref), cmp.Or(unread.Err, err)
			}
			return nil
		})
	}
	_ = eg.Wait() // The errors are in the result.
	return unread
}

// MissingSegment is a sealed segment with retained records, whose object is missing or has the wrong size.
type MissingSegment struct {
	fsm.Segment

	PartitionID uint64
}

// Sealed is what the pages say about the objects in a listing.
type Sealed struct {
	Unread

	// Missing holds at most maxMissing segments, and NumMissing counts all.
	Missing    []MissingSegment
	NumMissing int
	// Requests is the number of pages that were read.
	Requests int

	view  *fsm.View
	names map[string]struct{}
}

// Compare reads the pages that may have entries for the listing's directories. The view must be newer than the listing.
func (l *Listing) Compare(ctx context.Context, b object.Getter, view *fsm.View) *Sealed {
	s := &Sealed{view: view, names: make(map[string]struct{})}
	s.Unread = ReadPages(ctx, b, view, l.First.Generation(), l.Last.Generation(), func(ref *fsm.Reference, entries []fsm.PageEntry) {
		s.Requests++
		p, _ := view.Partition(ref.PartitionID)
		for i := range entries {
			e := &entries[i]
			if !l.Covers(e.Object) {
				continue
			}
			a, ok := l.Objects[e.Object]
			if ok {
				s.names[a.Name] = struct{}{}
			}
			if ok && uint64(max(a.SizeBytes, 0)) == e.ObjectBytes || ref.DeletedMs != 0 || e.EndOffset <= p.LogStart {
				continue
			}
			if s.NumMissing++; len(s.Missing) < maxMissing {
				s.Missing = append(s.Missing, MissingSegment{e.Segment, ref.PartitionID})
			}
		}
	})
	return s
}

// MayHave reports whether an object of the listing has a sealed segment, or may have one in an unread page.
func (s *Sealed) MayHave(name string) bool {
	if _, ok := s.names[name]; ok {
		return true
	}
	generation := fsm.GenerationOf(name)
	spans := func(ref fsm.Reference) bool {
		return ref.Page.FirstGeneration <= generation && generation <= ref.Page.LastGeneration
	}
	return s.view.MayBeSealed(name) && (slices.ContainsFunc(s.Lost, spans) || slices.ContainsFunc(s.Failed, spans))
}
