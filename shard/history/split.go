package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// splitSearch collects the entries that the split objects of one round need.
type splitSearch struct {
	view *fsm.View
	// wanted holds the offset ranges to unseal. Copies of one reference are equal, because they share their summary.
	wanted map[fsm.Reference][][2]int64

	mu sync.Mutex // guards the fields below while tasks run
	// footers holds the entries of each object's footer, or nil if the footer is corrupt or missing.
	footers map[string][]*metav1.SegmentEntry
	// readable tells whether the pages that the objects need can be read. It lacks those that the round has not reached.
	readable map[string]bool
}

// unsealSplit unseals the remaining segments of the objects that have lost one, so that they can be purged. An object's
// footer tells where those are.
func (k *Keeper) unsealSplit(ctx context.Context, view *fsm.View) error {
	due := k.dueSplit(view)
	if len(due) == 0 {
		k.wasReadable = nil
		return nil
	}
	s := &splitSearch{
		view: view, wanted: make(map[fsm.Reference][][2]int64),
		footers: make(map[string][]*metav1.SegmentEntry), readable: make(map[string]bool),
	}
	err := cmp.Or(k.searchFooters(ctx, s, due), s.searchPages(ctx, k.Bucket))
	k.wasReadable = s.readable
	var tasks []task
	for _, ref := range slices.SortedFunc(maps.Keys(s.wanted), func(a, b fsm.Reference) int {
		return cmp.Or(cmp.Compare(a.PartitionID, b.PartitionID), cmp.Compare(a.BaseOffset, b.BaseOffset))
	}) {
		tasks = append(tasks, k.unsealTask(ref, forPurge, func(entries []fsm.PageEntry, i int) bool {
			return slices.ContainsFunc(s.wanted[ref], func(r [2]int64) bool { return entries[i].EndOffset > r[0] && entries[i].BaseOffset < r[1] })
		}))
	}
	err = cmp.Or(err, k.run(ctx, tasks))
	return cmp.Or(err, k.finishSplit(ctx, s.footers))
}

// dueSplit returns the split objects in the order of their purges. An object first waits for one round, in which a
// deletion often releases the rest of it. It does not wait if its purge is due, as at the end of an undelete window,
// and the deletion has nothing left to release.
func (k *Keeper) dueSplit(view *fsm.View) []string {
	var due []string
	split, cutoffMs := make(map[string]bool), clustertime.Now().Add(-k.cfg.Policy.PurgeWithin).UnixMilli()
	for name := range view.SplitObjects() {
		split[name] = true
		deletedMs := view.ObjectDeadSinceMs(name)
		urgent := deletedMs != 0 && deletedMs <= cutoffMs && k.deletions[deletedMs].segments == 0
		if (k.wasSplit[name] || urgent) && !k.waits(name) {
			due = append(due, name)
		}
	}
	k.wasSplit = split
	slices.SortStableFunc(due, func(a, b string) int { return cmp.Compare(view.ObjectDeadSinceMs(a), view.ObjectDeadSinceMs(b)) })
	return due
}

// searchFooters finds the entries of as many objects as the budget allows. An object with an entry in an unreadable
// page cannot be purged, so its other entries stay sealed, and the next object takes its place.
func (k *Keeper) searchFooters(ctx context.Context, s *splitSearch, due []string) (err error) {
	budget := k.newPurgeBudget(s.view)
	batch, due := budget.take(due)
	for start := time.Now(); len(batch) > 0 && time.Since(start) < stepTime; batch, due = budget.take(due) {
		interleaveDeletions(s.view, batch)
		var tasks []task
		for _, name := range batch {
			tasks = append(tasks, task{name, func(ctx context.Context) error { return s.readFooter(ctx, k.Bucket, name) }})
		}
		err = cmp.Or(err, k.run(ctx, tasks))
		err = cmp.Or(err, k.checkPages(ctx, s, batch))
		for _, name := range batch {
			wanted, blocked := s.want(name)
			if !wanted {
				budget.refund(name)
				delete(s.footers, name)
			}
			if blocked {
				k.delay(name)
			}
		}
	}
	return err
}

// want adds the sealed entries of an object to s.wanted, if all their pages are known to be readable. blocked means
// that one of them is known not to be.
func (s *splitSearch) want(name string) (wanted, blocked bool) {
	ranges, wanted := s.sealedRanges(name), true
	for _, r := range ranges {
		readable, checked := s.readable[r.ref.Object]
		wanted, blocked = wanted && readable, blocked || checked && !readable
	}
	if wanted {
		for _, r := range ranges {
			s.wanted[r.ref] = append(s.wanted[r.ref], r.offsets)
		}
	}
	return wanted, blocked
}

