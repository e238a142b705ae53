// Package aborts finds the aborted transactions among a partition's uploaded records.
//
// An upload does not wait for open transactions, so the outcome of a record may be in the index of a later segment.
// Reads, compaction and recovery share the rules of this package. docs/internals/adr/0047-uploads-pass-open-transactions.md
// gives the reasons.
package aborts

import (
	"context"
	"fmt"
	"sort"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Indexes reads the lists of transactions in the indexes of segments. It is implemented by *segment.Reader.
type Indexes interface {
	Lists(ctx context.Context, ref *metav1.SegmentRef) (segment.Lists, error)
}

// Collect returns the aborted ranges that the segments of p list for the offsets in [from, to), without duplicates and
// sorted by first offset. complete is false if no segment is stable up to to, so that the shard may know further ranges.
//
// It reads only the indexes that list such a range, and fails if one of them is unreadable. A part that was open before a
// lost segment counts as aborted, because its outcome is unknown. Its range ends where the lost segment starts.
func Collect(ctx context.Context, indexes Indexes, p *fsm.Partition, from, to int64) (ranges []record.AbortedRange, complete bool, err error) {
	if from >= to {
		return nil, true, nil
	}
	add := func(r record.AbortedRange) {
		if r.First < to && r.Last >= from {
			ranges = append(ranges, r)
		}
	}
	first := sort.Search(len(p.Segments), func(i int) bool { return p.Segments[i].EndOffset > from })
	for i := first; i < len(p.Segments) && !complete; i++ {
		s := &p.Segments[i]
		complete = s.StableEnd() >= to
		abandoned := !complete && s.Transactions.HasOpen && i+1 < len(p.Segments) && fsm.IsLost(p.Segments[i+1].Object)
		if !abandoned && !s.ListsAbortedBelow(to) {
			continue
		}
		lists, err := load(ctx, indexes, p.ID, s)
		if err != nil {
			return nil, false, err
		}
		for _, r := range lists.Aborted {
			add(r)
		}
		if abandoned {
			for _, part := range lists.Open {
				add(record.AbortedRange{ProducerID: part.ProducerID, First: part.First, Last: s.EndOffset})
			}
		}
	}
	return segment.UniteRanges(ranges), complete, nil
}

func load(ctx context.Context, indexes Indexes, partitionID uint64, s *fsm.Segment) (segment.Lists, error) {
	lists, err := indexes.Lists(ctx, s.Ref(partitionID))
	if err != nil {
		return lists, fmt.Errorf("read the aborted transactions of offsets %d to %d: %w", s.BaseOffset, s.EndOffset, err)
	}
	return lists, nil
}
