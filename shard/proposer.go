package shard

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/shard/upload"
)

const (
	// MaxEntryBytes limits the size of an entry that combines several requests, because a large entry delays the small
	// ones after it. An entry with a single request may be larger.
	MaxEntryBytes = 256 << 10
	// maxInflightEntries limits the entries that are waiting to commit. At the limit, requests accumulate for the next
	// entry.
	maxInflightEntries = 16
	// enqueueTimeout limits the wait for a slot in Raft's apply queue.
	enqueueTimeout = 10 * time.Second
)

// request is one Append call, or one step of a hosted state machine or a move, in the proposer.
type request struct {
	step       *metav1.ShardStep // nil for an Append call
	entry      []byte            // set for a step of a move, which has an entry of its own
	outcome    stepResult        // the result of the step
	batches    []AppendBatch
	counts     []batchCounts  // copied for the metrics, because the caller may reuse batches before the entry commits
	single     [1]batchCounts // backing array of counts, which saves an allocation for a single batch
	bytes      int
	span       trace.Span      // the append span
	proposedAt time.Time       // when the entry was proposed; set only if span is recording
	done       chan struct{}   // closed when results or err are set
	deposed    <-chan struct{} // closed by abandon
	results    []AppendResult
	err        error
	// onFinish is set if no caller waits for the request. Queueing such a request does not wake the proposer.
	onFinish func()
}

func (r *request) finish(results []AppendResult, err error) {
	r.results, r.err = results, err
	close(r.done)
	if r.onFinish != nil {
		r.onFinish()
	}
}

// proposer coalesces append requests into Raft entries, so that many requests share one fsync and one round of
// replication. A request goes through these steps:
//
//  1. begin adds the request to the queue and wakes run.
//  2. run calls take, which removes up to MaxEntryBytes of requests from the head of the queue and copies their batches
//     into one entry.
//  3. run passes the entry to Raft and sends its future to the inflight channel. When maxInflightEntries are waiting
//     there, run blocks and the queue grows, which makes the next entry larger.
//  4. A second goroutine waits for the futures in order, and complete gives each request its share of the results.
//  5. wait returns the results to the caller.
//
// Invariant: requests are proposed in the order of the begin calls, and each request is either in the queue or in
// exactly one entry. A queued request can be withdrawn with the guarantee that nothing was written. Once take has
// removed it, a caller that stops waiting gets ErrUnknownOutcome.
//
// An idle proposer proposes a request immediately, and entries grow only under load. Step 2 waits for more requests only
// while the CPUs are saturated; see CommitDelay.
type proposer struct {
	apply func(data []byte, timeout time.Duration) raft.ApplyFuture
	nowMs func() int64
	// metrics counts every stored batch, even if its caller has stopped waiting.
	metrics *Metrics
	tracer  tracing.Tracer
	delay   *CommitDelay // may be nil
	// scheduler learns how long the commits take. It may be nil.
	scheduler *upload.Scheduler
	// weight is the average weight of the recent entries, and entriesLeft counts down from maxUnsharedEntries. Only run
	// uses them.
	weight      float64
	entriesLeft int

	mu     sync.Mutex
	queue  []*request
	closed bool
	wake   chan struct{}
	// room is positive while run holds the queue back. Appends then wake it only when they have added this many bytes.
	room int
	// deposed is shared by the requests since the last call of abandon, and is nil if there are none.
	deposed chan struct{}
	// holds has the partitions whose batches are not queued, because they are moving. holding is set if it has any.
	holds   map[uint64]*hold
	holding atomic.Bool
}

func newProposer(apply func([]byte, time.Duration) raft.ApplyFuture, nowMs func() int64, m *Metrics, t tracing.Tracer) *proposer {
	return &proposer{apply: apply, nowMs: nowMs, metrics: m, tracer: t, wake: make(chan struct{}, 1), holds: make(map[uint64]*hold)}
}

// begin queues the batches. Batches are stored in the order of the begin calls.
func (p *proposer) begin(batches []AppendBatch, span trace.Span) (*request, error) {
	r := &request{span: span, batches: batches, bytes: entrySize(batches), done: make(chan struct{})}
	r.counts = p.metrics.countBatches(r.single[:0], batches)
	return r, p.enqueue(r, batches)
}

