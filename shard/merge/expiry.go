package merge

import (
	"cmp"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
)

// findExpiry selects the oldest run of a partition that still has expired records. Consumers can read those until they
// are removed, so the run is due immediately. A page reference waits until it is unsealed.
func (s *Shard) findExpiry(p partition) {
	pending := p.PendingExpiry()
	if len(pending) == 0 {
		return
	}
	s.Due[Deadline].add(p.Expiry.PendingSinceMs)
	if s.scope.skipsPartition(p.ID) {
		return
	}
	due := func(seg fsm.Segment) bool {
		return pending.Overlaps(seg.BaseOffset, seg.EndOffset) && !seg.Sealed() && !s.scope.skipsObject(seg.Object)
	}
	inputs := p.Segments[p.SegmentIndex(pending[0].From):min(p.SegmentIndex(pending.End()-1)+1, len(p.Segments))]
	from := slices.IndexFunc(inputs, due)
	if from < 0 {
		return
	}
	inputs = inputs[from:]
	inputs = inputs[:p.copyable(inputs, s.policy.objectBytes())]
	if to := slices.IndexFunc(inputs, func(seg fsm.Segment) bool { return !due(seg) }); to >= 0 {
		inputs = inputs[:to]
	}
	s.expiries = append(s.expiries, Run{partition: p, Inputs: inputs, expires: true})
}

// expiryRuns returns the runs with expired records, starting with the partition that has waited longest.
func (s *Shard) expiryRuns() []Run {
	return slices.SortedStableFunc(slices.Values(s.expiries), func(a, b Run) int {
		return cmp.Compare(a.Expiry.PendingSinceMs, b.Expiry.PendingSinceMs)
	})
}

// removeExpired removes the expired records. Markers and aborted ranges stay, because a waiting job may be part of
// their transaction.
func (o *output) removeExpired() error {
	expired, kept := o.run.Expired(), o.batches[:0]
	for _, b := range o.batches {
		switch base, end := b.BaseOffset(), b.NextOffset(); {
		case b.Control() || !expired.Overlaps(base, end):
			kept = append(kept, b)
		case expired.Skip(base) < end:
			filtered, err := b.Filter(func(r record.Record) bool { return !expired.Contains(r.Offset) })
			if err != nil {
				s, _ := o.run.FindSegment(base)
				return &sourceError{s.Object, err}
			}
			if len(filtered) > len(b) {
				kept = append(kept, filtered)
			} else if filtered != nil { // The job must not hold its records twice.
				kept = append(kept, b[:copy(b, filtered)])
			}
		}
	}
	// A Kafka consumer advances only by the batches that it receives, and must be able to reach the end.
	if _, end := o.run.Offsets(); end == o.run.UploadedEnd && (len(kept) == 0 || kept[len(kept)-1].NextOffset() < end) {
		kept = append(kept, record.NewFiller(end-1))
	}
	o.batches = kept
	return nil
}

// expiryTimes returns MergeSegments.expired_ms for the outputs of a job.
func expiryTimes(outputs []output) map[uint64]int64 {
	times := make(map[uint64]int64)
	for i := range outputs {
		if run := &outputs[i].run; run.expires {
			times[run.ID] = run.Expiry.LastMs
		}
	}
	return times
}
