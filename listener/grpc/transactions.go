package grpc

import (
	"cmp"
	"context"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// InitTransactions implements streamhousev1.StreamHouseServiceServer.
func (s *service) InitTransactions(ctx context.Context, req *streamhousev1.InitTransactionsRequest) (_ *streamhousev1.InitTransactionsResponse, err error) {
	var next broker.NativeProducer
	switch p := req.GetProducer().(type) {
	case *streamhousev1.InitTransactionsRequest_TransactionalId:
		next, err = s.broker.InitTransactions(ctx, p.TransactionalId)
	case *streamhousev1.InitTransactionsRequest_Group:
		next, err = s.broker.InitGroupTransactions(ctx, p.Group)
	case *streamhousev1.InitTransactionsRequest_Previous:
		next, err = s.broker.ResumeTransactions(ctx, transactionalProducerFromProto(p.Previous))
	default:
		err = reason.Invalid("producer", "one of transactional_id, group and previous must be set")
	}
	if err != nil {
		return nil, err
	}
	return &streamhousev1.InitTransactionsResponse{Producer: transactionalProducerToProto(next)}, nil
}

// CommitTransaction implements streamhousev1.StreamHouseServiceServer.
func (s *service) CommitTransaction(ctx context.Context, req *streamhousev1.CommitTransactionRequest) (_ *streamhousev1.CommitTransactionResponse, err error) {
	t := &broker.NativeTransaction{
		Producer: transactionalProducerFromProto(req.GetProducer()), Abort: req.GetAbort(),
		MemberID: req.GetMemberId(), MemberEpoch: req.GetMemberEpoch(),
	}
	if t.Durable, err = isDurable(req.GetAcks()); err != nil {
		return nil, err
	}
	t.Writes, t.Offsets = slices.Grow(t.Writes, len(req.GetWrites())), slices.Grow(t.Offsets, len(req.GetOffsets()))
	nowMs := clustertime.Now().UnixMilli()
	for _, w := range req.GetWrites() {
		write := broker.TransactionWrite{Topic: w.GetTopic(), Partition: w.GetPartition(), PartitionID: w.GetPartitionId()}
		if !t.Abort {
			if write.Records, err = grpcserver.Records(w, nowMs); err != nil {
				return nil, err
			}
		}
		t.Writes = append(t.Writes, write)
	}
	for _, topic := range req.GetOffsets() {
		t.Offsets = append(t.Offsets, topicCommit(topic.GetTopic(), topic.GetOffsets()))
	}
	next, err := s.broker.CommitTransaction(ctx, t)
	if err != nil {
		return nil, err
	}
	return &streamhousev1.CommitTransactionResponse{Producer: transactionalProducerToProto(next)}, nil
}

func transactionalProducerFromProto(p *streamhousev1.TransactionalProducer) broker.NativeProducer {
	return broker.NativeProducer{TransactionalID: p.GetTransactionalId(), ID: p.GetProducerId(), Epoch: p.GetProducerEpoch()}
}

func transactionalProducerToProto(p broker.NativeProducer) *streamhousev1.TransactionalProducer {
	return &streamhousev1.TransactionalProducer{TransactionalId: p.TransactionalID, ProducerId: p.ID, ProducerEpoch: p.Epoch}
}

// countTransaction counts a failed transaction as one produce error, with the cause of the abort as its type. The topic
// is the one that the error names, or else the first one that the transaction writes to. An abort that the client asked
// for, or that a rebalance caused, is not a failure to produce.
func (c *errorCounter) countTransaction(req *streamhousev1.CommitTransactionRequest, err error) {
	if req.GetAbort() || len(req.GetWrites()) == 0 {
		return
	}
	e := reason.Of(err)
	why := e.Reason
	if cause, ok := streamhousev1.ErrorReason_value["ERROR_REASON_"+e.Metadata["cause"]]; ok {
		why = reason.Reason(cause)
	}
	if why != reason.UnknownMember && why != reason.FencedMemberEpoch && why != reason.PartitionNotOwned {
		c.broker.CountProduceError(cmp.Or(e.Metadata["topic"], req.GetWrites()[0].GetTopic()), &reason.Error{Reason: why, Metadata: e.Metadata})
	}
}
