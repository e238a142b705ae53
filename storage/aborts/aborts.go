// Package aborts finds the aborted transactions among a partition's uploaded records.
//
// An upload does not wait for open transactions, so the outcome of a record may be in the index of a later segment.
// Reads, compaction and recovery share the rules of this package. docs/internals/adr/0047-uploads-pass-open-transactions.md
// gives the reasons.
package aborts

import (
	"context"
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Indexes reads the lists of transactions in the indexes of segments. It is implemented by *segment.Reader.
type Indexes interface {
	Lists(ctx context.Context, ref *metav1.SegmentRef) (segment.Lists, error)
}

// UnknownError means that the outcome of some transactions was lost in a recovery. Their records must be treated neither as
// committed nor as aborted.
type UnknownError struct {
	// Parts is sorted by first offset. Each ends where a lost segment starts.
	Parts []record.AbortedRange
}

func (e *UnknownError) Error() string {
	part := e.Parts[0]
	return fmt.Sprintf("the outcome of the transaction that producer id %d started at offset %d was lost with the records from offset %d",
		part.ProducerID, part.First, part.Last)
}

// Collect returns the aborted ranges that the segments of p list for the offsets in [from, to), without duplicates and
// sorted by first offset. complete is false if no segment is stable up to to, so that the shard may know further ranges.
//
// It reads only the indexes and pages that list such a range, and fails if one of them is unreadable. If a part was
// open before a lost segment and no later one lists it as aborted, the error is an *UnknownError. The other results are
// then still valid.
func Collect(
	ctx context.Context, indexes Indexes, pages *page.Cache, p *fsm.Partition, from, to int64,
) (ranges []record.AbortedRange, complete bool, err error) {
	if from >= to {
		return nil, true, nil
	}
	var unknown []record.AbortedRange
	overlapping := func(dst, src []record.AbortedRange) []record.AbortedRange {
		for _, r := range src {
			if r.First < to && r.Last >= from {
				dst = append(dst, r)
			}
		}
		return dst
	}
	matters := func(s *fsm.Segment) bool { return s.ListsAbortedBelow(to) || openBeforeGap(p, s, to) }
	for s, err := range pages.Scan(ctx, p, from, matters) {
		if err != nil {
			return nil, false, err
		}
		if len(unknown) > 0 && fsm.IsLost(s.Object) && p.SegmentIndex(s.EndOffset) < len(p.Segments) {
			continue // the parts may have stayed open beyond the gap
		}
		if matters(s) {
			lists, err := ListsOf(ctx, indexes, p.ID, s)
			if err != nil {
				return nil, false, err
			}
			if ranges = overlapping(ranges, lists.Aborted); openBeforeGap(p, s, to) {
				unknown = overlapping(unknown, rangesUntil(lists.Open, s.EndOffset))
			}
		}
		if complete = s.StableEnd() >= to; complete {
			break
		}
	}
	ranges = segment.UniteRanges(ranges)
	unknown = slices.DeleteFunc(unknown, func(part record.AbortedRange) bool {
		return slices.ContainsFunc(ranges, func(r record.AbortedRange) bool { return r.First == part.First })
	})
	if len(unknown) > 0 {
		return ranges, complete, &UnknownError{segment.UniteRanges(unknown)}
	}
	return ranges, complete, nil
}

// openBeforeGap reports whether a lost segment follows s, and a part below offset to was open at the end of s.
func openBeforeGap(p *fsm.Partition, s *fsm.Segment, to int64) bool {
	if !s.Transactions.HasOpen || s.StableEnd() >= to {
		return false
	}
	next := p.SegmentIndex(s.EndOffset)
	return next < len(p.Segments) && fsm.IsLost(p.Segments[next].Object)
}

// ListsOf returns the lists of a segment, in which the parts that a recovery has abandoned are aborted ranges. The caller must
// not modify them.
//
// Such a range may have no marker. That does not mislead Kafka clients, because a recovery fences all transactional producers,
// so the producer id has no later transactions.
func ListsOf(ctx context.Context, indexes Indexes, partitionID uint64, s *fsm.Segment) (segment.Lists, error) {
	lists, err := load(ctx, indexes, partitionID, s)
	if err != nil || !s.Transactions.Abandoned {
		return lists, err
	}
	return segment.Lists{Aborted: segment.UniteRanges(append(rangesUntil(lists.Open, s.EndOffset), lists.Aborted...))}, nil
}

func rangesUntil(parts []record.OpenPart, end int64) (ranges []record.AbortedRange) {
	for _, part := range parts {
		ranges = append(ranges, record.AbortedRange{ProducerID: part.ProducerID, First: part.First, Last: end})
	}
	return ranges
}

func load(ctx context.Context, indexes Indexes, partitionID uint64, s *fsm.Segment) (segment.Lists, error) {
	lists, err := indexes.Lists(ctx, s.Ref(partitionID))
	if err != nil {
		return lists, fmt.Errorf("read the aborted transactions of offsets %d to %d: %w", s.BaseOffset, s.EndOffset, err)
	}
	return lists, nil
}
