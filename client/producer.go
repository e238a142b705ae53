package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"

	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Promise is called with the result of producing a record. If err is nil, the record was acknowledged, and its
// Partition and Offset are set.
//
// Promises are called in order for each partition, and one at a time for each shard. A promise must not block, because
// it delays all later acknowledgements from its shard. It must not call Produce, ProduceSync, Flush or Close on the
// same producer, because those methods may wait for the promise.
type Promise func(r *Record, err error)

// Producer writes records. It batches them per partition, sends the batches to the partition leaders, and retries
// failed batches. Writes are idempotent, so a retry never duplicates or reorders records. A Producer is safe for
// concurrent use.
//
// The records of a partition are stored in the order in which Produce accepted them. One producer is enough for an
// application: two would build smaller batches, and their records would have no common order.
type Producer struct {
	c           *Client
	cfg         ProducerConfig
	bufferSpace *semaphore.Weighted // limits the buffered records to BufferBytes
	ctx         context.Context     //nolint:containedctx // stops the senders
	cancel      context.CancelFunc
	wg          sync.WaitGroup // the senders
	pool        sync.Pool      // of *buffers
	tracer      tracing.Tracer

	mu        sync.Mutex
	closed    bool
	topics    map[string]*producerTopic
	senders   map[uint32]*sender
	gathering orderedSet[*queue] // the queues that have an open batch
	// unfinished holds the batches whose promises have not all been called yet.
	unfinished    map[*batch]struct{}
	failedRecords int   // number of records that failed since the last Flush
	firstErr      error // error of the first failed record
	lastBatchID   uint64
	// producerID is the ID with which partitions start, or negative if the cluster must assign a new one. Each
	// partition has its own sequence numbers.
	producerID int64
	evictedAt  time.Time // see evictIfDueLocked
}

// producerTopic is the producer's state for one topic. Producer.mu guards it.
type producerTopic struct {
	meta   *topicMeta
	queues []*queue // by partition
	sticky int32    // current partition for unassigned records; negative if none is chosen
	used   bool     // it has had records since Producer.evictedAt
}

// NewProducer returns a producer, or an error if cfg is invalid. Call [Producer.Close] to flush and stop it.
func NewProducer(c *Client, cfg ProducerConfig) (*Producer, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("producer config: %w", err)
	}
	cfg = cfg.withDefaults()
	ctx, cancel := context.WithCancel(c.ctx)
	p := &Producer{
		c: c, cfg: cfg, bufferSpace: semaphore.NewWeighted(int64(cfg.BufferBytes)), ctx: ctx, cancel: cancel,
		topics: make(map[string]*producerTopic), senders: make(map[uint32]*sender), unfinished: make(map[*batch]struct{}), producerID: -1,
		tracer: tracing.New(c.cfg.TracerProvider),
	}
	p.pool.New = func() any { return &buffers{builder: record.NewBuilder(record.BuilderConfig{ProducerID: -1})} }
	return p, nil
}

// Produce buffers a record and returns without waiting for the acknowledgement. promise, which may be nil, is later
// called exactly once with the result.
//
// The key, value and headers are copied and may be reused once Produce returns. The Record itself must not be touched
// until the promise is called.
//
// Produce blocks while the buffer is full, and while it fetches metadata for the first record of a topic. If it returns
// an error, the record was not buffered and the promise is not called. Possible errors include the context's error,
// [ErrClosed], [ErrTopicNotFound], [ErrPartitionNotFound], [ErrRecordTooLarge], and connection errors.
//
// To shed load instead of blocking, pass a context with a short timeout.
//
// Produce checks the record against the topic's cached size limit. If that limit has since been lowered, the node
// rejects the batch, and all of its records fail with ErrRecordTooLarge.
func (p *Producer) Produce(ctx context.Context, r *Record, promise Promise) error {
	_, err := p.produce(ctx, r, promise, false)
	return err
}

func (p *Producer) produce(ctx context.Context, r *Record, promise Promise, sync bool) (*batch, error) {
	size := r.payloadBytes() + recordOverhead
	if err := p.validateRecord(r, size); err != nil {
		return nil, err
	}
	meta, err := p.c.topic(ctx, r.Topic)
	if err != nil {
		return nil, err
	}
	if meta, err = p.checkLimits(ctx, meta, size); err != nil {
		return nil, err
	}
	if !p.bufferSpace.TryAcquire(int64(size)) {
		p.sealAll()
		if err := p.bufferSpace.Acquire(ctx, int64(size)); err != nil {
			return nil, err
		}
	}
	if r.Timestamp.IsZero() {
		r.Timestamp = time.Now()
	}
	b, err := p.add(ctx, meta, pendingRecord{r, promise}, size, sync)
	if err != nil {
		p.bufferSpace.Release(int64(size))
		return nil, err
	}
	p.c.metrics.bufferedBytes.Add(float64(size))
	return b, nil
}

