package locate

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// leaderHintTimeout limits how long a response waits for the lookup of the new leader. After a leader transfer, the
// lookup takes only milliseconds.
const leaderHintTimeout = 500 * time.Millisecond

// LeaderHint tells a client where to retry after this node has responded that it is not the leader.
type LeaderHint struct {
	LeaderID    string // "" if unknown
	LeaderEpoch int32
}

// LeaderHints collects the hints for the partitions that this node does not lead, with their partition ids.
type LeaderHints map[*LeaderHint]uint64

// Add collects a hint if err means that this node is not the leader.
func (m LeaderHints) Add(partitionID uint64, hint *LeaderHint, err error) {
	if IsMoved(err) || err != nil && routing.Decide(reason.Of(err).Reason, false) == routing.Retry {
		m[hint] = partitionID
	}
}

// FillLeaderHints looks up the current leaders and stores them in the collected hints.
func (l *Locator) FillLeaderHints(ctx context.Context, m LeaderHints) {
	if len(m) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaderHintTimeout)
	defer cancel()
	view, leaders := l.meta.View(), make(map[uint32]*routing.LeaderInfo)
	for _, id := range m {
		if p, ok := view.Partition(id); ok {
			leaders[p.Shard] = new(routing.LeaderInfo)
		}
	}
	l.FindLeaders(ctx, leaders)
	for hint, id := range m {
		if p, ok := view.Partition(id); ok {
			leader := leaders[p.Shard]
			*hint = LeaderHint{leader.NodeID, leaderEpoch(view, p, *leader)}
		}
	}
}
