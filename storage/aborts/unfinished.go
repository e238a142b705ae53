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
// It fails if the last index is unreadable. An earlier index is no substitute, because its open parts may have been committed
// since. A partition that ends with a lost segment gets no markers; see Collect.
func Unfinished(ctx context.Context, indexes Indexes, p *fsm.Partition) ([]record.OpenPart, error) {
	s, ok := p.FindSegment(p.NextBase() - 1)
	if !ok || !s.Transactions.HasOpen && !s.Transactions.HasAborted {
		return nil, nil
	}
	lists, err := load(ctx, indexes, p.ID, s)
	if err != nil {
		return nil, err
	}
	parts := slices.Clone(lists.Open)
	for _, r := range lists.Aborted {
		if r.Last >= s.EndOffset {
			parts = append(parts, record.OpenPart{ProducerID: r.ProducerID, First: r.First})
		}
	}
	slices.SortFunc(parts, func(a, b record.OpenPart) int { return cmp.Compare(a.First, b.First) })
	return parts, nil
}
