package broker

import (
	"context"

	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// addProducerID gives a command an unused producer id if it may need one.
func (b *Broker) addProducerID(ctx context.Context, cmd *txn.Command) (err error) {
	if cmd.NeedsProducerID() {
		cmd.NewProducerID, err = b.newProducerID(ctx)
	}
	return err
}

// RunTransaction executes a request on the coordinator of its transactional id, on whichever node that is. It checks no
// permissions.
func (b *Broker) RunTransaction(ctx context.Context, r shard.TransactionRequest) (txn.Result, error) {
	number, err := b.locator.TransactionShard(ctx, r.ID)
	if err == nil {
		err = b.addProducerID(ctx, &r.Command)
	}
	if err != nil {
		return txn.Result{}, err
	}
	return b.router.RunTransaction(ctx, number, r)
}
