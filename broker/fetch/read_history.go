package fetch

import (
	"context"
	"errors"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/storage/cache"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

// recentCopyAge is the age up to which the reads of a mirror's copies do not count as hits or misses of the cache.
const recentCopyAge = 5 * time.Minute

// readHistory reads uploaded batches from the object store, starting with the first one that has a record at or after
// offset. It skips the segments in which compaction has left no such record. The result is empty only if there is no
// record between offset and p.UploadedEnd.
func (rd *Reader) readHistory(ctx context.Context, p *fsm.Partition, offset int64, maxBytes int) ([]byte, error) {
	for {
		s, ok := p.FindSegment(offset)
		if !ok {
			return nil, routing.ErrBelowLocalLogStart
		}
		if fsm.IsLost(s.Object) {
			return nil, lostError(s)
		}
		var data []byte
		s, err := rd.resolveSealed(ctx, p, s, offset)
		if err == nil {
			data, err = rd.readSegment(ctx, p, s, offset, maxBytes)
		}
		switch {
		case err != nil:
			if p, err = rd.afterReplacement(ctx, p, s, err); err != nil {
				return nil, err
			}
		case len(data) > 0 || s.EndOffset >= p.UploadedEnd:
			return data, nil
		default:
			offset = s.EndOffset
		}
	}
}

// resolveSealed returns the segment that holds offset, given the element s of the manifest that does. If the page
// cannot be read, it returns s with the error.
func (rd *Reader) resolveSealed(ctx context.Context, p *fsm.Partition, s *fsm.Segment, offset int64) (*fsm.Segment, error) {
	if !s.Sealed() {
		return s, nil
	}
	started := time.Now()
	entry, err := rd.cfg.Pages.Find(ctx, p, offset)
	switch {
	case err == nil:
		return entry, nil
	case ctx.Err() != nil && time.Since(started) >= routing.StallTime:
		return s, storeOutage(err)
	default:
		return s, err
	}
}

func (rd *Reader) readSegment(ctx context.Context, p *fsm.Partition, s *fsm.Segment, offset int64, maxBytes int) ([]byte, error) {
	ctx, span := rd.tracer.Child(ctx, "read history")
	if span.IsRecording() {
		span.SetAttributes(attribute.String("streamhouse.object", s.Object))
	}
	err := inflight.Reserve(ctx, maxBytes)
	var data []byte
	if err == nil {
		ctx = buffers.WithLease(ctx, inflight.Lease(ctx))
		if rd.isRecentCopy(p, s) {
			ctx = cache.Uncounted(ctx)
		}
		started := time.Now()
		data, err = rd.cfg.History.Read(ctx, prefetch.Request{Partition: p, Segment: s, Offset: offset, MaxBytes: maxBytes, End: rd.endOfPrefetch(ctx, p)})
		if err != nil && ctx.Err() != nil && time.Since(started) >= routing.StallTime {
			err = storeOutage(err)
		}
	}
	tracing.End(span, err)
	return data, err
}

// storeOutage returns the error of a read whose context ended after a long wait for the object store.
func storeOutage(err error) error {
	e := reason.Outage(err)
	if e.Reason == reason.Canceled {
		e.Reason, e.Message = reason.ObjectStoreUnavailable, "the object store did not respond before the request was canceled"
	}
	return e
}

// isRecentCopy reports whether a mirror has just copied a segment. Copies bypass the shard's log, so a reader that follows
// the topic gets each of them from the object store, however large the cache is.
func (rd *Reader) isRecentCopy(p *fsm.Partition, s *fsm.Segment) bool {
	if !rd.meta.View().TopicOf(p).Mirrored() {
		return false
	}
	firstMs, _ := s.UploadTimes()
	return time.Since(time.UnixMilli(firstMs)) < recentCopyAge
}

type prefetchEndKey struct{}

// withPrefetchEnd returns a context for reads whose caller will stop at an offset. It is only a hint to the prefetcher.
func withPrefetchEnd(ctx context.Context, end int64) context.Context {
	return context.WithValue(ctx, prefetchEndKey{}, end)
}

// endOfPrefetch returns the offset from which a reader needs nothing from the object store.
func (rd *Reader) endOfPrefetch(ctx context.Context, p *fsm.Partition) int64 {
	if end, ok := ctx.Value(prefetchEndKey{}).(int64); ok {
		return min(end, rd.endOfHistory(p))
	}
	return rd.endOfHistory(p)
}

// endOfHistory returns the offset from which this node reads a partition without the object store.
func (rd *Reader) endOfHistory(p *fsm.Partition) int64 {
	if local, ok := rd.router.Local(p.Shard); ok && local.HighWatermark(p.ID) >= p.UploadedEnd {
		return min(local.LocalStart(p.ID), p.UploadedEnd)
	}
	return p.UploadedEnd
}

// endOfGap reports whether err is a lostError, and returns the first offset after the lost records.
func endOfGap(err error) (next int64, ok bool) {
	if err == nil {
		return 0, false
	}
	next, parseErr := strconv.ParseInt(reason.Of(err).Metadata["next_offset"], 10, 64)
	return next, parseErr == nil
}

// lostError returns the error for records that were missing from the object store when the cluster was recovered. The
// error includes the offset at which to resume.
func lostError(s *fsm.Segment) *reason.Error {
	next := strconv.FormatInt(s.EndOffset, 10)
	return reason.New(reason.CorruptData,
		"the records from offset %d to %d were lost before the cluster was recovered from the object store; resume at offset %s",
		s.BaseOffset, s.EndOffset-1, next).With("next_offset", next)
}

// afterReplacement interprets a failed read of s, which is a segment or a page reference. A missing object is not
// corruption if the manifest has changed since p was taken. If the element of the manifest that covers s was replaced,
// afterReplacement returns the current state of the partition, with which the caller retries. If records were deleted,
// it returns routing.ErrBelowLocalLogStart.
func (rd *Reader) afterReplacement(ctx context.Context, p *fsm.Partition, s *fsm.Segment, err error) (*fsm.Partition, error) {
	if !errors.Is(err, object.ErrNotFound) && !page.Damaged(err) {
		return nil, err
	}
	if err := rd.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	current, ok := rd.meta.View().Partition(p.ID)
	if !ok || current.LogStart != p.LogStart {
		return nil, routing.ErrBelowLocalLogStart
	}
	// A sealed segment always differs from the reference that covers it, so a comparison with s would retry forever. A
	// reference keeps its page when a part of it is unsealed, but not its offsets.
	old, _ := p.FindSegment(s.EndOffset - 1)
	listed, ok := current.FindSegment(s.EndOffset - 1)
	if ok && (listed.Object != old.Object || listed.BaseOffset != old.BaseOffset || listed.EndOffset != old.EndOffset) {
		return current, nil
	}
	if s.Sealed() {
		return nil, err // It names the page and its records.
	}
	e := reason.New(reason.CorruptData, "object %s is listed in the manifest but missing from the object store", s.Object).With("object", s.Object)
	e.Cause = err
	return nil, e
}
