package client

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// maxOutOfOrderRetries is how many OUT_OF_ORDER_SEQUENCE errors for one batch are treated as transient before the
// producer starts a new epoch.
const maxOutOfOrderRetries = 5

// result is the outcome of a batch.
type result struct {
	batch  *batch
	offset int64 // offset of the first record, or -1 if unknown
	err    error
}

// handleResponse processes the response to one batch and calls the promises that are ready.
func (s *sender) handleResponse(res *streamhousev1.ProduceStreamResponse) error {
	s.promiseMu.Lock()
	defer s.promiseMu.Unlock()
	done, err := s.applyResponse(res)
	if err != nil {
		return err
	}
	for _, r := range done {
		s.p.finish(r)
	}
	return nil
}

func (s *sender) applyResponse(res *streamhousev1.ProduceStreamResponse) ([]result, error) {
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	if len(s.inFlight) == 0 || s.inFlight[0].id != res.GetId() {
		return nil, &Error{Code: codes.Unavailable, Message: fmt.Sprintf("received a response for unexpected request ID %d", res.GetId())}
	}
	b := s.inFlight[0]
	s.inFlight[0] = nil
	s.inFlight = s.inFlight[1:]
	s.lastProgress, s.responded = time.Now(), true
	q := b.queue
	q.inFlight--
	q.wakeLocked()
	err := fromProto(res.GetError())
	switch {
	case err == nil:
		offset := int64(-1)
		if len(res.GetBatches()) == 1 {
			offset = res.GetBatches()[0].GetBaseOffset()
			if res.GetBatches()[0].GetForwarded() {
				s.forwardedTopic = q.topic
			}
		}
		q.remove(b)
		q.heldResults = append(q.heldResults, result{b, offset, nil})
		s.lastAck = s.lastProgress
		s.splitBytes = s.p.splitBytes(b, res.GetQuotaTime().AsDuration())
	case reasonOf(err) == reasonDuplicate: // an earlier attempt stored the batch
		q.remove(b)
		q.heldResults = append(q.heldResults, result{b, -1, nil})
	case errors.Is(err, ErrUnauthenticated): // the node is about to close this stream, and the next stream may have a newer token
		q.fail(b, &Error{Code: codes.Unavailable, Message: err.Error(), NotSent: true})
	default:
		q.fail(b, err)
	}
	return q.collectResults(s.p.resolveFailureLocked(q)...), nil
}

// fail records a failed attempt to write b.
func (q *queue) fail(b *batch, err error) {
	b.attempts++
	b.lastErr = err
	if !notWritten(err) {
		b.maybeWritten = true
	}
	if q.failure == nil {
		q.failure, q.failedBatch = err, b
	}
}

// failInFlight fails the current attempt of all batches that were in flight when the stream ended. Their outcome is
// unknown, unless the node rejected the whole stream.
func (s *sender) failInFlight(err error) {
	if err == nil {
		err = &Error{Code: codes.Unavailable, Message: "the stream ended"}
	}
	if !isDenied(err) && !errors.Is(err, ErrWrongCluster) { // a node rejects a stream before it reads any batch
		err = &Error{Code: codes.Unavailable, Reason: ErrOutcomeUnknown, Message: err.Error()}
	}
	s.promiseMu.Lock()
	defer s.promiseMu.Unlock()
	s.p.mu.Lock()
	var done []result
	inFlight := s.inFlight
	s.inFlight = nil
	for _, b := range inFlight {
		b.queue.inFlight--
		b.queue.fail(b, err)
		b.queue.wakeLocked()
	}
	for _, b := range inFlight {
		done = append(done, b.queue.collectResults(s.p.resolveFailureLocked(b.queue)...)...)
	}
	s.p.mu.Unlock()
	for _, r := range done {
		s.p.finish(r)
	}
}

// resolveFailureLocked decides what happens to a partition's batches after a failure, once none of them is in flight.
// It returns the results of the batches that fail permanently. The rest are retried after a backoff.
//
// Nodes accept a partition's batches only in sequence. If the first failed batch was certainly not written, no later
// batch was written either. If its outcome is unknown, so is the outcome of the later batches that were sent. Resending
// those with new sequence numbers could create duplicates, so if the first batch fails permanently, they fail too.
func (p *Producer) resolveFailureLocked(q *queue) []result {
	if q.failure == nil || q.inFlight > 0 {
		return nil
	}
	err, head := q.failure, q.failedBatch
	q.failure, q.failedBatch, q.sent = nil, nil, 0
	reason := reasonOf(err)
	needsNewEpoch := reason == reasonUnknownProducer || reason == reasonFencedProducer || (reason == reasonOutOfOrder && head.attempts > maxOutOfOrderRetries)
	switch {
	case needsNewEpoch && !head.maybeWritten:
		q.needsNewEpoch = true
		q.markUnwritten()
	case needsNewEpoch, !retryable(err, idempotent) && reason != reasonOutOfOrder, time.Since(head.createdAt) > p.cfg.DeliveryTimeout:
		q.notBefore = time.Now().Add(firstBackoff)
		return p.failHead(q, err)
	}
	q.notBefore = time.Now().Add(max(backoffAfter(head.attempts-1), retryDelay(err)))
	p.c.metrics.retries.Inc()
	return nil
}

