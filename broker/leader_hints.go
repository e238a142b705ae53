package broker

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

// leaderHintTimeout limits how long a response waits for the lookup of the new leader. After a leader transfer, the
// lookup takes only milliseconds.
const leaderHintTimeout = 500 * time.Millisecond

// LeaderHint tells a client where to retry after this node has responded that it is not the leader.
type LeaderHint struct {
	LeaderID    string // "" if unknown
	LeaderEpoch int32
}

// leaderHints collects the hints for the partitions that this node does not lead, with their partition ids.
type leaderHints map[*LeaderHint]uint64

// add collects a hint if err means that this node is not the leader.
func (m leaderHints) add(partitionID uint64, hint *LeaderHint, err error) {
	if isMoved(err) || err != nil && routing.Decide(reason.Of(err).Reason, false) == routing.Retry {
		m[hint] = partitionID
	}
}

// fillLeaderHints looks up the current leaders and stores them in the collected hints.
func (b *Broker) fillLeaderHints(ctx context.Context, m leaderHints) {
	if len(m) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaderHintTimeout)
	defer cancel()
	view, leaders := b.meta.View(), make(map[uint32]*routing.LeaderInfo)
	for _, id := range m {
		if p, ok := view.Partition(id); ok {
			leaders[p.Shard] = new(routing.LeaderInfo)
		}
	}
	b.findLeaders(ctx, leaders)
	for hint, id := range m {
		if p, ok := view.Partition(id); ok {
			leader := leaders[p.Shard]
			*hint = LeaderHint{leader.NodeID, leaderEpoch(view, p, *leader)}
		}
	}
}

// requireLeader returns this node's replica of a shard if that replica is the leader. Otherwise it returns an error
// that names the leader, if one is known.
func (b *Broker) requireLeader(number uint32) (routing.Replica, error) {
	local, leads := b.router.LocalLeader(number)
	if leads {
		return local, nil
	}
	if local == nil {
		return nil, &shard.NotLeaderError{Shard: number}
	}
	id, _ := local.Leader()
	return nil, &shard.NotLeaderError{Shard: number, Leader: id}
}
