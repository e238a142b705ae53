package broker

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// transactionShard returns the shard that coordinates a transactional id. It fails if the id is invalid or the cluster
// does not support transactions yet.
func (b *Broker) transactionShard(ctx context.Context, id string) (uint32, error) {
	if err := txn.ValidateID(id); err != nil {
		return 0, reason.Invalid("transactional_id", "%s", err)
	}
	if level := b.meta.View().FeatureLevel(); len(id) > txn.ShortIDBytes && level < fsm.FeatureLevelSafeguards {
		return 0, reason.Invalid("transactional_id", "got %d bytes; more than %d require feature level %d, but the cluster is at level %d",
			len(id), txn.ShortIDBytes, fsm.FeatureLevelSafeguards, level)
	}
	number, err := b.groupShard(ctx, txn.RoutingKey(id))
	if err != nil {
		return 0, err
	}
	return number, shard.CheckTransactionLevel(b.meta.View())
}

// addProducerID gives a command an unused producer id if it may need one.
func (b *Broker) addProducerID(ctx context.Context, cmd *txn.Command) (err error) {
	if cmd.NeedsProducerID() {
		cmd.NewProducerID, err = b.newProducerID(ctx)
	}
	return err
}

// runTransaction executes a request on the coordinator of its transactional id, on whichever node that is. It checks no
// permissions.
func (b *Broker) runTransaction(ctx context.Context, r shard.TransactionRequest) (txn.Result, error) {
	number, err := b.transactionShard(ctx, r.ID)
	if err == nil {
		err = b.addProducerID(ctx, &r.Command)
	}
	if err != nil {
		return txn.Result{}, err
	}
	return b.router.RunTransaction(ctx, number, r)
}
