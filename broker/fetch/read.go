package fetch

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// applyTimeout is how long a read waits for the local replica to apply an acknowledged record. After that, the read
	// goes to the leader.
	applyTimeout = 25 * time.Millisecond
	// readRetryDelay is the delay before a read is retried.
	readRetryDelay = 10 * time.Millisecond
)

// errLagging means that the read should go to the leader, because the local replica has not applied the records yet or
// would apply them late.
var errLagging = errors.New("replica is lagging")

// read is readStored for a caller that needs every batch up to the high watermark.
func (rd *Reader) read(ctx context.Context, ref locate.PartitionRef, offset int64, maxBytes int) (ReadResult, error) {
	return rd.readStored(ctx, ref, readQuery{offset: offset, maxBytes: maxBytes, isolation: ReadUncommitted})
}

// readStored returns batches as they are stored, starting with the first one that has a record at or after q.offset.
// The partition ends where q.isolation says, which is ReadCommitted or ReadUncommitted. Between that end and the high
// watermark, readStored waits for a record for at most q.wait. It returns an empty result only if the shard's leader
// has confirmed during this call that there are no more records.
func (rd *Reader) readStored(ctx context.Context, ref locate.PartitionRef, q readQuery) (f ReadResult, err error) {
	ctx, span := rd.tracer.Child(ctx, "read")
	if span.IsRecording() {
		defer func() {
			span.SetAttributes(attribute.String("messaging.destination.name", ref.Topic.Name),
				attribute.String("messaging.destination.partition.id", strconv.Itoa(int(ref.Partition.Number))), attribute.Int64("streamhouse.offset", q.offset),
				attribute.Int("streamhouse.bytes", len(f.Batches)))
			tracing.End(span, err)
		}()
	}
	until := time.Now().Add(q.wait)
	q.transferTime = max(q.transferTime, min(q.wait, pollRecheckInterval))
	for waitFirst := q.wait > 0 && rd.canJoinWait(ref.Partition, q); ; waitFirst = false {
		if !waitFirst {
			f, err = rd.readNow(ctx, ref, q)
			if err != nil || len(f.Batches) > 0 || time.Until(until) <= 0 || rd.stopsWaiting(f.manifest) {
				return f, err
			}
			q.offset, ref.Partition = f.Offset, f.manifest
		}
		ref.Partition, q.following = rd.locator.Relocate(ref.Partition), true
		if err := rd.awaitRecord(ctx, ref.Partition, q, q.nextWait(ctx, until)); err != nil {
			return ReadResult{}, err
		}
	}
}

// readNow is like readStored, but does not wait for new records.
func (rd *Reader) readNow(ctx context.Context, ref locate.PartitionRef, q readQuery) (f ReadResult, err error) {
	for retried := false; ; {
		p := ref.Partition
		if q.offset = p.ReadOffset(q.offset); q.offset < p.LogStart {
			return ReadResult{}, OutOfRange(q.offset, p.LogStart, q.end(p, rd.router.LikelyEnds(ctx, rd.watermarks, p)))
		}
		if local, ok := rd.router.Local(p.Shard); ok {
			if f, err = rd.readLocal(ctx, local, p, q); locate.IsMoved(err) {
				f, err = rd.readRemote(ctx, p, q) // the partition has left the replica, or has not reached it yet
			}
		} else {
			f, err = rd.readRemote(ctx, p, q)
		}
		switch {
		case errors.Is(err, routing.ErrBelowLocalLogStart):
			// This node's manifest is stale: the records have since been uploaded and truncated from the log, or
			// deleted.
			if ref, err = rd.refreshManifest(ctx, ref, q.offset); err != nil {
				return ReadResult{}, err
			}
		case errors.Is(err, routing.ErrLocalLeader), replicaClosed(err) && !rd.polls.Ended():
			if ref.Partition = rd.locator.Relocate(p); ref.Partition != p {
				continue
			}
			if rd.meta.View().PartitionClosed(p.ID) {
				return ReadResult{}, locate.TopicNotFound(ref.Topic.Name)
			}
			if err := pause.For(ctx, readRetryDelay); err != nil {
				return ReadResult{}, err
			}
		case err != nil:
			return ReadResult{}, err
		case len(f.Batches) == 0 && q.offset < min(p.UploadedEnd, f.limit):
			q.offset = min(p.UploadedEnd, f.limit) // the uploaded part of the log ends with a gap
		default:
			f.Offset, f.LogStart, f.manifest = q.offset, p.LogStart, p
			f.Ends = rd.watermarks.Raise(p.ID, routing.MaxBounds(f.Ends, routing.BoundsAt(p.LogStart)))
			f.HighWatermark = q.isolation.End(f.Ends)
			if len(f.Batches) > 0 || q.offset >= f.HighWatermark {
				return f, nil
			}
			// After the leader responded, another request saw a record at offset. Retry once, because the leader must
			// have that record by now.
			if retried {
				return ReadResult{}, reason.New(reason.NoLeader, "the leader of shard %d does not have offset %d, which this node has already seen", p.Shard, q.offset)
			}
			retried = true
		}
	}
}