// beginStep queues a step. batches holds its writes, followed by its control batches.
func (p *proposer) beginStep(st *step, batches []AppendBatch) (*request, error) {
	r, err := newStepRequest(st.proto(), batches)
	if err != nil {
		return nil, err
	}
	r.counts = p.metrics.countBatches(r.single[:0], batches[:st.writes])
	return r, p.enqueue(r, batches[:st.writes])
}

func newStepRequest(st *metav1.ShardStep, batches []AppendBatch) (*request, error) {
	r := &request{span: noop.Span{}, step: st, batches: batches, done: make(chan struct{})}
	// Encoding fails if a string is not UTF-8. That must be detected before the step shares an entry with other requests.
	encoded, err := proto.Marshal(r.step)
	if err != nil {
		return nil, reason.Invalid("command", "failed to encode: %s", err)
	}
	r.bytes = len(encoded) + entrySize(batches)
	return r, nil
}

// wait returns the results of a request. If ctx is done while the request is still queued, wait withdraws it and
// nothing is written. If the request has already been proposed, wait returns ErrUnknownOutcome. The same applies after
// abandon.
func (p *proposer) wait(ctx context.Context, r *request) ([]AppendResult, error) {
	cause := raft.ErrLeadershipLost
	select {
	case <-r.done:
		return r.results, r.err
	case <-ctx.Done():
		if cause = ctx.Err(); p.withdraw(r) {
			return nil, cause
		}
	case <-r.deposed:
		if p.withdraw(r) {
			return nil, &NotLeaderError{}
		}
	}
	select {
	case <-r.done:
		return r.results, r.err
	default:
		return nil, errors.Join(ErrUnknownOutcome, cause)
	}
}

// abandon ends the waits for all requests so far.
func (p *proposer) abandon() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.deposed != nil {
		close(p.deposed)
		p.deposed = nil
	}
}

// enqueue fails with a *MovedError if one of the request's writes is in a hold.
func (p *proposer) enqueue(r *request, writes []AppendBatch) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return ErrClosed
	}
	if ids := p.heldLocked(writes); len(ids) > 0 {
		return newMovedError(ids)
	}
	if p.deposed == nil {
		p.deposed = make(chan struct{})
	}
	r.deposed = p.deposed
	p.queue = append(p.queue, r)
	p.room -= r.bytes
	if r.onFinish == nil && (p.room <= 0 || !r.isAppend()) {
		signal(p.wake)
	}
	return nil
}

func (p *proposer) withdraw(r *request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.queue, r)
	if i < 0 {
		return false
	}
	p.queue = slices.Delete(p.queue, i, i+1)
	return true
}

// take removes the requests for the next entry from the queue and encodes them. It copies the batches while holding the
// lock, so that it never reads the buffer of a caller whose wait has returned.
func (p *proposer) take() (data []byte, reqs []*request, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.room = 0
	if len(p.queue) > 0 && p.queue[0].entry != nil {
		reqs, p.queue = p.queue[:1:1], p.queue[1:]
		return reqs[0].entry, reqs, nil
	}
	n, bytes := 0, 0
	for n < len(p.queue) && p.queue[n].entry == nil && (n == 0 || bytes+p.queue[n].bytes <= MaxEntryBytes) {
		bytes += p.queue[n].bytes
		n++
	}
	if n == 0 {
		return nil, nil, nil
	}
	reqs = p.queue[:n:n]
	p.queue = p.queue[n:]
	var batches []AppendBatch
	var steps []*metav1.ShardStep
	for _, r := range reqs {
		if r.step != nil {
			r.step.Position = uint32(len(batches)) //nolint:gosec // below maxEntryItems
			steps = append(steps, r.step)
		}
		batches = append(batches, r.batches...)
	}
	p.weighLocked(n, batches)
	data, err = encodeEntry(p.nowMs(), steps, batches)
	return data, reqs, err
}

// inflightEntry is an entry that was passed to Raft and is waiting to commit.
type inflightEntry struct {
	future     raft.ApplyFuture
	reqs       []*request
	bytes      int
	proposedAt time.Time
}

