package broker

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// resolveAcrossMoves is like resolve, but waits briefly if the partition is between two shards. The client then gets its
// records or the new leader, instead of an error that names the leader that it already knows.
func (p *readPass) resolveAcrossMoves(ctx context.Context, r *PartitionRead) error {
	for {
		r.ReadOutcome = ReadOutcome{}
		err := p.resolve(ctx, r)
		if err == nil || !isMoved(err) && !p.mayLeadSoon(r, err) {
			return err
		}
		if p.movesUntil.IsZero() {
			p.movesUntil = time.Now().Add(moveTimeout)
		}
		waitCtx, cancel := context.WithDeadline(ctx, p.movesUntil)
		waitErr := p.awaitMove(waitCtx, r.ref.partition.ID, r.ref.partition.Shard)
		cancel()
		if waitErr != nil {
			return err
		}
	}
}

// mayLeadSoon reports whether a read has failed only because a move to this node has not finished in its view.
func (p *readPass) mayLeadSoon(r *PartitionRead, err error) bool {
	return r.ref.partition != nil && reason.Of(err).Reason == reason.NotLeader && p.isArriving(p.meta.View(), r.ref.partition.ID) &&
		!p.Leads(r.ref.partition.Shard)
}

// redirectFromFormerReplica replaces an error with a redirect to the leader, if the client may be using this node as a
// follower of a partition that has moved away. Older Java clients keep using a follower for five minutes after an error.
func (b *Broker) redirectFromFormerReplica(r *PartitionRead) {
	if !r.AnyReplica || r.LeaderID == "" || r.LeaderID == b.cfg.NodeID {
		return
	}
	if isMoved(r.Err) || reason.Of(r.Err).Reason == reason.NotLeader && r.ref.partition.MovedMs != 0 {
		r.ReadOutcome = ReadOutcome{Redirect: r.LeaderID, HighWatermark: -1, LastStable: -1, LogStart: r.LogStart}
	}
}
