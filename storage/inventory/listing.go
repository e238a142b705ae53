package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// BatchObjects is the number of objects after which a batch takes no further directory. It limits the memory of an
	// audit to about 100 MB.
	BatchObjects = 500_000
	// batchRequests ends a batch of directories that are mostly empty.
	batchRequests = 1000
	// namesPerRequest is the size of a page of a listing in all supported stores.
	namesPerRequest = 1000
)

// Listing holds the objects in a range of directories.
type Listing struct {
	// First and Last are the first and the last directory of the range.
	First, Last Directory
	// Objects holds the objects with records, by name.
	Objects map[string]object.Attributes
	// Pages holds the pages by name. The attributes are those of one copy.
	Pages map[string]Page
	// Requests estimates how many requests the listing took.
	Requests int
}

// Page describes the copies of a page that a listing has found.
type Page struct {
	object.Attributes

	Copies int
}

func newListing(first, last Directory) *Listing {
	return &Listing{First: first, Last: last, Objects: make(map[string]object.Attributes), Pages: make(map[string]Page)}
}

// All iterates over the objects and the pages, by their names in the metadata.
func (l *Listing) All() iter.Seq2[string, object.Attributes] {
	return func(yield func(string, object.Attributes) bool) {
		for name, a := range l.Objects {
			if !yield(name, a) {
				return
			}
		}
		for name, p := range l.Pages {
			if !yield(name, p.Attributes) {
				return
			}
		}
	}
}

// Covers reports whether the listing would have an object if it existed.
func (l *Listing) Covers(name string) bool {
	d, ok := directoryOf(name)
	if !ok {
		return l.Complete()
	}
	return l.First <= d && d <= l.Last
}

// Complete reports whether the listing covers the whole cluster.
func (l *Listing) Complete() bool { return l.First == 0 && l.Last == lastDirectory }

// Has reports whether the listing has found an object, or a copy of a page.
func (l *Listing) Has(name string) bool {
	_, ok := l.Objects[name]
	return ok || l.Pages[name].Copies > 0
}

// Lister lists the objects of one cluster.
type Lister struct {
	Bucket    object.Lister
	ClusterID string
	// Parallel is the number of directories that are listed concurrently. The default is 1.
	Parallel int
	// Lookahead is how many empty generations Unswept lists beyond the first.
	Lookahead uint32
	// BatchObjects replaces the constant of that name if it is not 0.
	BatchObjects int
}

func (ls Lister) batchObjects() int { return cmp.Or(ls.BatchObjects, BatchObjects) }

// FitsOneBatch reports whether the cluster is so small that it can be listed as a whole. That takes fewer requests than
// listing each directory.
func (ls Lister) FitsOneBatch(view *fsm.View) bool {
	return view.NumObjects() <= int64(ls.batchObjects())
}

// ErrTooMany means that the bucket has far more objects than the metadata knows.
var ErrTooMany = errors.New("the bucket has too many objects to list at once")

// Whole lists a cluster that fits one batch according to its metadata. The orphans that the janitor keeps may be any
// number, so Whole returns ErrTooMany once it has seen two batches.
func (ls Lister) Whole(ctx context.Context) (*Listing, error) {
	l := newListing(0, lastDirectory)
	return l, ls.walk(ctx, ls.ClusterID+"/", l, new(sync.Mutex), 2*ls.batchObjects())
}

// All lists the whole cluster, but keeps only the objects from a directory on. It finds every generation, even one that
// the metadata does not know.
func (ls Lister) All(ctx context.Context, first Directory) (*Listing, error) {
	l := newListing(first, lastDirectory)
	return l, ls.walk(ctx, ls.ClusterID+"/", l, new(sync.Mutex), math.MaxInt)
}

// Unswept lists the generations that are not swept. The metadata may be a backup, so it continues beyond the newest
// generation until more than Lookahead in a row are empty.
func (ls Lister) Unswept(ctx context.Context, g fsm.Generations) (*Listing, error) {
	if g.FirstUnswept == 0 {
		return ls.All(ctx, 0)
	}
	l := newListing(FirstOf(g.FirstUnswept), lastDirectory)
	for generation, last := g.FirstUnswept, g.Newest; generation <= last+1+ls.Lookahead; generation++ {
		before := len(l.Objects) + len(l.Pages)
		if err := ls.walk(ctx, FirstOf(generation).prefix(ls.ClusterID), l, new(sync.Mutex), math.MaxInt); err != nil {
			return nil, err
		}
		if len(l.Objects)+len(l.Pages) > before {
			last = max(last, generation)
		}
	}
	return l, nil
}

// Batch lists consecutive directories, starting at from, until it has listed to or the batch is full. It goes backward
// if to is below from.
func (ls Lister) Batch(ctx context.Context, from, to Directory) (*Listing, error) {
	l := newListing(from, from)
	var mu sync.Mutex // guards l and the variables below
	next, exhausted := from, false
	take := func() (d Directory, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if exhausted || len(l.Objects) >= ls.batchObjects() || l.Requests >= batchRequests {
			return 0, false
		}
		d, exhausted = next, next == to
		l.First, l.Last = min(l.First, d), max(l.Last, d)
		if to < from {
			next--
		} else {
			next++
		}
		return d, true
	}
	eg, ctx := errgroup.WithContext(ctx)
	for range max(ls.Parallel, 1) {
		eg.Go(func() error {
			for d, ok := take(); ok; d, ok = take() {
				if err := ls.walk(ctx, d.prefix(ls.ClusterID), l, &mu, math.MaxInt); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return l, eg.Wait()
}

// walk adds the objects under a prefix to a listing that mu guards, as far as it covers them. It returns ErrTooMany if
// the listing gets more than limit objects.
func (ls Lister) walk(ctx context.Context, prefix string, l *Listing, mu *sync.Mutex, limit int) error {
	names := 0
	err := object.Walk(ctx, ls.Bucket, prefix, func(a object.Attributes) error {
		names++
		mu.Lock()
		defer mu.Unlock()
		if len(l.Objects) > limit {
			return ErrTooMany
		}
		if !l.Covers(a.Name) {
			return nil
		}
		if name, ok := page.Of(a.Name); ok {
			l.Pages[name] = Page{a, l.Pages[name].Copies + 1}
		} else if strings.HasSuffix(a.Name, segment.NameSuffix) {
			l.Objects[a.Name] = a
		}
		return nil
	})
	mu.Lock()
	defer mu.Unlock()
	l.Requests += names/namesPerRequest + 1
	if err != nil {
		return fmt.Errorf("list %s: %w", prefix, err)
	}
	return nil
}
