package grpc

import (
	"context"
	"strings"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/merge"
)

// clusterService implements ClusterService.
type clusterService struct {
	streamhousev1.UnimplementedClusterServiceServer

	admin *admin.Admin
}

var _ streamhousev1.ClusterServiceServer = (*clusterService)(nil)

// GetClusterStatus implements streamhousev1.ClusterServiceServer.
func (s *clusterService) GetClusterStatus(ctx context.Context, _ *streamhousev1.GetClusterStatusRequest) (*streamhousev1.GetClusterStatusResponse, error) {
	c, err := s.admin.ClusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.GetClusterStatusResponse{
		ClusterId: c.View.ClusterID(), ClusterName: c.View.ClusterName(), NodeId: c.NodeID, MetadataLeader: c.MetadataLeader,
		ObjectStore: c.ObjectStore, FeatureLevel: c.View.FeatureLevel(), WantedShards: uint32(len(c.View.ShardNumbers())),
		JoiningNodes: c.JoiningNodes, Outdated: c.Outdated, MetadataVoters: uint32(c.MetadataVoters),
	}
	if c.WaitsFor != "" {
		res.Founding = &streamhousev1.Founding{WaitsFor: c.WaitsFor}
	}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		res.Nodes = append(res.Nodes, &streamhousev1.NodeStatus{
			NodeId: n.ID, Zone: n.Zone, State: nodeStates[n.State], Alive: n.Alive, MetadataRole: n.MetadataRole,
			GrpcAddr: n.Listeners[fsm.ListenerGRPC], HttpAddr: n.Listeners[fsm.ListenerHTTP], RaftAddr: n.RaftAddr, Listeners: n.Listeners,
			Replicas: n.Replicas, Leaders: n.Leaders, FeatureLevel: n.FeatureLevel, Report: n.Report.Proto(),
		})
	}
	for i := range c.Shards {
		res.Shards = append(res.Shards, shardToProto(&c.Shards[i]))
	}
	return res, nil
}

var nodeStates = map[fsm.NodeState]streamhousev1.NodeState{
	fsm.NodeActive:          streamhousev1.NodeState_NODE_STATE_ACTIVE,
	fsm.NodeDraining:        streamhousev1.NodeState_NODE_STATE_DRAINING,
	fsm.NodeDecommissioning: streamhousev1.NodeState_NODE_STATE_DECOMMISSIONING,
}

func shardToProto(s *admin.ShardStatus) *streamhousev1.ShardStatus {
	out := &streamhousev1.ShardStatus{
		Shard: s.Number, State: string(s.State), Leader: s.Leader, Term: s.MostRecent.Term, CommitIndex: s.MostRecent.CommitIndex,
		UploadBacklogBytes: s.MostRecent.UploadBacklogBytes, LogBytes: s.MostRecent.LogBytes,
	}
	for _, r := range s.Replicas {
		out.Replicas = append(out.Replicas, &streamhousev1.ReplicaStatus{
			ReplicaId: r.ReplicaID, NodeId: fsm.NodeOf(r.ReplicaID), Role: r.Role, AppliedIndex: r.AppliedIndex,
		})
	}
	return out
}

// ListClusterEvents implements streamhousev1.ClusterServiceServer.
func (s *clusterService) ListClusterEvents(ctx context.Context, req *streamhousev1.ListClusterEventsRequest) (*streamhousev1.ListClusterEventsResponse, error) {
	history, err := s.admin.ClusterEvents(ctx, int(req.GetLimit()))
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListClusterEventsResponse{MissingNodes: history.MissingNodes}
	for _, e := range history.Events {
		res.Events = append(res.Events, &streamhousev1.ClusterEvent{
			TimeMs: e.Time.UnixMilli(), Kind: string(e.Kind), Severity: string(e.Severity), Message: e.Message,
			NodeId: e.Node, Shards: e.Shards, Group: strings.ToValidUTF8(e.Group, "?"),
		})
	}
	return res, nil
}

// GetClusterStorage implements streamhousev1.ClusterServiceServer.
func (s *clusterService) GetClusterStorage(ctx context.Context, _ *streamhousev1.GetClusterStorageRequest) (*streamhousev1.GetClusterStorageResponse, error) {
	c, err := s.admin.StorageStatus(ctx)
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.GetClusterStorageResponse{
		TimeMs: c.Time.UnixMilli(), ObjectStore: c.ObjectStore, Outdated: c.Outdated, HeldTopics: c.HeldTopics,
		ReleasedObjects: int64(c.ReleasedObjects), OldestMarkedMs: c.OldestMarkedMs,
		ObjectGraceMs: c.Policy.ObjectGrace.Milliseconds(), PurgeWithinMs: c.Policy.PurgeWithin.Milliseconds(),
	}
	for _, sh := range c.Shards {
		out := &streamhousev1.ShardStorage{
			Shard: sh.Number, Leader: sh.Leader, Objects: int64(sh.Objects), Segments: int64(sh.Segments),
			LiveBytes: sh.LiveBytes, DeadBytes: sh.DeadBytes, DeadSinceMs: sh.DeadSinceMs, Obstacle: sh.Obstacle, LastFailure: sh.LastFailure.Proto(),
		}
		for _, reason := range merge.Reasons {
			if due := sh.Due[reason]; due.Items > 0 {
				out.Due = append(out.Due, &streamhousev1.DueWork{Reason: reason.String(), Items: int64(due.Items), SinceMs: due.SinceMs})
			}
		}
		res.Shards = append(res.Shards, out)
	}
	return res, nil
}

// DrainNode implements streamhousev1.ClusterServiceServer.
func (s *clusterService) DrainNode(ctx context.Context, req *streamhousev1.DrainNodeRequest) (*streamhousev1.DrainNodeResponse, error) {
	return &streamhousev1.DrainNodeResponse{}, s.admin.EvacuateNode(ctx, req.GetNodeId(), fsm.NodeDraining)
}

// DecommissionNode implements streamhousev1.ClusterServiceServer.
func (s *clusterService) DecommissionNode(ctx context.Context, req *streamhousev1.DecommissionNodeRequest) (*streamhousev1.DecommissionNodeResponse, error) {
	return &streamhousev1.DecommissionNodeResponse{}, s.admin.EvacuateNode(ctx, req.GetNodeId(), fsm.NodeDecommissioning)
}

// UndrainNode implements streamhousev1.ClusterServiceServer.
func (s *clusterService) UndrainNode(ctx context.Context, req *streamhousev1.UndrainNodeRequest) (*streamhousev1.UndrainNodeResponse, error) {
	return &streamhousev1.UndrainNodeResponse{}, s.admin.UndrainNode(ctx, req.GetNodeId())
}

// TransferLeader implements streamhousev1.ClusterServiceServer.
func (s *clusterService) TransferLeader(ctx context.Context, req *streamhousev1.TransferLeaderRequest) (*streamhousev1.TransferLeaderResponse, error) {
	return &streamhousev1.TransferLeaderResponse{}, s.admin.TransferLeader(ctx, req.GetShard(), req.GetNodeId())
}

// HoldUpgrade implements streamhousev1.ClusterServiceServer.
func (s *clusterService) HoldUpgrade(ctx context.Context, req *streamhousev1.HoldUpgradeRequest) (*streamhousev1.HoldUpgradeResponse, error) {
	level, err := s.admin.HoldUpgrade(ctx, req.GetHold())
	if err != nil {
		return nil, err
	}
	return &streamhousev1.HoldUpgradeResponse{FeatureLevel: level}, nil
}
