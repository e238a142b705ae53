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
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// splitSearch collects the entries that the split objects of one round need. It is safe for concurrent use.
type splitSearch struct {
	view *fsm.View

	mu sync.Mutex
	// wanted holds the offset ranges to unseal. Copies of one reference are equal, because they share their summary.
	wanted map[fsm.Reference][][2]int64
	// footers holds the entries of each object's footer, or nil if the footer is corrupt or missing.
	footers map[string][]*metav1.SegmentEntry
}

// unsealSplit unseals the remaining segments of the objects that have lost one, so that they can be purged. An object's
// footer tells where those are.
func (k *Keeper) unsealSplit(ctx context.Context, view *fsm.View) error {
	s := &splitSearch{view: view, wanted: make(map[fsm.Reference][][2]int64), footers: make(map[string][]*metav1.SegmentEntry)}
	var tasks []task
	for _, name := range k.dueSplit(view) {
		tasks = append(tasks, task{name, func(ctx context.Context) error { return s.readFooter(ctx, k.Bucket, name) }})
	}
	err := k.run(ctx, tasks)
	err = cmp.Or(err, s.searchPages(ctx, k.Bucket))
	tasks = nil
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

// dueSplit returns the split objects to unseal in this round, in the order of their purges.
//
// An object first waits for one round, in which a deletion often releases the rest of it. It also waits while too many
// segments are in memory for the purges of others, because hundreds of partitions may share each object.
func (k *Keeper) dueSplit(view *fsm.View) []string {
	var due []string
	split := make(map[string]bool)
	for name := range view.SplitObjects() {
		if split[name] = true; k.wasSplit[name] && !k.waits(name) {
			due = append(due, name)
		}
	}
	if k.wasSplit = split; len(due) == 0 {
		return nil
	}
	slices.SortStableFunc(due, func(a, b string) int { return cmp.Compare(view.ObjectDeadSinceMs(a), view.ObjectDeadSinceMs(b)) })
	n := 0
	for segments := view.UnsealedForPurges(); n < len(due) && segments < k.cfg.MaxInFlight; n++ {
		segments += view.ObjectSegments(due[n])
	}
	return due[:n]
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
					Objects: []string{name}, OrphanSegments: footers[name], TimeMs: time.Now().UnixMilli(),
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
	for _, e := range s.footers[name] {
		for _, ref := range s.view.ReferencesIn(e.GetPartitionId(), e.GetBaseOffset(), e.GetEndOffset()) {
			s.wanted[ref] = append(s.wanted[ref], [2]int64{e.GetBaseOffset(), e.GetEndOffset()})
		}
	}
	return nil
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
