package share

import (
	"sync"
	"time"
)

const (
	// MaxCommitDelay limits how long an acknowledgement waits for those of other members.
	MaxCommitDelay = 10 * time.Millisecond
	// A cohort starts with enough credit to bring its members into step, and saves enough to outlast a few of their pauses.
	initialCredit = 3 * MaxCommitDelay
	maxCredit     = 10 * MaxCommitDelay
	// creditDivisor limits the average delay to this fraction of the duration of a commit.
	creditDivisor = 3
	// A cohort that has run out of credit delays nothing for a while. The pause doubles until sharing has paid off.
	minCohortPause = 500 * time.Millisecond
	maxCohortPause = 30 * time.Second
)

// cohort makes the busy members of a shard share their commits. It is safe for concurrent use.
//
// A few members that commit after each poll rarely acknowledge at the same moment, so each pays for an entry and an fsync
// on every replica. The cohort therefore delays the flush until all members of the previous commit have returned, much
// as PostgreSQL's commit_delay does. They then get their responses together, so the next delay is only the difference
// between their speeds. A member that does not return delays the others once, and a lone member expects nobody.
//
// If the speeds differ too much, waiting costs more than it saves. Each delay is therefore paid from a credit, which only
// shared commits replenish.
type cohort struct {
	flush func()

	mu sync.Mutex
	// expected has the members of the previous round that have not returned.
	expected map[string]bool
	// open is the round that is waiting for them, or nil.
	open *round
	// earned is the credit in addition to initialCredit.
	earned      time.Duration
	pause       time.Duration
	pausedUntil time.Time
}

// round is a set of acknowledgements that are flushed together.
type round struct {
	arrivals  map[string]time.Time
	timer     *time.Timer
	flushedAt time.Time
}

// join has the queued steps flushed within MaxCommitDelay. The member must call leave when it stops waiting for them.
func (c *cohort) join(member string) (leave func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open == nil {
		c.open = &round{arrivals: make(map[string]time.Time)}
	}
	r, now := c.open, time.Now()
	r.arrivals[member] = now
	delete(c.expected, member)
	switch {
	case len(c.expected) == 0 || now.Before(c.pausedUntil):
		c.closeLocked(r)
	case r.timer == nil:
		r.timer = time.AfterFunc(MaxCommitDelay, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.closeLocked(r)
		})
	}
	return func() { c.leave(r) }
}

func (c *cohort) leave(r *round) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeLocked(r) // The request was canceled, or another write has taken its steps along.
	if len(r.arrivals) > 1 {
		c.earned += time.Since(r.flushedAt) / creditDivisor
	}
	if initialCredit+c.earned >= maxCredit {
		c.earned, c.pause = maxCredit-initialCredit, 0
	}
}

// closeLocked flushes a round and pays for its delays, unless it is already closed.
func (c *cohort) closeLocked(r *round) {
	if c.open != r {
		return
	}
	c.flush()
	if r.timer != nil {
		r.timer.Stop()
	}
	c.open, r.flushedAt = nil, time.Now()
	clear(c.expected)
	for member, at := range r.arrivals {
		c.expected[member] = true
		c.earned -= min(r.flushedAt.Sub(at), MaxCommitDelay) // A pause of the whole process says nothing about the members.
	}
	if initialCredit+c.earned < 0 {
		c.pause = min(max(2*c.pause, minCohortPause), maxCohortPause)
		c.earned, c.pausedUntil = 0, r.flushedAt.Add(c.pause)
	}
}
