package grpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// markUnfit adds a trailer to each response while clients should avoid this node. They cannot tell otherwise, because a
// sick node may still serve every request, only slowly.
func (s *service) markUnfit(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	res, err := handler(ctx, req)
	if s.broker.Locator().SelfAvoided() {
		_ = grpc.SetTrailer(ctx, metadata.Pairs(streamhousev1.UnfitTrailer, "true")) // It fails only if the client is gone.
	}
	return res, err
}
