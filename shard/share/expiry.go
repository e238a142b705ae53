package share

import (
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// expired returns the offsets that retention has deleted behind a record that some queue keeps.
func (c *conditions) expired() offsetset.Set {
	if c.manifest == nil {
		return nil
	}
	return c.manifest.Expired()
}

// deletedEnd returns the offset below which the given ones count as deleted. A requeue reports only their number, so an
// expired offset takes the lower ones along.
func (c *conditions) deletedEnd(offsets []int64) int64 {
	end := c.logStart
	for _, offset := range offsets {
		if c.expired().Contains(offset) {
			end = max(end, offset+1)
		}
	}
	return end
}

// discardExpiredLocked settles the expired records that await a delivery, and those at the next offset. Admissions
// count the others. It visits the admitted records once after each change of the expiry, which includes the end of its
// rewrite.
func (q *queue) discardExpiredLocked() error {
	d, expired := q.draft, q.expired()
	if len(expired) == 0 {
		return nil
	}
	if d.expiry != q.manifest.Expiry {
		if err := q.discardLocked(causeRetention, d.waitingIn(expired)); err != nil {
			return err
		}
		if d.survey.partition != nil && len(d.survey.waitingIn(expired)) > 0 {
			q.resetSurveyLocked()
		}
		d.expiry = q.manifest.Expiry
	}
	if to := min(expired.Skip(d.next), q.end); to > d.next {
		return q.discardLostLocked(d.next, to)
	}
	return nil
}

// waitingIn returns those of the offsets whose records await a delivery.
func (p *partition) waitingIn(offsets offsetset.Set) (waiting offsetSet) {
	for _, r := range offsets.From(p.start()) {
		p.collectWaiting(&waiting, r.From, r.To, nil)
	}
	return waiting
}

// holdsOldLettersLocked reports whether a redrive group has stopped at a letter that is older than retention.ms. Its
// survey must then find the letters of other queues behind that one, or retention would keep them too.
func (q *queue) holdsOldLettersLocked() bool {
	if q.manifest == nil || q.topic.RetentionMs == fsm.Unlimited || !IsRedriveGroup(q.key.Group) {
		return false
	}
	s, ok := q.manifest.FindSegment(q.firstUnreadLocked())
	if !ok {
		return false
	}
	uploadedMs, _ := s.UploadTimes()
	return q.nowMs-uploadedMs > q.topic.RetentionMs
}
