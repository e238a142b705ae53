package broker

import (
	"context"
	"math"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// nativeTimeoutMs is the transaction timeout that is recorded for a native client. The coordinator never applies it,
// because a native transaction is not open there. The participants report the parts of one that is not decided.
const nativeTimeoutMs = 10_000

// NativeProducer identifies one transaction of a native client.
type NativeProducer struct {
	TransactionalID string
	ID              int64
	Epoch           int32
}

// ref validates the producer and returns the name of its transaction.
func (p NativeProducer) ref() (txn.Ref, error) {
	switch {
	case p.ID <= 0:
		return txn.Ref{}, reason.Invalid("producer.producer_id", "got %d; must be the id that InitTransactions returned", p.ID)
	case p.Epoch < 0 || p.Epoch > math.MaxInt16:
		return txn.Ref{}, reason.Invalid("producer.producer_epoch", "got %d; must be between 0 and %d", p.Epoch, math.MaxInt16)
	}
	return txn.Ref{ID: p.TransactionalID, Name: txn.Name{Producer: txn.Producer{ID: p.ID, Epoch: int16(p.Epoch)}}}, nil
}

func nextProducer(id string, r txn.Result) NativeProducer {
	return NativeProducer{TransactionalID: id, ID: r.Producer.ID, Epoch: int32(r.Producer.Epoch)}
}

// InitTransactions starts a new instance of a transactional id, and fences all earlier instances.
func (b *Broker) InitTransactions(ctx context.Context, id string) (NativeProducer, error) {
	if err := b.authorizeNativeID(ctx, id); err != nil {
		return NativeProducer{}, err
	}
	return b.initNative(ctx, txn.Ref{ID: id, Name: txn.Name{Producer: txn.NoProducer}})
}

// InitGroupTransactions generates a transactional id that can commit offsets for a consumer group.
func (b *Broker) InitGroupTransactions(ctx context.Context, group string) (NativeProducer, error) {
	if err := locate.CheckGroupName(group); err != nil {
		return NativeProducer{}, err
	}
	return b.InitTransactions(ctx, txn.GenerateID(group))
}

// ResumeTransactions returns the producer with which a client continues after a failed transaction. That transaction
// can no longer commit once ResumeTransactions has succeeded.
func (b *Broker) ResumeTransactions(ctx context.Context, previous NativeProducer) (NativeProducer, error) {
	if err := b.authorizeNativeID(ctx, previous.TransactionalID); err != nil {
		return NativeProducer{}, err
	}
	ref, err := previous.ref()
	if err != nil {
		return NativeProducer{}, err
	}
	return b.initNative(ctx, ref)
}

func (b *Broker) initNative(ctx context.Context, ref txn.Ref) (NativeProducer, error) {
	res, err := b.RunTransaction(ctx, shard.TransactionRequest{Command: txn.Command{Op: txn.OpInit, Ref: ref, TimeoutMs: nativeTimeoutMs}})
	if err != nil {
		return NativeProducer{}, err
	}
	return nextProducer(ref.ID, res), nil
}

// authorizeNativeID validates a transactional id and checks that the caller may use it. A generated id belongs to its
// consumer group, so it needs no ACL of its own.
func (b *Broker) authorizeNativeID(ctx context.Context, id string) error {
	if err := txn.ValidateID(id); err != nil {
		return reason.Invalid("transactional_id", "%s", err)
	}
	group, generated := txn.GroupOf(id)
	if !generated {
		return b.auth.Authorize(ctx, access.Write, access.TransactionalID(id))
	}
	if err := locate.CheckGroupName(group); err != nil {
		return err
	}
	return b.auth.Authorize(ctx, access.Read, access.Group(group))
}
