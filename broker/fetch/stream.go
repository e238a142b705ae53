package fetch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// A stream follows many partitions for one client, with a cursor for each. Its cost depends on the records, and not on
// the number of cursors, because a cursor at the end of its partition has neither a goroutine nor a timer.
//
// A cursor is always in one of four states:
//
//	idle     It is paused, or has used its own credit.
//	queued   It waits in a lane for a worker and for the stream's credit (stream_lanes.go).
//	running  A worker reads once at the cursor, and sends the result (stream_worker.go).
//	parked   It is at the end, and routing.Tails will queue it when there is a record.
//
// A worker uses the same code as a unary read, and never waits for new records. Only one worker at a time has a cursor,
// which keeps a partition's responses in order. The requests of the client are in stream_update.go.

// streamCheckInterval is how often a stream checks that its parked cursors may still read their topics. Every read
// checks that too, so the interval only determines when the client learns of a change.
const streamCheckInterval = time.Second

// StreamOptions apply to all cursors of a stream.
type StreamOptions struct {
	// Group and Isolation are as in Read.
	Group     string
	Isolation Isolation
	// WindowBytes is the initial credit, or 0 for no limit.
	WindowBytes int64
	// HeartbeatInterval is 0 if the client wants no heartbeats.
	HeartbeatInterval time.Duration
	// ReadTimeout limits one read. It is 0 for the default.
	ReadTimeout time.Duration
	// Responses limits the memory of the reads.
	Responses *inflight.Limiter
}

// StreamClient is the protocol of a stream. The methods that send are never called concurrently, and may block while
// the client does not read.
type StreamClient interface {
	// Recv returns the next request, or io.EOF if there will be none. It must return once ServeStream's caller has.
	Recv() (StreamUpdate, error)
	// SendRecords sends the result of a read, whose memory is reserved in response. It returns what a BatchHandler does,
	// and the credit that the result has used. An error closes the cursor.
	SendRecords(c *Cursor, f *ReadResult, response *inflight.Response) (next int64, records, usedBytes int, err error)
	// SendError reports the error that has closed a cursor.
	SendError(c *Cursor, err error) error
	// SendHeartbeat sends the numbers of the shards that this node leads.
	SendHeartbeat(ledShards []uint32) error
}

type stream struct {
	StreamOptions

	rd     *Reader
	client StreamClient
	// ctx is the context of the workers, and end cancels it with the result of the stream.
	ctx context.Context //nolint:containedctx // Workers start on the goroutines of other components.
	end context.CancelCauseFunc
	wg  sync.WaitGroup
	// turn is held while a message is sent.
	turn chan struct{}
	// overdraft admits one worker at a time to send while the user is in debt; see awaitOverdraft.
	overdraft chan struct{}

	mu      sync.Mutex // also guards the cursors and the lanes
	trace   *streamTrace
	cursors map[uint64]*streamCursor
	topics  map[string]map[int32]*streamCursor
	lanes   map[laneKey]*lane
	credit  credit
	// reservedBytes is the total size limit of the running reads that are not blocked.
	reservedBytes int64
	lastTicket    uint64
}

// ServeStream serves a stream of many partitions, starting with the given request. It returns when ctx is done, the
// client fails or makes an invalid request, or the node shuts down. An error in one partition closes only its cursor.
func (rd *Reader) ServeStream(ctx context.Context, opts StreamOptions, first StreamUpdate, client StreamClient) (err error) {
	ctx, trace := rd.traceStream(ctx, "ConsumePartitions")
	defer func() { trace.end(ctx, err) }()
	if err := opts.validate(); err != nil {
		return err
	}
	s := &stream{
		StreamOptions: opts, rd: rd, client: client, trace: trace, credit: newCredit(opts.WindowBytes),
		turn: make(chan struct{}, 1), overdraft: make(chan struct{}, 1),
		cursors: make(map[uint64]*streamCursor), topics: make(map[string]map[int32]*streamCursor), lanes: make(map[laneKey]*lane),
	}
	// A read that has a deadline searches for a leader until then, but a cursor should report a missing one.
	streamCtx, end := context.WithCancelCause(context.WithoutCancel(ctx))
	s.ctx, s.end = streamCtx, end
	served, cancel := rd.polls.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(served, func() { s.end(served.Err()) })()
	if opts.HeartbeatInterval > 0 {
		s.wg.Go(s.sendHeartbeats)
	}
	go s.receive(first) // It cannot be joined, because Recv may block until the caller has returned.
	s.end(s.runChecks(streamCtx))
	s.closeAll()
	s.wg.Wait()
	if rd.polls.Ended() {
		return reason.New(reason.ShuttingDown, "the node is shutting down; open the cursors on another node")
	}
	return context.Cause(streamCtx)
}

