package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// transactionState returns Kafka's name for the state of a transactional id.
func transactionState(s *txn.State) string {
	outcome := func(d *txn.Decision) string {
		if d.Commit {
			return "Commit"
		}
		return "Abort"
	}
	switch {
	case s.Open:
		return "Ongoing"
	case len(s.Undelivered) > 0:
		return "Prepare" + outcome(&s.Undelivered[len(s.Undelivered)-1])
	case s.Last.Cause == 0 || s.Last.Cause == txn.CauseFenced || s.Last.Next != s.Producer: // no transaction since InitProducerId
		return "Empty"
	default:
		return "Complete" + outcome(&s.Last)
	}
}

// describeTransactions handles DescribeTransactions v0 (KIP-664). An id that the request repeats is described once, so
// that a small request cannot produce a huge response.
//
// Unlike Kafka, it reports the start time only while a transaction is open, and lists no partition of
// __consumer_offsets for a consumer group.
func (c *requestContext) describeTransactions(ctx context.Context, r *kmsg.DescribeTransactionsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeTransactionsResponse()
	seen := make(map[string]bool)
	for _, id := range r.TransactionalIDs {
		if seen[id] {
			continue
		}
		seen[id] = true
		s, err := c.admin.DescribeLocalTransaction(ctx, id)
		out := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, ErrorCode: transactionCode(err, r)}
		if err == nil {
			out.State, out.TimeoutMillis, out.StartTimestamp = transactionState(&s), s.TimeoutMs, -1
			out.ProducerID, out.ProducerEpoch, out.Topics = s.Producer.ID, s.Producer.Epoch, c.transactionTopics(ctx, &s)
			if s.Open {
				out.StartTimestamp = s.StartedMs
			}
		}
		res.TransactionStates = append(res.TransactionStates, out)
	}
	return res, nil
}

// transactionTopics returns the partitions of the open transaction, or those that still wait for a marker if none is
// open. It omits the topics that the caller may not describe.
func (c *requestContext) transactionTopics(ctx context.Context, s *txn.State) (topics []kmsg.DescribeTransactionsResponseTransactionStateTopic) {
	participants := s.Participants
	for i := 0; !s.Open && i < len(s.Undelivered); i++ {
		participants = participants.Union(s.Undelivered[i].Participants)
	}
	for _, t := range c.broker.TopicPartitions(participants.Partitions) {
		if c.auth.Allows(ctx, access.Describe, access.Topic(t.Topic)) {
			topics = append(topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: t.Topic, Partitions: slices.Sorted(slices.Values(t.Partitions))})
		}
	}
	return topics
}

// writeTxnMarkers handles WriteTxnMarkers v1-v2, with which kafka-transactions aborts a transaction (KIP-664).
//
// Unlike Kafka, it rejects commit markers, and aborts the whole transaction through its coordinator.
func (c *requestContext) writeTxnMarkers(ctx context.Context, r *kmsg.WriteTxnMarkersRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, m := range r.Markers {
		marker := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			out := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, number := range t.Partitions {
				var err error
				if m.Committed {
					err = errCommitMarker
				} else {
					err = c.admin.AbortInPartition(ctx, t.Topic, number, txn.Producer{ID: m.ProducerID, Epoch: m.ProducerEpoch})
				}
				out.Partitions = append(out.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: number, ErrorCode: participantCode(err, r, codeNotLeader)})
			}
			marker.Topics = append(marker.Topics, out)
		}
		res.Markers = append(res.Markers, marker)
	}
	return res, nil
}

var errCommitMarker = reason.Invalid("committed", "only the producer can commit a transaction")
