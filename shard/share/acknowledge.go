package share

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Pending is an acknowledgement that may not be committed yet.
type Pending struct {
	// Results has one element for each settlement of BeginSettle. It is valid once Wait has returned nil.
	Results []error
	// LockDuration is how long the renewed locks last.
	LockDuration time.Duration

	leader *Leader
	commit *commit
	err    error
}

// Wait returns nil once the acknowledgement is committed.
func (p *Pending) Wait(ctx context.Context) error {
	if p.err != nil {
		return p.err
	}
	return p.leader.await(ctx, p.commit)
}

// Flush proposes the acknowledgement without waiting for it.
func (p *Pending) Flush() { p.leader.flushFor(p.commit) }

// verdict is what a request does to some records of one lock.
type verdict struct {
	lock   uint64
	action Action
	// delayMs is negative if the backoff applies.
	delayMs int64
}

// verdicts groups the records of a request, which must be added in the order of their offsets.
type verdicts struct {
	order   []verdict
	offsets map[verdict]*offsetSet
}

func (vs *verdicts) add(v verdict, c chunk) {
	set := vs.offsets[v]
	if set == nil {
		if vs.offsets == nil {
			vs.offsets = make(map[verdict]*offsetSet)
		}
		set = &offsetSet{}
		vs.order, vs.offsets[v] = append(vs.order, v), set
	}
	set.add(c)
}

var actionOutcomes = [...]metav1.ShareOutcome{Gap: outcomeAccepted, Accept: outcomeAccepted, Release: outcomeReleased, Reject: outcomeRejected}

func (a Action) unknown() bool { return a < Gap || a > Renew }

// enactLocked carries out verdicts on records whose holders have been checked.
//
// A release proves that a record has not crashed its consumer. Kafka makes no such distinction, and neither does a group
// with its defaults toward a Kafka member.
func (q *queue) enactLocked(vs *verdicts, session bool, p *Pending) error {
	orderly := q.accounts() && (!session || !q.config.Plain())
	var unlocks []*metav1.ShareUnlock
	for _, v := range vs.order {
		if v.action == Renew {
			q.renewLocked(v.lock, *vs.offsets[v])
			continue
		}
		u := &metav1.ShareUnlock{Lock: v.lock, Offsets: vs.offsets[v].proto(), Outcome: actionOutcomes[v.action]}
		if u.Orderly = orderly && v.action == Release; v.delayMs >= 0 {
			u.DelayMs = new(v.delayMs)
		}
		unlocks = append(unlocks, u)
	}
	_, err := q.unlockLocked(unlocks...)
	// Even without a step of its own, the response may say that a record is settled, which only the draft knows so far.
	p.commit, p.LockDuration = q.draft.last, q.config.LockDuration
	return err
}

// BeginAcknowledge applies all acknowledgements of a Kafka member, or none. It ignores offsets below the start offset.
// Wait fails with LOCK_LOST if the member does not hold a record, and with INVALID_FIELD for a malformed range.
func (l *Leader) BeginAcknowledge(key Key, member string, acks []Acknowledgement) *Pending {
	p := &Pending{leader: l, err: checkAcknowledgements(acks)}
	if p.err != nil {
		return p
	}
	p.err = l.with(key, func(q *queue) error {
		var vs verdicts
		start, open := q.kafkaStartLocked()
		for _, a := range acks {
			if a.Last >= q.draft.next && !open {
				return ErrLockLost
			} else if a.Last >= q.draft.next {
				return reason.Invalid("acknowledgements", "offset %d has not been delivered", a.Last)
			}
			for from := max(a.First, start); from <= a.Last; {
				action, to := a.runAt(from)
				if err := q.resolveLocked(&vs, member, action, from, to); err != nil {
					return err
				}
				from = to
			}
		}
		return q.enactLocked(&vs, true, p)
	})
	if errors.Is(p.err, ErrNotSubscribed) {
		p.err = ErrLockLost
	}
	return p
}

// kafkaStartLocked returns the start offset against which Kafka would check an acknowledgement, and whether a record is
// open there. Kafka has no automatic letters, so it would already have settled the records that wait for one.
func (q *queue) kafkaStartLocked() (start int64, open bool) {
	if q.draft.index.counts.Dead == 0 || !q.config.AutomaticLetters(q.view) {
		return q.draft.start(), q.draft.unsettled > 0
	}
	if start, open = q.draft.first(func(s status) bool { return !s.dead() }); !open {
		start = q.draft.next
	}
	return start, open
}

