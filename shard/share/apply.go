package share

import (
	"math/bits"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/duetime"
)

const (
	outcomeAccepted = metav1.ShareOutcome_SHARE_OUTCOME_ACCEPTED
	outcomeReleased = metav1.ShareOutcome_SHARE_OUTCOME_RELEASED
	outcomeRejected = metav1.ShareOutcome_SHARE_OUTCOME_REJECTED
	outcomeExpired  = metav1.ShareOutcome_SHARE_OUTCOME_EXPIRED
	outcomeRefunded = metav1.ShareOutcome_SHARE_OUTCOME_REFUNDED

	causeRetention        = metav1.ShareDiscardCause_SHARE_DISCARD_CAUSE_RETENTION
	causeCompaction       = metav1.ShareDiscardCause_SHARE_DISCARD_CAUSE_COMPACTION
	causeInvisible        = metav1.ShareDiscardCause_SHARE_DISCARD_CAUSE_INVISIBLE
	causeLetterStored     = metav1.ShareDiscardCause_SHARE_DISCARD_CAUSE_LETTER_STORED
	causeNoLetter         = metav1.ShareDiscardCause_SHARE_DISCARD_CAUSE_NO_LETTER
	causeLetterIncomplete = metav1.ShareDiscardCause_SHARE_DISCARD_CAUSE_LETTER_INCOMPLETE
)

// result is what a step has done.
type result struct {
	// locked lists the records that the step has locked.
	locked []Range
	events [numEvents]int64
}

// apply applies a step that has passed checkStep. A rejection means that nothing has changed.
func (p *partition) apply(st *metav1.ShareStep) (*result, error) {
	if st.GetGeneration() != p.generation || st.GetPrevious() != p.sequence || st.GetAdmit() != nil && st.GetAdmit().GetFromOffset() != p.next {
		return nil, errStaleStep
	}
	if p.sequence == 0 {
		p.drops = fsm.ShareDropsOf(st.GetDrops())
	}
	p.sequence = st.GetSequence()
	res := &result{}
	switch op := st.GetOperation().(type) {
	case *metav1.ShareStep_Admit:
		p.insertRecords(op.Admit.GetRecords())
		p.next, res.events[eventCompaction] = op.Admit.GetToOffset(), op.Admit.GetCompacted()
		res.events[eventRetention] = op.Admit.GetExpired()
		p.drops.UnusableDueTimes += op.Admit.GetUnusableDueTimes()
	case *metav1.ShareStep_Acquire:
		p.acquire(op.Acquire, st.GetTimeMs(), res)
	case *metav1.ShareStep_Acknowledge:
		for _, u := range op.Acknowledge.GetUnlocks() {
			p.unlock(u, op.Acknowledge, st.GetTimeMs(), res)
		}
	case *metav1.ShareStep_Discard:
		p.discard(op.Discard, res)
	case *metav1.ShareStep_Requeue:
		p.requeue(op.Requeue, st.GetRequeueKeys(), st.GetTimeMs(), res)
	}
	if st.GetCountDrops() {
		p.countDrops(res, st.GetTimeMs())
	}
	return res, nil
}

func (p *partition) countDrops(res *result, nowMs int64) {
	before := p.drops.Total()
	p.drops.Failed += res.events[eventFailed]
	p.drops.Deleted += res.events[eventRetention]
	p.drops.Compacted += res.events[eventCompaction]
	if p.drops.Total() > before {
		p.drops.LastMs = nowMs
	}
}

func (p *partition) acquire(op *metav1.ShareAcquire, nowMs int64, res *result) {
	granted, size, runs := make(offsetSet, 0, len(op.GetOffsets().GetPages())), 0, 0
	for c := range chunksIn(op.GetOffsets()) {
		if c = p.filter(c, func(s status) bool { return s.due(nowMs) }); c.mask != 0 {
			c.mask &^= p.pages[c.page].blocked
			c = c.lowest(int(op.GetMaxLocks()) - p.locked - size)
			granted.add(c)
			size, runs = size+c.size(), runs+c.runs()
		}
	}
	if size == 0 {
		return
	}
	p.locks[p.sequence] = &lock{holder: op.GetHolder(), offsets: make(offsetSet, 0, len(granted))}
	res.locked = make([]Range, 0, runs)
	for _, c := range granted {
		p.change(c, func(s status, _ int) status {
			return status{state: locked, lock: p.sequence, deliveries: s.deliveries + 1, deliverySize: int32(size), orderly: s.orderly}
		})
		res.locked = p.pages[c.page].appendRanges(res.locked, c.mask)
	}
	res.events[eventDelivered] = int64(size)
}