// checkLimits rejects an oversized record early, because a node would reject the record's whole batch. If the metadata
// is more than a second old, checkLimits refreshes it before rejecting the record, in case the limit has been raised.
func (p *Producer) checkLimits(ctx context.Context, meta *topicMeta, size int) (*topicMeta, error) {
	bytes := size - recordOverhead
	exceedsLimit := func() bool {
		return (meta.maxRecordBytes > 0 && bytes > meta.maxRecordBytes) || (meta.maxRequestBytes > 0 && size > meta.maxRequestBytes)
	}
	if exceedsLimit() && time.Since(meta.fetchedAt) > time.Second {
		var err error
		if meta, err = p.c.refresh(ctx, meta.name); err != nil {
			return nil, err
		}
	}
	if exceedsLimit() {
		return nil, tooLargeError("record of %d bytes is too large for topic %s; the limits are %d bytes per record and %d per request", bytes, meta.name, meta.maxRecordBytes, meta.maxRequestBytes)
	}
	return meta, nil
}

func tooLargeError(format string, args ...any) error {
	return &Error{Code: codes.InvalidArgument, Reason: ErrRecordTooLarge, Message: fmt.Sprintf(format, args...)}
}

// validateRecord rejects a record that cannot be encoded or can never fit in the buffer.
func (p *Producer) validateRecord(r *Record, size int) error {
	if size > p.cfg.BufferBytes {
		return tooLargeError("record of %d bytes exceeds the producer's buffer of %d bytes", size, p.cfg.BufferBytes)
	}
	return r.validate()
}

// validate rejects a record that cannot be encoded.
func (r *Record) validate() error {
	for i := range r.Headers {
		if !utf8.ValidString(r.Headers[i].Key) {
			return invalidFieldError("headers", "the key of header %d is not valid UTF-8", i)
		}
	}
	if ms := r.Timestamp.UnixMilli(); !r.Timestamp.IsZero() && (ms < 0 || ms > maxTimestampMs) {
		return invalidFieldError("timestamp", "got %s; must be between the years 1970 and 9999", r.Timestamp.Format(time.RFC3339))
	}
	return nil
}

// add appends a record to the open batch of its partition.
func (p *Producer) add(ctx context.Context, meta *topicMeta, pending pendingRecord, size int, sync bool) (*batch, error) {
	r := pending.record
	partition := p.cfg.Partitioner(r, int32(len(meta.shards)))
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.ctx.Err() != nil { // a stopped sender has already failed its remaining records and would miss this one
		return nil, ErrClosed
	}
	t := p.topicLocked(meta)
	if partition == Unassigned {
		partition = p.stickyPartitionLocked(t, size)
	}
	if n := len(meta.shards); partition < 0 || int(partition) >= n {
		return nil, partitionNotFoundError(TopicPartition{r.Topic, partition}, n)
	}
	q := t.queues[partition]
	b := p.appendLocked(ctx, meta, q, pending, size)
	if b.bytes >= p.batchBytes(meta) || sync {
		p.sealLocked(q)
	}
	// Wake the sender only if this record changes the batch's due time.
	if ahead := q.bytesAhead(); b.records == 1 || q.open == nil || b.bytes-size < ahead && ahead <= b.bytes {
		q.wakeLocked()
	}
	return b, nil
}

// batchBytes returns the maximum batch size for a topic.
func (p *Producer) batchBytes(meta *topicMeta) int {
	if meta.maxRequestBytes > 0 {
		return min(p.cfg.BatchBytes, meta.maxRequestBytes)
	}
	return p.cfg.BatchBytes
}

// appendLocked adds a record to the open batch, or starts a new batch if the record does not fit.
func (p *Producer) appendLocked(ctx context.Context, meta *topicMeta, q *queue, pending pendingRecord, size int) *batch {
	if q.open != nil && q.open.bytes+size > p.batchBytes(meta) {
		p.sealLocked(q)
	}
	if q.open == nil {
		q.open = p.newBatchLocked(ctx, q, time.Now())
		p.gathering.add(q)
	} else {
		q.open.trace.link(ctx)
	}
	r := pending.record
	q.open.add(pending, record.Record{TimestampMs: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value, Headers: r.Headers}, size)
	return q.open
}

