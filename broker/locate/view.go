package locate

import (
	"context"
	"iter"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
)

// Outdated reports whether this node knows no metadata leader, so that its metadata may be stale. A node that was
// removed from the cluster stays in this state until it is stopped.
func (l *Locator) Outdated() bool {
	_, ok := l.meta.Leader()
	return !ok
}

// CatchUp waits briefly for a metadata barrier, and reports whether it succeeded.
func (l *Locator) CatchUp(ctx context.Context) bool {
	return l.CatchUpWithin(ctx, routing.QueryTimeout)
}

// CatchUpWithin is CatchUp with another timeout.
func (l *Locator) CatchUpWithin(ctx context.Context, timeout time.Duration) bool {
	if l.Outdated() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return l.meta.Barrier(ctx) == nil
}

// CurrentView waits until this node has applied all committed metadata changes, and returns the view. If the metadata
// group has no leader or the wait takes longer than a second, the view may be stale and current is false.
func (l *Locator) CurrentView(ctx context.Context) (view *fsm.View, current bool) {
	current = l.CatchUp(ctx)
	return l.meta.View(), current
}

// ViewWithShards returns the current view. If that view has no shards, it first waits for a barrier.
func (l *Locator) ViewWithShards(ctx context.Context) (*fsm.View, error) {
	if view := l.meta.View(); view.NumShards() > 0 {
		return view, nil
	}
	if err := l.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	return l.meta.View(), nil
}

// ReplicaNodes returns the nodes that are assigned a replica of a shard.
func ReplicaNodes(view *fsm.View, number uint32) (nodes []string) {
	if sh, ok := view.Shard(number); ok {
		for _, r := range sh.Replicas {
			nodes = append(nodes, r.GetNodeId())
		}
	}
	return nodes
}

// PartitionsOf iterates over the partitions with the given ids, except for those that were deleted.
func PartitionsOf(view *fsm.View, ids []uint64) iter.Seq[*fsm.Partition] {
	return func(yield func(*fsm.Partition) bool) {
		for _, id := range ids {
			if p, ok := view.Partition(id); ok && !yield(p) {
				return
			}
		}
	}
}