func checkAcknowledgements(acks []Acknowledgement) error {
	last := int64(-1)
	for _, a := range acks {
		switch {
		case a.First <= last || a.Last < a.First:
			return reason.Invalid("acknowledgements", "the range from %d to %d is negative, reversed or out of order", a.First, a.Last)
		case len(a.Actions) != 1 && int64(len(a.Actions))-1 != a.Last-a.First:
			return reason.Invalid("acknowledgements", "the range from %d to %d has %d types; expected one, or one for each offset", a.First, a.Last, len(a.Actions))
		case slices.ContainsFunc(a.Actions, Action.unknown):
			return reason.Invalid("acknowledgements", "the range from %d to %d has an unknown type", a.First, a.Last)
		}
		last = a.Last
	}
	return nil
}

// runAt returns the action for an offset, and the offset at which the action or the range ends.
func (a *Acknowledgement) runAt(offset int64) (action Action, end int64) {
	if len(a.Actions) == 1 {
		return a.Actions[0], a.Last + 1
	}
	action = a.Actions[offset-a.First]
	for offset <= a.Last && a.Actions[offset-a.First] == action {
		offset++
	}
	return action, offset
}

// resolveLocked finds the locks with which a member holds the offsets in [from, to).
func (q *queue) resolveLocked(vs *verdicts, member string, action Action, from, to int64) error {
	if action == Renew && !q.config.Renew {
		return reason.New(reason.LockLost, renewDisabled)
	}
	for c := range chunksOf(from, to) {
		for c.mask != 0 {
			id := q.draft.statusAt(c.first()).lock
			held := q.draft.filter(c, heldBy(id))
			if l := q.draft.locks[id]; held.mask == 0 || !l.holder.GetSession() || l.holder.GetName() != member {
				return ErrLockLost
			}
			vs.add(verdict{id, action, -1}, held)
			c.mask &^= held.mask
		}
	}
	return nil
}

// BeginSettle applies the settlements of a native worker, each with its own result.
func (l *Leader) BeginSettle(key Key, settlements []Settlement) *Pending {
	p := &Pending{leader: l, Results: make([]error, len(settlements))}
	order := make([]int, len(settlements))
	for i, s := range settlements {
		if s.Action.unknown() || s.Offset < 0 || s.DelayMs != nil && *s.DelayMs < 0 {
			p.err = reason.Invalid("settlements", "settlement %d has an unknown action, a negative offset or a negative delay", i)
			return p
		}
		order[i], p.Results[i] = i, ErrLockLost
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(settlements[a].Offset, settlements[b].Offset) })
	p.err = l.with(key, func(q *queue) error {
		var vs verdicts
		var ended *Settlement
		for _, i := range order {
			s := &settlements[i]
			if p.Results[i] = q.checkSettlementLocked(s, ended); p.Results[i] != nil {
				continue
			}
			v := verdict{s.LockID, s.Action, -1}
			if s.DelayMs != nil {
				v.delayMs = *s.DelayMs
			}
			if vs.add(v, chunkOf(s.Offset)); s.Action != Renew {
				ended = s
			}
		}
		return q.enactLocked(&vs, false, p)
	})
	if errors.Is(p.err, ErrNotSubscribed) {
		p.err = nil
	}
	return p
}

// checkSettlementLocked returns the result of a settlement. ended is the request's last one that has ended a delivery.
func (q *queue) checkSettlementLocked(s, ended *Settlement) error {
	repeated := ended != nil && ended.Offset == s.Offset
	switch now := q.draft.statusAt(s.Offset); {
	case s.Generation != q.draft.generation || s.Offset >= q.draft.next || repeated && ended.Action == Release:
		return ErrLockLost
	case now.state == settled || now.dead() || repeated:
		return ErrAlreadySettled
	case !heldBy(s.LockID)(now):
		return ErrLockLost
	case s.Action == Renew && !q.config.Renew:
		return reason.Invalid("action", renewDisabled)
	}
	return nil
}
