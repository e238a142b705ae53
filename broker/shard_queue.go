package broker

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

const (
	// maxMergedBytes limits how much of a stream is merged into one append to a shard.
	maxMergedBytes = 256 << 10
	// minMergedBytes is how much must be queued before an append starts while another is in flight.
	minMergedBytes = maxMergedBytes / 4
	// maxInFlight limits a stream's concurrent appends to one shard. It roughly matches the number of entries that a
	// shard keeps in flight.
	maxInFlight = 16
)

// shardQueue appends the batches that a stream sends to one shard. It merges queued requests into larger appends.
//
// If this node leads the shard, appends whose batches all carry a producer id are pipelined. Sequence numbers preserve
// a producer's order within a partition, because the shard rejects a batch whose predecessor was not stored. If an
// append must be retried, the queue waits for all appends in flight, and then resends the missing batches in order, one
// append at a time.
//
// Appends without a producer id and appends that are forwarded to another node are not pipelined. Their order can be
// preserved only by sending them one at a time.
//
// If a partition moves, the queue stores the batches that it already has on the new shard, in the same way as a retry.
type shardQueue struct {
	b     *Broker
	shard uint32
	wake  chan struct{} // capacity 1; closed when the stream ends
	// unfinished counts the appends that are queued or in flight.
	unfinished sync.WaitGroup

	mu          sync.Mutex
	queue       []queuedAppend // guarded by mu
	queuedBytes int            // bytes in queue; guarded by mu

	inFlight []*mergedAppend // oldest first; used only by run
}

// queuedAppend is the part of one stream request that goes to the queue's shard.
type queuedAppend struct {
	*appendRequest

	write *streamWrite
}

