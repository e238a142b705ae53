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

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// referenceSet collects page references. It is safe for concurrent use.
type referenceSet struct {
	mu   sync.Mutex
	refs []fsm.Reference
}

func (s *referenceSet) add(refs ...fsm.Reference) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refs = append(s.refs, refs...)
}

// distinct returns each reference once, in the order of partitions and offsets.
func (s *referenceSet) distinct() []fsm.Reference {
	slices.SortFunc(s.refs, func(a, b fsm.Reference) int {
		return cmp.Or(cmp.Compare(a.PartitionID, b.PartitionID), cmp.Compare(a.BaseOffset, b.BaseOffset))
	})
	return slices.Compact(s.refs)
}

// unsealSplit unseals the remaining segments of the objects that have lost one, so that they can be purged. An object's
// footer tells where those are. An object first waits for one round, in which a deletion often releases the rest of it.
func (k *Keeper) unsealSplit(ctx context.Context, view *fsm.View) error {
	var (
		found         referenceSet
		withoutFooter sync.Map
		tasks         []task
	)
	split := make(map[string]bool)
	for name := range view.SplitObjects() {
		if split[name] = true; !k.wasSplit[name] {
			continue
		}
		tasks = append(tasks, task{name, func(ctx context.Context) error {
			refs, err := k.referencesInFooter(ctx, view, name)
			if errors.Is(err, segment.ErrCorrupt) || errors.Is(err, object.ErrNotFound) {
				withoutFooter.Store(name, true)
			}
			found.add(refs...)
			return err
		}})
	}
	due := k.wasSplit
	k.wasSplit = split
	err := k.run(ctx, tasks)
	unreadable := make(map[string]bool)
	for name := range withoutFooter.Range {
		unreadable[name.(string)] = true
	}
	err = cmp.Or(err, k.searchPages(ctx, view, unreadable, &found))
	tasks = nil
	for _, ref := range found.distinct() {
		tasks = append(tasks, k.unsealTask(ref, forPurge, func(entries []fsm.PageEntry, i int) bool { return due[entries[i].Object] }))
	}
	return cmp.Or(err, k.run(ctx, tasks))
}

// referencesInFooter returns the references that overlap the segments of an object.
func (k *Keeper) referencesInFooter(ctx context.Context, view *fsm.View, name string) (refs []fsm.Reference, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	sizeBytes, _ := view.ObjectBytes(name)
	footer, err := segment.ReadFooter(ctx, object.RangeReader{Getter: k.Bucket}, name, int64(sizeBytes))
	if err != nil {
		return nil, fmt.Errorf("find the sealed segments of object %s: %w", name, err)
	}
	for _, e := range fsm.FooterEntries(footer) {
		refs = append(refs, view.ReferencesIn(e.GetPartitionId(), e.GetBaseOffset(), e.GetEndOffset())...)
	}
	if len(refs) == 0 { // A recovery has left the rest of the object to the operator.
		return nil, fmt.Errorf("object %s has sealed segments, but no page reference covers their offsets", name)
	}
	return refs, nil
}

// searchPages finds the references to objects whose footers cannot be read, in all pages of their generations.
func (k *Keeper) searchPages(ctx context.Context, view *fsm.View, objects map[string]bool, found *referenceSet) error {
	if len(objects) == 0 {
		return nil
	}
	first, last := uint32(math.MaxUint32), uint32(0)
	for name := range maps.Keys(objects) {
		first, last = min(first, fsm.GenerationOf(name)), max(last, fsm.GenerationOf(name))
	}
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	unread, err := inventory.ReadPages(ctx, k.Bucket, view, first, last, func(ref *fsm.Reference, entries []fsm.PageEntry) {
		if slices.ContainsFunc(entries, func(e fsm.PageEntry) bool { return objects[e.Object] }) {
			found.add(*ref)
		}
	})
	return cmp.Or(err, unread.Err)
}
