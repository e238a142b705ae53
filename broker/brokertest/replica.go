package brokertest

import (
	"context"
	"log/slog"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// Replica presents a Shard as one node's replica. It overrides only the methods into which tests inject a fault, such
// as another leader or lag. Any other method runs as on the leader.
type Replica struct {
	*Shard
	Node string
}

var _ routing.Replica = (*Replica)(nil)

// Leader implements routing.Replica.
func (r *Replica) Leader() (string, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.LeaderID, r.LeaderID != ""
}

// HeardLeader implements routing.Replica.
func (r *Replica) HeardLeader() (string, uint64) {
	if id, ok := r.Leader(); ok && fsm.NodeOf(id) != r.Node {
		return id, max(r.Term, 1)
	}
	return "", 0
}

// LedTerm implements routing.Replica.
func (r *Replica) LedTerm() uint64 {
	if id, _ := r.Leader(); fsm.NodeOf(id) != r.Node {
		return 0
	}
	return max(r.Term, 1)
}

// InSync implements routing.Replica. A replica with an entry in Applied is not in sync.
func (r *Replica) InSync() (ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.checkLocked() != nil {
		return nil
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		if _, lagging := r.Applied[node]; !lagging || node == r.Node {
			ids = append(ids, node+"/r")
		}
	}
	return ids
}

func (r *Replica) checkLocked() error {
	if fsm.NodeOf(r.LeaderID) != r.Node || r.LeaseExpired {
		return &shard.NotLeaderError{Leader: r.LeaderID}
	}
	return nil
}

func (r *Replica) checkLeader() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checkLocked()
}

// TransferLeadership implements routing.Replica. It records the request without changing the leader.
func (r *Replica) TransferLeadership(_ context.Context, replicaID string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.TransferTargets = append(r.TransferTargets, replicaID)
	return r.checkLocked()
}

// GroupCoordinator implements routing.Replica.
func (r *Replica) GroupCoordinator() *group.Coordinator {
	if err := r.checkLeader(); err != nil {
		return group.NewCoordinator(followerLog{r.GroupLog(), err}, r.meta.View, 0, slog.New(slog.DiscardHandler))
	}
	return r.Shard.GroupCoordinator()
}

// Queues implements routing.Replica.
func (r *Replica) Queues() *share.Leader {
	if err := r.checkLeader(); err != nil {
		return share.Unavailable(err)
	}
	return r.Shard.Queues()
}

// followerLog is a log that can be read, but is not ready for requests.
type followerLog struct {
	group.Log
	err error
}

func (l followerLog) Ready() error { return l.err }

// Usage implements routing.Replica.
func (r *Replica) Usage(ctx context.Context, q shard.UsageQuery) ([]shard.Usage, error) {
	if err := r.checkLeader(); err != nil {
		return nil, err
	}
	return r.Shard.Usage(ctx, q)
}

// Transactions implements routing.Replica.
func (r *Replica) Transactions(ctx context.Context, q shard.TransactionQuery) (shard.TransactionPage, error) {
	if err := r.checkLeader(); err != nil {
		return shard.TransactionPage{}, err
	}
	return r.Shard.Transactions(ctx, q)
}

// RunTransaction implements routing.Replica.
func (r *Replica) RunTransaction(ctx context.Context, req shard.TransactionRequest) (txn.Result, error) {
	if r.OnTransaction != nil {
		return txn.Result{}, r.OnTransaction(req)
	}
	if err := r.checkLeader(); err != nil {
		return txn.Result{}, err
	}
	return r.Shard.RunTransaction(ctx, req)
}

// Flush implements routing.Replica. It uploads nothing itself, but calls Shard.OnFlush.
func (r *Replica) Flush(ctx context.Context, partitionID uint64, end int64) error {
	if _, err := r.LeaderHighWatermark(partitionID); err != nil || r.OnFlush == nil {
		return err
	}
	return r.OnFlush(ctx, partitionID, end)
}
