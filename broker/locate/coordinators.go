package locate

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// GroupShard returns the shard that coordinates a consumer group. A node that has just started may not know the shards
// yet. The node must not guess the shard, or the group could get two coordinators that assign a partition to two
// members.
func (l *Locator) GroupShard(ctx context.Context, name string) (uint32, error) {
	view, err := l.ViewWithShards(ctx)
	if err != nil {
		return 0, err
	}
	number, ok := view.GroupShard(name)
	if !ok {
		return 0, reason.New(reason.NoLeader, "the cluster has no shards yet")
	}
	return number, nil
}

// Coordinator returns the node that coordinates key, which is the name of a consumer group or a txn.RoutingKey.
func (l *Locator) Coordinator(ctx context.Context, key string) (nodeID string, err error) {
	number, err := l.GroupShard(ctx, key)
	if err != nil {
		return "", err
	}
	if leader := l.router.LiveLeader(ctx, number); leader.NodeID != "" {
		return leader.NodeID, nil
	}
	return "", routing.NoLeader(number, nil)
}

// CheckGroupName validates the name of a consumer group by the rules of the gRPC API.
func CheckGroupName(name string) error {
	if err := group.ValidateName(name); err != nil {
		return reason.Invalid("group", "%s", err)
	}
	return nil
}

// CheckKafkaGroupName validates the name of a consumer group by Kafka's rules, which accept every name that
// CheckGroupName accepts.
func CheckKafkaGroupName(name string) error {
	if err := group.ValidateKafkaName(name); err != nil {
		return reason.Invalid("group", "%s", err)
	}
	return nil
}

// TransactionShard returns the shard that coordinates a transactional id. It fails if the id is invalid or the cluster
// does not support transactions yet.
func (l *Locator) TransactionShard(ctx context.Context, id string) (uint32, error) {
	if err := txn.ValidateID(id); err != nil {
		return 0, reason.Invalid("transactional_id", "%s", err)
	}
	if level := l.meta.View().FeatureLevel(); len(id) > txn.ShortIDBytes && level < fsm.FeatureLevelSafeguards {
		return 0, reason.Invalid("transactional_id", "got %d bytes; more than %d require feature level %d, but the cluster is at level %d",
			len(id), txn.ShortIDBytes, fsm.FeatureLevelSafeguards, level)
	}
	number, err := l.GroupShard(ctx, txn.RoutingKey(id))
	if err != nil {
		return 0, err
	}
	return number, shard.CheckTransactionLevel(l.meta.View())
}

// LocalTransactionReplica returns the replica that coordinates a transactional id, if it is on this node and the caller
// may perform op on the id.
func (l *Locator) LocalTransactionReplica(ctx context.Context, op access.Operation, id string) (routing.Replica, error) {
	if err := l.auth.Authorize(ctx, op, access.TransactionalID(id)); err != nil {
		return nil, err
	}
	number, err := l.TransactionShard(ctx, id)
	if err != nil {
		return nil, err
	}
	return l.RequireLeader(number)
}
