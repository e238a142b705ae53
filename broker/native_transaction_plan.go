package broker

import (
	"context"
	"slices"
	"strconv"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// NativeTransaction is a whole transaction of a native client.
type NativeTransaction struct {
	Producer NativeProducer
	Writes   []TransactionWrite
	// Offsets belong to the consumer group for which the transactional id was generated. The member must own their
	// partitions.
	Offsets     []TopicCommit
	MemberID    string
	MemberEpoch int32
	// Durable waits until the records and their markers are in the object store.
	Durable bool
	// Abort aborts the transaction unless an earlier attempt has committed it. Records and offsets are ignored.
	Abort bool
}

// TransactionWrite holds a transaction's records for one partition.
type TransactionWrite struct {
	Topic     string
	Partition int32
	// PartitionID makes the write fail if the topic was recreated. 0 matches any partition.
	PartitionID uint64
	Records     []record.Record
}

// forwardedItemBytes is an upper limit on what a batch or an offset adds to a request between nodes, apart from its
// data, topic name and transactional id.
const forwardedItemBytes = 64

// plannedTransaction is a validated NativeTransaction.
type plannedTransaction struct {
	txn.Ref
	// coordinator is the shard of the transactional id.
	coordinator uint32
	// partitions holds the ids of the partitions that the transaction writes to.
	partitions []uint64
	// write has exactly one batch for each partition, which starts at sequence 0. Every attempt therefore has the same
	// sequences, on any node and with any timestamps, and a partition recognizes it by the only batch of the epoch.
	write   plannedWrite
	offsets *group.Commit
}

func (p *plannedTransaction) participants() txn.Participants {
	return txn.NewParticipants(slices.Clone(p.partitions), nil)
}

// planTransaction authorizes and validates a transaction, and builds its batches. The caller must release p.write even
// after an error.
func (b *Broker) planTransaction(ctx context.Context, p *plannedTransaction, t *NativeTransaction) (err error) {
	if err := b.authorizeNativeID(ctx, t.Producer.TransactionalID); err != nil {
		return err
	}
	if p.Ref, err = t.Producer.ref(); err != nil {
		return err
	}
	if p.coordinator, err = b.locator.TransactionShard(ctx, p.ID); err != nil {
		return err
	}
	if len(t.Writes) > txn.MaxParticipants {
		return txn.ErrTooManyParticipants
	}
	if limit := txn.MaxParticipants / txn.Weight(p.ID); len(t.Writes) > limit { // every batch is logged with the id
		return reason.New(reason.RequestTooLarge, "the transaction has %d writes; the limit is %d for a transactional id of %d bytes", len(t.Writes), limit, len(p.ID))
	}
	if t.Abort {
		b.planAbort(ctx, p, t.Writes)
		return nil
	}
	if len(t.Writes) == 0 && len(t.Offsets) == 0 {
		return reason.Invalid("writes", "must not be empty in a transaction without offsets")
	}
	err = b.planTransactionWrites(ctx, p, t.Writes)
	b.auth.Charge(ctx, access.ProduceBytes, p.write.bytes)
	if err != nil {
		return err
	}
	if err := b.planTransactionOffsets(ctx, p, t); err != nil {
		return err
	}
	if bytes := p.forwardedBytes(); bytes > b.cfg.MaxRequestBytes {
		return reason.TooLarge(reason.RequestTooLarge, "the transaction, encoded as record batches,", bytes, b.cfg.MaxRequestBytes)
	}
	return nil
}

// planAbort finds the partitions that earlier attempts may have written to. It skips those that it cannot find, because
// ending a transaction must not fail. Their leaders report any open parts.
func (b *Broker) planAbort(ctx context.Context, p *plannedTransaction, writes []TransactionWrite) {
	view, seen := b.meta.View(), make(map[uint64]bool)
	for _, w := range writes {
		if id, ok := view.PartitionID(w.Topic, w.Partition); ok && !seen[id] && b.auth.Allows(ctx, access.Write, access.Topic(w.Topic)) {
			p.partitions, seen[id] = append(p.partitions, id), true
		}
	}
}

func (b *Broker) planTransactionWrites(ctx context.Context, p *plannedTransaction, writes []TransactionWrite) error {
	p.write.batchEpoch = batchLeaderEpoch(b.meta.View())
	config := record.BuilderConfig{ProducerID: p.Producer.ID, ProducerEpoch: p.Producer.Epoch, Transactional: true}
	seen := make(map[uint64]bool, len(writes))
	for _, w := range writes {
		if err := b.auth.Authorize(ctx, access.Write, access.Topic(w.Topic)); err != nil {
			return err
		}
		ref, err := b.locator.PartitionWithID(ctx, w.Topic, w.Partition, w.PartitionID)
		switch {
		case err != nil:
			return err
		case len(w.Records) == 0:
			err = reason.Invalid("writes.records", "must not be empty")
		case seen[ref.Partition.ID]:
			err = reason.Invalid("writes.partition", "must not appear twice")
		default:
			err = b.buildBatch(ctx, &p.write, ref, config, w.Records)
		}
		if err != nil {
			return inPartition(err, w.Topic, w.Partition)
		}
		p.write.batches[len(p.write.batches)-1].batch.Transaction = &p.Ref
		p.partitions, seen[ref.Partition.ID] = append(p.partitions, ref.Partition.ID), true
	}
	return nil
}

// inPartition returns an error like err that names the partition in which it occurred.
func inPartition(err error, topic string, partition int32) *reason.Error {
	e := reason.Of(err)
	out := reason.New(e.Reason, "topic %q, partition %d: %s", topic, partition, e.Message)
	for key, value := range e.Metadata {
		out = out.With(key, value)
	}
	return out.With("topic", topic).With("partition", strconv.Itoa(int(partition)))
}

func (b *Broker) planTransactionOffsets(ctx context.Context, p *plannedTransaction, t *NativeTransaction) error {
	count := 0
	for _, topic := range t.Offsets {
		count += len(topic.Partitions)
	}
	name, generated := txn.GroupOf(p.ID)
	switch {
	case len(t.Offsets) == 0:
		return nil
	case !generated:
		return reason.Invalid("offsets", "require a transactional id that InitTransactions generated for their consumer group")
	case t.MemberID == "":
		return reason.Invalid("member_id", "must be set in a transaction with offsets")
	case count > maxCommitOffsets:
		return reason.Invalid("offsets", "got %d offsets; the limit is %d", count, maxCommitOffsets)
	}
	offsets, err := b.acceptedOffsets(ctx, &OffsetCommit{Group: name, Topics: t.Offsets})
	if err != nil {
		return err
	}
	// The commit has no sequence, because the producer's epoch already orders transactions and detects retries.
	p.offsets = &group.Commit{Group: name, Committer: group.Committer{MemberID: t.MemberID, Epoch: t.MemberEpoch}, Offsets: offsets}
	return p.offsets.Check()
}

// forwardedBytes returns an upper limit on the size of the transaction in a request between nodes, where every batch
// repeats the transactional id. The limit applies on every node, so that the outcome does not depend on who leads.
func (p *plannedTransaction) forwardedBytes() int {
	bytes := p.write.bytes
	for _, batch := range p.write.batches {
		bytes += forwardedItemBytes + len(batch.batch.Topic) + len(p.ID)
	}
	if p.offsets != nil {
		for _, o := range p.offsets.Offsets {
			bytes += forwardedItemBytes + len(o.Metadata)
		}
	}
	return bytes
}
