package routing

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/shard"
)

// ErrNoUsage means that the node runs a release that does not report the usage of partitions.
var ErrNoUsage = errors.New("the node's release does not report the usage of partitions")

// Usage returns the sizes of partitions, or ErrNoUsage if the leader runs an older release.
func (t Target) Usage(ctx context.Context, q shard.UsageQuery) ([]shard.Usage, error) {
	req := &nodev1.GetUsageRequest{Shard: t.Shard, PartitionIds: q.PartitionIDs, PendingOnly: q.PendingOnly}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.GetUsage, (*service).GetUsage)
	if status.Code(err) == codes.Unimplemented {
		return nil, ErrNoUsage
	}
	usage := make([]shard.Usage, len(res.GetPartitions()))
	for i, u := range res.GetPartitions() {
		ends := BoundsFromProto(u)
		usage[i] = shard.Usage{
			Unstable: ends.HighWatermark - ends.LastStable, AfterData: ends.HighWatermark - ends.DataEnd,
			PartitionID: u.GetPartitionId(), HighWatermark: u.GetHighWatermark(), RetainedBytes: u.GetRetainedBytes(),
			PendingBytes: u.GetPendingBytes(), LocalBytes: u.GetLocalBytes(), MemoryBytes: u.GetMemoryBytes(),
		}
	}
	return usage, err
}

// GetUsage implements nodev1.NodeServiceServer. It fails with MOVED unless the shard holds all partitions that the query
// names, because a partition that is missing from the result counts as empty.
func (s *service) GetUsage(ctx context.Context, req *nodev1.GetUsageRequest) (*nodev1.GetUsageResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	if err := s.checkPartitionIDs(req.GetPartitionIds()); err != nil {
		return nil, err
	}
	isElsewhere := func(id uint64) bool { return !local.Holds(id) }
	moving := slices.ContainsFunc(req.GetPartitionIds(), isElsewhere)
	usage, err := local.Usage(ctx, shard.UsageQuery{PartitionIDs: req.GetPartitionIds(), PendingOnly: req.GetPendingOnly()})
	if err == nil && (moving || slices.ContainsFunc(req.GetPartitionIds(), isElsewhere)) {
		return nil, shard.ErrMoved
	}
	res := &nodev1.GetUsageResponse{Partitions: make([]*nodev1.PartitionUsage, len(usage))}
	for i, u := range usage {
		res.Partitions[i] = &nodev1.PartitionUsage{
			PartitionId: u.PartitionID, HighWatermark: u.HighWatermark, RetainedBytes: u.RetainedBytes,
			PendingBytes: u.PendingBytes, LocalBytes: u.LocalBytes, MemoryBytes: u.MemoryBytes, Ends: endsToProto(u.Bounds()),
		}
	}
	return res, err
}
