package share

import (
	"github.com/streamhouse/streamhouse/fsm"
)

// retainFromLocked returns the offset from which retention by time must keep the records, or false if it need not wait for the
// queue. The controller learns of it only with the next save, so it also covers the records that may come to wait before then:
// those that have been due for less than retention.ms, and those that do not exist yet.
//
// Unless the queue retains its backlog, one that nobody works on expires as in Kafka.
func (q *queue) retainFromLocked() (offset int64, ok bool) {
	c, start := &q.config, q.inherited.Skip(q.draft.next)
	if q.draft.unsettled > 0 {
		start = q.draft.start()
	}
	if c.RetainBacklog {
		return start, true
	}
	// Any record may have waited for an earlier one with its key, or in the cluster that this one has replaced.
	if c.OrderByKey && (c.Delay || c.Backoff > 0 || q.hasBlockedLocked()) || start < q.saved.InheritedEnd && (c.Waits() || q.saved.Retains) {
		return start, true
	}
	// A letter that would expire with its original must not keep that original for as long as it lacks a topic.
	holdsDead := q.letters.failure != "" && (c.RetainLetters || !q.lacksLetterTopic())
	waits := func(s status) bool {
		recent := q.topic.RetentionMs == fsm.Unlimited || q.nowMs-s.dueMs <= q.topic.RetentionMs
		// A refund takes back the delivery, but cannot restore the due time that the lock has replaced. Only the size of that
		// delivery then tells a record that may have been delayed from a backlog, even if delays have been disabled since.
		started := s.state != available || s.deliveries > 0 || s.deliverySize > 0
		stuck := s.dead() && holdsDead
		return s.state == scheduled || stuck || started && (c.Waits() || q.saved.Retains) || recent && c.Waits()
	}
	if offset, ok = q.draft.first(waits); ok || !c.Waits() {
		return offset, ok
	}
	if !c.Delay {
		return q.end, true
	}
	if sv := q.currentSurveyLocked(); sv != nil {
		if offset, ok = sv.first(waits); ok {
			return offset, true
		}
	}
	return q.surveyEndLocked(), true
}

// mayExpireLocked reports whether retention does not know yet that it must keep a record that has come to wait.
func (q *queue) mayExpireLocked() bool {
	if c := &q.draft.index.counts; c.Delayed+c.Dead == 0 || !q.accounts() {
		return false
	}
	offset, ok := q.retainFromLocked()
	return ok && (!q.saved.Retains || offset < q.saved.RetainFrom)
}

// hasBlockedLocked reports whether records that retention has kept may still be working off the wait behind their keys.
func (q *queue) hasBlockedLocked() bool { return q.saved.Retains && len(q.draft.keys) > 0 }

// first returns the lowest unsettled record whose status matches.
func (p *partition) first(matches func(status) bool) (offset int64, ok bool) {
	for pg := range p.pagesIn(p.order, 0, p.next) {
		if mask := pg.where(matches); mask != 0 {
			return chunk{pg.number, mask}.first(), true
		}
	}
	return 0, false
}
