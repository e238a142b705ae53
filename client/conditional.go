package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ErrOffsetConflict means that a partition does not end at the offset that a conditional write expects. Nothing was
// written. The error is an [*OffsetConflictError]. The one exception is a retry that arrives after the shard has evicted
// the state of the first attempt, which takes 100,000 newer conditional writes or producers.
const ErrOffsetConflict Reason = "OFFSET_CONFLICT"

// ConditionalWrite is a write that is stored only if its partition ends at the expected offset.
type ConditionalWrite struct {
	// Topic is the topic of all records.
	Topic string
	// Partition is the partition of all records.
	Partition int32
	// ExpectedOffset is the offset that the first record must get: the partition's log end offset.
	ExpectedOffset int64
	// Records are stored together or not at all. Their Topic, Partition and Offset are set if they are stored.
	Records []*Record
	// Acks selects when the write is acknowledged. The default is AcksQuorum.
	Acks Acks
	// IdempotencyKey is optional, and lets a later call or another process repeat a write whose outcome is unknown. A
	// write with the same key, expected offset and records as a stored one succeeds without storing anything. Competing
	// writers must use different keys. The limit is 256 bytes.
	IdempotencyKey string
}

// OffsetConflictError reports that a conditional write was rejected. It matches [ErrOffsetConflict].
type OffsetConflictError struct {
	// ExpectedOffset is the offset that the write expected.
	ExpectedOffset int64
	// LogEndOffset is the offset that the next record would have got when the write was rejected.
	LogEndOffset int64
	// Err is the node's error.
	Err error
}

// Error returns the node's message.
func (e *OffsetConflictError) Error() string { return e.Err.Error() }

// Unwrap returns the node's error.
func (e *OffsetConflictError) Unwrap() error { return e.Err }

// ProduceConditional stores records if their partition ends at w.ExpectedOffset, and returns the offset after the last
// of them. It retries until ctx is done, or for Config.RequestTimeout if ctx has no deadline. A retry of an attempt that
// was stored succeeds, also after a change of leader.
//
// If the partition ends at another offset, the error is an [*OffsetConflictError]. If the error matches
// [ErrOutcomeUnknown], the records may have been stored. After any other error they were not. The error matches
// [ErrFeatureLevelTooLow] if a node of the cluster is too old for conditional writes.
func (c *Client) ProduceConditional(ctx context.Context, w ConditionalWrite) (nextOffset int64, err error) {
	req, err := w.request()
	if err != nil {
		return 0, err
	}
	if w.IdempotencyKey == "" {
		if req.Producer, err = c.conditionalProducers.acquire(ctx, c); err != nil {
			return 0, err
		}
		defer func() {
			if reasonOf(err) != reasonUnknownProducer && !errors.Is(err, ErrOutcomeUnknown) { // otherwise the ID may be invalid
				c.conditionalProducers.release(req.GetProducer())
			}
		}()
	}
	err = c.sendConditional(ctx, req)
	if reasonOf(err) == reasonUnknownProducer { // the cluster was recovered from the object store, and needs new IDs
		c.conditionalProducers.clear()
		if req.Producer, err = c.conditionalProducers.acquire(ctx, c); err == nil {
			err = c.sendConditional(ctx, req)
		}
	}
	if err != nil {
		c.metrics.produceErrors.of(w.Topic).Add(float64(len(w.Records)))
		return 0, err
	}
	bytes := 0
	for i, r := range w.Records {
		r.Topic, r.Partition, r.Offset = w.Topic, w.Partition, w.ExpectedOffset+int64(i)
		bytes += r.payloadBytes()
	}
	c.metrics.produced.of(w.Topic).Add(float64(len(w.Records)))
	c.metrics.producedBytes.of(w.Topic).Add(float64(bytes))
	return w.ExpectedOffset + int64(len(w.Records)), nil
}