// interleaveDeletions orders objects so that their deletions take turns. A step ends after a few failures, and would
// otherwise never get past a deletion with many unreadable objects.
func interleaveDeletions(view *fsm.View, objects []string) {
	turns, counts := make(map[string]int), make(map[int64]int)
	for _, name := range objects {
		deletedMs := view.ObjectDeadSinceMs(name)
		turns[name] = counts[deletedMs]
		counts[deletedMs]++
	}
	slices.SortStableFunc(objects, func(a, b string) int { return cmp.Compare(turns[a], turns[b]) })
}

// checkPages adds the pages that some objects need to s.readable. It trusts the previous round unless a page has failed
// since, because one object can need more pages than a round can read.
func (k *Keeper) checkPages(ctx context.Context, s *splitSearch, objects []string) error {
	var tasks []task
	queued := make(map[string]bool)
	for _, name := range objects {
		for _, r := range s.sealedRanges(name) {
			switch _, checked := s.readable[r.ref.Object]; {
			case checked || queued[r.ref.Object]:
			case k.waits(r.ref.Object):
				s.readable[r.ref.Object] = false
			case k.wasReadable[r.ref.Object] && !k.failing(r.ref.Object):
				s.readable[r.ref.Object] = true
			default:
				queued[r.ref.Object] = true
				tasks = append(tasks, task{r.ref.Object, func(ctx context.Context) error { return s.checkPage(ctx, k.Bucket, &r.ref) }})
			}
		}
	}
	return k.run(ctx, tasks)
}

func (s *splitSearch) checkPage(ctx context.Context, b object.Getter, ref *fsm.Reference) error {
	_, err := page.Read(ctx, b, ref)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readable[ref.Object] = err == nil
	return err
}

// finishSplit handles the objects that are still split. If a page is in the way, the object waits like that page.
// Otherwise it counts segments of a discarded reference, and its footer proves that to the state machine.
func (k *Keeper) finishSplit(ctx context.Context, footers map[string][]*metav1.SegmentEntry) error {
	view := k.Metadata.View()
	var tasks []task
	for _, name := range slices.Sorted(maps.Keys(footers)) {
		switch {
		case !view.ObjectHasSealed(name):
		case view.ProvesUnsealed(footers[name]):
			tasks = append(tasks, task{name, func(ctx context.Context) error {
				res, err := k.propose(ctx, fsm.NewCommand(&metav1.DropObjects{
					Objects: []string{name}, OrphanSegments: footers[name], TimeMs: clustertime.Now().UnixMilli(),
				}))
				k.countMarked(len(res.GetDropped()))
				return err
			}})
		default:
			k.delay(name)
		}
	}
	return k.run(ctx, tasks)
}

func (s *splitSearch) readFooter(ctx context.Context, b object.Getter, name string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	sizeBytes, _ := s.view.ObjectBytes(name)
	footer, err := segment.ReadFooter(ctx, object.RangeReader{Getter: b}, name, int64(sizeBytes))
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(err, segment.ErrCorrupt) || errors.Is(err, object.ErrNotFound) {
		s.footers[name] = nil
	}
	if err != nil {
		return fmt.Errorf("find the sealed segments of object %s: %w", name, err)
	}
	s.footers[name] = fsm.FooterEntries(footer)
	return nil
}

// sealedRange holds the offsets of a segment, and a reference that overlaps them.
type sealedRange struct {
	ref     fsm.Reference
	offsets [2]int64
}

// sealedRanges returns where the sealed entries of an object are, or nothing if its footer was not read.
func (s *splitSearch) sealedRanges(name string) (ranges []sealedRange) {
	for _, e := range s.footers[name] {
		for _, ref := range s.view.ReferencesIn(e.GetPartitionId(), e.GetBaseOffset(), e.GetEndOffset()) {
			ranges = append(ranges, sealedRange{ref, [2]int64{e.GetBaseOffset(), e.GetEndOffset()}})
		}
	}
	return ranges
}

// searchPages finds the entries of the objects whose footers cannot be read, in all pages of their generations.
func (s *splitSearch) searchPages(ctx context.Context, b object.Getter) error {
	first, last := uint32(math.MaxUint32), uint32(0)
	for name, footer := range s.footers {
		if footer == nil {
			first, last = min(first, fsm.GenerationOf(name)), max(last, fsm.GenerationOf(name))
		}
	}
	if first > last {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	return inventory.ReadPages(ctx, b, s.view, first, last, func(ref *fsm.Reference, entries []fsm.PageEntry) {
		for i := range entries {
			if footer, ok := s.footers[entries[i].Object]; ok && footer == nil {
				s.wanted[*ref] = append(s.wanted[*ref], [2]int64{entries[i].BaseOffset, entries[i].EndOffset})
			}
		}
	}).Err
}
