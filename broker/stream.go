package broker

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// streamWindow limits how many requests of a stream may await their responses.
const streamWindow = 1024

// maxRoutes limits the partitions for which a stream remembers the queue.
const maxRoutes = 1 << 16

// StreamResult is the result of one request of a stream.
type StreamResult struct {
	ID      uint64
	Topic   string
	Batches []StoredBatch
	// Err is set if the request failed. Batches is empty in that case.
	Err error
	// ThrottleTime is how much of the user's quota the request consumed, expressed as time. It is 0 unless the user is
	// writing at close to the quota's rate.
	ThrottleTime time.Duration
}

// StreamRequest is one request of a stream.
type StreamRequest struct {
	// ID is chosen by the client and is echoed in the result.
	ID uint64
	Write
	// Traceparent and Tracestate are the request's W3C trace context. If they are empty, the stream's context is used.
	Traceparent, Tracestate string
	// Err is set if the listener has rejected the request. The error is returned in order, as the request's
	// result.
	Err error
	// Release is called once the request is complete. It may be nil.
	Release func()
}

// WriteStream is the connection to a client that streams writes.
type WriteStream interface {
	// Recv returns the next request, or io.EOF after the last one.
	Recv() (*StreamRequest, error)
	// Send sends a result. It is called from a single goroutine, concurrently with Recv.
	Send(StreamResult) error
}

// streamWrite is a stream request in flight.
type streamWrite struct {
	*StreamRequest

	planned       *plannedWrite
	span          trace.Span // nil if the request is not traced
	err           error
	pendingShards sync.WaitGroup // counts the shards that have not responded yet
}

func (w *streamWrite) result() StreamResult {
	r := StreamResult{ID: w.ID, Topic: w.Topic, Err: w.err}
	if w.planned != nil && w.err == nil {
		r.Batches, r.Err = w.planned.outcome()
		r.ThrottleTime = w.planned.quotaTime
	}
	return r
}

// WriteStream processes the requests of a stream concurrently, and sends their results in request order. Within a
// partition, the records of one producer epoch are stored in the order of their arrival, even across retries. The same
// holds for records without a producer id, and while the partition moves. See shardQueue and pipeline.route.
func (b *Broker) WriteStream(ctx context.Context, s WriteStream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &pipeline{
		b: b, traced: b.tracer.Enabled() || trace.SpanContextFromContext(ctx).IsValid(), queues: make(map[uint32]*shardQueue), results: make(chan *streamWrite, streamWindow),
		routes: make(map[uint64]*shardQueue),
	}
	sendResult := make(chan error, 1)
	go func() { // joined below
		err := p.respond(ctx, s)
		cancel()
		sendResult <- err
	}()
	err := p.receive(ctx, s)
	close(p.results)
	sendErr := <-sendResult
	p.close()
	if sendErr != nil {
		return sendErr
	}
	return err
}

// pipeline processes the writes of one stream.
type pipeline struct {
	b       *Broker
	queues  map[uint32]*shardQueue // used only by receive
	routes  map[uint64]*shardQueue // the queue of each partition's latest batch; used only by receive
	results chan *streamWrite      // in request order
	wg      sync.WaitGroup         // the queues' goroutines
	traced  bool                   // requests may be traced even if they carry no trace context
}

// receive reads requests until the client closes the stream or ctx is done.
func (p *pipeline) receive(ctx context.Context, s WriteStream) error {
	for {
		req, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		w := &streamWrite{StreamRequest: req, err: req.Err}
		p.start(ctx, w)
		select {
		case p.results <- w:
		case <-ctx.Done():
			w.pendingShards.Wait()
			w.done()
			return ctx.Err()
		}
		if err := p.b.auth.Wait(ctx, p.b.auth.Delay(ctx)); err != nil { // flow control throttles the client during this wait
			return err
		}
	}
}

// start plans a write and hands its batches to the shard queues.
func (p *pipeline) start(ctx context.Context, w *streamWrite) {
	if w.err != nil {
		return
	}
	planCtx, cancel := context.WithTimeout(p.startSpan(ctx, w), routing.DefaultDeadline)
	defer cancel()
	if w.planned, w.err = p.b.plan(planCtx, &w.Write); w.err != nil {
		return
	}
	requests := p.b.groupByShard(w.planned)
	w.pendingShards.Add(len(requests))
	for _, r := range requests {
		q := p.queue(ctx, r.shard)
		p.route(r.batches, q)
		q.push(queuedAppend{r, w})
	}
}