func (o StreamOptions) validate() error {
	switch {
	case o.WindowBytes < 0:
		return reason.Invalid("window_bytes", "got %d; must not be negative", o.WindowBytes)
	case o.HeartbeatInterval < 0:
		return reason.Invalid("heartbeat_interval", "got %s; must not be negative", o.HeartbeatInterval)
	case o.ReadTimeout < 0 || o.ReadTimeout > maxReadTimeout:
		return reason.Invalid("read_timeout", "got %s; must be from 0 to %s", o.ReadTimeout, maxReadTimeout)
	case o.Group != "":
		return locate.CheckGroupName(o.Group)
	default:
		return nil
	}
}

// receive applies the client's requests. The stream continues if the client merely has no more of them.
func (s *stream) receive(update StreamUpdate) {
	for {
		if err := s.apply(update); err != nil {
			s.end(err)
			return
		}
		var err error
		if update, err = s.client.Recv(); err != nil {
			if !errors.Is(err, io.EOF) {
				s.end(err)
			}
			return
		}
	}
}

// closeAll closes the cursors of a stream that has ended. No worker starts afterward.
func (s *stream) closeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cursors {
		s.closeLocked(c)
	}
}

func (s *stream) sendHeartbeats() {
	for {
		err := s.inTurn(s.ctx, func() error { return s.client.SendHeartbeat(s.rd.ledShards()) })
		if err == nil {
			err = pause.For(s.ctx, pause.Aligned(max(s.HeartbeatInterval, pause.Grid)))
		}
		if err != nil {
			s.end(err)
			return
		}
	}
}

// inTurn calls send while no other message is being sent.
func (s *stream) inTurn(ctx context.Context, send func() error) error {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
		return send()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ledShards returns the shards whose requests this node can serve as the leader.
func (rd *Reader) ledShards() (numbers []uint32) {
	for _, sh := range rd.meta.View().Shards() {
		if local, ok := rd.router.Local(sh.Number); ok && local.LedTerm() != 0 {
			numbers = append(numbers, sh.Number)
		}
	}
	return numbers
}

// runChecks closes the cursors whose topics have been deleted or denied. It returns when ctx is done, or when the
// caller may not use a stream at all anymore.
func (s *stream) runChecks(ctx context.Context) error {
	var checked *fsm.View
	for {
		if err := pause.For(ctx, pause.Aligned(streamCheckInterval)); err != nil {
			return err
		}
		if err := s.rd.auth.Admit(ctx); err != nil {
			return err
		}
		s.mu.Lock()
		topics := slices.Sorted(maps.Keys(s.topics))
		s.mu.Unlock()
		view := s.rd.meta.View()
		for _, topic := range topics {
			denied := s.rd.stillMayRead(ctx, topic, s.Group)
			if denied != nil || view != checked {
				s.checkTopic(topic, denied)
			}
			if _, exists := view.Topic(topic); exists && denied == nil { // The client is a reader even if it has caught up.
				auth.ClientRow(ctx).CountRead(topic, 0, 0)
				auth.ClientRow(ctx).UseGroup(s.Group)
			}
		}
		checked = view
	}
}

// checkTopic fails the cursors of a topic that has been deleted, or all of them if denied is set. It leaves the cursors
// that are running or have never run to their workers.
func (s *stream) checkTopic(topic string, denied error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	view := s.rd.meta.View()
	for _, c := range s.topics[topic] {
		if c.state == running || c.position == nil || c.failure != nil {
			continue
		}
		if err := cmp.Or(denied, checkOpen(view, c.position.ref)); err != nil {
			s.failLocked(c, err)
		}
	}
	s.dispatchLocked()
}
