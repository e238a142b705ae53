package routing

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/abandon"
)

// checkValidity is how long the result of a check holds. It covers the search that may follow, and the next check.
const checkValidity = 3 * QueryTimeout

// untilReplaced returns the context for an attempt at another node. It is canceled once that node no longer leads the
// shard, and waiting for it has become pointless. The caller must call stop exactly once.
//
// An idempotent request is then retried at the new leader. Any other request fails with OUTCOME_UNKNOWN, so it keeps
// waiting for a healthy former leader, which still reports the outcome. A node that is frozen or cut off cannot
// announce its fault, so such a request also checks whether the node responds at all.
func (r *Router) untilReplaced(ctx context.Context, call Call, nodeID string) (_ context.Context, stop func()) {
	before, target := r.presumedLeader(call.Shard), checkTarget{call.Shard, nodeID}
	var check *backgroundCheck // Only a slow request needs one.
	attemptCtx, stopWatching := abandon.When(ctx, func() bool {
		leader := r.presumedLeader(call.Shard)
		replaced := leader != "" && leader != before && leader != nodeID
		if call.Idempotent || r.Avoided(nodeID) {
			return replaced
		}
		if fsm.NodeOf(r.knownLeader(call.Shard)) != nodeID && r.checks.begin(target) {
			check.stop()
			check = r.startCheck(ctx, target)
		}
		return replaced && r.checks.failedRecently(target)
	})
	return attemptCtx, func() {
		stopWatching()
		check.stop()
	}
}

// backgroundCheck is a check that runs on behalf of all slow requests to a node. The request that started it stops it.
type backgroundCheck struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// stop cancels the check and waits for it. c may be nil.
func (c *backgroundCheck) stop() {
	if c != nil {
		c.cancel()
		c.wg.Wait()
	}
}

// startCheck queries a presumed leader, and records whether it responds. If it does not, a node without a replica also
// searches for a successor, of which it would otherwise never learn.
func (r *Router) startCheck(ctx context.Context, target checkTarget) *backgroundCheck {
	ctx, cancel := context.WithCancel(ctx)
	c := &backgroundCheck{cancel: cancel}
	c.wg.Go(func() {
		defer r.checks.end(target)
		failed := r.Status(ctx, target.nodeID, transport.Shard(target.shard)) == nil
		if hasEnded(ctx) {
			return
		}
		r.checks.record(target, failed)
		if _, hasReplica := r.cfg.Replicas.Local(target.shard); failed && !hasReplica {
			r.search(ctx, target.shard)
		}
	})
	return c
}

type checkTarget struct {
	shard  uint32
	nodeID string
}

type checkState struct {
	running, failed bool
	recordedAt      time.Time
}

// leaderChecks shares checks between requests, so that a thousand slow requests cause no more queries than one. The
// zero value is ready for use.
type leaderChecks struct {
	mu     sync.Mutex
	states map[checkTarget]checkState // guarded by mu
}

// begin reports whether a check is due. If so, the caller must run it, and then call end.
func (l *leaderChecks) begin(target checkTarget) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.states[target]
	if s.running || time.Since(s.recordedAt) < QueryTimeout {
		return false
	}
	if l.states == nil {
		l.states = make(map[checkTarget]checkState)
	}
	maps.DeleteFunc(l.states, func(_ checkTarget, s checkState) bool { return !s.running && time.Since(s.recordedAt) >= checkValidity })
	s.running = true
	l.states[target] = s
	return true
}

func (l *leaderChecks) record(target checkTarget, failed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.states[target] = checkState{running: true, failed: failed, recordedAt: time.Now()}
}

func (l *leaderChecks) end(target checkTarget) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.states[target]
	s.running = false
	l.states[target] = s
}

func (l *leaderChecks) failedRecently(target checkTarget) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.states[target]
	return s.failed && time.Since(s.recordedAt) < checkValidity
}