// appendRanges appends some of the page's records to dst, which ends below them.
func (pg *page) appendRanges(dst []Range, mask uint64) []Range {
	for mask != 0 {
		at := bits.TrailingZeros64(mask)
		s := pg.spans[slices.IndexFunc(pg.spans, func(s span) bool { return s.mask>>at&1 != 0 })]
		length := bits.TrailingZeros64(^(s.mask & mask >> at))
		first := pg.number*pageOffsets + int64(at)
		if n := len(dst); n > 0 && dst[n-1].Last+1 == first && dst[n-1].Deliveries == int(s.deliveries) {
			dst[n-1].Last += int64(length)
		} else {
			dst = append(dst, Range{First: first, Last: first + int64(length) - 1, Deliveries: int(s.deliveries)})
		}
		mask &^= 1<<(at+length) - 1
	}
	return dst
}

func (p *partition) unlock(u *metav1.ShareUnlock, rules *metav1.ShareAcknowledge, nowMs int64, res *result) {
	for c := range chunksIn(u.GetOffsets()) {
		p.change(p.filter(c, heldBy(u.GetLock())), func(s status, records int) status {
			res.events[outcomeEvents[u.GetOutcome()]] += int64(records)
			if s = afterDelivery(s, u, rules, nowMs, p.unsettled == 1); s.dead() && !rules.GetDeadLetters() {
				res.events[eventFailed] += int64(records)
				return status{}
			}
			return s
		})
	}
}

// afterDelivery returns the status of a locked record once its delivery has ended. alone is set if the partition has no other
// unsettled record.
func afterDelivery(s status, u *metav1.ShareUnlock, rules *metav1.ShareAcknowledge, nowMs int64, alone bool) status {
	// A last delivery that follows an orderly release is not isolated, so another record may have crashed the consumer.
	// It is repeated once, and is then isolated. A record that was alone keeps the exact limit, as in Kafka.
	forgiven := !alone && s.orderly && !u.GetOrderly() && s.deliveries >= max(rules.GetDeliveryLimit(), 2)
	s.state, s.lock, s.dueMs = available, 0, nowMs
	switch {
	case u.GetOutcome() == outcomeAccepted:
		return status{}
	case u.GetOutcome() == outcomeRefunded:
		s.deliveries--
		return s
	case u.GetOutcome() == outcomeRejected:
		return status{state: rejected, deliveries: s.deliveries}
	case forgiven:
		s.deliveries--
	case s.deliveries >= rules.GetDeliveryLimit():
		return status{state: exhausted, deliveries: s.deliveries}
	}
	s.orderly = u.GetOrderly()
	delayMs := u.GetDelayMs()
	if u.DelayMs == nil {
		// Both configs have 31 bits, so 31 doublings reach the maximum and do not overflow.
		delayMs = min(rules.GetBackoffMs()<<min(max(s.deliveries-1, 0), 31), rules.GetBackoffMaxMs())
	}
	if delayMs > 0 {
		s.state, s.dueMs = scheduled, nowMs+min(delayMs, duetime.MaxMs-nowMs)
	}
	return s
}

// discard leaves locked records to their holders, because the next record with the same key must not start early.
func (p *partition) discard(op *metav1.ShareDiscard, res *result) {
	affected, count := status.awaitsDelivery, &res.events[causeEvents[op.GetCause()]]
	if op.GetCause() >= causeLetterStored {
		affected = status.dead
	}
	if op.GetCause() == causeLetterStored {
		p.letterSequence = p.sequence
	}
	for c := range chunksIn(op.GetOffsets()) {
		c = p.filter(c, affected)
		*count += int64(c.size())
		p.settle(c)
	}
	if start := op.GetLogStartOffset(); start > p.next {
		*count += start - p.next - op.GetSettledBefore()
		p.next = start
	}
}

// requeue includes dead records, because a redrive can see a letter before its record is discarded.
func (p *partition) requeue(offsets *metav1.ShareOffsetSet, keys *metav1.ShareRecords, nowMs int64, res *result) {
	var added offsetSet
	for c := range chunksIn(offsets) {
		p.settle(p.filter(c, status.dead))
		c = p.settledOf(c)
		p.insert(c, status{state: available, dueMs: nowMs})
		added.add(c)
		res.events[eventRequeued] += int64(c.size())
	}
	p.insertKeys(keys, added)
}

// settledOf returns those of the offsets that are settled.
func (p *partition) settledOf(c chunk) chunk {
	if pg := p.pages[c.page]; pg != nil {
		c.mask &^= pg.unsettled
	}
	return c.within(0, p.next)
}
