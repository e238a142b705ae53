package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/page"
)

// offsetRange is the offsets in [from, to).
type offsetRange struct{ from, to int64 }

// referenceKey identifies a page reference.
type referenceKey struct {
	partitionID uint64
	baseOffset  int64
}

// unseal replaces the base of a recovery with one that has the sealed entries in memory about which the recovery must
// decide: those whose objects are missing, and those that an unlisted segment overlaps or follows.
func (s *search) unseal(ctx context.Context, r *fsm.Recovery) error {
	refs, wanted := make(map[referenceKey]fsm.Reference), make(map[referenceKey][]offsetRange)
	want := func(partitionID uint64, from, to int64) {
		for _, ref := range r.Base.ReferencesIn(partitionID, from, to) {
			if key := (referenceKey{partitionID, ref.BaseOffset}); ref.DeletedMs == 0 {
				refs[key], wanted[key] = ref, append(wanted[key], offsetRange{from, to})
			}
		}
	}
	for i := range s.missing {
		want(s.missing[i].PartitionID, s.missing[i].BaseOffset, s.missing[i].EndOffset)
	}
	for i := range r.Objects {
		for _, e := range fsm.FooterEntries(r.Objects[i].Footer) {
			want(e.GetPartitionId(), e.GetBaseOffset()-1, e.GetEndOffset())
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(refs), func(a, b referenceKey) int {
		return cmp.Or(cmp.Compare(a.partitionID, b.partitionID), cmp.Compare(a.baseOffset, b.baseOffset))
	}) {
		if err := s.unsealRanges(ctx, r, new(refs[key]), wanted[key]); err != nil {
			return err
		}
	}
	return nil
}

func (s *search) unsealRanges(ctx context.Context, r *fsm.Recovery, ref *fsm.Reference, ranges []offsetRange) error {
	entries, err := page.Read(ctx, s.bucket, ref)
	if page.Damaged(err) {
		s.lostPages[ref.Object] = true
		return nil
	}
	if err != nil {
		return err
	}
	for cmd := range fsm.UnsealCommands(ref, entries, func(i int) bool {
		return slices.ContainsFunc(ranges, func(o offsetRange) bool { return entries[i].EndOffset > o.from && entries[i].BaseOffset < o.to })
	}) {
		if r.Base, err = r.Base.Unsealed(cmd); err != nil {
			return fmt.Errorf("unseal entries of page %s: %w", ref.Object, err)
		}
	}
	return nil
}
