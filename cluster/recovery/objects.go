package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// DefaultAuditRequests is the number of requests after which a recovery stops auditing swept generations. A request
	// lists 1,000 objects or reads a page, and either takes about 20 ms of CPU time. A limit on objects would not limit
	// the time, because every batch reads a page of each partition.
	DefaultAuditRequests = 15_000
	// maxMissing limits the sealed segments that a recovery unseals because their objects are missing.
	maxMissing = 100_000
	// lookahead is a week of generations. The bucket may have lost the newest backups, and an idle cluster leaves
	// generations empty.
	lookahead = 7 * 24
	// headConcurrency is how many objects are looked up concurrently.
	headConcurrency = 64
	// listConcurrency is how many directories are listed concurrently.
	listConcurrency = 8
)

// search finds the objects that a recovery must know about. Every object that is newer than the backup is in an unswept
// generation, so the swept ones are listed only to audit them.
type search struct {
	bucket object.Bucket
	lister inventory.Lister
	base   *fsm.View // nil if there is no backup
	// baseOutdated means that a newer backup exists, so that the bucket may have any number of later generations.
	baseOutdated bool

	// covered is the range of directories that were listed. It holds no objects.
	covered inventory.Listing
	found   map[string]object.Attributes
	// missing holds the sealed segments whose objects are missing, and lostPages the pages that cannot be read.
	missing   []inventory.MissingSegment
	lostPages map[string]bool
	// furtherMissing counts the missing segments beyond maxMissing.
	maxMissing, furtherMissing int
	// objects counts the objects with records that were seen.
	objects int
	// requests counts the requests for listings and pages.
	requests int
}

func newSearch(b object.Bucket, c Cluster, base *fsm.View, baseOutdated bool) *search {
	return &search{
		lister: inventory.Lister{Bucket: b, ClusterID: c.ID, Parallel: listConcurrency, Lookahead: lookahead, BatchObjects: c.BatchObjects},
		bucket: b, base: base, maxMissing: cmp.Or(c.MaxMissing, maxMissing),
		baseOutdated: baseOutdated, found: make(map[string]object.Attributes), lostPages: make(map[string]bool),
	}
}

// listRecent lists at least all objects that are newer than the backup.
func (s *search) listRecent(ctx context.Context) (*inventory.Listing, error) {
	if s.base != nil && s.lister.FitsOneBatch(s.base) {
		if l, err := s.lister.Whole(ctx); !errors.Is(err, inventory.ErrTooMany) {
			return l, err
		}
	}
	switch {
	case s.base == nil:
		return s.lister.All(ctx, 0)
	case s.baseOutdated:
		return s.lister.All(ctx, inventory.FirstOf(s.base.Generations().FirstUnswept))
	default:
		return s.lister.Unswept(ctx, s.base.Generations())
	}
}

// audit adds the recent objects, and then the swept generations from the newest to the oldest, until it has made limit
// requests for them.
func (s *search) audit(ctx context.Context, recent *inventory.Listing, limit int) error {
	s.covered.Last = recent.Last
	if err := s.add(ctx, recent); err != nil {
		return err
	}
	for before := s.requests; s.covered.First > 0 && s.requests-before < limit; {
		batch, err := s.lister.Batch(ctx, s.covered.First-1, 0)
		if err != nil {
			return err
		}
		if err := s.add(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// add adds the objects of a listing that the backup has in memory, or does not have at all.
func (s *search) add(ctx context.Context, l *inventory.Listing) error {
	s.covered.First = l.First
	s.objects += len(l.Objects)
	if s.base == nil {
		maps.Copy(s.found, maps.Collect(l.All()))
		return nil
	}
	sealed := l.Compare(ctx, s.bucket, s.base)
	if sealed.Err != nil {
		return sealed.Err
	}
	s.requests += l.Requests + sealed.Requests
	for name, a := range l.All() {
		if s.base.ObjectKnown(name) || !sealed.MayHave(name) {
			s.found[name] = a
		}
	}
	for i := range sealed.Lost {
		s.lostPages[sealed.Lost[i].Object] = true
	}
	n := min(len(sealed.Missing), s.maxMissing-len(s.missing))
	s.missing, s.furtherMissing = append(s.missing, sealed.Missing[:n]...), s.furtherMissing+sealed.NumMissing-n
	return nil
}

// unaudited counts the retained segments of the references that reach into generations that were not listed completely.
func (s *search) unaudited(view *fsm.View) (segments int64) {
	for ref := range view.References() {
		if ref.DeletedMs == 0 && inventory.FirstOf(ref.Page.FirstGeneration) < s.covered.First {
			segments += ref.Page.Segments
		}
	}
	return segments
}

// lookUpListed looks up the objects that a view refers to, unless a listing has decided whether they exist.
func (s *search) lookUpListed(ctx context.Context, view *fsm.View) error {
	var unknown []string
	for name := range view.ListedObjects() {
		if _, ok := s.found[name]; !ok && !s.lostPages[name] && (!s.covered.Covers(name) || !s.base.ObjectKnown(name)) {
			unknown = append(unknown, name)
		}
	}
	var mu sync.Mutex // guards s.found
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(headConcurrency)
	for _, name := range unknown {
		eg.Go(func() error {
			a, err := s.head(ctx, name)
			switch {
			case errors.Is(err, object.ErrNotFound):
				return nil
			case err != nil:
				return fmt.Errorf("look up %s: %w", name, err)
			}
			mu.Lock()
			defer mu.Unlock()
			if s.found[name] = a; !fsm.IsPage(name) && !s.covered.Covers(name) {
				s.objects++
			}
			return nil
		})
	}
	return eg.Wait()
}

// head returns the attributes of an object, or of either copy of a page.
func (s *search) head(ctx context.Context, name string) (object.Attributes, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a, err := s.bucket.Head(ctx, name)
	if errors.Is(err, object.ErrNotFound) && fsm.IsPage(name) {
		return s.bucket.Head(ctx, page.Copies(name)[1])
	}
	return a, err
}

// complete adds the objects of the search to those of a recovery, which may have footers already. The result is sorted
// by name, and has only the pages that the base refers to and that are not known to be lost.
func (s *search) complete(r *fsm.Recovery) {
	known := make(map[string]fsm.FoundObject, len(r.Objects))
	for _, o := range r.Objects {
		known[o.Name] = o
	}
	r.Objects = make([]fsm.FoundObject, 0, len(s.found))
	for name, a := range s.found {
		o := known[name]
		o.Name, o.SizeBytes = name, a.SizeBytes
		if fsm.IsPage(name) {
			if r.Base == nil || !r.Base.ObjectKnown(name) || s.lostPages[name] {
				continue
			}
			sizeBytes, _ := r.Base.ObjectBytes(name) // The attributes may be those of a damaged copy.
			o.SizeBytes = int64(sizeBytes)
		}
		r.Objects = append(r.Objects, o)
	}
	slices.SortFunc(r.Objects, func(a, b fsm.FoundObject) int { return strings.Compare(a.Name, b.Name) })
}
