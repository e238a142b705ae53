package grpc

import (
	"context"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
)

// scalingService implements ScalingService.
type scalingService struct {
	streamhousev1.UnimplementedScalingServiceServer

	broker *broker.Broker
	admin  *admin.Admin
}

var _ streamhousev1.ScalingServiceServer = (*scalingService)(nil)

// MovePartitions implements streamhousev1.ScalingServiceServer.
func (s *scalingService) MovePartitions(ctx context.Context, req *streamhousev1.MovePartitionsRequest) (*streamhousev1.MovePartitionsResponse, error) {
	r := admin.MoveRequest{Topic: req.GetTopic(), Partitions: req.GetPartitions(), NodeID: req.GetNodeId()}
	if to, ok := req.GetDestination().(*streamhousev1.MovePartitionsRequest_Shard); ok {
		r.Shard = &to.Shard
	}
	moves, err := s.admin.MovePartitions(ctx, r)
	return &streamhousev1.MovePartitionsResponse{Moves: movesToProto(moves)}, err
}

// ListMoves implements streamhousev1.ScalingServiceServer.
func (s *scalingService) ListMoves(ctx context.Context, _ *streamhousev1.ListMovesRequest) (*streamhousev1.ListMovesResponse, error) {
	moves, err := s.admin.ListMoves(ctx)
	return &streamhousev1.ListMovesResponse{Moves: movesToProto(moves), Outdated: s.broker.Locator().Outdated()}, err
}

func movesToProto(moves []admin.MoveInfo) []*streamhousev1.Move {
	out := make([]*streamhousev1.Move, len(moves))
	for i, mv := range moves {
		out[i] = &streamhousev1.Move{
			Id: mv.ID, FromShard: mv.From, ToShard: mv.To, Slots: mv.Slots, State: mv.StateName(), Cause: mv.CauseName(),
			StartedMs: mv.StartedMs, ClosedMs: mv.ClosedMs, Message: mv.Message, CopiedBytes: mv.CopiedBytes,
		}
		for _, set := range mv.Topics {
			out[i].Partitions = append(out[i].Partitions, &streamhousev1.PartitionSet{Topic: set.Topic, Partitions: set.Partitions})
		}
	}
	return out
}

// CancelMove implements streamhousev1.ScalingServiceServer.
func (s *scalingService) CancelMove(ctx context.Context, req *streamhousev1.CancelMoveRequest) (*streamhousev1.CancelMoveResponse, error) {
	return &streamhousev1.CancelMoveResponse{}, s.admin.CancelMove(ctx, req.GetId())
}

// PinPartitions implements streamhousev1.ScalingServiceServer.
func (s *scalingService) PinPartitions(ctx context.Context, req *streamhousev1.PinPartitionsRequest) (*streamhousev1.PinPartitionsResponse, error) {
	return &streamhousev1.PinPartitionsResponse{}, s.admin.PinPartitions(ctx, req.GetTopic(), req.GetPartitions(), req.GetPinned())
}

// SetShardCount implements streamhousev1.ScalingServiceServer.
func (s *scalingService) SetShardCount(ctx context.Context, req *streamhousev1.SetShardCountRequest) (*streamhousev1.SetShardCountResponse, error) {
	return &streamhousev1.SetShardCountResponse{}, s.admin.SetShardCount(ctx, req.GetShards(), req.GetAuto())
}

// ShrinkCluster implements streamhousev1.ScalingServiceServer.
func (s *scalingService) ShrinkCluster(ctx context.Context, req *streamhousev1.ShrinkClusterRequest) (*streamhousev1.ShrinkClusterResponse, error) {
	return &streamhousev1.ShrinkClusterResponse{}, s.admin.ShrinkCluster(ctx, req.GetNodeId())
}

// GetBalance implements streamhousev1.ScalingServiceServer.
func (s *scalingService) GetBalance(ctx context.Context, _ *streamhousev1.GetBalanceRequest) (*streamhousev1.GetBalanceResponse, error) {
	r, err := s.admin.GetBalance(ctx)
	if err != nil {
		return nil, err
	}
	return r.Proto(), nil
}

// SetBalanceMode implements streamhousev1.ScalingServiceServer.
func (s *scalingService) SetBalanceMode(ctx context.Context, req *streamhousev1.SetBalanceModeRequest) (*streamhousev1.SetBalanceModeResponse, error) {
	return &streamhousev1.SetBalanceModeResponse{}, s.admin.SetBalanceMode(ctx, req.GetMode())
}
