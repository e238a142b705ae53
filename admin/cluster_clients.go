package admin

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// ListClients returns the clients of the cluster. No node counts clients yet, so all nodes are missing.
func (a *Cluster) ListClients(ctx context.Context, _ *streamhousev1.ListClientsRequest) (*streamhousev1.ListClientsResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	out := new(streamhousev1.ListClientsResponse)
	for _, n := range a.meta.View().Nodes() {
		out.MissingNodes = append(out.MissingNodes, n.ID)
	}
	return out, nil
}
