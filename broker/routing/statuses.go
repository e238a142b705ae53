package routing

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
)

// fallbackConcurrency limits the concurrent queries to a node that does not support GetReplicas.
const fallbackConcurrency = 16

// BusyQueryTimeout replaces QueryTimeout for the status of a busy node, whose response waits behind its other traffic.
const BusyQueryTimeout = 4 * QueryTimeout

// StatusTimeout returns how long another node may take to report its status before it counts as unresponsive.
func (r *Router) StatusTimeout(nodeID string) time.Duration {
	if r.cfg.Fitness(nodeID).Busy|r.cfg.Fitness(r.cfg.NodeID).Busy != 0 {
		return BusyQueryTimeout
	}
	return QueryTimeout
}

// ShardStatuses queries another node for the status of its replicas of the given shards, in one request. The result
// omits the shards of which the node has no replica. It is nil if the node does not respond within StatusTimeout.
func (r *Router) ShardStatuses(ctx context.Context, nodeID string, shards []uint32) map[uint32]*replica.Status {
	ctx, cancel := context.WithTimeout(ctx, r.StatusTimeout(nodeID)) // It also covers the fallback.
	defer cancel()
	req := &nodev1.GetReplicasRequest{Shards: shards}
	res, err := query(ctx, r, nodeID, r.StatusTimeout(nodeID), req, nodev1.NodeServiceClient.GetReplicas)
	if status.Code(err) == codes.Unimplemented {
		return r.statusOfEach(ctx, nodeID, shards)
	}
	if err != nil {
		return nil
	}
	out := make(map[uint32]*replica.Status, len(res.GetReplicas()))
	for number, s := range res.GetReplicas() {
		out[number] = replica.StatusFromProto(s)
	}
	return out
}

// statusOfEach is ShardStatuses for a node of an older release.
func (r *Router) statusOfEach(ctx context.Context, nodeID string, shards []uint32) map[uint32]*replica.Status {
	statuses := make([]*replica.Status, len(shards))
	var queries errgroup.Group
	queries.SetLimit(fallbackConcurrency)
	for i, number := range shards {
		queries.Go(func() error {
			statuses[i] = r.Status(ctx, nodeID, transport.Shard(number))
			return nil
		})
	}
	_ = queries.Wait() // a failed query leaves a nil status
	out := make(map[uint32]*replica.Status, len(shards))
	for i, s := range statuses {
		if s != nil {
			out[shards[i]] = s
		}
	}
	return out
}

// GetReplicas implements nodev1.NodeServiceServer.
func (s *service) GetReplicas(_ context.Context, req *nodev1.GetReplicasRequest) (*nodev1.GetReplicasResponse, error) {
	res := &nodev1.GetReplicasResponse{Replicas: make(map[uint32]*nodev1.GetReplicaResponse)}
	for _, number := range slices.Compact(slices.Sorted(slices.Values(req.GetShards()))) {
		if found, err := s.cfg.Groups.Status(transport.Shard(number)); err == nil {
			res.Replicas[number] = found.Proto()
		}
	}
	return res, nil
}

// Status queries another node for the status of its replica of a Raft group. It returns nil if the query fails.
func (r *Router) Status(ctx context.Context, nodeID string, g transport.Group) *replica.Status {
	return r.queryStatus(ctx, nodeID, &nodev1.GetReplicaRequest{Group: groupToProto(g)})
}

func (r *Router) queryStatus(ctx context.Context, nodeID string, req *nodev1.GetReplicaRequest) *replica.Status {
	res, err := query(ctx, r, nodeID, r.StatusTimeout(nodeID), req, nodev1.NodeServiceClient.GetReplica)
	if err != nil {
		return nil
	}
	return replica.StatusFromProto(res)
}

// GetReplica implements nodev1.NodeServiceServer.
func (s *service) GetReplica(ctx context.Context, req *nodev1.GetReplicaRequest) (*nodev1.GetReplicaResponse, error) {
	status, err := s.cfg.Groups.Status(groupFromProto(req.GetGroup()))
	if err != nil {
		return nil, err
	}
	if req.GetRelayToLeader() && s.cfg.Peers != nil && status.LeaderReplicaID != "" && !status.Leads() {
		if leader, err := s.cfg.Peers.Client(fsm.NodeOf(status.LeaderReplicaID)); err == nil {
			if res, err := leader.GetReplica(ctx, &nodev1.GetReplicaRequest{Group: req.GetGroup()}); err == nil {
				return res, nil
			}
		}
	}
	res := status.Proto()
	res.TimeMs = time.Now().UnixMilli()
	return res, nil
}
