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
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// streamWindow is how many requests of one stream may be unanswered.
const streamWindow = 1024

// StreamResult is the result of one request of a stream.
type StreamResult struct {
	ID      uint64
	Topic   string
	Batches []Written
	// Err is set if the request failed. Then Batches is empty.
	Err error
	// QuotaTime is the part of the user's quota that the request took. It is 0 unless the user writes at that quota.
	QuotaTime time.Duration
}

// StreamRequest is one request of a stream.
type StreamRequest struct {
	// ID is the client's, to find the result by.
	ID uint64
	Write
	// Traceparent and Tracestate are the W3C trace context of the request; empty: that of the stream.
	Traceparent, Tracestate string
	// Refused is set if the listener refuses the request. The result has it, in its turn.
	Refused error
	// Release is called once the request is answered. It may be nil.
	Release func()
}

// WriteStream is the client's side of a stream of writes.
type WriteStream interface {
	// Recv returns the next request, io.EOF after the last one.
	Recv() (*StreamRequest, error)
	// Send sends a result. It is called from one goroutine, not the one that calls Recv.
	Send(StreamResult) error
}

// streamWrite is a request of a stream on its way.
type streamWrite struct {
	*StreamRequest

	write *plannedWrite
	span  trace.Span // nil if the request is not traced
	err   error
	waits sync.WaitGroup // shards that have not answered
}

func (w *streamWrite) result() StreamResult {
	r := StreamResult{ID: w.ID, Topic: w.Topic, Err: w.err}
	if w.write != nil && w.err == nil {
		r.Batches, r.Err = w.write.outcome()
		r.QuotaTime = w.write.quotaTime
	}
	return r
}

// WriteStream writes the requests of a stream, many at a time, and sends their results in order. The records that one producer sends to
// a partition under one epoch, and those without a producer id, are stored in the order in which they came, also across retries: see
// shardQueue.
func (b *Broker) WriteStream(ctx context.Context, s WriteStream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &pipeline{
		b: b, traced: b.tracer.On() || trace.SpanContextFromContext(ctx).IsValid(), queues: make(map[uint32]*shardQueue), results: make(chan *streamWrite, streamWindow),
	}
	sent := make(chan error, 1)
	go func() { // joined below
		err := p.respond(ctx, s)
		cancel()
		sent <- err
	}()
	err := p.receive(ctx, s)
	close(p.results)
	sendErr := <-sent
	p.close()
	if sendErr != nil {
		return sendErr
	}
	return err
}

// pipeline carries one stream's writes.
type pipeline struct {
	b       *Broker
	queues  map[uint32]*shardQueue // used by receive only
	results chan *streamWrite      // in the order of the requests
	wg      sync.WaitGroup         // the queues' goroutines
	traced  bool                   // requests may be traced that name no trace
}

// receive takes requests until the client has no more, or ctx ends.
func (p *pipeline) receive(ctx context.Context, s WriteStream) error {
	for {
		req, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		w := &streamWrite{StreamRequest: req, err: req.Refused}
		p.begin(ctx, w)
		select {
		case p.results <- w:
		case <-ctx.Done():
			w.waits.Wait()
			w.done()
			return ctx.Err()
		}
		if err := p.b.auth.Wait(ctx, p.b.auth.Delay(ctx)); err != nil { // flow control holds the client back meanwhile
			return err
		}
	}
}

// begin plans a write and hands its batches to the shards' queues.
func (p *pipeline) begin(ctx context.Context, w *streamWrite) {
	if w.err != nil {
		return
	}
	planCtx, cancel := context.WithTimeout(p.trace(ctx, w), routing.DefaultDeadline)
	defer cancel()
	if w.write, w.err = p.b.plan(planCtx, &w.Write); w.err != nil {
		return
	}
	requests := p.b.requests(w.write)
	w.waits.Add(len(requests))
	for _, r := range requests {
		p.queue(ctx, r.shard).push(queuedAppend{r, w})
	}
}

// trace gives a request its span: below the one that the request names, or the stream's. It returns ctx with it.
func (p *pipeline) trace(ctx context.Context, w *streamWrite) context.Context {
	if w.Traceparent == "" && !p.traced {
		return ctx
	}
	if w.Traceparent != "" && p.b.auth.MayTrace(ctx) {
		ctx = tracing.WithRemote(ctx, w.Traceparent, w.Tracestate)
	}
	traced, span := p.b.tracer.Request(ctx, "ProduceStream request", trace.SpanKindServer)
	if !span.IsRecording() && !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx // nobody will ask for it
	}
	w.span = span
	return traced
}

// note adds the outcome of a request to its span, and to the log for debugging.
func (b *Broker) note(ctx context.Context, w *streamWrite, r StreamResult) {
	if w.span != nil {
		ctx = trace.ContextWithSpan(ctx, w.span)
		if w.write != nil && w.span.IsRecording() { // else a client may have named anything: a queued span would hold it
			w.span.SetAttributes(attribute.String("messaging.destination.name", r.Topic), attribute.Int("streamhouse.batches", len(r.Batches)))
		}
		if r.Err != nil {
			w.span.SetStatus(codes.Error, r.Err.Error())
		}
	}
	if !b.log.Enabled(ctx, slog.LevelDebug) {
		return
	}
	attrs := []slog.Attr{slog.String("topic", r.Topic)}
	if len(r.Batches) > 0 {
		first := r.Batches[0]
		attrs = append(attrs, slog.Int("partition", int(first.Partition)), slog.Int64("offset", first.BaseOffset),
			slog.Int("records", int(first.Records)), slog.Bool("forwarded", first.Forwarded))
	}
	if r.Err != nil {
		attrs = append(attrs, slog.String("error", r.Err.Error()))
	}
	b.log.LogAttrs(ctx, slog.LevelDebug, "request of a stream", attrs...)
}

// respond sends results in order until there are no more. After a failed send it only waits.
func (p *pipeline) respond(ctx context.Context, s WriteStream) error {
	var failed error
	for w := range p.results {
		w.waits.Wait()
		if failed == nil {
			r := w.result()
			p.b.note(ctx, w, r)
			failed = s.Send(r)
		}
		w.done()
	}
	return failed
}

// done gives the write's memory back.
func (w *streamWrite) done() {
	if w.span != nil {
		w.span.End()
	}
	if w.write != nil {
		w.write.release()
	}
	if w.Release != nil {
		w.Release()
	}
}

// queue returns the queue of a shard, and starts it if there is none.
func (p *pipeline) queue(ctx context.Context, shard uint32) *shardQueue {
	q := p.queues[shard]
	if q == nil {
		q = &shardQueue{b: p.b, shard: shard, wake: make(chan struct{}, 1)}
		p.queues[shard] = q
		p.wg.Go(func() { q.run(ctx) })
	}
	return q
}

// close ends the queues and waits for them. They are empty by then.
func (p *pipeline) close() {
	for _, q := range p.queues {
		close(q.wake)
	}
	p.wg.Wait()
}
