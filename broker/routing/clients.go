package routing

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ClientRowsTimeout is longer than QueryTimeout, because the response can be large, and is needed most from a node that
// its clients overload.
const ClientRowsTimeout = 2 * QueryTimeout

// ClientRows queries another node for the rows of its clients. It returns nil if the node does not respond within
// ClientRowsTimeout, or runs a release that does not count clients.
func (r *Router) ClientRows(ctx context.Context, nodeID string, filter *streamhousev1.ListClientsRequest) *nodev1.ListClientRowsResponse {
	req := &nodev1.ListClientRowsRequest{Filter: filter}
	res, err := query(ctx, r, nodeID, ClientRowsTimeout, req, nodev1.NodeServiceClient.ListClientRows)
	if err != nil {
		return nil
	}
	return res
}

// ListClientRows implements nodev1.NodeServiceServer.
func (s *service) ListClientRows(_ context.Context, req *nodev1.ListClientRowsRequest) (*nodev1.ListClientRowsResponse, error) {
	if s.cfg.Clients == nil {
		return nil, status.Error(codes.Unimplemented, "this node does not count clients")
	}
	return s.cfg.Clients.List(req.GetFilter()), nil
}
