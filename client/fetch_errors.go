package client

import (
	"errors"
	"strconv"
	"time"
)

// aboveEndGrace is how long nodes must consistently report an offset as above the high watermark before the consumer
// applies the Reset policy. A partitioned or paused leader may not know the newest records, but it steps down when its
// lease expires, which takes 500 ms by default.
const aboveEndGrace = time.Second

func (r *Consumer) handleErrors(cursors []*cursor, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range cursors {
		r.handleErrorLocked(c, err)
	}
}

// handleErrorLocked closes a cursor that has failed. After most errors, the partition gets a new cursor, which waits
// for a backoff and avoids the node.
func (r *Consumer) handleErrorLocked(c *cursor, err error) {
	if c.isClosed() || r.ctx.Err() != nil {
		return
	}
	p := c.p
	p.closeCursor()
	r.c.metrics.fetchErrors.Inc()
	if !errors.Is(err, ErrOffsetOutOfRange) {
		p.aboveEndSince = time.Time{}
	}
	switch {
	case errors.Is(err, ErrOffsetOutOfRange):
		if r.handleOutOfRangeLocked(c, err) {
			return
		}
	case errors.Is(err, ErrNoOffset), errors.Is(err, ErrInvalidField):
		r.failLocked(p, err)
		return
	case isNotFound(err): // The metadata of the next round shows whether the topic is missing, or was recreated.
	case isPermanent(err): // keep retrying, because another replica may have an intact copy of corrupt data
		r.reportLocked(p, err)
	}
	var node *conn
	if c.feed != nil {
		node = c.feed.node
	}
	p.retries = min(p.retries+1, maxCountedRetries)
	r.addCursorLocked(p, node)
}

// handleMetadataErrorLocked is like handleErrorLocked, but also reports a missing topic or partition to Poll. The
// consumer keeps retrying, because the topic may be created again.
func (r *Consumer) handleMetadataErrorLocked(c *cursor, err error) {
	if isNotFound(err) {
		r.reportLocked(c.p, err)
	}
	r.handleErrorLocked(c, err)
}

// isPermanent reports whether a node rejected a request for a reason that is not transient.
func isPermanent(err error) bool { return reasonOf(err) != "" && !retryable(err, idempotent) }

func isNotFound(err error) bool {
	return errors.Is(err, ErrTopicNotFound) || errors.Is(err, ErrPartitionNotFound)
}

// handleOutOfRangeLocked applies the Reset policy to an offset that is out of range. It returns false if the offset
// should be retried first.
func (r *Consumer) handleOutOfRangeLocked(c *cursor, err error) bool {
	e, _ := errors.AsType[*Error](err)
	start, startErr := strconv.ParseInt(e.Metadata["log_start_offset"], 10, 64)
	end, endErr := strconv.ParseInt(e.Metadata["high_watermark"], 10, 64)
	if startErr != nil || endErr != nil {
		return false
	}
	p := c.p
	if p.aboveEndSince.IsZero() {
		p.aboveEndSince = time.Now()
	}
	// Measure up to the start of the cursor, not up to now. If this process was paused, the response may have been
	// queued for a long time.
	if p.fetchOffset > end && c.startedAt.Sub(p.aboveEndSince) < aboveEndGrace {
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
	r.c.resetLog.Warn("offset is out of range; resetting the position", "partition", p.String(), "offset", p.fetchOffset,
		"log_start_offset", start, "high_watermark", end, "reset", resetTo)
	r.seekLocked(p, resetTo)
	return true
}