// end returns the end of a partition to report to the reader.
func (q readQuery) end(p *fsm.Partition, ends shard.Bounds) int64 {
	return max(q.isolation.End(ends), p.LogStart)
}

// result returns the result for batches from a source with the given ends. A committed read stops at the visible end of
// its source, even if a later one is known, because the source cannot tell which later batches are aborted.
func (q readQuery) result(data []byte, source shard.Bounds) ReadResult {
	batches := record.Share(data)
	f := ReadResult{Batches: data, Ends: source, limit: math.MaxInt64}
	if q.isolation == ReadCommitted {
		f.limit = source.VisibleEnd()
		batches = batches.Before(f.limit)
		f.Batches = data[:min(batches.Bytes, len(data))]
	}
	f.Ends.HighWatermark = max(f.Ends.HighWatermark, batches.End) // the log may have grown during the read
	return f
}

// replicaClosed reports whether err means that the local replica was closed during the read.
func replicaClosed(err error) bool {
	_, remote := errors.AsType[*reason.Error](err)
	return !remote && errors.Is(err, shard.ErrClosed)
}

// refreshManifest reloads the partition after a barrier. It fails if the partition has not moved, and neither its log
// start offset nor its uploaded range has changed.
func (rd *Reader) refreshManifest(ctx context.Context, ref locate.PartitionRef, offset int64) (locate.PartitionRef, error) {
	old := ref.Partition
	if err := rd.meta.Barrier(ctx); err != nil {
		return locate.PartitionRef{}, err
	}
	ref, err := rd.locator.PartitionWithID(ctx, ref.Topic.Name, old.Number, old.ID)
	if err != nil {
		return locate.PartitionRef{}, err
	}
	p := ref.Partition
	if p.LogStart == old.LogStart && p.UploadedEnd == old.UploadedEnd && !locate.HasMoved(old, p) {
		return locate.PartitionRef{}, reason.New(reason.Internal,
			"offset %d of partition id %d is in neither a replica nor the manifest, which covers offsets %d to %d",
			offset, p.ID, p.LogStart, p.UploadedEnd)
	}
	return ref, nil
}

// readLocal reads from this node's replica, or from the object store if the replica has already truncated the records.
func (rd *Reader) readLocal(ctx context.Context, local routing.Replica, p *fsm.Partition, q readQuery) (ReadResult, error) {
	var leader shard.Bounds
	switch replicaRange(local.Bounds(p.ID), p, q.isolation).source(q.offset) {
	case fromHistory:
		return rd.readRemote(ctx, p, q)
	case atEnd, pastEnd:
		var err error
		leader, err = rd.awaitApplied(ctx, local, p, q)
		if errors.Is(err, errLagging) {
			return rd.readRemote(ctx, p, q)
		}
		if err != nil {
			return ReadResult{}, err
		}
	case fromReplica, beforeStart: // readStored has already rejected an offset before the start
	}
	ends := local.Bounds(p.ID)
	if q.offset >= q.isolation.End(ends) {
		return q.result(nil, leader), nil // the leader has confirmed that this is the end
	}
	if err := inflight.Reserve(ctx, q.maxBytes); err != nil {
		return ReadResult{}, err
	}
	data, err := local.Read(buffers.WithLease(ctx, cmp.Or(q.lease, inflight.Lease(ctx))), p.ID, q.offset, q.maxBytes)
	if errors.Is(err, shard.ErrBelowLocalLogStart) {
		if !local.Holds(p.ID) { // the records may be in the log of another shard instead of the object store
			return ReadResult{}, shard.ErrMoved
		}
		data, err = rd.readHistory(ctx, p, q.offset, q.maxBytes)
	}
	f := q.result(data, ends)
	f.Ends = routing.MaxBounds(f.Ends, routing.ManifestBounds(p))
	return f, err
}

