package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/shard"
)

// FindTimeResult is the first record at or after a timestamp. Offset is -1 if there is no such record below
// HighWatermark.
type FindTimeResult struct {
	Offset, TimestampMs int64
	shard.Bounds
	// Transactional is set if the partition has ever had a transactional batch, so the record may be aborted or a marker.
	Transactional bool
}

// FindTime returns the first record at or after a timestamp, among the records that have not been uploaded.
func (t Target) FindTime(ctx context.Context, partitionID uint64, timestampMs int64) (FindTimeResult, error) {
	req := &nodev1.FindOffsetRequest{Shard: t.Shard, PartitionId: partitionID, TimestampMs: timestampMs}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.FindOffset, (*service).FindOffset)
	return FindTimeResult{Offset: res.GetOffset(), TimestampMs: res.GetTimestampMs(), Bounds: BoundsFromProto(res), Transactional: res.GetTransactional()}, err
}

// FindOffset implements nodev1.NodeServiceServer.
func (s *service) FindOffset(ctx context.Context, req *nodev1.FindOffsetRequest) (*nodev1.FindOffsetResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	id := req.GetPartitionId()
	if err := local.CatchUp(ctx, id); err != nil {
		return nil, err
	}
	ends, err := local.LeaderBounds(id)
	if err != nil {
		return nil, err
	}
	res := &nodev1.FindOffsetResponse{Offset: -1, TimestampMs: -1, HighWatermark: ends.HighWatermark, Ends: endsToProto(ends)}
	offset, foundMs, ok, err := local.FindTime(ctx, id, req.GetTimestampMs())
	if err != nil {
		return nil, err
	}
	if ok {
		res.Offset, res.TimestampMs = offset, foundMs
	}
	res.Transactional = local.Aborted(id, ends.HighWatermark, ends.HighWatermark).Transactional
	_, err = local.LeaderHighWatermark(id) // confirm that this replica is still the leader
	return res, err
}
