package client

import (
	"context"
	"errors"
	"strconv"
	"time"
)

// aboveEndGrace is how long nodes must consistently report an offset as above the high watermark before the consumer
// applies the Reset policy. A partitioned or paused leader may not know the newest records, but it steps down when its
// lease expires, which takes 500 ms by default.
const aboveEndGrace = time.Second

// handleFetchError handles the error of a fetch. It returns false if the fetch should be retried after a backoff, as it
// should after any transient error.
func (r *Consumer) handleFetchError(ctx context.Context, p *partition, attempt fetchAttempt, err error) bool {
	switch {
	case errors.Is(err, ErrOffsetOutOfRange):
		return r.handleOutOfRange(p, attempt, err)
	case errors.Is(err, ErrTopicNotFound), errors.Is(err, ErrPartitionNotFound):
		return r.handleNotFound(ctx, p, attempt, err)
	}
	fatal := errors.Is(err, ErrNoOffset) || errors.Is(err, ErrInvalidField)
	r.mu.Lock()
	defer r.mu.Unlock()
	p.aboveEndSince = time.Time{}
	switch {
	case attempt.generation != p.generation:
	case fatal:
		r.failLocked(p, err)
	case isPermanent(err): // keep retrying, because another replica may have an intact copy of corrupt data
		r.reportLocked(p, err)
	}
	return fatal
}

// isPermanent reports whether a node rejected a request for a reason that is not transient.
func isPermanent(err error) bool { return reasonOf(err) != "" && !retryable(err, idempotent) }

// handleNotFound handles a missing topic or partition. If the topic was recreated, it restarts the partition. Otherwise
// it reports the error to Poll and lets the fetcher retry, because the topic may be created again.
func (r *Consumer) handleNotFound(ctx context.Context, p *partition, attempt fetchAttempt, err error) bool {
	t, refreshErr := r.c.refresh(ctx, p.Topic)
	r.mu.Lock()
	defer r.mu.Unlock()
	p.aboveEndSince = time.Time{}
	switch {
	case attempt.generation != p.generation:
		return true
	case refreshErr == nil && int(p.Partition) < len(t.ids):
		// Incarnations and partition IDs come from one counter. A topic whose incarnation is lower than p.id comes from a
		// lagging node that has not seen the recreated topic yet.
		replaced := p.id != 0 && p.id != t.ids[p.Partition] && p.id < max(t.incarnation, t.ids[p.Partition])
		return replaced && r.restartLocked(p) //nolint:contextcheck // the new fetcher outlives this one
	case refreshErr == nil || errors.Is(refreshErr, ErrTopicNotFound):
		r.reportLocked(p, err)
		return false
	default:
		return false
	}
}

// handleOutOfRange applies the Reset policy to an offset that is out of range. It returns false if the fetch should be
// retried first.
func (r *Consumer) handleOutOfRange(p *partition, attempt fetchAttempt, err error) bool {
	e, _ := errors.AsType[*Error](err)
	start, startErr := strconv.ParseInt(e.Metadata["log_start_offset"], 10, 64)
	end, endErr := strconv.ParseInt(e.Metadata["high_watermark"], 10, 64)
	if startErr != nil || endErr != nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if attempt.generation != p.generation {
		return true
	}
	if p.aboveEndSince.IsZero() {
		p.aboveEndSince = time.Now()
	}
	// Measure up to the start of the fetch, not up to now. If this process was paused, the response may have been
	// queued for a long time.
	if attempt.offset > end && attempt.startedAt.Sub(p.aboveEndSince) < aboveEndGrace {
		return false
	}
	resetTo := start
	switch r.cfg.Reset {
	case ResetNone:
		r.failLocked(p, err)
		return true
	case ResetLatest:
		resetTo = end
	case ResetEarliest:
	}
	r.c.cfg.Logger.Warn("offset is out of range; resetting the position", "partition", p.String(), "offset", attempt.offset,
		"log_start_offset", start, "high_watermark", end, "reset", resetTo)
	r.seekLocked(p, resetTo)
	return true
}
