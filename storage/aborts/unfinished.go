package aborts

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Unreadable reports whether err means that an index is corrupt or missing, so that a retry will not help.
func Unreadable(err error) bool {
	return errors.Is(err, segment.ErrCorrupt) || errors.Is(err, object.ErrNotFound)
}

// Unfinished returns the parts that need an abort marker after a recovery, sorted by first offset. They were either open
// when the partition's last segment was uploaded, or were aborted by a marker that was never uploaded.
//
// If the last indexes are corrupt or missing, it uses the newest readable one. Parts that began later have only unreadable
// records. A partition that ends with a lost segment needs no markers; see Collect.
func Unfinished(ctx context.Context, indexes Indexes, p *fsm.Partition) ([]record.OpenPart, error) {
	end, stable := p.NextBase(), p.StableEnd()
	for i := range slices.Backward(p.Segments) {
		s := &p.Segments[i]
		if !s.Transactions.HasOpen && !s.Transactions.HasAborted {
			break
		}
		lists, err := load(ctx, indexes, p.ID, s)
		if Unreadable(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		// A part below the stable end was decided in one of the unreadable segments.
		parts := slices.DeleteFunc(slices.Clone(lists.Open), func(o record.OpenPart) bool { return max(o.First, p.LogStart) < stable })
		for _, r := range lists.Aborted {
			if r.Last >= end {
				parts = append(parts, record.OpenPart{ProducerID: r.ProducerID, First: r.First})
			}
		}
		slices.SortFunc(parts, func(a, b record.OpenPart) int { return cmp.Compare(a.First, b.First) })
		return parts, nil
	}
	return nil, nil
}