// markUnwritten records that none of the queue's batches can have been written.
func (q *queue) markUnwritten() {
	for _, b := range q.sealed {
		b.maybeWritten = false
	}
}

// failHead fails the oldest batch of q, and the batches whose outcome depends on it. err is nil if the delivery timeout
// expired before the first attempt or between attempts. q must have no batches in flight.
func (p *Producer) failHead(q *queue, err error) []result {
	p.sealLocked(q)
	head := q.sealed[0]
	timedOut := time.Since(head.createdAt) > p.cfg.DeliveryTimeout
	if err == nil {
		err = q.initErr
	}
	cause := err
	if timedOut {
		cause = fmt.Errorf("%w after %s", ErrDeliveryTimeout, p.cfg.DeliveryTimeout)
		switch {
		case err != nil:
			cause = fmt.Errorf("%w: %w", cause, err)
		case head.lastErr != nil && head.maybeWritten:
			cause = fmt.Errorf("%w: %w", cause, head.lastErr)
		case head.lastErr != nil: // do not wrap lastErr, because its reason could wrongly suggest that the batch was written
			cause = fmt.Errorf("%w: %s", cause, head.lastErr.Error())
		}
	}
	q.sent = 0
	q.remove(head)
	q.needsNewEpoch = q.needsNewEpoch || head.sequenced
	if !head.maybeWritten {
		q.markUnwritten()
		return []result{{head, -1, cause}}
	}
	if !errors.Is(cause, ErrOutcomeUnknown) {
		cause = fmt.Errorf("%w: %w", cause, ErrOutcomeUnknown)
	}
	out := []result{{head, -1, cause}}
	for len(q.sealed) > 0 && q.sealed[0].maybeWritten {
		b := q.sealed[0]
		q.remove(b)
		out = append(out, result{b, -1, fmt.Errorf("an earlier batch of the partition failed: %w", cause)})
	}
	return out
}

// finishAll calls the promises of batches that failed while they were not in flight.
func (s *sender) finishAll(failed []result) {
	if len(failed) == 0 {
		return
	}
	s.promiseMu.Lock()
	defer s.promiseMu.Unlock()
	for _, r := range failed {
		s.p.finish(r)
	}
}

// expire handles a session that ended with err. It fails the batches whose delivery timeout has expired, or all batches
// if the stream was denied.
func (s *sender) expire(err error) {
	s.p.mu.Lock()
	var failed []result
	for _, q := range slices.Clone(s.active) {
		for !q.empty() && q.inFlight == 0 && (isDenied(err) || time.Since(q.oldest().createdAt) > s.p.cfg.DeliveryTimeout) {
			failed = append(failed, q.collectResults(s.p.failHead(q, err)...)...)
			q.wakeLocked()
		}
	}
	s.p.mu.Unlock()
	s.finishAll(failed)
}

// abandon fails all remaining batches when the producer stops.
func (s *sender) abandon() {
	s.p.mu.Lock()
	var results []result
	for _, q := range s.active {
		s.p.sealLocked(q)
		for _, b := range q.sealed {
			err := ErrClosed
			if b.maybeWritten {
				err = fmt.Errorf("%w: %w", ErrClosed, ErrOutcomeUnknown)
			}
			q.heldResults = append(q.heldResults, result{b, -1, err})
		}
		q.sealed, q.sent, q.inFlight, q.active = nil, 0, 0, false
		results = append(results, q.collectResults()...)
	}
	s.active = nil
	s.p.mu.Unlock()
	s.finishAll(results)
}

// finish calls the promises of a batch and releases its share of the producer's buffer.
func (p *Producer) finish(r result) {
	b, m := r.batch, p.c.metrics
	b.trace.end(r)
	topic := b.queue.topic
	for i, pending := range b.pending {
		pending.record.Partition, pending.record.Offset = b.queue.partition, -1
		if r.offset >= 0 {
			pending.record.Offset = r.offset + int64(i)
		}
		if pending.promise != nil {
			pending.promise(pending.record, r.err)
		}
	}
	if r.err == nil {
		m.produced.of(topic).Add(float64(len(b.pending)))
		m.producedBytes.of(topic).Add(float64(b.payloadBytes))
		m.batchRecords.Observe(float64(len(b.pending)))
		tracing.Observe(m.ackSeconds, time.Since(b.createdAt).Seconds(), b.trace.context())
	} else {
		m.produceErrors.of(topic).Add(float64(len(b.pending)))
	}
	m.bufferedBytes.Sub(float64(b.bytes))
	p.bufferSpace.Release(int64(b.bytes))
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.err != nil {
		p.failedRecords += len(b.pending)
		p.firstErr = cmp.Or(p.firstErr, r.err)
	}
	delete(p.unfinished, b)
	s := b.queue.sender
	s.finished = append(s.finished, b) // the run goroutine recycles b, because it may still be sending b
	close(b.done)
}
