package routing

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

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
