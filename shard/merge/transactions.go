package merge

import (
	"context"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// transactions returns the transactions of the segment that replaces a run, or nil if the partition has had none. It has
// the aborted ranges of all inputs, and the open parts of the last one. The error is a *sourceError.
func (in *input) transactions(ctx context.Context, run *Run) (*segment.Transactions, error) {
	var t *segment.Transactions
	base, _ := run.Offsets()
	indexes := segment.NewReader(in, 0)
	for i := range run.Inputs {
		s := &run.Inputs[i]
		if t == nil && !s.Transactions.Present {
			continue
		}
		if t == nil {
			t = &segment.Transactions{}
		}
		lists, err := aborts.ListsOf(ctx, indexes, run.ID, s)
		if err != nil {
			return nil, &sourceError{s.Object, err}
		}
		for _, r := range lists.Aborted {
			if r.Last >= base {
				t.Aborted = append(t.Aborted, r)
			}
		}
		t.Open, t.DataEnd = slices.Clone(lists.Open), s.DataEnd()
	}
	if t != nil {
		t.Aborted = segment.UniteRanges(t.Aborted)
	}
	return t, nil
}

// jobIndexes reads lists of transactions from the input of a job, or else from the object store. Compaction also needs
// the lists of segments outside its chunk.
type jobIndexes struct {
	merger *Merger
	input  *input
}

// Lists implements aborts.Indexes. The error is a *sourceError only if the object itself is at fault.
func (x jobIndexes) Lists(ctx context.Context, ref *metav1.SegmentRef) (segment.Lists, error) {
	lists, err := segment.NewReader(x, 0).Lists(ctx, ref)
	if err != nil && x.merger.blamesObject(ctx, err) {
		err = &sourceError{ref.GetObject(), err}
	}
	return lists, err
}

// ReadRange implements segment.RangeReader.
func (x jobIndexes) ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if data, err := x.input.ReadRange(ctx, name, offset, length); err == nil {
		return data, nil
	}
	data := make([]byte, length)
	return data, x.merger.get(ctx, Compact, name, []piece{{offset, data}})
}
