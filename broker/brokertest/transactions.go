package brokertest

import (
	"context"
	"errors"

	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// errNoTransactions is the error of every request that would change a transaction. Tests of transactions use real
// shards.
var errNoTransactions = errors.New("the fake shard does not run transactions")

// RunTransaction implements routing.Replica.
func (r *Replica) RunTransaction(_ context.Context, req shard.TransactionRequest) (txn.Result, error) {
	if r.OnTransaction != nil {
		return txn.Result{}, r.OnTransaction(req)
	}
	return txn.Result{}, errNoTransactions
}

// WriteMarker implements routing.Replica.
func (*Replica) WriteMarker(context.Context, txn.Marker) error { return errNoTransactions }

// AwaitTransactions implements routing.Replica.
func (r *Replica) AwaitTransactions(context.Context, shard.Stage, string) error {
	if r.OnTransaction != nil {
		return nil
	}
	return errNoTransactions
}

// CommitPending implements routing.Replica.
func (*Replica) CommitPending(context.Context, group.PendingCommit) error { return errNoTransactions }

// TransactionCoordinator implements routing.Replica.
func (*Replica) TransactionCoordinator() *txn.Coordinator { return nil }

// OpenTransaction implements routing.Replica.
func (*Replica) OpenTransaction(uint64, int64) (txn.Ref, bool) { return txn.Ref{}, false }

// OpenParts implements routing.Replica.
func (*Replica) OpenParts([]uint64) []shard.Part { return nil }

// Bounds implements routing.Replica.
func (r *Replica) Bounds(id uint64) shard.Bounds { return r.Aborted(id, 0, 0).Bounds }

func boundsAt(end int64) shard.Bounds {
	return shard.Bounds{HighWatermark: end, LastStable: end, DataEnd: end}
}

// LeaderBounds implements routing.Replica.
func (r *Replica) LeaderBounds(id uint64) (shard.Bounds, error) {
	if _, err := r.LeaderHighWatermark(id); err != nil {
		return shard.Bounds{}, err
	}
	return r.Bounds(id), nil
}

// WaitBounds implements routing.Replica.
func (r *Replica) WaitBounds(ctx context.Context, id uint64, reached func(shard.Bounds) bool) error {
	for b := r.Bounds(id); !reached(b); b = r.Bounds(id) {
		if err := r.WaitHighWatermark(ctx, id, b.HighWatermark+1); err != nil {
			return err
		}
	}
	return nil
}

// HandOver implements routing.Replica. The fake replicas take part in no moves.
func (*Replica) HandOver(context.Context, []byte) (uint64, error) { return 0, shard.ErrMoved }
