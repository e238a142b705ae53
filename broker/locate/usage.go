package locate

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard"
)

// usageRetryDelay is the delay before the usage of partitions that have moved is queried again.
const usageRetryDelay = 10 * time.Millisecond

// UsageQueries holds one query for each shard, by shard number.
type UsageQueries map[uint32]shard.UsageQuery

// Add adds a partition to the query of its shard.
func (q UsageQueries) Add(p *fsm.Partition, pendingOnly bool) {
	q[p.Shard] = shard.UsageQuery{PartitionIDs: append(q[p.Shard].PartitionIDs, p.ID), PendingOnly: pendingOnly}
}

// regroup returns the same queries for the shards that a view names.
func (q UsageQueries) regroup(view *fsm.View) UsageQueries {
	out := make(UsageQueries, len(q))
	for _, query := range q {
		for p := range PartitionsOf(view, query.PartitionIDs) {
			out.Add(p, query.PendingOnly)
		}
	}
	return out
}

// ShardUsage is the response of a shard's leader to a usage query.
type ShardUsage struct {
	// Leader is "" if no leader responded.
	Leader string
	// Reported is false if no leader responded, or if the leader runs an older release.
	Reported   bool
	partitions []shard.Usage
	// queried holds the ids that the query named. moved means that one of them was not in the shard.
	queried []uint64
	moved   bool
}

// UsageByShard holds the result of each query, by shard number.
type UsageByShard map[uint32]*ShardUsage

// QueryUsage sends the queries to the leaders concurrently, and waits at most routing.QueryTimeout. If partitions
// have moved, the result is by their new shards.
func (l *Locator) QueryUsage(ctx context.Context, queries UsageQueries) UsageByShard {
	ctx, cancel := context.WithTimeout(ctx, routing.QueryTimeout)
	defer cancel()
	for {
		results, moved := l.queryShards(ctx, queries), false
		for _, result := range results {
			moved = moved || result.moved
		}
		if !moved || pause.For(ctx, usageRetryDelay) != nil {
			return results
		}
		queries = queries.regroup(l.meta.View())
	}
}

func (l *Locator) queryShards(ctx context.Context, queries UsageQueries) UsageByShard {
	results := make(UsageByShard, len(queries))
	var wg sync.WaitGroup
	for number, q := range queries {
		result := &ShardUsage{queried: q.PartitionIDs}
		results[number] = result
		wg.Go(func() {
			// A failure leaves the result empty, which the caller reports as a gap.
			err := l.router.OnLeader(ctx, routing.Call{Shard: number, Idempotent: true, Read: true}, func(ctx context.Context, t routing.Target) error {
				partitions, err := t.Usage(ctx, q)
				if err != nil && !errors.Is(err, routing.ErrNoUsage) {
					return err
				}
				result.Leader, result.Reported, result.partitions = t.NodeID, err == nil, partitions
				return nil
			})
			result.moved = IsMoved(err)
		})
	}
	wg.Wait()
	return results
}

// ByPartition returns the reported usage by partition id.
func (u UsageByShard) ByPartition() map[uint64]shard.Usage {
	out := make(map[uint64]shard.Usage)
	for _, s := range u {
		for _, p := range s.partitions {
			out[p.PartitionID] = p
		}
	}
	return out
}

// Responses returns the response that covers each queried partition, by partition id. The latest view cannot tell,
// because a partition may have moved since.
func (u UsageByShard) Responses() map[uint64]*ShardUsage {
	out := make(map[uint64]*ShardUsage)
	for _, s := range u {
		for _, id := range s.queried {
			out[id] = s
		}
	}
	return out
}

// UsageQueriesFor returns the queries for the given partitions.
func (l *Locator) UsageQueriesFor(partitionIDs []uint64) UsageQueries {
	queries := make(UsageQueries)
	for p := range PartitionsOf(l.meta.View(), partitionIDs) {
		queries.Add(p, false)
	}
	return queries
}
