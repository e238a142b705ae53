package fetch

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// resolveAcrossMoves is like resolve, but waits briefly if the partition is between two shards. The client then gets
// its records or the new leader, instead of an error that names the leader that it already knows.
func (p *readPass) resolveAcrossMoves(ctx context.Context, r *PartitionRead) error {
	for {
		r.ReadOutcome = ReadOutcome{}
		err := p.resolve(ctx, r)
		if err == nil || !locate.IsMoved(err) && !p.mayLeadSoon(r, err) {
			return err
		}
		if p.movesUntil.IsZero() {
			p.movesUntil = time.Now().Add(locate.MoveTimeout)
		}
		waitCtx, cancel := context.WithDeadline(ctx, p.movesUntil)
		waitErr := p.locator.AwaitMove(waitCtx, r.ref.Partition.ID, r.ref.Partition.Shard)
		cancel()
		if waitErr != nil {
			return err
		}
	}
}

// mayLeadSoon reports whether a read has failed only because a move to this node has not finished in its view.
func (p *readPass) mayLeadSoon(r *PartitionRead, err error) bool {
	return r.ref.Partition != nil && reason.Of(err).Reason == reason.NotLeader && p.locator.IsArriving(p.meta.View(), r.ref.Partition.ID) &&
		!p.locator.Leads(r.ref.Partition.Shard)
}

// redirectFromFormerReplica replaces an error that names another leader with a redirect to it, if the client may be
// using this node as a follower. It reports whether it did.
//
// An error does not bring such a client back, because the leader and its epoch stay the same when a replica is removed
// or a node changes its zone. franz-go would keep using this node for 30 minutes, and older Java clients for five.
func (rd *Reader) redirectFromFormerReplica(r *PartitionRead) bool {
	if r.LeaderID == "" || r.LeaderID == rd.cfg.NodeID {
		return false
	}
	// A client that has the current epoch knows the leader, so it does not take this node for it.
	usesFollower := r.AnyReplica || r.HasRack && r.CurrentEpoch == r.LeaderEpoch
	if usesFollower {
		r.ReadOutcome = ReadOutcome{Redirect: r.LeaderID, HighWatermark: -1, LastStable: -1, LogStart: r.LogStart}
	}
	return usesFollower
}
