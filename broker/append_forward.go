package broker

import (
	"context"
	"slices"
	"sync"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

// appendOnLeader appends batches on the leader of their shard, which may be another node, and records their outcomes. If
// partitions move, it continues on their new shards. maybeStored means that an earlier attempt may have stored the
// batches.
func (r *appendRequest) appendOnLeader(ctx context.Context, batches []*partitionBatch, maybeStored bool) {
	for len(batches) > 0 {
		if groups := regroup(r.b.meta.View(), batches); len(groups) > 1 {
			var wg sync.WaitGroup
			for _, group := range groups {
				wg.Go(func() { r.appendOnLeader(ctx, group, maybeStored) })
			}
			wg.Wait()
			return
		}
		maybeStored = r.appendOnShard(ctx, batches, maybeStored)
		batches = r.b.awaitMovedBatches(ctx, batches, maybeStored)
	}
}

// regroup updates the shard of each batch, and returns the batches of each shard in their order. The batches of a
// deleted partition keep their shard.
func regroup(view *fsm.View, batches []*partitionBatch) (groups [][]*partitionBatch) {
	for _, p := range batches {
		p.shard = p.shardIn(view)
		i := slices.IndexFunc(groups, func(group []*partitionBatch) bool { return group[0].shard == p.shard })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], p)
	}
	return groups
}

// shardIn returns the shard of the batch's partition, or the last known one if the partition is deleted.
func (p *partitionBatch) shardIn(view *fsm.View) uint32 {
	if current, ok := view.Partition(p.batch.PartitionID); ok {
		return current.Shard
	}
	return p.shard
}

// appendOnShard appends batches of one shard, and records their outcomes, which may be MOVED. It returns whether an
// attempt before the last one may have stored the batches.
func (r *appendRequest) appendOnShard(ctx context.Context, batches []*partitionBatch, maybeStored bool) bool {
	first := batches[0]
	// Locate keeps the call from waiting for the leader of a shard that has been retired in the meantime.
	call := routing.Call{
		Shard: first.shard, Idempotent: r.idempotent, MaybeWritten: maybeStored,
		Locate: func(view *fsm.View) (uint32, bool) { return first.shardIn(view), true },
	}
	if r.idempotent {
		call.AttemptTimeout = appendAttemptTimeout
		if r.durable {
			call.AttemptTimeout = durableAttemptTimeout
		}
	}
	data := wireBatches(batches)
	var results []shard.AppendResult
	forwarded := false
	err := r.b.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
		maybeStored, forwarded = t.MaybeWritten, t.NodeID != r.b.cfg.NodeID
		// Only the first batch is known to belong to another shard. That shard would take the partitions of the others for
		// new ones, and acknowledge records that nobody can read.
		if err = shard.ErrMoved; t.Shard == first.shard {
			results, err = t.Append(ctx, data, r.durable)
		}
		if locate.IsMoved(err) { // the caller regroups the batches
			results, err = slices.Repeat([]shard.AppendResult{{Reason: reason.Moved}}, len(data)), nil
		}
		return err
	})
	for i, p := range batches {
		if p.err, p.result = err, (shard.AppendResult{}); err == nil {
			p.forwarded = forwarded
			p.setResult(results[i], maybeStored)
		}
	}
	return maybeStored
}

// setResult records the result of a batch's last attempt. maybeStored means that an earlier one may have stored it.
func (p *partitionBatch) setResult(result shard.AppendResult, maybeStored bool) {
	p.result, p.err = result, nil
	if maybeStored && (mayHideEarlierWrite(result.Reason) || p.conditionMayHoldLater()) {
		p.err = routing.OutcomeUnknown(p.failure())
	}
}

// awaitMovedBatches returns the batches that were rejected as MOVED, once it is worth retrying them. It fails those whose
// partitions are deleted, and returns none if ctx is done.
func (b *Broker) awaitMovedBatches(ctx context.Context, batches []*partitionBatch, maybeStored bool) (moved []*partitionBatch) {
	if !slices.ContainsFunc(batches, (*partitionBatch).moved) {
		return nil
	}
	view := b.meta.View()
	for _, p := range batches {
		switch {
		case !p.moved():
		case view.PartitionClosed(p.batch.PartitionID):
			p.setResult(shard.AppendResult{Reason: reason.PartitionNotFound}, maybeStored)
		default:
			moved = append(moved, p)
		}
	}
	if len(moved) == 0 {
		return nil
	}
	// A shard rejects a whole append for one partition, so the first batch is not always the one that moves.
	cause := moved[max(0, slices.IndexFunc(moved, func(p *partitionBatch) bool {
		_, open := view.MoveOfPartition(p.batch.PartitionID)
		return open || p.shardIn(view) != p.shard
	}))]
	if b.locator.AwaitMove(ctx, cause.batch.PartitionID, cause.shard) != nil {
		return nil
	}
	return moved
}

// moved reports whether the last attempt reached a shard that did not serve the batch's partition.
func (p *partitionBatch) moved() bool { return p.result.Reason == reason.Moved }