// topicLocked returns the state of a topic, creates queues for any new partitions, and notes which partitions have moved.
func (p *Producer) topicLocked(meta *topicMeta) *producerTopic {
	t := p.topics[meta.name]
	if t == nil {
		p.evictIfDueLocked()
		t = &producerTopic{sticky: Unassigned}
		p.topics[meta.name] = t
	}
	if t.used = true; t.meta == meta {
		return t
	}
	t.meta = meta
	for i, q := range t.queues[:min(len(t.queues), len(meta.shards))] {
		if meta.shards[i] != cmp.Or(q.successor, q.sender).shard {
			q.retargetLocked(p.senderLocked(meta.shards[i]))
		}
	}
	for i := len(t.queues); i < len(meta.shards); i++ {
		t.queues = append(t.queues, &queue{
			topic: meta.name, partition: int32(i), producerID: -1, sender: p.senderLocked(meta.shards[i]),
		})
	}
	return t
}

func recordIndexes(records []*Record) map[*Record]int {
	byRecord := make(map[*Record]int, len(records))
	for i, r := range slices.Backward(records) {
		byRecord[r] = i
	}
	return byRecord
}

// ProduceSync writes records and waits until each one has been acknowledged or has failed. It sends them immediately,
// regardless of Linger. The returned error joins one [*RecordError] per failed record; all other records were
// acknowledged.
//
// If ctx is done first, ProduceSync returns the context's error. The producer keeps sending the records that it has
// buffered, so their outcome is unknown.
//
// Do not reuse the records after the context's error, because the producer is still using them.
func (p *Producer) ProduceSync(ctx context.Context, records ...*Record) error {
	var (
		mu        sync.Mutex
		errs      []error
		indexes   map[*Record]int // built on the first failure
		remaining = len(records)
		done      = make(chan struct{})
	)
	onResult := func(r *Record, err error) {
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			if indexes == nil {
				indexes = recordIndexes(records)
			}
			r.Offset = -1
			errs = append(errs, &RecordError{Index: indexes[r], Record: r, Err: err})
		}
		if remaining--; remaining == 0 {
			close(done)
		}
	}
	if remaining == 0 {
		return nil
	}
	queues := make(map[*queue]struct{}, 1)
	for _, r := range records {
		b, err := p.produce(ctx, r, onResult, len(records) == 1)
		if err != nil {
			onResult(r, err)
			continue
		}
		queues[b.queue] = struct{}{}
	}
	p.mu.Lock()
	for q := range queues {
		p.sealLocked(q)
		q.wakeLocked()
	}
	p.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
		return ctx.Err()
	}
	mu.Lock()
	defer mu.Unlock()
	return errors.Join(errs...)
}

// sealAll makes all open batches ready to send.
func (p *Producer) sealAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sealAllLocked()
}

func (p *Producer) sealAllLocked() {
	for q := range p.gathering.drain() {
		p.sealLocked(q)
		q.wakeLocked()
	}
}

// Flush sends all buffered records immediately. It waits until the promises of all records produced before the call
// have returned, or until ctx is done. It must not be called from a promise.
//
// If any records failed since the last Flush, the error reports their number and wraps the first failure.
//
// The failures include those that ProduceSync has already reported.
func (p *Producer) Flush(ctx context.Context) error {
	p.mu.Lock()
	p.sealAllLocked()
	unfinished := slices.Collect(maps.Keys(p.unfinished))
	p.mu.Unlock()
	for _, b := range unfinished {
		select {
		case <-b.done:
		case <-ctx.Done():
			return fmt.Errorf("flush: %w", ctx.Err())
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	n, first := p.failedRecords, p.firstErr
	p.failedRecords, p.firstErr = 0, nil
	if n > 0 {
		return fmt.Errorf("%d records were not delivered; first error: %w", n, first)
	}
	return nil
}

// Close flushes and stops the producer, and returns the error from [Producer.Flush]. Records that are still
// unacknowledged when ctx is done fail with [ErrClosed], and may have been written. Concurrent and later calls wait for
// the producer to stop and return nil.
func (p *Producer) Close(ctx context.Context) error {
	p.mu.Lock()
	first := !p.closed
	p.closed = true
	p.mu.Unlock()
	var err error
	if first {
		err = p.Flush(ctx)
		p.cancel()
	}
	p.wg.Wait()
	return err
}

// BufferedRecords returns the number of records that are waiting for acknowledgement.
func (p *Producer) BufferedRecords() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for b := range p.unfinished {
		n += b.records
	}
	return n
}
