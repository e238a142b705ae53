package broker

import (
	"context"
	"errors"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/broker/shard"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

const (
	// pollRecheckInterval is how long a long poll waits before it queries the leader again, in case this node is
	// partitioned from the leader.
	pollRecheckInterval = 5 * time.Second
	// applyTimeout is how long a read waits for the local replica to apply an acknowledged record. After that, the read
	// goes to the leader.
	applyTimeout = 25 * time.Millisecond
	// readRetryDelay is the delay before a read is retried.
	readRetryDelay = 10 * time.Millisecond
)

// errLagging means that the read should go to the leader, because the local replica has not applied the records yet or
// would apply them late.
var errLagging = errors.New("replica is lagging")

// read returns batches, starting with the first one that has a record at or after offset. At the high watermark, it
// waits for a record for at most the given duration. It returns an empty result only if the shard's leader has
// confirmed during this call that there are no more records.
func (b *Broker) read(ctx context.Context, ref partitionRef, offset int64, maxBytes int, wait time.Duration) (f ReadResult, err error) {
	ctx, span := b.tracer.Child(ctx, "read")
	if span.IsRecording() {
		defer func() {
			span.SetAttributes(attribute.String("messaging.destination.name", ref.topic.Name),
				attribute.String("messaging.destination.partition.id", strconv.Itoa(int(ref.partition.Number))), attribute.Int64("streamhouse.offset", offset),
				attribute.Int("streamhouse.bytes", len(f.Batches)))
			tracing.End(span, err)
		}()
	}
	until, retried := time.Now().Add(wait), false
	for {
		p := ref.partition
		if offset < p.LogStart {
			return ReadResult{}, outOfRange(offset, p.LogStart, b.router.LikelyHighWatermark(ctx, b.watermarks, p))
		}
		if local, ok := b.router.Local(p.Shard); ok {
			f, err = b.readLocal(ctx, local, p, offset, maxBytes, until)
		} else {
			f, err = b.readRemote(ctx, p, offset, maxBytes, until)
		}
		switch {
		case errors.Is(err, routing.ErrBelowLocalLogStart):
			// This node's manifest is stale: the records have since been uploaded and truncated from the log, or
			// deleted.
			if ref, err = b.refreshManifest(ctx, ref, offset); err != nil {
				return ReadResult{}, err
			}
		case errors.Is(err, routing.ErrLocalLeader), replicaClosed(err) && !b.polls.Ended():
			if err := pause.For(ctx, readRetryDelay); err != nil {
				return ReadResult{}, err
			}
		case err != nil:
			return ReadResult{}, err
		case len(f.Batches) == 0 && offset < p.UploadedEnd:
			offset = p.UploadedEnd // the uploaded part of the log ends with a gap
		default:
			f.Offset, f.LogStart = offset, p.LogStart
			f.HighWatermark = b.watermarks.Raise(p.ID, f.HighWatermark)
			if len(f.Batches) > 0 || offset >= f.HighWatermark {
				return f, nil
			}
			// After the leader responded, another request saw a record at offset. Retry once, because the leader must
			// have that record by now.
			if retried {
				return ReadResult{}, reason.New(reason.NoLeader, "the leader of shard %d does not have offset %d, which this node has already seen", p.Shard, offset)
			}
			retried = true
		}
	}
}

// replicaClosed reports whether err means that the local replica was closed during the read.
func replicaClosed(err error) bool {
	_, remote := errors.AsType[*reason.Error](err)
	return !remote && errors.Is(err, shard.ErrClosed)
}

// refreshManifest reloads the partition after a barrier. It fails if neither the log start offset nor the uploaded
// range has changed.
func (b *Broker) refreshManifest(ctx context.Context, ref partitionRef, offset int64) (partitionRef, error) {
	old := ref.partition
	if err := b.meta.Barrier(ctx); err != nil {
		return partitionRef{}, err
	}
	ref, err := b.partitionWithID(ctx, ref.topic.Name, old.Number, old.ID)
	if err != nil {
		return partitionRef{}, err
	}
	p := ref.partition
	if p.LogStart == old.LogStart && p.UploadedEnd == old.UploadedEnd {
		return partitionRef{}, reason.New(reason.Internal,
			"offset %d of partition id %d is in neither a replica nor the manifest, which covers offsets %d to %d",
			offset, p.ID, p.LogStart, p.UploadedEnd)
	}
	return ref, nil
}

// readLocal reads from this node's replica, or from the object store if the replica has already truncated the records.
func (b *Broker) readLocal(ctx context.Context, local routing.Replica, p *fsm.Partition, offset int64, maxBytes int, until time.Time) (ReadResult, error) {
	switch replicaRange(local, p).source(offset) {
	case fromHistory:
		return b.readRemote(ctx, p, offset, maxBytes, until)
	case atEnd, pastEnd:
		err := b.awaitRecord(ctx, local, p, offset, until)
		if errors.Is(err, errLagging) {
			return b.readRemote(ctx, p, offset, maxBytes, until)
		}
		if err != nil {
			return ReadResult{}, err
		}
	case fromReplica, beforeStart: // read has already rejected an offset before the start
	}
	f := ReadResult{HighWatermark: replicaRange(local, p).end}
	if offset >= f.HighWatermark {
		f.HighWatermark = offset // the leader has confirmed that this is the end
		return f, nil
	}
	if err := inflight.Reserve(ctx, maxBytes); err != nil {
		return ReadResult{}, err
	}
	data, err := local.Read(ctx, p.ID, offset, maxBytes)
	if errors.Is(err, shard.ErrBelowLocalLogStart) {
		data, err = b.readHistory(ctx, p, offset, maxBytes)
	}
	f.Batches = data
	return f, err
}

// awaitRecord queries the leader for the high watermark and waits for a record at offset. It returns nil once the local
// replica has applied that record, or once the wait is over and the leader still reports offset as the end. A follower
// does not wait for new records, because it learns of commits later than the leader. On a follower, awaitRecord returns
// errLagging so that the caller waits at the leader instead.
func (b *Broker) awaitRecord(ctx context.Context, local routing.Replica, p *fsm.Partition, offset int64, until time.Time) error {
	for {
		end, err := b.router.HighWatermark(ctx, p)
		if err != nil {
			return err
		}
		switch {
		case offset > end:
			return outOfRange(offset, p.LogStart, end)
		case offset < end:
			// The record is acknowledged, and the local replica should apply it shortly.
			if arrived, err := b.polls.Await(ctx, local, p.ID, offset+1, applyTimeout); arrived || err != nil {
				return err
			}
			return errLagging
		}
		pollTimeout := min(time.Until(until), pollRecheckInterval)
		if pollTimeout <= 0 || b.polls.Ended() {
			return nil
		}
		if leader, ok := local.Leader(); ok && fsm.NodeOf(leader) != b.cfg.NodeID {
			return errLagging
		}
		arrived, err := b.polls.Await(ctx, local, p.ID, offset+1, pollTimeout)
		if arrived || err != nil {
			return err
		}
	}
}

// readRemote reads without the local replica. It reads uploaded records from the object store and newer ones from the
// leader. While there is no leader, it reads the newer records from any replica that has them.
func (b *Broker) readRemote(ctx context.Context, p *fsm.Partition, offset int64, maxBytes int, until time.Time) (ReadResult, error) {
	if offset < p.UploadedEnd {
		data, err := b.readHistory(ctx, p, offset, maxBytes)
		if err != nil {
			return ReadResult{}, err
		}
		return ReadResult{Batches: data, HighWatermark: b.router.RecentHighWatermark(ctx, b.watermarks, p)}, nil
	}
	for {
		pollTimeout := max(min(time.Until(until), pollRecheckInterval), 0)
		if b.polls.Ended() {
			pollTimeout = 0
		}
		req := routing.Fetch{PartitionID: p.ID, Offset: offset, MaxBytes: maxBytes, WaitMs: pollTimeout.Milliseconds()}
		f, err := b.fetchLeader(ctx, p.Shard, req, pollTimeout)
		if errors.Is(err, routing.ErrBelowLocalLogStart) || errors.Is(err, routing.ErrLocalLeader) {
			return ReadResult{}, err
		}
		if err != nil {
			if f, ok := b.router.FetchAny(ctx, p.Shard, req); ok {
				return ReadResult{Batches: f.Batches, HighWatermark: f.HighWatermark}, nil
			}
			_, hasDeadline := ctx.Deadline()
			if reason.Of(err).Reason == reason.NoLeader && hasDeadline && !b.polls.Ended() && pause.For(ctx, readRetryDelay) == nil {
				continue
			}
			return ReadResult{}, err
		}
		b.watermarks.Record(p.ID, f.HighWatermark)
		switch {
		case offset > f.HighWatermark:
			return ReadResult{}, outOfRange(offset, p.LogStart, f.HighWatermark)
		case len(f.Batches) > 0 || time.Until(until) <= 0 || b.polls.Ended():
			return ReadResult{Batches: f.Batches, HighWatermark: f.HighWatermark}, nil
		}
		// A leader that is shutting down responds without waiting, so pause to avoid a busy loop.
		if err := pause.For(ctx, readRetryDelay); err != nil {
			return ReadResult{}, err
		}
	}
}

// fetchLeader reads from the shard's leader. At the high watermark, the leader waits for new records.
func (b *Broker) fetchLeader(ctx context.Context, number uint32, req routing.Fetch, wait time.Duration) (f routing.FetchResult, err error) {
	pollCtx, cancel := b.polls.WithTimeout(ctx, routing.LeaderTimeout+wait)
	defer cancel()
	call := routing.Call{Shard: number, Idempotent: true, Read: true, AttemptTimeout: routing.QueryTimeout + wait}
	var redirectErr error // set if the caller must read from another source
	err = b.router.OnLeader(pollCtx, call, func(ctx context.Context, t routing.Target) error {
		f, err = t.Fetch(ctx, req)
		if errors.Is(err, routing.ErrBelowLocalLogStart) || errors.Is(err, routing.ErrLocalLeader) {
			redirectErr = err
			return nil
		}
		return err
	})
	switch {
	case redirectErr != nil:
		return f, redirectErr
	case err != nil && b.polls.Ended() && ctx.Err() == nil:
		return f, reason.New(reason.ShuttingDown, "the node is shutting down")
	default:
		return f, err
	}
}

func outOfRange(offset, logStart, highWatermark int64) *reason.Error {
	return reason.New(reason.OffsetOutOfRange, "offset %d is out of range; the log start offset is %d and the high watermark is %d", offset, logStart, highWatermark).
		With("log_start_offset", strconv.FormatInt(logStart, 10)).With("high_watermark", strconv.FormatInt(highWatermark, 10))
}
