package recovery

import (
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
)

const (
	// DefaultAuditObjects is the number of objects in swept generations after which a recovery stops auditing them.
	DefaultAuditObjects = 10_000_000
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
	// objects counts the objects with records that were seen.
	objects int
}

func newSearch(b object.Bucket, clusterID string, base *fsm.View, baseOutdated bool) *search {
	return &search{
		bucket: b, lister: inventory.Lister{Bucket: b, ClusterID: clusterID, Parallel: listConcurrency}, base: base,
		baseOutdated: baseOutdated, found: make(map[string]object.Attributes),
	}
}

// listRecent lists at least all objects that are newer than the backup.
func (s *search) listRecent(ctx context.Context) (*inventory.Listing, error) {
	switch {
	case s.base == nil || inventory.FitsOneBatch(s.base):
		return s.lister.All(ctx, 0)
	case s.baseOutdated:
		return s.lister.All(ctx, inventory.FirstOf(s.base.Generations().FirstUnswept))
	default:
		return s.lister.Unswept(ctx, s.base.Generations())
	}
}

// audit adds the recent objects, and then the swept generations from the newest to the oldest, until it has seen limit
// objects in them.
func (s *search) audit(ctx context.Context, recent *inventory.Listing, limit int) error {
	s.covered.Last = recent.Last
	s.add(recent)
	for before := s.objects; s.covered.First > 0 && s.objects-before < limit; {
		batch, err := s.lister.Batch(ctx, s.covered.First-1, 0)
		if err != nil {
			return err
		}
		s.add(batch)
	}
	return nil
}

func (s *search) add(l *inventory.Listing) {
	s.covered.First = l.First
	s.objects += len(l.Objects)
	maps.Copy(s.found, l.Objects)
}

// lookUpListed looks up the objects that a view refers to and that no listing has covered.
func (s *search) lookUpListed(ctx context.Context, view *fsm.View) error {
	var mu sync.Mutex // guards s.found
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(headConcurrency)
	for name := range view.ListedObjects() {
		if s.covered.Covers(name) {
			continue
		}
		eg.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			a, err := s.bucket.Head(ctx, name)
			switch {
			case errors.Is(err, object.ErrNotFound):
				return nil
			case err != nil:
				return fmt.Errorf("look up %s: %w", name, err)
			}
			mu.Lock()
			defer mu.Unlock()
			s.found[name] = a
			s.objects++
			return nil
		})
	}
	return eg.Wait()
}

// foundObjects returns the result, sorted by name.
func (s *search) foundObjects() []fsm.FoundObject {
	objects := make([]fsm.FoundObject, 0, len(s.found))
	for name, a := range s.found {
		objects = append(objects, fsm.FoundObject{Name: name, SizeBytes: a.SizeBytes})
	}
	slices.SortFunc(objects, func(a, b fsm.FoundObject) int { return strings.Compare(a.Name, b.Name) })
	return objects
}
