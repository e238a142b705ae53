package broker

import (
	"context"
	"errors"
	"slices"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

// This file lets the writes of Kafka clients follow moves. They are never forwarded, so a write either reaches a shard
// that this node leads before BeginWrites returns, which preserves the order of a connection, or fails with a leader hint.

// maxReroutes limits how often the batches of one append are submitted again. A shard may hold each attempt for a second.
const maxReroutes = 3

// startedAppend is an append that was submitted to a local leader.
type startedAppend struct {
	*appendRequest

	wait func(context.Context) ([]shard.AppendResult, error)
}

// awaitArrivals waits briefly for the open moves that bring the partitions of writes to this node, and updates the
// shards of their batches.
func (b *Broker) awaitArrivals(ctx context.Context, writes []PartitionWrite) {
	if len(b.meta.View().OpenMoves()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, locate.MoveTimeout)
	defer cancel()
	for i := range writes {
		if writes[i].Err != nil {
			continue
		}
		batches := writes[i].planned.batches
		if p := batches[0]; b.locator.IsArriving(b.meta.View(), p.batch.PartitionID) && !b.locator.Leads(p.shard) {
			_ = b.locator.AwaitMove(ctx, p.batch.PartitionID, p.shard) // after a timeout, the client gets a leader hint
		}
		regroup(b.meta.View(), batches)
	}
}

// beginOnLeader submits an append to the local leader, or records why it cannot. If some of its partitions have moved, it
// submits the other batches again, and those of the moved partitions to their new shards. It adds the submitted appends
// to started.
func (r *appendRequest) beginOnLeader(ctx context.Context, started []startedAppend, reroutes int) []startedAppend {
	local, err := r.b.locator.RequireLeader(r.shard)
	if err == nil {
		var wait func(context.Context) ([]shard.AppendResult, error)
		if wait, err = local.BeginAppend(ctx, wireBatches(r.batches), r.durable); err == nil {
			return append(started, startedAppend{r, wait})
		}
	}
	r.setOutcome(nil, err)
	rejection, ok := errors.AsType[*shard.MovedError](err)
	if !ok || reroutes == maxReroutes {
		return started
	}
	view := r.b.meta.View()
	var retried []*partitionBatch
	for _, p := range r.batches {
		switch id := p.batch.PartitionID; {
		case view.PartitionClosed(id):
			p.setResult(shard.AppendResult{Reason: reason.PartitionNotFound}, false)
		case p.shardIn(view) != r.shard || !slices.Contains(rejection.PartitionIDs, id):
			p.setResult(shard.AppendResult{}, false)
			retried = append(retried, p)
		}
	}
	for _, batches := range regroup(view, retried) {
		next := &appendRequest{b: r.b, shard: batches[0].shard, batches: batches, durable: r.durable}
		started = next.beginOnLeader(ctx, started, reroutes+1)
	}
	return started
}