// route notes that batches go to a queue. If a partition has moved, route first waits for its former queue, because
// queues run concurrently and the new batches could otherwise overtake the earlier ones.
func (p *pipeline) route(batches []*partitionBatch, q *shardQueue) {
	if len(p.routes) >= maxRoutes {
		for _, other := range p.queues {
			other.unfinished.Wait()
		}
		clear(p.routes)
	}
	for _, batch := range batches {
		former := p.routes[batch.batch.PartitionID]
		if former == q {
			continue
		}
		if former != nil {
			former.unfinished.Wait()
		}
		p.routes[batch.batch.PartitionID] = q
	}
}

// startSpan starts a request's span, as a child of the request's trace context or else of the stream's span. It returns a
// context that carries the span.
func (p *pipeline) startSpan(ctx context.Context, w *streamWrite) context.Context {
	if w.Traceparent == "" && !p.traced {
		return ctx
	}
	if w.Traceparent != "" && p.b.auth.TrustsTraceContext(ctx) {
		ctx = tracing.WithRemote(ctx, w.Traceparent, w.Tracestate)
	}
	spanCtx, span := p.b.tracer.Request(ctx, "ProduceStream request", trace.SpanKindServer)
	if !span.IsRecording() && !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx // there is no trace to propagate
	}
	w.span = span
	return spanCtx
}

// recordOutcome adds the outcome of a request to its span and to the debug log.
func (b *Broker) recordOutcome(ctx context.Context, w *streamWrite, r StreamResult) {
	if w.span != nil {
		ctx = trace.ContextWithSpan(ctx, w.span)
		if w.planned != nil && w.span.IsRecording() { // without a plan, the topic name has not been validated and must not be retained
			w.span.SetAttributes(attribute.String("messaging.destination.name", r.Topic), attribute.Int("streamhouse.batches", len(r.Batches)))
		}
		if r.Err != nil {
			w.span.SetStatus(codes.Error, r.Err.Error())
		}
	}
	if r.Err != nil || !b.log.Enabled(ctx, slog.LevelDebug) { // The listener logs a failure.
		return
	}
	attrs := b.auth.RequestAttrs(ctx, r.Topic, "")
	if len(r.Batches) > 0 {
		first := r.Batches[0]
		attrs = append(attrs, slog.Int("partition", int(first.Partition)), slog.Int64("offset", first.BaseOffset),
			slog.Int("records", int(first.Records)), slog.Bool("forwarded", first.Forwarded))
	}
	b.log.LogAttrs(ctx, slog.LevelDebug, "completed stream request", attrs...)
}

// respond sends results in order until the results channel is closed. After a failed send, it only waits for the
// remaining writes, counts those that failed in an outage, and releases them.
func (p *pipeline) respond(ctx context.Context, s WriteStream) error {
	var sendErr error
	for w := range p.results {
		w.pendingShards.Wait()
		if r := w.result(); sendErr == nil {
			p.b.recordOutcome(ctx, w, r)
			sendErr = s.Send(r)
		} else if reason.IsOutage(r.Err) {
			p.b.CountProduceError(w.Topic, r.Err)
		}
		w.done()
	}
	return sendErr
}

// done ends the write's span and releases its memory.
func (w *streamWrite) done() {
	if w.span != nil {
		w.span.End()
	}
	if w.planned != nil {
		w.planned.release()
	}
	if w.Release != nil {
		w.Release()
	}
}

// queue returns the queue of a shard, starting it on first use.
func (p *pipeline) queue(ctx context.Context, shard uint32) *shardQueue {
	q := p.queues[shard]
	if q == nil {
		q = &shardQueue{b: p.b, shard: shard, wake: make(chan struct{}, 1)}
		p.queues[shard] = q
		p.wg.Go(func() { q.run(ctx) })
	}
	return q
}

// close stops the queues and waits for their goroutines. The queues must already be empty.
func (p *pipeline) close() {
	for _, q := range p.queues {
		close(q.wake)
	}
	p.wg.Wait()
}
