package brokertest

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

// Append implements routing.Replica. It does not wait for an upload.
func (r *Replica) Append(ctx context.Context, batches []shard.AppendBatch, durable bool) ([]shard.AppendResult, error) {
	accepted, results, err := r.injectFaults(ctx, batches, durable)
	if err != nil || len(accepted) == 0 {
		return results, err
	}
	return results.fill(r.Shard.Append(ctx, accepted, false))
}

// BeginAppend implements routing.Replica. An injected error is the result of the wait.
func (r *Replica) BeginAppend(ctx context.Context, batches []shard.AppendBatch, durable bool) (func(context.Context) ([]shard.AppendResult, error), error) {
	accepted, results, err := r.injectFaults(context.WithoutCancel(ctx), batches, durable)
	if err != nil || len(accepted) == 0 {
		return func(context.Context) ([]shard.AppendResult, error) { return results, err }, nil //nolint:nilerr // the wait returns it
	}
	wait, err := r.Shard.BeginAppend(ctx, accepted, false)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) ([]shard.AppendResult, error) { return results.fill(wait(ctx)) }, nil
}

// injectFaults records an append, and returns the batches that no fault rejects.
func (r *Replica) injectFaults(ctx context.Context, batches []shard.AppendBatch, durable bool) (accepted []shard.AppendBatch, results rejections, err error) {
	if r.BeforeAppend != nil {
		if err := r.BeforeAppend(ctx); err != nil {
			return nil, nil, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.AppendResults) > 0 {
		result := r.AppendResults[0]
		r.AppendResults = r.AppendResults[1:]
		if result != nil {
			if err := result(); err != nil {
				return nil, nil, err
			}
		}
	}
	if err := r.checkLocked(); err != nil {
		return nil, nil, err
	}
	recorded := slices.Clone(batches)
	for i := range recorded {
		recorded[i].Data = slices.Clone(recorded[i].Data) // the caller reuses its buffer after the append
	}
	r.Appends, r.Durable = append(r.Appends, recorded), append(r.Durable, durable)
	results = make(rejections, len(batches))
	for i, b := range batches {
		if results[i].Reason = r.RejectReasons[b.PartitionID]; results[i].Reason == reason.None {
			accepted = append(accepted, b)
		}
	}
	return accepted, results, nil
}

// rejections has a result for each batch of an append, which is zero unless a fault has rejected the batch.
type rejections []shard.AppendResult

// fill adds the shard's results for the other batches.
func (r rejections) fill(results []shard.AppendResult, err error) ([]shard.AppendResult, error) {
	if err != nil {
		return nil, err
	}
	for i := range r {
		if r[i].Reason == reason.None {
			r[i], results = results[0], results[1:]
		}
	}
	return r, nil
}
