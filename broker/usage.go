package broker

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard"
)

// Gaps says why figures are absent from a result. Both lists are sorted.
type Gaps struct {
	// Nodes lists the nodes that did not report their figures.
	Nodes []string
	// Shards lists the shards whose leader is unknown or did not report the usage of its partitions.
	Shards []uint32
}

// usageQueries holds one query for each shard, by shard number.
type usageQueries map[uint32]shard.UsageQuery

// add adds a partition to the query of its shard.
func (q usageQueries) add(p *fsm.Partition, pendingOnly bool) {
	q[p.Shard] = shard.UsageQuery{PartitionIDs: append(q[p.Shard].PartitionIDs, p.ID), PendingOnly: pendingOnly}
}

// regroup returns the same queries for the shards that a view names.
func (q usageQueries) regroup(view *fsm.View) usageQueries {
	out := make(usageQueries, len(q))
	for _, query := range q {
		for p := range partitionsOf(view, query.PartitionIDs) {
			out.add(p, query.PendingOnly)
		}
	}
	return out
}

// shardUsage is the response of a shard's leader to a usage query.
type shardUsage struct {
	// leader is "" if no leader responded.
	leader string
	// reported is false if no leader responded, or if the leader runs an older release.
	reported   bool
	partitions []shard.Usage
	// queried holds the ids that the query named. moved means that one of them was not in the shard.
	queried []uint64
	moved   bool
}

// usageByShard holds the result of each query, by shard number.
type usageByShard map[uint32]*shardUsage

// queryUsage sends the queries to the leaders concurrently, and waits at most routing.QueryTimeout. If partitions
// have moved, the result is by their new shards.
func (b *Broker) queryUsage(ctx context.Context, queries usageQueries) usageByShard {
	ctx, cancel := context.WithTimeout(ctx, routing.QueryTimeout)
	defer cancel()
	for {
		results, moved := b.queryShards(ctx, queries), false
		for _, result := range results {
			moved = moved || result.moved
		}
		if !moved || pause.For(ctx, readRetryDelay) != nil {
			return results
		}
		queries = queries.regroup(b.meta.View())
	}
}

func (b *Broker) queryShards(ctx context.Context, queries usageQueries) usageByShard {
	results := make(usageByShard, len(queries))
	var wg sync.WaitGroup
	for number, q := range queries {
		result := &shardUsage{queried: q.PartitionIDs}
		results[number] = result
		wg.Go(func() {
			// A failure leaves the result empty, which the caller reports as a gap.
			err := b.router.OnLeader(ctx, routing.Call{Shard: number, Idempotent: true, Read: true}, func(ctx context.Context, t routing.Target) error {
				partitions, err := t.Usage(ctx, q)
				if err != nil && !errors.Is(err, routing.ErrNoUsage) {
					return err
				}
				result.leader, result.reported, result.partitions = t.NodeID, err == nil, partitions
				return nil
			})
			result.moved = isMoved(err)
		})
	}
	wg.Wait()
	return results
}

// queryUsageAndRates runs both queries at the same time, so that a frozen node delays the caller only once.
func (b *Broker) queryUsageAndRates(ctx context.Context, queries usageQueries) (usage usageByShard, rates *TopicRates) {
	var wg sync.WaitGroup
	wg.Go(func() { rates = b.TopicRates(ctx) })
	usage = b.queryUsage(ctx, queries)
	wg.Wait()
	return usage, rates
}

// byPartition returns the reported usage by partition id.
func (u usageByShard) byPartition() map[uint64]shard.Usage {
	out := make(map[uint64]shard.Usage)
	for _, s := range u {
		for _, p := range s.partitions {
			out[p.PartitionID] = p
		}
	}
	return out
}

// responses returns the response that covers each queried partition, by partition id. The latest view cannot tell,
// because a partition may have moved since.
func (u usageByShard) responses() map[uint64]*shardUsage {
	out := make(map[uint64]*shardUsage)
	for _, s := range u {
		for _, id := range s.queried {
			out[id] = s
		}
	}
	return out
}

// gaps lists the shards that did not report. It adds to missingNodes their leaders of an older release, and their
// replicas that are down.
func (b *Broker) gaps(view *fsm.View, usage usageByShard, missingNodes []string) Gaps {
	g := Gaps{Nodes: slices.Clone(missingNodes)}
	for number, s := range usage {
		if s.reported {
			continue
		}
		g.Shards = append(g.Shards, number)
		for _, node := range replicaNodes(view, number) {
			if node == s.leader || !b.cfg.Alive(node) {
				g.Nodes = append(g.Nodes, node)
			}
		}
	}
	slices.Sort(g.Shards)
	slices.Sort(g.Nodes)
	g.Nodes = slices.Compact(g.Nodes)
	return g
}

// replicaNodes returns the nodes that are assigned a replica of a shard.
func replicaNodes(view *fsm.View, number uint32) (nodes []string) {
	if sh, ok := view.Shard(number); ok {
		for _, r := range sh.Replicas {
			nodes = append(nodes, r.GetNodeId())
		}
	}
	return nodes
}

// partitionsOf iterates over the partitions with the given ids, except for those that were deleted.
func partitionsOf(view *fsm.View, ids []uint64) iter.Seq[*fsm.Partition] {
	return func(yield func(*fsm.Partition) bool) {
		for _, id := range ids {
			if p, ok := view.Partition(id); ok && !yield(p) {
				return
			}
		}
	}
}
