package brokertest

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/shard"
)

// Usage implements routing.Replica. All records of the log count as pending, whatever the manifest lists.
func (r *Replica) Usage(_ context.Context, q shard.UsageQuery) ([]shard.Usage, error) {
	usage, err := r.sizes(q)
	for i := range usage {
		ends := r.Bounds(usage[i].PartitionID)
		usage[i].Unstable, usage[i].AfterData = ends.HighWatermark-ends.LastStable, ends.HighWatermark-ends.DataEnd
	}
	return usage, err
}

func (r *Replica) sizes(q shard.UsageQuery) (usage []shard.Usage, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkLocked(); err != nil {
		return nil, err
	}
	for id, l := range r.Logs {
		if r.Away[id] || len(q.PartitionIDs) > 0 && !slices.Contains(q.PartitionIDs, id) {
			continue
		}
		var bytes int64
		for _, b := range l.Batches {
			bytes += int64(len(b))
		}
		usage = append(usage, shard.Usage{PartitionID: id, HighWatermark: l.Next, RetainedBytes: bytes, PendingBytes: bytes, LocalBytes: bytes})
	}
	return usage, nil
}

// GetUsage fails if the peer simulates an older release.
func (p *Peer) GetUsage(ctx context.Context, req *nodev1.GetUsageRequest, opts ...grpc.CallOption) (*nodev1.GetUsageResponse, error) {
	if p.OldRelease {
		return nil, status.Error(codes.Unimplemented, "unknown method")
	}
	return p.NodeServiceClient.GetUsage(ctx, req, opts...)
}
