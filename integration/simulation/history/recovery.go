package history

import (
	"errors"
	"slices"

	"github.com/streamhouse/streamhouse/internal/offsetset"
)

var errNotRecovered = errors.New("the record was lost in a recovery")

// Recovery describes a recovery from the bucket after all nodes have lost their disks.
type Recovery struct {
	// Uploaded is the offset up to which the manifest listed each partition's records when the nodes were lost.
	Uploaded map[Partition]int64
	// Ends is the offset at which each recovered partition ends.
	Ends map[Partition]int64
	// Gaps holds the offset gaps of each partition, including those of earlier recoveries. It is nil if the recovery
	// leaves none.
	Gaps map[Partition]offsetset.Set
}

// Recover ends the history with a recovery, and returns the history of the recovered cluster. All operations must have
// ended or been abandoned. Both histories must be checked.
//
// A recovery loses records, reuses Raft terms, and rewinds committed offsets and topic changes, so one history cannot
// span it. The new history inherits only the writes. Those below the recovered end must stay readable, and the others
// must not reappear.
func (h *History) Recover(r Recovery) *History {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recovery = &r
	at := h.tickLocked()
	next := New()
	next.Lease, next.LinearizeTimeout, next.UnlistedLimit = h.Lease, h.LinearizeTimeout, h.UnlistedLimit
	next.start, next.times = h.start, slices.Clone(h.times)
	next.gaps = r.Gaps
	ends := h.endsWithoutGapsLocked(r.Ends)

	logs := (&checker{h: h, counts: make(map[violationKey]int)}).logs() // Check reports the violations.
	for _, old := range h.produces {
		op := *old
		op.h = next
		if offsets := logs[op.partition].offsets[op.values[0]]; len(offsets) > 0 {
			op.base = offsets[0]
		}
		switch {
		case op.outcome == failed:
		case op.base < 0:
			op.outcome = unknown
		case op.base >= ends[op.partition]:
			op.outcome, op.base, op.end, op.err = failed, -1, at, errNotRecovered
		case op.outcome != succeeded:
			op.outcome, op.end = succeeded, at
		}
		next.produces = append(next.produces, &op)
	}
	for p, old := range h.cleaned {
		l := &CleanedLog{h: next, partition: p, cleanup: old.cleanup}
		l.records = slices.Clone(old.records[:min(ends[p], int64(len(old.records)))])
		l.appends = slices.DeleteFunc(slices.Clone(old.appends), func(op *Append) bool { return op.base >= ends[p] })
		next.cleaned[p] = l
	}
	next.epochs = slices.Clone(h.epochs)
	next.recoveredAt = at
	h.inheritTransactions(next, &r)
	return next
}

// checkRecovery checks that a recovery has kept all records that were uploaded or acknowledged as durable.
func (c *checker) checkRecovery() {
	r := c.h.recovery
	if r == nil {
		return
	}
	for _, p := range sortedPartitions(r.Uploaded) {
		if r.Ends[p] < r.Uploaded[p] {
			c.report(Lost, p, "the manifest listed the records below offset %d, but the recovered partition ends at %d", r.Uploaded[p], r.Ends[p])
		}
	}
	for _, p := range sortedPartitions(c.h.cleaned) {
		for _, op := range c.h.cleaned[p].appends {
			if op.durable && op.outcome == succeeded && op.next > c.h.withoutGapsLocked(p, r.Ends[p]) {
				c.report(Lost, p, "offset %d was acknowledged as durable at %s, but the recovered partition ends at %d", op.next-1, c.h.timeOf(op.end), r.Ends[p])
			}
		}
	}
}

// checkDurableAcks checks that a recovery would have kept each durable write from the moment of its acknowledgement.
func (c *checker) checkDurableAcks() {
	for _, p := range sortedPartitions(c.h.cleaned) {
		for _, op := range c.h.cleaned[p].appends {
			if op.missing > 0 {
				c.report(NotDurable, p, "offset %d was acknowledged as durable at %s, but the manifest ended at %d", op.next-1, c.h.timeOf(op.end), op.next-op.missing)
			}
		}
	}
}
