package share

import (
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// maxDueMs is the end of the year 9999. Later due times are lowered to it, so that every client can display them.
const maxDueMs = 253_402_300_799_999

// admission turns batches into an admit step. It runs without the queue's lock.
type admission struct {
	from, to, nowMs int64
	ordered, delays bool
	// capacity is how many more records may be admitted. The admission also ends with the batch in which it has found
	// wanted due records. If wanted is 0, it ends before the first due record.
	capacity, wanted int
	due              int
	stopped          bool

	spans     []*metav1.ShareSpan
	keyed     offsetSet
	hashes    []uint64
	malformed int64
	// lastDueMs is the due time of the last record that was seen, even if it was not admitted.
	lastDueMs int64
}

// admissibleLocked reports whether the partition has unread records, and there is capacity for them.
func (q *queue) admissibleLocked() bool { return q.draft.next < q.end && q.capacityLocked() > 0 }

func (q *queue) newAdmissionLocked(wanted int) *admission {
	return &admission{
		from: q.draft.next, to: q.draft.next, nowMs: q.now.UnixMilli(), ordered: q.config.OrderByKey, delays: q.config.Delay,
		capacity: q.capacityLocked(), wanted: wanted,
	}
}

// admitLocked queues the step of an admission, unless another one has overtaken it.
func (q *queue) admitLocked(a *admission) error {
	if a.from != q.draft.next {
		return nil
	}
	if a.to > a.from {
		_, err := q.submitLocked(&metav1.ShareStep{Operation: &metav1.ShareStep_Admit{Admit: &metav1.ShareAdmit{
			FromOffset: a.from, ToOffset: a.to, Records: &metav1.ShareRecords{Spans: a.spans, Keyed: a.keyed.proto(), KeyHashes: a.hashes},
		}}})
		if err != nil {
			return err
		}
		q.term.cfg.Metrics.count(q.key.Group, &[numEvents]int64{eventMalformed: a.malformed})
	}
	if q.draft.head = (head{}); a.to < q.end {
		q.draft.head = head{offset: a.to, dueMs: a.lastDueMs, exact: a.stopped}
	}
	return nil
}

// scan admits records from a read that starts at or before from.
func (a *admission) scan(r *reading) {
	for _, b := range r.batchesFrom(a.from) {
		if b.visible && a.due >= max(a.wanted, 1) {
			return
		}
		end := min(b.NextOffset(), r.end)
		if a.to = max(a.to, b.BaseOffset()); b.visible {
			a.scanBatch(b, end)
		}
		if a.stopped {
			return
		}
		a.to = end
	}
	a.to = max(a.to, r.end)
}

func (a *admission) scanBatch(b batch, end int64) {
	// The records of a batch share one time, and thus one span in each page.
	plain := status{state: available, dueMs: a.nowMs}
	if ms := b.MaxTimestamp(); ms > 0 {
		plain.dueMs = min(ms, a.nowMs)
	}
	if a.ordered && a.hashes == nil {
		a.hashes = make([]uint64, 0, min(a.wanted+int(b.NumRecords()), a.capacity, 1<<10))
	}
	if a.ordered && a.wanted > 0 || a.delays || b.Sparse() {
		if b.visit(func(r record.Record) {
			if r.Offset >= a.to && r.Offset < end && !a.stopped {
				a.addRecord(&r, plain)
			}
		}) == nil {
			return
		}
		// Records that cannot be decoded are admitted without keys and due times. Their deliveries fail up to the limit.
	}
	for c := range chunksOf(a.to, end) {
		if a.stopped || !a.add(c, plain) {
			return
		}
	}
}

func (a *admission) addRecord(r *record.Record, s status) {
	wellFormed := true
	if a.delays {
		var dueMs int64
		dueMs, wellFormed = dueTime(r.Headers)
		if s.dueMs = max(s.dueMs, dueMs); dueMs > a.nowMs {
			s.state = scheduled
		}
	}
	c := chunkOf(r.Offset)
	if !a.add(c, s) {
		return
	}
	if !wellFormed {
		a.malformed++
	}
	if a.ordered && r.Key != nil {
		a.keyed.add(c)
		a.hashes = append(a.hashes, xxhash.Sum64(r.Key))
	}
}

// add admits as many of some consecutive records as it may, and reports whether those were all.
func (a *admission) add(all chunk, s status) bool {
	c := all.lowest(a.capacity)
	if s.state == available {
		if a.due += c.size(); a.wanted == 0 {
			c.mask = 0
		}
	}
	a.to, a.lastDueMs, a.stopped = all.first()+int64(c.size()), s.dueMs, c != all
	a.capacity -= c.size()
	if n := len(a.spans); n > 0 && a.spans[n-1].GetPage() == c.page && a.spans[n-1].GetDueMs() == s.dueMs {
		a.spans[n-1].Mask |= c.mask
	} else if c.mask != 0 {
		a.spans = append(a.spans, &metav1.ShareSpan{Page: c.page, Mask: c.mask, State: s.state, DueMs: s.dueMs})
	}
	return !a.stopped
}

// dueTime returns the time in the last DeliverAtHeader, or 0 if there is none or it is malformed.
func dueTime(headers []record.Header) (ms int64, wellFormed bool) {
	for _, h := range slices.Backward(headers) {
		if h.Key == DeliverAtHeader {
			ms, err := strconv.ParseInt(string(h.Value), 10, 64)
			if err != nil || ms < 0 {
				return 0, false
			}
			return min(ms, maxDueMs), true
		}
	}
	return 0, true
}
