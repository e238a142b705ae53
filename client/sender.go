package client

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// unresponsiveAfter is how long the sender waits for a response before it checks whether the shard has a new
	// leader.
	unresponsiveAfter = 2 * time.Second
	// stallTimeout is how long the sender waits for a response before it abandons the stream.
	stallTimeout = 15 * time.Second
	// leaderCheckInterval is how often the sender checks whether it is still writing to the leader.
	leaderCheckInterval = time.Second
	// streamIdleTimeout is how long an idle stream stays open.
	streamIdleTimeout = 10 * time.Second
)

// sender writes batches to one shard, over one stream at a time. Its goroutine runs until the producer is closed.
type sender struct {
	wakeup // wakes the run goroutine

	p     *Producer
	shard uint32

	// promiseMu is held while promises are called, so that they run one at a time and in order. Lock it before p.mu.
	promiseMu sync.Mutex

	// Guarded by p.mu.
	active       schedule // queues that have batches
	lastTurn     uint64
	inFlight     []*batch // batches that await a response on the stream, in order
	lastProgress time.Time
	lastAck      time.Time
	responded    bool // a response arrived in the current session
	// forwardedTopic is the topic of a write that the node had to forward to the shard's leader, or is empty.
	forwardedTopic string
	finished       []*batch // finished batches whose buffers can be recycled
	// splitBytes is the target size of sub-batches while a quota throttles the user, and 0 otherwise.
	splitBytes int

	avoid    *conn // the node that failed at failedAt
	failedAt time.Time

	failures int // consecutive failed sessions; used only by run
}

// avoidDuration is how long the sender avoids a failed node, which cached metadata may still name as the leader.
const avoidDuration = 3 * time.Second

func (s *sender) avoidedNode() *conn {
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	if time.Since(s.failedAt) > avoidDuration {
		return nil
	}
	return s.avoid
}

func (s *sender) fail(node *conn, err error) {
	s.p.c.recordFailure(node, err)
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	s.avoid, s.failedAt = node, time.Now()
}

// senderLocked returns the sender of a shard, starting it if necessary. The caller must have checked that the producer
// is not closed.
func (p *Producer) senderLocked(shard uint32) *sender {
	s := p.senders[shard]
	if s == nil {
		s = &sender{p: p, shard: shard, wakeup: newWakeup()}
		p.senders[shard] = s
		p.wg.Go(s.run)
	}
	return s
}

