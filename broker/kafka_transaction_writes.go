package broker

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// CoordinatorError means that a write was not attempted, because the coordinator of its transaction rejected it or was
// unavailable. The distinction matters because an error such as NOT_LEADER then refers to the coordinator's shard.
type CoordinatorError struct{ Err error }

func (e *CoordinatorError) Error() string { return "transaction coordinator: " + e.Err.Error() }

// Unwrap returns the coordinator's error.
func (e *CoordinatorError) Unwrap() error { return e.Err }

// JoinTransactionTimeout limits how long a write waits for the coordinator of its transaction, which may hold the request.
const JoinTransactionTimeout = txn.HoldTimeout + time.Second

var errSeveralProducers = reason.Sentinel(reason.UnknownProducer, "the transactional batches of a request must have the same producer id and epoch")

// joinTransaction returns the producer's open transaction, once it includes the participants.
func (b *Broker) joinTransaction(ctx context.Context, p *KafkaProducer, participants txn.Participants) (txn.Ref, error) {
	cmd := p.command(txn.OpVerify)
	if p.V2 {
		cmd.Op = txn.OpEnlist
	}
	cmd.Participants = participants
	result, err := b.RunTransaction(ctx, shard.TransactionRequest{Command: cmd})
	if err != nil {
		return txn.Ref{}, &CoordinatorError{err}
	}
	return txn.Ref{ID: p.ID, Name: result.Name}, nil
}

// BeginTransactionalWrites is like BeginWrites, but the writes may be transactional. Each must have exactly one batch.
// p.Producer is ignored, because the batches name the producer.
//
// The first batch of a transaction in a partition needs the coordinator's approval. The call sends at most one request
// to the coordinator, and waits for the response until ctx is done, so that consecutive calls stay in order.
func (b *Broker) BeginTransactionalWrites(ctx context.Context, p KafkaProducer, writes []PartitionWrite) (wait func(context.Context)) {
	b.planWrites(ctx, writes)
	var transactional []*PartitionWrite
	for i := range writes {
		if w := &writes[i]; w.Err == nil && w.planned.batches[0].batch.Data.Transactional() {
			transactional = append(transactional, w)
		}
	}
	if len(transactional) > 0 {
		b.assignTransaction(ctx, p, transactional)
	}
	return b.beginPlanned(ctx, writes)
}

// assignTransaction sets the transaction of every write's batch, or fails the write.
func (b *Broker) assignTransaction(ctx context.Context, p KafkaProducer, writes []*PartitionWrite) {
	var err error
	if p.Producer, err = b.checkTransactionalWrites(ctx, p.ID, writes); err != nil {
		for _, w := range writes {
			w.Err = err
		}
		return
	}
	var opening []*PartitionWrite
	var ids []uint64
	for _, w := range writes {
		batch := w.planned.batches[0]
		local, err := b.locator.RequireLeader(batch.shard)
		if err != nil {
			batch.err = err
			continue
		}
		// A leader that has not applied all earlier entries may still have the part of the previous transaction. So
		// may a shard that the partition is leaving.
		if b.locator.Leads(batch.shard) && local.Holds(batch.batch.PartitionID) {
			if open, ok := local.OpenTransaction(batch.batch.PartitionID, p.Producer.ID); ok && open.ID == p.ID && open.Producer == p.Producer {
				batch.batch.Transaction = &open
				continue
			}
		}
		opening, ids = append(opening, w), append(ids, batch.batch.PartitionID)
	}
	if len(opening) == 0 {
		return
	}
	ref, err := b.joinTransaction(ctx, &p, txn.NewParticipants(ids, nil))
	for _, w := range opening {
		w.planned.batches[0].batch.Transaction, w.Err = &ref, err
	}
}

// checkTransactionalWrites authorizes the transactional id, and returns the producer of the writes.
func (b *Broker) checkTransactionalWrites(ctx context.Context, id string, writes []*PartitionWrite) (txn.Producer, error) {
	if err := b.auth.Authorize(ctx, access.Write, access.TransactionalID(id)); err != nil {
		return txn.NoProducer, err
	}
	producerOf := func(w *PartitionWrite) txn.Producer {
		data := w.planned.batches[0].batch.Data
		return txn.Producer{ID: data.ProducerID(), Epoch: data.ProducerEpoch()}
	}
	producer := producerOf(writes[0])
	for _, w := range writes[1:] {
		if producerOf(w) != producer {
			return txn.NoProducer, &CoordinatorError{errSeveralProducers}
		}
	}
	return producer, nil
}

// commitPending stores the offsets of a Kafka commit until its transaction ends.
func (b *Broker) commitPending(ctx context.Context, c *OffsetCommit, offsets []group.Offset) error {
	number, err := b.locator.GroupShard(ctx, c.Group)
	if err != nil {
		return err
	}
	local, err := b.locator.RequireLeader(number)
	if err != nil {
		return err
	}
	if err := local.GroupCoordinator().Admit(ctx, c.Group); err != nil {
		return err
	}
	pending, err := local.GroupCoordinator().PrepareTransactional(c.Group, *c.KafkaMember, offsets)
	if err != nil {
		return err
	}
	joinCtx, cancel := context.WithTimeout(ctx, JoinTransactionTimeout)
	defer cancel()
	if pending.Transaction, err = b.joinTransaction(joinCtx, c.KafkaTransaction, txn.NewParticipants(nil, []string{c.Group})); err != nil {
		return err
	}
	if err := local.TransactionCoordinator().AdmitOffsets(pending.Transaction, c.Group, c.KafkaTransaction.Origin); err != nil {
		return err
	}
	return local.CommitPending(ctx, pending)
}
