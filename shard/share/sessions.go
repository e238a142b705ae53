package share

import (
	"cmp"
	"errors"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// sessionIdleTime is how long after the expiry of its locks a member that does not fetch keeps its fair share.
const sessionIdleTime = time.Minute

// Detach takes a Kafka member out of the fair share that its fetches have given it, and may release its records. The
// caller need not wait for the result.
func (l *Leader) Detach(key Key, member string, why Departure) *Pending {
	defer l.Flush()
	p := &Pending{leader: l}
	p.err = l.with(key, func(q *queue) (err error) {
		delete(q.sessions, member)
		if why == Closed || why == Lost && !q.orderedLocked() {
			p.commit, err = q.unlockSessionsLocked(outcomeReleased, func(name string) bool { return name == member })
		}
		return err
	})
	if errors.Is(p.err, ErrNotSubscribed) {
		p.err = nil
	}
	return p
}

func (q *queue) orderedLocked() bool { return q.config.OrderByKey || len(q.draft.keys) > 0 }

// refundSessionsLocked returns the records that Kafka members got from an earlier leader, because their clients do not
// acknowledge them to this one. A member may still be working on them, so in an ordered group they expire instead.
func (q *queue) refundSessionsLocked() {
	if q.draft.locked > 0 && !q.orderedLocked() {
		_, _ = q.unlockSessionsLocked(outcomeRefunded, func(string) bool { return true }) // After a failure, they expire too.
		q.term.Flush()
	}
}

func (q *queue) unlockSessionsLocked(outcome metav1.ShareOutcome, matches func(member string) bool) (*commit, error) {
	var unlocks []*metav1.ShareUnlock
	for id, l := range q.draft.locks {
		if l.holder.GetSession() && matches(l.holder.GetName()) {
			unlocks = append(unlocks, &metav1.ShareUnlock{Lock: id, Offsets: l.offsets.proto(), Outcome: outcome})
		}
	}
	slices.SortFunc(unlocks, func(a, b *metav1.ShareUnlock) int { return cmp.Compare(a.GetLock(), b.GetLock()) })
	return q.unlockLocked(unlocks...)
}

// fairShareLocked returns how many records one fetch may lock. All native workers together count as one session.
// Their number is unknown, so each leaves half of the free locks to the others.
func (q *queue) fairShareLocked(session bool) int {
	consumers, free := len(q.sessions), q.config.MaxLocks-q.draft.locked
	if !session {
		consumers, free = consumers+1, (free+1)/2
	}
	return min(max(q.config.MaxLocks/max(consumers, 1), 1), free)
}