// request validates what a node cannot, and returns the request without a producer.
func (w *ConditionalWrite) request() (*streamhousev1.ProduceConditionalRequest, error) {
	req := &streamhousev1.ProduceConditionalRequest{
		Topic: w.Topic, Partition: w.Partition, ExpectedOffset: w.ExpectedOffset, IdempotencyKey: w.IdempotencyKey,
	}
	switch {
	case !utf8.ValidString(w.Topic):
		return nil, invalidFieldError("topic", "must be valid UTF-8")
	case !utf8.ValidString(w.IdempotencyKey):
		return nil, invalidFieldError("idempotency_key", "must be valid UTF-8")
	case w.Acks == AcksDurable:
		req.Acks = streamhousev1.Acks_ACKS_DURABLE
	case w.Acks != "" && w.Acks != AcksQuorum:
		return nil, invalidFieldError("acks", "%q must be quorum or durable", w.Acks)
	}
	now := time.Now()
	for _, r := range w.Records {
		if err := r.validate(); err != nil {
			return nil, err
		}
		if r.Timestamp.IsZero() {
			r.Timestamp = now
		}
		out := &streamhousev1.Record{Key: r.Key, Value: r.Value, TimestampMs: new(r.Timestamp.UnixMilli())}
		for _, h := range r.Headers {
			out.Headers = append(out.Headers, &streamhousev1.Header{Key: h.Key, Value: h.Value})
		}
		req.Records = append(req.Records, out)
	}
	return req, nil
}

// sendConditional sends a write until it has an outcome, and returns an error as ProduceConditional does.
func (c *Client) sendConditional(ctx context.Context, req *streamhousev1.ProduceConditionalRequest) error {
	maybeWritten := false
	_, err := call(ctx, c, idempotent, func(ctx context.Context, n *conn) (*streamhousev1.ProduceConditionalResponse, error) {
		res, err := n.api().ProduceConditional(ctx, req)
		maybeWritten = maybeWritten || err != nil && !notWritten(err)
		return res, err
	})
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok && e.Reason == ErrOffsetConflict {
		// An earlier attempt can still arrive and be stored until the partition has passed the expected offset.
		end, parseErr := strconv.ParseInt(e.Metadata["log_end_offset"], 10, 64)
		if parseErr == nil && (!maybeWritten || end > req.GetExpectedOffset()) {
			return &OffsetConflictError{ExpectedOffset: req.GetExpectedOffset(), LogEndOffset: end, Err: err}
		}
	}
	switch {
	case maybeWritten && !errors.Is(err, ErrOutcomeUnknown):
		// The last error is not wrapped, because its reason would claim that nothing was written.
		unknown := &Error{Code: codes.Unavailable, Reason: ErrOutcomeUnknown, Message: "the write may or may not have happened: " + err.Error()}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", ctx.Err(), unknown)
		}
		return unknown
	default:
		return explainUnimplemented(err, "the node is too old for conditional writes; upgrade all nodes")
	}
}

// producerPool lends producer IDs to conditional writes, one write at a time. Each write uses a new epoch and sequence
// number 0, so the pool needs no state for partitions, and a failed write leaves no gap. Reusing the IDs limits the state
// that shards keep. The zero value is ready for use, and it is safe for concurrent use.
type producerPool struct {
	mu   sync.Mutex
	idle []*streamhousev1.ProducerSequence // each with an unused epoch; guarded by mu
}

// acquire returns a producer ID with an unused epoch.
func (p *producerPool) acquire(ctx context.Context, c *Client) (*streamhousev1.ProducerSequence, error) {
	if producer := p.pop(); producer != nil {
		return producer, nil
	}
	res, err := request(ctx, c, idempotent, api.InitProducer, &streamhousev1.InitProducerRequest{})
	if err != nil {
		return nil, err
	}
	return &streamhousev1.ProducerSequence{ProducerId: res.GetProducerId(), ProducerEpoch: res.GetProducerEpoch()}, nil
}

func (p *producerPool) pop() *streamhousev1.ProducerSequence {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		return nil
	}
	producer := p.idle[last]
	p.idle = p.idle[:last]
	return producer
}

// release makes the next epoch of a producer available. It ignores nil, and a producer whose epochs are exhausted.
func (p *producerPool) release(used *streamhousev1.ProducerSequence) {
	if used == nil || used.GetProducerEpoch() >= math.MaxInt16 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, &streamhousev1.ProducerSequence{ProducerId: used.GetProducerId(), ProducerEpoch: used.GetProducerEpoch() + 1})
}

func (p *producerPool) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = nil
}