// run proposes entries until ctx is done. It then fails the queued requests with ErrClosed, and returns when all
// proposed entries have completed.
func (p *proposer) run(ctx context.Context) {
	inflight := make(chan inflightEntry, maxInflightEntries)
	var wg sync.WaitGroup
	wg.Go(func() {
		for e := range inflight {
			p.traceCommit(e)
			e.complete()
			if e.future.Error() == nil {
				p.scheduler.ObserveCommit(e.bytes, time.Since(e.proposedAt))
			}
		}
	})
	defer wg.Wait()
	defer close(inflight)
	for {
		select {
		case <-ctx.Done():
			p.shutDown()
			return
		case <-p.wake:
		}
		for {
			p.awaitCommitDelay(ctx)
			data, reqs, err := p.take()
			if reqs == nil {
				break
			}
			if err != nil {
				for _, r := range reqs {
					r.finish(nil, err)
				}
				continue
			}
			p.markProposed(reqs)
			now := time.Now()
			inflight <- inflightEntry{p.apply(data, enqueueTimeout), reqs, len(data), now}
		}
	}
}

// markProposed records the proposal time of the requests that are traced.
func (p *proposer) markProposed(reqs []*request) {
	for _, r := range reqs {
		if r.span.IsRecording() {
			r.proposedAt = time.Now()
		}
	}
}

// traceCommit waits for the outcome of the entry and records a "raft commit" span. Each request gets its own span,
// because each belongs to a different trace.
func (p *proposer) traceCommit(e inflightEntry) {
	err := e.future.Error()
	for _, r := range e.reqs {
		if !r.span.IsRecording() {
			continue
		}
		_, span := p.tracer.Child(trace.ContextWithSpan(context.Background(), r.span), "raft commit", trace.WithTimestamp(r.proposedAt))
		if err == nil {
			observeCommit(time.Since(r.proposedAt), r.span.SpanContext())
			span.SetAttributes(attribute.Int64("streamhouse.raft.index", int64(e.future.Index())), //nolint:gosec // below 2^63
				attribute.Int("streamhouse.raft.entry_requests", len(e.reqs)))
		}
		tracing.End(span, err)
	}
}

// observeCommit adds an exemplar to Raft's commit latency histogram.
func observeCommit(took time.Duration, sc trace.SpanContext) {
	metrics.AddSampleWithLabels([]string{tracing.CommitKey}, float32(took.Seconds()),
		[]metrics.Label{{Name: tracing.TraceLabel, Value: sc.TraceID().String()}})
}

func (p *proposer) shutDown() {
	p.mu.Lock()
	queued := p.queue
	p.closed, p.queue = true, nil
	p.mu.Unlock()
	for _, r := range queued { // onFinish may take a lock under which requests are queued
		r.finish(nil, ErrClosed)
	}
}

// complete waits for the outcome of the entry and gives each request its share of the results.
func (e inflightEntry) complete() {
	if err := e.future.Error(); err != nil {
		err = proposeError(err)
		for _, r := range e.reqs {
			r.finish(nil, err)
		}
		return
	}
	res, _ := e.future.Response().(applyResult)
	at := 0
	for _, r := range e.reqs {
		if res.err != nil || at+len(r.batches) > len(res.results) || r.step != nil && len(res.steps) == 0 || r.entry != nil && !res.isMove {
			r.finish(nil, errors.Join(ErrUnknownOutcome, res.err))
			continue
		}
		r.outcome.Rejection = res.rejection
		if r.step != nil {
			r.outcome, res.steps = res.steps[0], res.steps[1:]
		}
		results := res.results[at : at+len(r.batches)]
		for i, c := range r.counts {
			if results[i].Reason == reason.None && !results[i].Duplicate {
				c.countCommitted()
			}
		}
		r.finish(results, nil)
		at += len(r.batches)
	}
}

// proposeError translates a Raft error. It returns *NotLeaderError if the error proves that nothing was appended, and
// ErrUnknownOutcome otherwise.
func proposeError(err error) error {
	if replica.NotAppended(err) {
		return &NotLeaderError{}
	}
	return errors.Join(ErrUnknownOutcome, err)
}
