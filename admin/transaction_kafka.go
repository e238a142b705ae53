package admin

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/slots"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// DescribeLocalTransaction returns the state of a transactional id that this node coordinates, if the caller may
// describe the id.
func (a *Transactions) DescribeLocalTransaction(ctx context.Context, id string) (txn.State, error) {
	replica, err := a.locator.LocalTransactionReplica(ctx, access.Describe, id)
	if err != nil {
		return txn.State{}, err
	}
	return replica.TransactionCoordinator().Describe(id)
}

// ListLocalTransactions returns the transactional ids that this node coordinates and that the caller may describe.
//
// Kafka clients combine the lists of all nodes, and Flink relies on the result to find the transactions to abort. The
// call therefore fails if a shard with slots has no leader, or if slots move meanwhile, because no node might list
// their ids.
func (a *Transactions) ListLocalTransactions(ctx context.Context) ([]txn.State, error) {
	view, err := a.locator.ViewWithShards(ctx)
	if err != nil {
		return nil, err
	}
	var all []txn.State
	for _, number := range slots.Shards(view) {
		local, leads := a.router.LocalLeader(number)
		if !leads {
			if leader := a.router.LiveLeader(ctx, number).NodeID; leader == "" || leader == a.cfg.NodeID {
				return nil, routing.NoLeader(number, nil)
			}
			continue
		}
		if err := local.TransactionCoordinator().AwaitSettled(ctx); err != nil {
			return nil, err
		}
		states, err := local.TransactionCoordinator().List(false)
		if err != nil {
			return nil, err
		}
		all = append(all, states...)
	}
	if slots.MovedBetween(view, a.meta.View()) != (slots.Set{}) {
		return nil, txn.ErrNotReady // the client retries
	}
	seen := make(map[string]bool, len(all)) // this node may lead both shards of a move
	return slices.DeleteFunc(all, func(s txn.State) bool {
		repeated := seen[s.ID]
		seen[s.ID] = true
		return repeated || a.locator.IsHidden(ctx, access.TransactionalID(s.ID))
	}), nil
}

// AbortInPartition aborts the transaction that a producer has open in a partition that this node leads, and waits for
// the markers. It does nothing if there is no such transaction. The coordinator aborts the whole transaction and fences
// the producer, because a marker in only one partition would break atomicity.
//
// The caller must be allowed to alter the cluster, or to write to the transactional id.
func (a *Transactions) AbortInPartition(ctx context.Context, topic string, number int32, producer txn.Producer) error {
	open, found, err := a.openInPartition(topic, number, producer.ID)
	if !found || !a.auth.Allows(ctx, access.Write, access.TransactionalID(open.ID)) {
		if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
			return err
		}
	}
	if !found {
		return err
	}
	if open.Producer != producer {
		return reason.New(reason.ProducerFenced, "the open transaction of producer %d has epoch %d, not %d", producer.ID, open.Producer.Epoch, producer.Epoch)
	}
	coordinator, err := a.locator.TransactionShard(ctx, open.ID)
	if err != nil {
		return err
	}
	if err := a.auth.CheckAudit(ctx); err != nil {
		return err
	}
	_, err = a.router.RunTransaction(ctx, coordinator, shard.TransactionRequest{Command: txn.Command{Op: txn.OpAbort, Ref: open}})
	if err := a.auth.AuditChange(ctx, err, "abort the transaction of transactional id %q", open.ID); err != nil {
		return err
	}
	return a.router.AwaitTransactions(ctx, coordinator, shard.StageDelivered, open.ID)
}

// openInPartition returns the transaction that a producer id has open in a partition that this node leads.
func (a *Transactions) openInPartition(topic string, number int32, producerID int64) (open txn.Ref, found bool, err error) {
	view := a.meta.View()
	id, ok := view.PartitionID(topic, number)
	if !ok {
		return open, false, locate.ErrUnknownPartition
	}
	partition, _ := view.Partition(id)
	local, err := a.locator.RequireLeader(partition.Shard)
	if err == nil {
		_, err = local.LeaderBounds(id) // fails unless the replica's state is current
	}
	if err != nil {
		return open, false, err
	}
	open, found = local.OpenTransaction(id, producerID)
	return open, found, nil
}
