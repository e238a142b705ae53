package grpc

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Receive implements streamhousev1.QueueServiceServer.
func (s *service) Receive(ctx context.Context, req *streamhousev1.ReceiveRequest) (*streamhousev1.ReceiveResponse, error) {
	return s.QueueService().Receive(ctx, req)
}

// Settle implements streamhousev1.QueueServiceServer.
func (s *service) Settle(ctx context.Context, req *streamhousev1.SettleRequest) (*streamhousev1.SettleResponse, error) {
	return s.QueueService().Settle(ctx, req)
}
