package grpc

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
)

// ProduceConditional implements streamhousev1.StreamHouseServiceServer.
func (s *service) ProduceConditional(ctx context.Context, req *streamhousev1.ProduceConditionalRequest) (*streamhousev1.ProduceConditionalResponse, error) {
	var w broker.Write
	if err := conditionalFromProto(&w, req); err != nil {
		return nil, err
	}
	written, err := s.broker.Write(ctx, &w)
	if err != nil {
		return nil, err
	}
	return &streamhousev1.ProduceConditionalResponse{Batch: writtenToProto(written)[0]}, nil
}

func conditionalFromProto(w *broker.Write, req *streamhousev1.ProduceConditionalRequest) error {
	w.Condition = &broker.Condition{ExpectedOffset: req.GetExpectedOffset(), IdempotencyKey: req.GetIdempotencyKey()}
	return recordsFromProto(w, req, new(req.GetPartition()))
}
