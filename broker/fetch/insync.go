package fetch

import (
	"context"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
)

// lagCheckInterval is how often a follower that serves consumers queries its leader's applied index.
const lagCheckInterval = time.Second

// followerLags tracks whether this node's followers keep up with their leaders. A follower cannot tell from its own
// state, because a follower that receives no entries looks the same as a follower of an idle shard. The zero value is
// ready for use, and it is safe for concurrent use.
type followerLags struct {
	mu     sync.Mutex
	shards map[uint32]*followerLag // guarded by mu
}

// followerLag holds a recent applied index of the leader, which the follower must reach within replica.MaxLag.
type followerLag struct {
	target      uint64
	unreachable bool      // the leader did not respond, so there is no target
	since       time.Time // when target was received, or when the leader first failed to respond
	queriedAt   time.Time
}

// check reports whether a follower with the given applied index is stale, and whether the caller should query the
// leader and call record.
func (f *followerLags) check(shard uint32, applied uint64) (stale, query bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.shards[shard]
	if l == nil {
		if f.shards == nil {
			f.shards = make(map[uint32]*followerLag)
		}
		l = new(followerLag)
		f.shards[shard] = l
	}
	lagging := applied < l.target
	if query = !lagging && time.Since(l.queriedAt) >= lagCheckInterval; query {
		l.queriedAt = time.Now()
	}
	return (lagging || l.unreachable) && time.Since(l.since) > replica.MaxLag, query
}

// record stores the status of the presumed leader. The status is nil if that node did not respond.
func (f *followerLags) record(shard uint32, leader *replica.Status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch l := f.shards[shard]; {
	case leader.Leads():
		l.target, l.unreachable, l.since = leader.AppliedIndex, false, time.Now()
	case !l.unreachable:
		l.unreachable, l.since = true, time.Now()
	}
}

// isStale reports whether this node's follower of a shard has been lagging or without a leader for longer than
// replica.MaxLag.
func (rd *Reader) isStale(ctx context.Context, shard uint32, local routing.Replica) bool {
	stale, query := rd.lags.check(shard, local.AppliedIndex())
	if !query {
		return stale
	}
	var status *replica.Status
	if leader, ok := local.Leader(); ok {
		status = rd.router.Status(ctx, fsm.NodeOf(leader), transport.Shard(shard))
	}
	rd.lags.record(shard, status)
	return stale && !status.Leads()
}
