package kafka

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// The first request versions that belong to the second version of the transaction protocol (KIP-890).
const (
	produceV2Version         = 12
	endTxnV2Version          = 5
	txnOffsetCommitV2Version = 5
)

// transactionalProducer identifies the sender of a request. The connection rule applies only to the first protocol
// version, because a request of the second identifies its transaction by the epoch.
func (c *requestContext) transactionalProducer(id string, producerID int64, epoch int16, v2 bool) broker.KafkaProducer {
	p := broker.KafkaProducer{ID: id, Producer: txn.Producer{ID: producerID, Epoch: epoch}, V2: v2}
	if c.producer == nil {
		return p
	}
	if p.Pin = &c.producer.pin; !v2 && !c.cfg.DisableConnectionRule {
		p.Origin = c.producer.origin
	}
	return p
}

// addPartitionsToTxn handles AddPartitionsToTxn v0-v3 (KIP-98, KIP-588). Only brokers send later versions.
func (c *requestContext) addPartitionsToTxn(ctx context.Context, r *kmsg.AddPartitionsToTxnRequest) (kmsg.Response, error) {
	var partitions []broker.AddedPartition
	for _, t := range r.Topics {
		for _, number := range t.Partitions {
			partitions = append(partitions, broker.AddedPartition{Topic: t.Topic, Partition: number})
		}
	}
	transaction, err := c.broker.LocalTransaction(ctx, c.transactionalProducer(r.TransactionalID, r.ProducerID, r.ProducerEpoch, false))
	if err == nil {
		err = transaction.AddPartitions(ctx, partitions)
	}
	res := kmsg.NewPtrAddPartitionsToTxnResponse()
	for _, t := range r.Topics {
		out := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
		for _, p := range partitions[:len(t.Partitions)] {
			out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p.Partition, ErrorCode: transactionCode(cmp.Or(p.Err, err), r)})
		}
		res.Topics, partitions = append(res.Topics, out), partitions[len(t.Partitions):]
	}
	return c.respondUnlessStale(res, r.TransactionalID, err)
}

// addOffsetsToTxn handles AddOffsetsToTxn v0-v4 (KIP-98, KIP-588, KIP-890).
func (c *requestContext) addOffsetsToTxn(ctx context.Context, r *kmsg.AddOffsetsToTxnRequest) (kmsg.Response, error) {
	transaction, err := c.broker.LocalTransaction(ctx, c.transactionalProducer(r.TransactionalID, r.ProducerID, r.ProducerEpoch, false))
	if err == nil {
		err = transaction.AddGroup(ctx, r.Group)
	}
	return c.respondUnlessStale(&kmsg.AddOffsetsToTxnResponse{ErrorCode: transactionCode(err, r)}, r.TransactionalID, err)
}

// endTxn handles EndTxn v0-v5 (KIP-98, KIP-588, KIP-890). It responds once the decision is replicated, and the markers
// follow.
func (c *requestContext) endTxn(ctx context.Context, r *kmsg.EndTxnRequest) (kmsg.Response, error) {
	next := txn.NoProducer
	transaction, err := c.broker.LocalTransaction(ctx, c.transactionalProducer(r.TransactionalID, r.ProducerID, r.ProducerEpoch, r.Version >= endTxnV2Version))
	if err == nil {
		next, err = transaction.End(ctx, r.Commit)
	}
	return c.respondUnlessStale(&kmsg.EndTxnResponse{ErrorCode: transactionCode(err, r), ProducerID: next.ID, ProducerEpoch: next.Epoch}, r.TransactionalID, err)
}

// txnOffsetCommit handles TxnOffsetCommit v0-v5 (KIP-98, KIP-320, KIP-447, KIP-890). It rejects individual partitions
// in the same way as offsetCommit.
func (c *requestContext) txnOffsetCommit(ctx context.Context, r *kmsg.TxnOffsetCommitRequest) (kmsg.Response, error) {
	commit := &broker.OffsetCommit{
		Group: r.Group, Topics: make([]broker.TopicCommit, len(r.Topics)), AllowPartial: true, SkipRangeCheck: true,
		KafkaMember:      &classic.MemberRef{MemberID: r.MemberID, InstanceID: stringOrEmpty(r.InstanceID), Generation: r.Generation},
		KafkaTransaction: c.offsetCommitter(r),
	}
	for i, t := range r.Topics {
		partitions := make([]broker.PartitionCommit, len(t.Partitions))
		for j, p := range t.Partitions {
			partitions[j] = broker.PartitionCommit{Partition: p.Partition, Offset: group.Offset{
				Offset: p.Offset, Metadata: strings.ToValidUTF8(stringOrEmpty(p.Metadata), "\uFFFD"), Kafka: true, LeaderEpoch: max(p.LeaderEpoch, -1),
			}}
		}
		commit.Topics[i] = broker.TopicCommit{Topic: t.Topic, Partitions: partitions}
	}
	err := c.broker.CommitOffsets(ctx, commit)
	res := kmsg.NewPtrTxnOffsetCommitResponse()
	for _, t := range commit.Topics {
		out := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic}
		var firstErr error
		for _, p := range t.Partitions {
			code := txnOffsetCommitCode(p.Err, r)
			if code != codeNotCoordinator && !errors.Is(p.Err, txn.ErrStaleConnection) { // the client retries, which is not a failure
				firstErr = cmp.Or(firstErr, p.Err)
				c.explain(ctx, code, p.Err, t.Topic, p.Partition)
			}
			out.Partitions = append(out.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		if firstErr != nil {
			c.broker.CountConsumeError(t.Topic, r.Group, firstErr)
		}
		res.Topics = append(res.Topics, out)
	}
	if errors.Is(err, txn.ErrStaleConnection) && r.Version <= maxChallengedVersion {
		return c.challenge(res), nil
	}
	return c.respondUnlessStale(res, r.TransactionalID, err)
}
