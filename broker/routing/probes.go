package routing

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// maxWatermarkQueries limits the concurrent queries to a node whose release does not serve probes.
const maxWatermarkQueries = 32

var errProbeCount = errors.New("the leader's result count does not match the probe count")

// Probe sends probes to the leader of a shard, and returns one result for each. The probes of partitions that have moved
// go to their new shards.
func (r *Router) Probe(ctx context.Context, shard uint32, probes []lag.Probe) ([]lag.ProbeResult, error) {
	results, err := r.probeShard(ctx, shard, probes)
	for err != nil && reason.Of(err).Reason == reason.Moved {
		if pause.For(ctx, minRetryDelay) != nil {
			return nil, NoLeader(shard, err)
		}
		results, err = r.probeCurrentShards(ctx, probes)
	}
	return results, err
}

// probeCurrentShards sends each probe to the shard that the latest view names. A deleted partition has a zero result.
func (r *Router) probeCurrentShards(ctx context.Context, probes []lag.Probe) ([]lag.ProbeResult, error) {
	view := r.cfg.View()
	byShard, indexes := make(map[uint32][]lag.Probe), make(map[uint32][]int)
	for i, probe := range probes {
		if p, ok := view.Partition(probe.PartitionID); ok {
			byShard[p.Shard], indexes[p.Shard] = append(byShard[p.Shard], probe), append(indexes[p.Shard], i)
		}
	}
	results := make([]lag.ProbeResult, len(probes))
	for _, number := range view.ShardNumbers() {
		if len(byShard[number]) == 0 {
			continue
		}
		found, err := r.probeShard(ctx, number, byShard[number])
		if err != nil {
			return nil, err
		}
		for k, i := range indexes[number] {
			results[i] = found[k]
		}
	}
	return results, nil
}

func (r *Router) probeShard(ctx context.Context, shard uint32, probes []lag.Probe) (results []lag.ProbeResult, err error) {
	err = r.OnLeader(ctx, Call{Shard: shard, Idempotent: true, Read: true, AttemptTimeout: QueryTimeout}, func(ctx context.Context, t Target) (err error) {
		results, err = t.Probe(ctx, probes)
		return err
	})
	return results, err
}

// probedReplica adapts a replica to lag.Replica.
type probedReplica struct{ Replica }

// LeaderDataEnd implements lag.Replica.
func (p probedReplica) LeaderDataEnd(partitionID uint64) (int64, error) {
	ends, err := p.LeaderBounds(partitionID)
	return ends.DataEnd, err
}

// AbortedRanges implements lag.Replica.
func (p probedReplica) AbortedRanges(partitionID uint64, from, to int64) []record.AbortedRange {
	return p.Aborted(partitionID, from, to).Ranges
}

// Probe returns high watermarks and record timestamps, with one result for each probe.
// A node with an older release returns no timestamps.
func (t Target) Probe(ctx context.Context, probes []lag.Probe) ([]lag.ProbeResult, error) {
	req := &nodev1.ProbePartitionsRequest{Shard: t.Shard, Probes: make([]*nodev1.PartitionProbe, len(probes))}
	for i, p := range probes {
		req.Probes[i] = &nodev1.PartitionProbe{PartitionId: p.PartitionID, Offset: p.Offset}
	}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.ProbePartitions, (*service).ProbePartitions)
	switch {
	case status.Code(err) == codes.Unimplemented:
		return t.queryWatermarks(ctx, probes)
	case err != nil:
		return nil, err
	case len(res.GetResults()) != len(probes):
		return nil, errProbeCount
	}
	results := make([]lag.ProbeResult, len(probes))
	for i, p := range res.GetResults() {
		results[i] = lag.ProbeResult{HighWatermark: p.GetHighWatermark(), Found: p.GetFound(), TimestampMs: p.GetTimestampMs(), Skipped: p.GetSkipped()}
	}
	return results, nil
}

// queryWatermarks serves probes with one query for each partition.
func (t Target) queryWatermarks(ctx context.Context, probes []lag.Probe) ([]lag.ProbeResult, error) {
	byPartition := make(map[uint64][]int)
	for i, p := range probes {
		byPartition[p.PartitionID] = append(byPartition[p.PartitionID], i)
	}
	results := make([]lag.ProbeResult, len(probes))
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(maxWatermarkQueries)
	for id, indexes := range byPartition {
		eg.Go(func() error {
			ends, err := t.Ends(ctx, id)
			for _, i := range indexes {
				results[i].HighWatermark = ends.DataEnd
			}
			return err
		})
	}
	return results, eg.Wait()
}

// ProbePartitions implements nodev1.NodeServiceServer.
func (s *service) ProbePartitions(ctx context.Context, req *nodev1.ProbePartitionsRequest) (*nodev1.ProbePartitionsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	probes := make([]lag.Probe, len(req.GetProbes()))
	for i, p := range req.GetProbes() {
		probes[i] = lag.Probe{PartitionID: p.GetPartitionId(), Offset: p.GetOffset()}
	}
	req.Probes = nil // The response takes as much memory again.
	results, err := lag.ServeProbes(ctx, probedReplica{local}, probes)
	res := &nodev1.ProbePartitionsResponse{Results: make([]*nodev1.PartitionProbeResult, len(results))}
	for i, r := range results {
		res.Results[i] = &nodev1.PartitionProbeResult{HighWatermark: r.HighWatermark, Found: r.Found, TimestampMs: r.TimestampMs, Skipped: r.Skipped}
	}
	return res, err
}