func (q *shardQueue) push(a queuedAppend) {
	q.unfinished.Add(1)
	q.mu.Lock()
	q.queuedBytes += a.bytes
	q.queue = append(q.queue, a)
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// mergedAppend combines several requests of a stream into one append.
type mergedAppend struct {
	appendRequest

	queued   []queuedAppend
	deadline time.Time // set when the first attempt starts
	// span is the span of the first traced request, or nil. The append is part of that trace, and the spans of the
	// other requests link to it.
	span trace.Span

	// The outcome of the first attempt, if it was pipelined. done is closed once results or err is set.
	done    chan struct{}
	results []shard.AppendResult
	err     error
}

// next dequeues the next append: up to maxMergedBytes of requests, or a single larger request. It returns nil if the
// queue is empty or must wait for the appends in flight.
func (q *shardQueue) next() *mergedAppend {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 {
		return nil
	}
	first := q.queue[0]
	a := &mergedAppend{appendRequest: appendRequest{b: q.b, shard: q.shard, durable: first.durable, idempotent: first.idempotent}}
	if len(q.inFlight) > 0 && (!a.idempotent || q.queuedBytes < minMergedBytes) {
		return nil
	}
	n, bytes := 0, 0
	for _, r := range q.queue {
		if n > 0 && (bytes+r.bytes > maxMergedBytes || r.durable != a.durable || r.idempotent != a.idempotent) {
			break
		}
		n++
		bytes += r.bytes
		a.batches = append(a.batches, r.batches...)
	}
	a.queued = q.queue[:n:n]
	a.selectSpan()
	q.queue = q.queue[n:]
	q.queuedBytes -= bytes
	return a
}

// selectSpan chooses the span that the append belongs to, preferring one that is being recorded.
func (a *mergedAppend) selectSpan() {
	for _, r := range a.queued {
		s := r.write.span
		switch {
		case s == nil:
		case a.span == nil || s.IsRecording() && !a.span.IsRecording():
			a.span = s
		case s.IsRecording():
			s.AddLink(trace.Link{SpanContext: a.span.SpanContext()})
		}
	}
}

// context returns ctx with the append's trace.
func (a *mergedAppend) context(ctx context.Context) context.Context {
	if a.span == nil {
		return ctx
	}
	return trace.ContextWithSpan(ctx, a.span)
}

// run processes the queue until wake is closed, which happens only when the queue is empty. Once ctx is done, new
// requests fail immediately.
func (q *shardQueue) run(ctx context.Context) {
	for {
		var oldest chan struct{}
		if len(q.inFlight) > 0 {
			oldest = q.inFlight[0].done
		}
		select {
		case _, open := <-q.wake:
			if !open {
				return
			}
		case <-oldest:
			q.completeOldest(ctx)
		}
		q.start(ctx)
	}
}

// start starts queued appends until maxInFlight is reached.
func (q *shardQueue) start(ctx context.Context) {
	for len(q.inFlight) < maxInFlight {
		a := q.next()
		if a == nil {
			return
		}
		if a.err = ctx.Err(); a.err != nil {
			a.recordFirstAttempt()
			q.finish(a)
			continue
		}
		a.deadline = time.Now().Add(routing.DefaultDeadline)
		local, leads := q.b.router.LocalLeader(q.shard)
		if a.idempotent && leads {
			a.start(ctx, local)
			q.inFlight = append(q.inFlight, a)
			continue
		}
		q.drain(ctx)
		a.deadline = time.Now().Add(routing.DefaultDeadline)
		a.retry(ctx, a.batches, false)
		q.finish(a)
	}
}

// retry appends batches on the shard's current leader. It also makes the first attempt of an append that is not
// pipelined. maybeStored means that an earlier attempt may have stored some of the batches.
func (a *mergedAppend) retry(ctx context.Context, batches []*partitionBatch, maybeStored bool) {
	ctx, cancel := context.WithDeadline(a.context(ctx), a.deadline)
	defer cancel()
	a.appendOnLeader(ctx, batches, maybeStored)
}

// start submits the append to the local replica without waiting for the outcome.
func (a *mergedAppend) start(ctx context.Context, local routing.Replica) {
	a.done = make(chan struct{})
	// BeginAppend uses the context only to look up the span, which is faster in an otherwise empty context.
	wait, err := local.BeginAppend(a.context(context.Background()), wireBatches(a.batches), a.durable) //nolint:contextcheck // see above
	if err != nil {
		a.err = err
		close(a.done)
		return
	}
	go func() { // the queue joins this goroutine by receiving from done
		defer close(a.done)
		ctx, cancel := context.WithDeadline(ctx, a.deadline)
		defer cancel()
		a.results, a.err = wait(ctx)
	}()
}

// completeOldest completes the oldest append, whose first attempt has finished. If that append must be retried,
// completeOldest drains all appends in flight instead.
func (q *shardQueue) completeOldest(ctx context.Context) {
	a := q.inFlight[0]
	if a.mustRetry() || a.metMove() {
		q.drain(ctx)
		return
	}
	q.inFlight[0] = nil
	q.inFlight = q.inFlight[1:]
	a.recordFirstAttempt()
	q.finish(a)
}

// drain waits for all appends in flight, and then retries, in order, the batches that failed but can still be stored.
func (q *shardQueue) drain(ctx context.Context) {
	for _, a := range q.inFlight {
		<-a.done
	}
	retried := false
	for i, a := range q.inFlight {
		q.inFlight[i] = nil
		gaps := a.recordFirstAttempt()
		switch {
		case ctx.Err() != nil: // the stream has ended
		case a.mustRetry():
			retried = true
			a.retry(ctx, a.batches, !routing.IsDefiniteFailure(reason.Of(a.err).Reason))
		case a.metMove(), retried && len(gaps) > 0:
			retried = true
			a.retry(ctx, gaps, false)
		}
		q.finish(a)
	}
	q.inFlight = q.inFlight[:0]
}

// mustRetry reports whether the first attempt failed with a retriable error.
func (a *mergedAppend) mustRetry() bool {
	return a.err != nil && routing.Decide(reason.Of(a.err).Reason, true) == routing.Retry
}

// metMove reports whether the first attempt was rejected, as a whole or in part, because a partition is moving.
func (a *mergedAppend) metMove() bool {
	return locate.IsMoved(a.err) || slices.ContainsFunc(a.results, func(r shard.AppendResult) bool { return r.Reason == reason.Moved })
}

// recordFirstAttempt records the outcome of the first attempt in the batches. It returns the batches that were rejected
// because of a move or because an earlier batch is missing. A retry of those batches in order can succeed.
func (a *mergedAppend) recordFirstAttempt() (gaps []*partitionBatch) {
	a.setOutcome(a.results, a.err)
	for _, p := range a.batches {
		if r := p.result.Reason; r == reason.OutOfOrderSequence || r == reason.UnknownProducer || r == reason.Moved {
			gaps = append(gaps, p)
		}
	}
	return gaps
}

// finish notifies the merged requests that the append is complete.
func (q *shardQueue) finish(a *mergedAppend) {
	for _, r := range a.queued {
		r.write.pendingShards.Done()
		q.unfinished.Done()
	}
}
