package shard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/internal/abandon"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// Append stores batches in partitions of this shard and returns one result per batch. It returns when the batches are
// on disk on a quorum of replicas. If durable is set, it also waits until they are uploaded and committed to the
// manifest.
//
// Any error other than ErrUnknownOutcome means that nothing was written. Examples are *NotLeaderError, ErrLogFull,
// ErrDiskFull, *MovedError, ErrClosed and the context's error. After a failover, a single batch can also be rejected
// with the reason MOVED.
func (s *Shard) Append(ctx context.Context, batches []AppendBatch, durable bool) ([]AppendResult, error) {
	s.proposer.awaitHolds(ctx, batches) // an arriving partition does not know its open parts
	if err := s.awaitPreviousParts(ctx, batches); err != nil {
		return nil, err
	}
	wait, err := s.BeginAppend(ctx, batches, durable)
	if err != nil {
		return nil, err
	}
	return wait(ctx)
}

// BeginAppend starts an Append and returns a function that waits for the result. The caller must call wait exactly
// once, and must not modify the batches until wait has returned. BeginAppend blocks only while one of the partitions is
// moving, mirrored or newer than this node's metadata, and then for about a second at most.
//
// Appends are stored in the order in which they were started, but an append can succeed even though an earlier one
// failed. The errors are the same as for Append. If BeginAppend itself fails, nothing was written.
func (s *Shard) BeginAppend(ctx context.Context, batches []AppendBatch, durable bool) (wait func(context.Context) ([]AppendResult, error), err error) {
	start := monotonicNow()
	if !s.replica.IsLeader() {
		return nil, s.notLeader()
	}
	if !s.recovered() {
		return nil, ErrNotReady
	}
	if err := s.cfg.Budget.Check(); err != nil {
		return nil, err
	}
	wait, err = s.appendAdmitted(ctx, start, batches, durable)
	if errors.Is(err, ErrMoved) {
		s.proposer.awaitHolds(ctx, batches)
		wait, err = s.appendAdmitted(ctx, start, batches, durable)
	}
	return wait, err
}

// appendChecked queues batches that have passed the checks of BeginAppend. start is the time at which BeginAppend was
// called.
func (s *Shard) appendChecked(ctx context.Context, start time.Duration, batches []AppendBatch, durable bool) (wait func(context.Context) ([]AppendResult, error), err error) {
	_, span := s.tracer.Child(ctx, "append")
	if span.IsRecording() {
		span.SetAttributes(attribute.Int64("streamhouse.shard", int64(s.cfg.Shard)), attribute.Int("streamhouse.batches", len(batches)),
			attribute.Bool("streamhouse.durable", durable))
	}
	r, err := s.proposer.begin(batches, span)
	if err != nil {
		tracing.End(span, err)
		return nil, err
	}
	origin := trace.SpanContextFromContext(ctx)
	return func(ctx context.Context) ([]AppendResult, error) {
		if span.IsRecording() {
			ctx = trace.ContextWithSpan(ctx, span)
		}
		results, err := s.awaitAppend(ctx, r, batches, durable)
		tracing.End(span, err)
		if err != nil {
			return nil, err
		}
		took := monotonicNow() - start
		for i := range results {
			if results[i].Reason == reason.None {
				r.counts[i].observeLatency(took, origin)
			}
		}
		return results, nil
	}, nil
}

// awaitAppend waits for the commit and, if durable is set, for the upload.
func (s *Shard) awaitAppend(ctx context.Context, r *request, batches []AppendBatch, durable bool) ([]AppendResult, error) {
	results, err := s.proposer.wait(ctx, r)
	if err != nil {
		return nil, s.withLeader(err)
	}
	if !durable {
		return results, nil
	}
	ctx, span := s.tracer.Child(ctx, "wait for upload")
	err = s.waitDurable(ctx, batches, results)
	tracing.End(span, err)
	if err != nil {
		return nil, errors.Join(ErrUnknownOutcome, err)
	}
	return results, nil
}

// waitDurable waits until all stored batches are in the manifest. For a duplicate, it waits for the original batch.
func (s *Shard) waitDurable(ctx context.Context, batches []AppendBatch, results []AppendResult) error {
	defer s.requestUpload(ctx)()
	if !slices.ContainsFunc(batches, func(b AppendBatch) bool { return b.Data.ProducerID() < 0 }) {
		// A deposed leader may never learn of the upload, and the new leader recognizes a retry.
		var stop func()
		ctx, stop = abandon.When(ctx, func() bool { return !s.replica.IsLeader() })
		defer stop()
	}
	for i, r := range results {
		var end int64
		switch r.Reason {
		case reason.None:
			end = r.BaseOffset + int64(batches[i].Data.NumRecords())
		case reason.DuplicateSequence: // the batch was stored earlier, but its offset is no longer known
			end = s.storedEnd(batches[i].PartitionID)
		default:
			continue
		}
		if err := s.waitUploaded(ctx, batches[i].PartitionID, end); err != nil {
			return fmt.Errorf("wait for upload of offset %d: %w", end-1, err)
		}
	}
	return nil
}
