package broker

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// KafkaProducer identifies the sender of a Kafka request that belongs to a transaction.
type KafkaProducer struct {
	// ID is the transactional id.
	ID       string
	Producer txn.Producer
	// V2 selects the second version of Kafka's transaction protocol (KIP-890), in which a write adds its own partition or
	// group to the transaction, and every transaction has its own epoch.
	V2 bool
	// Origin is the connection of the request, or zero if the connection rule does not apply.
	Origin txn.Origin
	// Pin protects the id from eviction while the connection is open. It may be nil.
	Pin *txn.Pin
}

func (p *KafkaProducer) command(op txn.Op) txn.Command {
	return txn.Command{Op: op, Ref: txn.Ref{ID: p.ID, Name: txn.Name{Producer: p.Producer}}}
}

// CheckTransactionsEnabled returns FEATURE_LEVEL_TOO_LOW if the cluster does not support transactions. Clients give up
// after that error, so it first waits for a barrier, in case this node's metadata is stale.
func (b *Broker) CheckTransactionsEnabled(ctx context.Context) error {
	if shard.CheckTransactionLevel(b.meta.View()) == nil {
		return nil
	}
	if err := b.meta.Barrier(ctx); err != nil {
		return err
	}
	return shard.CheckTransactionLevel(b.meta.View())
}

// announceTimeout limits how long a lookup waits for the coordinator. It covers a leader transfer.
const announceTimeout = 2 * time.Second

// TransactionCoordinator returns the node that coordinates a transactional id. As in Kafka, even an invalid id has a
// coordinator, which then rejects it. If announce is set, the coordinator is told to expect the client; see
// txn.OpExpect.
func (b *Broker) TransactionCoordinator(ctx context.Context, id string, announce bool) (nodeID string, err error) {
	if err := b.CheckTransactionsEnabled(ctx); err != nil {
		return "", err
	}
	if err := b.auth.Authorize(ctx, access.Describe, access.TransactionalID(id)); err != nil {
		return "", err
	}
	if announce && b.meta.View().FeatureLevel() >= fsm.FeatureLevelSafeguards {
		ctx, cancel := context.WithTimeout(ctx, announceTimeout)
		defer cancel()
		// The client may reach a coordinator that this node cannot, so a failure does not fail the lookup.
		_, _ = b.RunTransaction(ctx, shard.TransactionRequest{Command: txn.Command{Op: txn.OpExpect, Ref: txn.Ref{ID: id}}})
	}
	return b.locator.Coordinator(ctx, txn.RoutingKey(id))
}

// LocalTransaction is a handle with which a Kafka producer changes a transactional id that this node coordinates. Its
// requests are never forwarded, because the connection rule works only on the node that accepted the connection.
type LocalTransaction struct {
	producer KafkaProducer
	broker   *Broker
	replica  routing.Replica
}

// LocalTransaction returns a handle to a transactional id that this node coordinates, if the caller may write to it.
// The id need not exist.
func (b *Broker) LocalTransaction(ctx context.Context, p KafkaProducer) (*LocalTransaction, error) {
	replica, err := b.locator.LocalTransactionReplica(ctx, access.Write, p.ID)
	if err != nil {
		return nil, err
	}
	return &LocalTransaction{p, b, replica}, nil
}

func (t *LocalTransaction) run(ctx context.Context, cmd txn.Command) (txn.Producer, error) {
	if err := t.broker.addProducerID(ctx, &cmd); err != nil {
		return txn.NoProducer, err
	}
	cmd.Origin, cmd.Pin = t.producer.Origin, t.producer.Pin
	result, err := t.replica.RunTransaction(ctx, shard.TransactionRequest{Command: cmd})
	if err != nil {
		return txn.NoProducer, err
	}
	return result.Producer, nil
}

// Init starts a new epoch, aborts the open transaction, and returns the producer with which the client continues.
func (t *LocalTransaction) Init(ctx context.Context, timeoutMs int32) (txn.Producer, error) {
	cmd := t.producer.command(txn.OpInit)
	cmd.TimeoutMs = timeoutMs
	return t.run(ctx, cmd)
}

// End commits or aborts the open transaction, and returns the producer with which the client continues.
func (t *LocalTransaction) End(ctx context.Context, commit bool) (txn.Producer, error) {
	cmd := t.producer.command(txn.OpEnd)
	cmd.Commit, cmd.BumpEpoch = commit, t.producer.V2
	return t.run(ctx, cmd)
}

// AddGroup adds a consumer group to the transaction, if the caller may read the group.
func (t *LocalTransaction) AddGroup(ctx context.Context, name string) error {
	if err := t.broker.auth.Authorize(ctx, access.Read, access.Group(name)); err != nil {
		return err
	}
	if err := locate.CheckKafkaGroupName(name); err != nil {
		return err
	}
	return t.enlist(ctx, txn.NewParticipants(nil, []string{name}))
}

func (t *LocalTransaction) enlist(ctx context.Context, participants txn.Participants) error {
	cmd := t.producer.command(txn.OpEnlist)
	cmd.Participants = participants
	_, err := t.run(ctx, cmd)
	return err
}

// ErrNotAttempted means that no partition was added to a transaction, because some of them were rejected.
var ErrNotAttempted = reason.Sentinel(reason.InvalidTransactionState, "another partition of the request was rejected")

// AddedPartition names a partition to add to a transaction.
type AddedPartition struct {
	Topic     string
	Partition int32
	// Err is set by AddPartitions if the partition does not exist or the caller may not write to it.
	Err error
}

// AddPartitions adds all partitions to the transaction, or none of them.
func (t *LocalTransaction) AddPartitions(ctx context.Context, partitions []AddedPartition) error {
	b := t.broker
	ids, refreshed := make([]uint64, 0, len(partitions)), false
	var denial error
	for i := range partitions {
		p := &partitions[i]
		if i == 0 || p.Topic != partitions[i-1].Topic {
			denial = b.auth.Authorize(ctx, access.Write, access.Topic(p.Topic))
		}
		if p.Err = denial; denial != nil {
			continue
		}
		id, ok := b.meta.View().PartitionID(p.Topic, p.Partition)
		if !ok && !refreshed { // the topic may be new, and a rejection makes some clients abort the transaction
			if err := b.meta.Barrier(ctx); err != nil {
				return err
			}
			refreshed = true
			id, ok = b.meta.View().PartitionID(p.Topic, p.Partition)
		}
		if ok {
			ids = append(ids, id)
		} else {
			p.Err = locate.ErrUnknownPartition
		}
	}
	if len(ids) < len(partitions) {
		return ErrNotAttempted
	}
	return t.enlist(ctx, txn.NewParticipants(ids, nil))
}