// awaitApplied checks an offset that the local replica has not reached, and returns the leader's ends. It succeeds if
// the leader has no record at the offset either, or once the replica has applied that record. It queries the leader
// only if this node does not know of the record yet.
func (rd *Reader) awaitApplied(ctx context.Context, local routing.Replica, p *fsm.Partition, q readQuery) (ends shard.Bounds, err error) {
	if ends, _ = rd.watermarks.Get(p.ID); q.offset >= q.isolation.End(ends) {
		if ends, err = rd.router.Ends(ctx, p); err != nil {
			return ends, err
		}
	}
	switch {
	case q.offset > ends.HighWatermark:
		return ends, OutOfRange(q.offset, p.LogStart, q.end(p, ends))
	case q.offset >= q.isolation.End(ends):
		return ends, nil
	}
	if _, ok := rd.pushed(p, q); ok {
		return ends, errLagging
	}
	// The record is acknowledged, and the local replica should apply it shortly.
	if arrived, err := rd.polls.Await(ctx, local, p.ID, q.isolation, q.offset, applyTimeout); arrived || err != nil {
		return ends, err
	}
	return ends, errLagging
}

// readRemote reads without the local replica. It reads uploaded records from the object store and newer ones from the
// leader. While there is no leader, it reads the newer records from any replica that has them. A committed read also
// needs a replica for uploaded records whose transaction was still open at the last upload.
func (rd *Reader) readRemote(ctx context.Context, p *fsm.Partition, q readQuery) (ReadResult, error) {
	if uploaded := routing.ManifestBounds(p); q.offset < q.isolation.End(uploaded) {
		data, err := rd.readHistory(ctx, p, q.offset, q.maxBytes)
		if err != nil {
			return ReadResult{}, err
		}
		f := q.result(data, uploaded)
		f.Ends = routing.MaxBounds(f.Ends, rd.router.RecentEnds(ctx, rd.watermarks, p))
		return f, nil
	}
	if f, ok := rd.pushed(p, q); ok {
		return rd.completeFetch(ctx, p, q, f)
	}
	req := routing.Fetch{PartitionID: p.ID, Offset: q.offset, MaxBytes: q.maxBytes, Committed: q.isolation == ReadCommitted}
	for {
		f, err := rd.fetchLeader(ctx, p, req, routing.QueryTimeout+q.transferTime)
		switch {
		case errors.Is(err, routing.ErrLocalLeader):
			return ReadResult{}, err
		case errors.Is(err, routing.ErrBelowLocalLogStart):
			return rd.completeFetch(ctx, p, q, f)
		case err != nil:
			if f, ok := rd.router.FetchAny(ctx, rd.locator.Relocate(p).Shard, req); ok {
				return rd.completeFetch(ctx, p, q, f)
			}
			_, hasDeadline := ctx.Deadline()
			if reason.Of(err).Reason == reason.NoLeader && hasDeadline && !rd.polls.Ended() && pause.For(ctx, readRetryDelay) == nil {
				continue
			}
			return ReadResult{}, err
		}
		rd.watermarks.Record(p.ID, f.Bounds)
		switch {
		case q.offset > f.HighWatermark:
			return ReadResult{}, OutOfRange(q.offset, p.LogStart, q.end(p, f.Bounds))
		case len(f.Batches) > 0:
			return rd.completeFetch(ctx, p, q, f)
		default:
			return q.result(nil, f.Bounds), nil
		}
	}
}

// completeFetch returns the result of a fetch from a replica whose end is after the offset. If that replica has
// truncated the batches, they are read from the object store.
func (rd *Reader) completeFetch(ctx context.Context, p *fsm.Partition, q readQuery, fetched routing.FetchResult) (f ReadResult, err error) {
	if len(fetched.Batches) == 0 {
		if fetched.Batches, err = rd.readHistory(ctx, p, q.offset, q.maxBytes); err != nil {
			return ReadResult{}, err
		}
	}
	f = q.result(fetched.Batches, fetched.Bounds)
	f.remote = &fetched.Aborted
	return f, nil
}

// fetchLeader reads from the partition's leader. timeout limits each attempt.
func (rd *Reader) fetchLeader(
	ctx context.Context, p *fsm.Partition, req routing.Fetch, timeout time.Duration,
) (f routing.FetchResult, err error) {
	searchCtx, cancel := rd.polls.WithTimeout(ctx, max(routing.LeaderTimeout, timeout))
	defer cancel()
	var redirectErr error // set if the caller must read from another source
	err = rd.router.OnLeader(searchCtx, routing.ReadOf(p, timeout), func(ctx context.Context, t routing.Target) error {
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
	case err != nil && rd.polls.Ended() && ctx.Err() == nil:
		return f, reason.New(reason.ShuttingDown, "the node is shutting down")
	default:
		return f, err
	}
}
