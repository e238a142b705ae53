package brokertest

import (
	"context"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Aborted implements fetch.History.
func (h *History) Aborted(ctx context.Context, p *fsm.Partition, from, to int64) ([]record.AbortedRange, bool, error) {
	return aborts.Collect(ctx, h, h.Pages, p, from, to)
}

// Lists implements aborts.Indexes.
func (h *History) Lists(_ context.Context, ref *metav1.SegmentRef) (segment.Lists, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.Indexes[ref.GetObject()], h.Errs[ref.GetObject()]
}
