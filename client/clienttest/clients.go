package clienttest

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ListClients returns the result of the hook Clients. Without the hook, it responds as a node that counts no clients.
func (n *Node) ListClients(ctx context.Context, r *streamhousev1.ListClientsRequest) (*streamhousev1.ListClientsResponse, error) {
	if err := n.beginRequestAndLock("ListClients"); err != nil {
		return nil, err
	}
	n.c.mu.Unlock()
	if n.Clients == nil {
		return n.UnimplementedClusterServiceServer.ListClients(ctx, r)
	}
	return n.Clients(r), nil
}
