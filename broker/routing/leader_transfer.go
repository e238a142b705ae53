package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

// TransferLeadership transfers the shard's leadership to another replica. A local leader is called directly, because
// the handler needs all of the node's Raft groups.
func (t Target) TransferLeadership(ctx context.Context, replicaID string) error {
	if t.local != nil {
		return t.local.TransferLeadership(ctx, replicaID)
	}
	_, err := call(ctx, &nodev1.TransferLeadershipRequest{Group: &nodev1.Group{Shard: t.Shard}, ReplicaId: replicaID}, t.client.TransferLeadership)
	return err
}

// TransferLeadership implements nodev1.NodeServiceServer.
func (s *service) TransferLeadership(ctx context.Context, req *nodev1.TransferLeadershipRequest) (*nodev1.TransferLeadershipResponse, error) {
	return &nodev1.TransferLeadershipResponse{}, s.cfg.Groups.TransferLeadership(ctx, groupFromProto(req.GetGroup()), req.GetReplicaId())
}
