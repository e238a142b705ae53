package grpc

import (
	"context"
	"strings"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ListTransactions implements streamhousev1.StreamHouseServiceServer.
func (s *service) ListTransactions(ctx context.Context, req *streamhousev1.ListTransactionsRequest) (*streamhousev1.ListTransactionsResponse, error) {
	list, err := s.admin.FindTransactions(ctx, admin.TransactionFilter{
		Topic: req.GetTopic(), OlderThanMs: req.GetOlderThanMs(), Blocking: req.GetBlocking(), All: req.GetAll(),
		After: req.GetAfter(), Limit: int(req.GetLimit()),
	})
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListTransactionsResponse{NextAfter: list.NextAfter, UnavailableShards: list.UnavailableShards, TimeMs: list.TimeMs}
	for i := range list.Transactions {
		res.Transactions = append(res.Transactions, transactionToProto(&list.Transactions[i]))
	}
	return res, nil
}

// DescribeTransaction implements streamhousev1.StreamHouseServiceServer.
func (s *service) DescribeTransaction(ctx context.Context, req *streamhousev1.DescribeTransactionRequest) (*streamhousev1.DescribeTransactionResponse, error) {
	t, err := s.admin.InspectTransaction(ctx, req.GetTransactionalId())
	if err != nil {
		return nil, err
	}
	return &streamhousev1.DescribeTransactionResponse{
		Transaction: transactionToProto(&t.TransactionInfo), UnavailableShards: t.UnavailableShards, TimeMs: t.TimeMs,
	}, nil
}

// AbortTransaction implements streamhousev1.StreamHouseServiceServer.
func (s *service) AbortTransaction(ctx context.Context, req *streamhousev1.AbortTransactionRequest) (*streamhousev1.AbortTransactionResponse, error) {
	producer, err := admin.ExpectedProducer(req.ProducerId, req.GetProducerEpoch())
	if err != nil {
		return nil, err
	}
	return &streamhousev1.AbortTransactionResponse{}, s.admin.ForceAbort(ctx, req.GetTransactionalId(), producer)
}

func transactionStateToProto(s admin.TransactionState) streamhousev1.TransactionState {
	return streamhousev1.TransactionState(streamhousev1.TransactionState_value["TRANSACTION_STATE_"+strings.ToUpper(string(s))])
}

func transactionToProto(t *admin.TransactionInfo) *streamhousev1.TransactionDescription {
	out := &streamhousev1.TransactionDescription{
		TransactionalId: t.ID, State: transactionStateToProto(t.State), ProducerId: t.Producer.ID, ProducerEpoch: int32(t.Producer.Epoch),
		TimeoutMs: t.TimeoutMs, StartTimeMs: t.StartedMs, Shard: t.Shard, Coordinator: t.Coordinator,
	}
	for _, p := range t.Partitions {
		partition := &streamhousev1.TransactionPartitionDescription{
			Topic: p.Topic, Partition: p.Partition, State: transactionStateToProto(p.State), Blocking: p.Blocking,
		}
		if p.FirstOffset >= 0 {
			partition.FirstOffset = new(p.FirstOffset)
		}
		out.Partitions = append(out.Partitions, partition)
	}
	for _, g := range t.Groups {
		out.Groups = append(out.Groups, &streamhousev1.TransactionGroupDescription{Group: g.Group, State: transactionStateToProto(g.State), Blocking: g.Blocking})
	}
	if t.Last.Cause != 0 {
		out.Last = &streamhousev1.TransactionEnd{Committed: t.Last.Commit, Cause: t.Last.Cause.String(), TimeMs: t.Last.TimeMs}
	}
	return out
}
