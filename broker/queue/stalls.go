package queue

import (
	"context"
	"sync"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// probeInterval is how often one Receive checks whether a stalled shard responds again, for at most probeTimeout.
	probeInterval = time.Second
	probeTimeout  = 250 * time.Millisecond
)

// stalls remembers the shards whose last request has timed out. Without it, a frozen leader would delay every Receive, also
// while the other shards have records. The zero value is ready for use.
type stalls struct {
	mu      sync.Mutex
	probeAt map[uint32]time.Time
}

func (s *stalls) set(shard uint32, stalled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !stalled {
		delete(s.probeAt, shard)
		return
	}
	if s.probeAt == nil {
		s.probeAt = make(map[uint32]time.Time)
	}
	s.probeAt[shard] = time.Now().Add(probeInterval)
}

// check reports whether a shard is stalled, and whether it is the caller's turn to probe it.
func (s *stalls) check(shard uint32) (stalled, probe bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, stalled := s.probeAt[shard]
	if probe = stalled && !time.Now().Before(at); probe {
		s.probeAt[shard] = time.Now().Add(probeInterval)
	}
	return stalled, probe
}

// checkResponsive fails if a shard is stalled. Its probe locks nothing, so abandoning it uses up no delivery.
func (s *Service) checkResponsive(ctx context.Context, from *nodev1.SharePartitions) error {
	switch stalled, probe := s.stalls.check(from.GetShard()); {
	case probe:
		return s.tryLeader(ctx, from.GetShard(), probeTimeout, func(ctx context.Context, t routing.Target) error {
			_, err := t.AwaitRecords(ctx, from, 0)
			return err
		})
	case stalled:
		return routing.NoLeader(from.GetShard(), nil)
	}
	return nil
}

// tryLeader sends a request that is safe to repeat to a shard's leader, and notes whether the shard has stalled. It reports
// every failure to get the leader's response as NO_LEADER.
func (s *Service) tryLeader(ctx context.Context, shard uint32, timeout time.Duration, attempt func(context.Context, routing.Target) error) error {
	started := time.Now()
	err := s.router.TryLeader(ctx, shard, timeout, attempt)
	unreachable := err != nil && (isRetryable(reason.Of(err).Reason) || hasReason(err, reason.OutcomeUnknown))
	if ctx.Err() == nil && (!unreachable || time.Since(started) >= min(timeout, routing.QueryTimeout)) {
		s.stalls.set(shard, unreachable)
	}
	if unreachable {
		return routing.NoLeader(shard, err)
	}
	return err
}

// isRetryable reports whether a request has changed nothing, and may succeed after an election or a move.
func isRetryable(why reason.Reason) bool {
	return why == reason.Moved || routing.Decide(why, false) == routing.Retry
}
