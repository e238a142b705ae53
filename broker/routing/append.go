package routing

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/shard"
)

var errResultCount = errors.New("the leader's result count does not match the batch count")

// Append stores batches, as Writer.Append does. A local leader is called directly, because the message omits the
// Rules of a batch, and the handler verifies each CRC again.
func (t Target) Append(ctx context.Context, batches []shard.AppendBatch, durable bool) ([]shard.AppendResult, error) {
	if t.local != nil {
		return t.local.Append(ctx, batches, durable)
	}
	req := &nodev1.AppendRequest{Shard: t.Shard, Durable: durable, Batches: batchesToProto(batches)}
	ctx, span := t.router.tracer.Child(ctx, "forward")
	if span.IsRecording() {
		span.SetAttributes(attribute.Int64("streamhouse.shard", int64(t.Shard)), attribute.String("streamhouse.to_node", t.NodeID),
			attribute.Int("streamhouse.batches", len(batches)))
	}
	res, err := call(ctx, req, t.client.Append)
	tracing.End(span, err)
	if err != nil {
		return nil, err
	}
	if len(res.GetResults()) != len(batches) {
		return nil, OutcomeUnknown(errResultCount)
	}
	results := make([]shard.AppendResult, len(batches))
	for i, a := range res.GetResults() {
		results[i] = shard.AppendResult{
			Reason: reason.Reason(a.GetReason()), BaseOffset: a.GetBaseOffset(), Duplicate: a.GetDuplicate(), ExpectedSequence: a.GetExpectedSequence(),
		}
	}
	return results, nil
}

// Append implements nodev1.NodeServiceServer.
func (s *service) Append(ctx context.Context, req *nodev1.AppendRequest) (*nodev1.AppendResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	batches, err := batchesFromProto(req.GetBatches())
	if err != nil {
		return nil, err
	}
	results, err := local.Append(ctx, batches, req.GetDurable())
	if err != nil {
		return nil, err
	}
	res := &nodev1.AppendResponse{Results: make([]*nodev1.AppendResult, len(results))}
	for i, r := range results {
		res.Results[i] = &nodev1.AppendResult{
			Reason: int32(r.Reason), BaseOffset: r.BaseOffset, Duplicate: r.Duplicate, ExpectedSequence: r.ExpectedSequence,
		}
	}
	return res, nil
}
