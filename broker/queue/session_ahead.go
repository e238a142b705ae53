package queue

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/shard/share"
)

const (
	// aheadTimeout is how soon after the response to an acknowledgement a fetch must arrive to count as prompt.
	aheadTimeout = 50 * time.Millisecond
	// aheadStreak is the number of consecutive prompt fetches after which a session locks ahead.
	aheadStreak = 4
	// aheadPlanTimeout limits how long locking ahead delays an acknowledgement.
	aheadPlanTimeout = 10 * time.Millisecond
	// maxSessionsAhead limits the memory of the records that a node has locked ahead. With more busy sessions than this,
	// their requests share commits anyway.
	maxSessionsAhead = 16
)

// lookahead locks the records for a session's next fetch in the commit of its acknowledgement.
//
// A consumer that commits after each poll alternates between two requests, and each would wait for a commit of its own.
// Once a session has shown that pattern, its acknowledgements also plan a repetition of its last fetch. If the next
// request is different or late, the records are refunded, and the session must show the pattern again.
type lookahead struct {
	// slots is shared by the sessions of a node. It has an element for each expectedFetch with claims.
	slots  chan struct{}
	member Member

	mu sync.Mutex
	// request and partitions describe the last fetch.
	request    share.AcquireRequest
	partitions []ledPartition
	streak     int
	// next is set between an acknowledgement and the following request.
	next *expectedFetch
}

type ledPartition struct {
	leader *share.Leader
	id     uint64
}

// expectedFetch is a fetch that has not arrived yet. Each of its claims has records.
type expectedFetch struct {
	claims []*routing.Claim
	bytes  int
	timer  *time.Timer
}

// plan is called for a request that only acknowledges, before its steps are flushed. The caller must call acknowledged
// once they have an outcome.
func (a *lookahead) plan(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.next != nil {
		a.resetLocked()
		a.partitions = nil
	}
	if len(a.partitions) == 0 {
		return
	}
	if a.next = new(expectedFetch); a.streak >= aheadStreak {
		a.claimLocked(ctx, a.next)
	}
	for _, c := range a.next.claims {
		c.Leader.Flush()
	}
}

func (a *lookahead) acknowledged() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e := a.next; e != nil && e.timer == nil {
		e.timer = time.AfterFunc(aheadTimeout, func() { a.expire(e) })
	}
}

func (a *lookahead) claimLocked(ctx context.Context, e *expectedFetch) {
	select {
	case a.slots <- struct{}{}:
	default:
		return
	}
	// After a deadline, the leader would pass over the records as unreadable. A cancellation has no such effect.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(aheadPlanTimeout, cancel).Stop()
	for _, p := range rotated(a.partitions, rand.IntN(len(a.partitions))) {
		e.claims = append(e.claims, &routing.Claim{Leader: p.leader, Key: a.member.key(p.id)})
	}
	req := a.request
	req.Ahead = true
	e.bytes = routing.BeginClaims(ctx, e.claims, req, 0)
	e.claims = slices.DeleteFunc(e.claims, func(c *routing.Claim) bool { return !c.Planned() })
	if len(e.claims) == 0 {
		<-a.slots
	}
}

// take does the work of routing.BeginClaims if records were locked ahead for this fetch. Otherwise it returns false.
func (a *lookahead) take(claims []*routing.Claim, req share.AcquireRequest) (bytes int, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if req != a.request {
		a.resetLocked()
	}
	a.request, a.partitions = req, make([]ledPartition, 0, len(claims))
	for _, c := range claims {
		a.partitions = append(a.partitions, ledPartition{c.Leader, c.Key.PartitionID})
	}
	e := a.next
	if e == nil {
		return 0, false
	}
	positions := make([]int, len(e.claims))
	for i, ahead := range e.claims {
		positions[i] = slices.IndexFunc(claims, func(c *routing.Claim) bool { return c.Key == ahead.Key && c.Leader == ahead.Leader })
		if positions[i] < 0 || !ahead.Resume() {
			a.resetLocked()
			return 0, false
		}
	}
	for i, ahead := range e.claims {
		*claims[positions[i]] = *ahead
	}
	a.streak++
	bytes, ok = e.bytes, len(e.claims) > 0
	a.endLocked()
	return bytes, ok
}

func (a *lookahead) expire(e *expectedFetch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.next == e {
		a.resetLocked()
	}
}

// reset refunds the records that were locked ahead. Steps that the caller queues afterward follow the refund.
func (a *lookahead) reset() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.resetLocked()
}

func (a *lookahead) resetLocked() {
	if a.streak = 0; a.next != nil {
		for _, c := range a.next.claims {
			c.Refund()
		}
		a.endLocked()
	}
}

func (a *lookahead) endLocked() {
	if a.next.timer != nil {
		a.next.timer.Stop()
	}
	if len(a.next.claims) > 0 {
		<-a.slots
	}
	a.next.claims, a.next = nil, nil
}
