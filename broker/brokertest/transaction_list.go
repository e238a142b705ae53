package brokertest

import (
	"context"

	"github.com/streamhouse/streamhouse/shard"
)

// Transactions implements routing.Replica. The fake has no transactional ids.
func (r *Replica) Transactions(context.Context, shard.TransactionQuery) (shard.TransactionPage, error) {
	_, err := r.LeaderHighWatermark(0)
	return shard.TransactionPage{}, err
}