// run opens a stream whenever there are batches to send, until the producer is closed.
func (s *sender) run() {
	ctx := s.p.ctx
	for ctx.Err() == nil {
		if s.handOver(s.movedQueues()); s.idle() {
			select {
			case <-s.wakeup:
			case <-ctx.Done():
			}
			continue
		}
		err := s.session(ctx)
		s.failInFlight(err)
		s.recycle()
		if s.resetResponded() {
			s.failures = 0
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		s.refreshLeader()
		delay := max(backoffAfter(s.failures), retryDelay(err))
		s.failures++
		s.expire(err)
		s.warnIfStalled(err)
		_ = pause.For(ctx, delay) // the loop condition checks ctx
	}
	s.abandon()
}

// resetResponded clears s.responded and returns its previous value.
func (s *sender) resetResponded() bool {
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	responded := s.responded
	s.responded = false
	return responded
}

// recycle returns the buffers of finished batches to the pool. Only the run goroutine sends batches and calls recycle,
// so none of the buffers is in use.
func (s *sender) recycle() {
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	for i, b := range s.finished {
		s.p.recycle(b.buffers)
		b.buffers, s.finished[i] = nil, nil
	}
	s.finished = s.finished[:0]
}

func (s *sender) idle() bool {
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	return len(s.active) == 0
}

// session sends batches over one stream until the stream fails. It returns nil if it closed the stream because the
// leader moved or the stream was idle.
func (s *sender) session(ctx context.Context) error {
	node, err := s.p.c.leader(s.shard, s.avoidedNode())
	if err != nil {
		return err
	}
	s.p.mu.Lock()
	s.forwardedTopic = ""
	s.p.mu.Unlock()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream, err := node.api().ProduceStream(ctx)
	if err != nil {
		s.fail(node, err)
		return err
	}
	receiveErr := make(chan error, 1)
	go func() { receiveErr <- s.receive(stream) }() // send waits for this goroutine
	var watchdog sync.WaitGroup
	watchdog.Go(func() { s.watch(ctx, node, cancel) })
	err = s.send(stream, node, receiveErr, cancel) //nolint:contextcheck // an InitProducer request outlives the stream
	if cause, ok := errors.AsType[*Error](context.Cause(ctx)); ok {
		err = cause
	}
	cancel(nil)
	watchdog.Wait()
	if err != nil && s.p.ctx.Err() == nil {
		s.fail(node, err)
	}
	return err
}

type produceStream = grpc.BidiStreamingClient[streamhousev1.ProduceStreamRequest, streamhousev1.ProduceStreamResponse]

// send sends batches as they become ready. It returns only after receive has returned.
func (s *sender) send(stream produceStream, node *conn, receiveErr <-chan error, cancel context.CancelCauseFunc) error {
	finish := func() error {
		_ = stream.CloseSend() // never fails
		closeTimer := time.AfterFunc(stallTimeout, func() { cancel(s.timeoutError(node)) })
		defer closeTimer.Stop()
		return <-receiveErr
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	idleSince, lastCheck := time.Time{}, time.Now()
	for {
		s.recycle()
		step := s.next()
		s.finishAll(step.failed)
		s.handOver(step.moved)
		if step.batch != nil {
			idleSince = time.Time{}
			if err := stream.Send(s.request(step.batch)); err != nil {
				return <-receiveErr // Recv returns the actual error
			}
			continue
		}
		now := time.Now()
		if now.Sub(lastCheck) > leaderCheckInterval {
			lastCheck = now
			if moved, unresponsive := s.leaderMoved(node); moved && !unresponsive {
				return finish()
			}
		}
		if step.idle {
			if idleSince.IsZero() {
				idleSince = now
			}
			if now.Sub(idleSince) > streamIdleTimeout {
				return finish()
			}
		}
		timer.Reset(step.wait)
		select {
		case <-s.wakeup:
		case <-timer.C:
		case err := <-receiveErr:
			return err
		}
	}
}

// timeoutError returns the error for a node that did not respond in time. The node may be healthy and waiting for other
// nodes or the object store.
func (s *sender) timeoutError(node *conn) error {
	e := &Error{Code: codes.Unavailable, Message: node.addr + " did not respond in time"}
	if s.p.cfg.Acks == AcksDurable {
		e.Message += "; with acks=durable, a node responds only after uploading the records to the object store"
	}
	return e
}

// leaderMoved reports whether the shard has a known leader other than node, ignoring a leader that failed recently, and
// whether node is unresponsive. It starts a metadata refresh if the known leader may be stale.
func (s *sender) leaderMoved(node *conn) (moved, unresponsive bool) {
	leader := s.p.c.knownLeader(s.shard)
	s.p.mu.Lock()
	unresponsive = len(s.inFlight) > 0 && time.Since(s.lastProgress) > unresponsiveAfter
	forwardedTopic := s.forwardedTopic
	s.forwardedTopic = ""
	s.p.mu.Unlock()
	if unresponsive {
		s.p.c.rotateFrom(node) // the node may be partitioned and not know the current leader
	}
	switch {
	case forwardedTopic != "":
		s.p.c.startRefresh(forwardedTopic)
	case unresponsive || leader != node:
		s.refreshLeader()
	}
	return leader != nil && leader != node && leader != s.avoidedNode(), unresponsive
}

// refreshLeader refreshes the shard's leader in the background, by fetching the metadata of one of its active topics.
func (s *sender) refreshLeader() {
	s.p.mu.Lock()
	topic := ""
	if len(s.active) > 0 {
		topic = s.active[0].topic
	}
	s.p.mu.Unlock()
	if topic != "" {
		s.p.c.startRefresh(topic)
	}
}

// request encodes a batch. The sender owns the batch's builder at this point.
func (s *sender) request(b *batch) *streamhousev1.ProduceStreamRequest {
	q := b.queue
	b.builder.Configure(record.BuilderConfig{
		Compression: compressions[s.p.cfg.Compression], ProducerID: q.producerID, ProducerEpoch: int16(q.epoch), BaseSequence: b.sequence,
	})
	data, err := b.builder.Build()
	if err != nil {
		data = nil // the node rejects the empty request, which fails the batch
		s.p.c.cfg.Logger.Error("failed to encode a batch", "topic", q.topic, "partition", q.partition, "err", err)
	}
	acks := streamhousev1.Acks_ACKS_QUORUM
	if s.p.cfg.Acks == AcksDurable {
		acks = streamhousev1.Acks_ACKS_DURABLE
	}
	parent, state := b.trace.recordSend(s.p.c.cfg.Propagator, b)
	return &streamhousev1.ProduceStreamRequest{
		Id: b.id, Traceparent: parent, Tracestate: state,
		Write: &streamhousev1.ProduceStreamRequest_RecordBatches{RecordBatches: &streamhousev1.ProduceRecordBatchesRequest{
			Topic: q.topic, Partition: q.partition, RecordBatches: data, Acks: acks,
		}},
	}
}

// receive handles responses until the stream ends. It returns nil if the stream ended cleanly with no batches in
// flight.
func (s *sender) receive(stream produceStream) error {
	for {
		res, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			s.p.mu.Lock()
			pending := len(s.inFlight)
			s.p.mu.Unlock()
			if pending == 0 {
				return nil
			}
			return &Error{Code: codes.Unavailable, Message: "the node closed the stream before responding to all requests"}
		}
		if err != nil {
			return err
		}
		if err := s.handleResponse(res); err != nil {
			return err
		}
	}
}
