package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/abandon"
)

// upgradeCheckInterval is how long a feed uses long polls before it retries the stream. It also does so after a
// failed connection, but a proxy can hide the restart of a node.
const upgradeCheckInterval = 5 * time.Minute

// longPolls emulates a ConsumePartitions stream for a node that is too old to have it. Each cursor has a goroutine that
// repeats ConsumeRecordBatches while it has credit. It has only the features that a feed uses, and sends no heartbeats.
type longPolls struct {
	ctx       context.Context //nolint:containedctx // like the context of a gRPC stream
	fail      context.CancelCauseFunc
	wg        *sync.WaitGroup
	c         *Client
	node      *conn
	options   *streamhousev1.ConsumePartitionsOptions
	maxWait   time.Duration
	responses chan *streamhousev1.ConsumePartitionsResponse

	mu      sync.Mutex
	credit  int64
	refill  chan struct{} // closed and replaced when credit becomes positive
	cursors map[uint64]*polledCursor
}

type polledCursor struct {
	wakeup // signals new credit

	close  context.CancelFunc
	credit int64 // guarded by longPolls.mu
}

var _ partitionStream = (*longPolls)(nil)

// newLongPolls returns a stream that lasts until ctx is done. Its goroutines join wg.
func newLongPolls(
	ctx context.Context, wg *sync.WaitGroup, c *Client, node *conn, o *streamhousev1.ConsumePartitionsOptions, maxWait time.Duration,
) *longPolls {
	ctx, fail := context.WithCancelCause(ctx)
	timer := time.AfterFunc(upgradeCheckInterval, func() { fail(errFeedRetired) })
	context.AfterFunc(ctx, func() { timer.Stop() })
	return &longPolls{
		ctx: ctx, fail: fail, wg: wg, c: c, node: node, options: o, maxWait: maxWait,
		responses: make(chan *streamhousev1.ConsumePartitionsResponse),
		credit:    o.GetWindowBytes(), refill: make(chan struct{}), cursors: make(map[uint64]*polledCursor),
	}
}

// Send implements partitionStream.
func (s *longPolls) Send(req *streamhousev1.ConsumePartitionsRequest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range req.GetClose() {
		s.cursors[id].close()
		delete(s.cursors, id)
	}
	for _, open := range req.GetOpen() {
		ctx, cancel := context.WithCancel(s.ctx)
		c := &polledCursor{wakeup: newWakeup(), close: cancel, credit: open.GetWindowBytes()}
		s.cursors[open.GetId()] = c
		s.wg.Go(func() { s.follow(ctx, c, open) })
	}
	for _, credit := range req.GetCursorCredits() {
		c := s.cursors[credit.GetId()]
		c.credit += credit.GetBytes()
		c.notify()
	}
	if s.credit <= 0 && s.credit+req.GetCreditBytes() > 0 {
		close(s.refill)
		s.refill = make(chan struct{})
	}
	s.credit += req.GetCreditBytes()
	return nil
}

// Recv implements partitionStream.
func (s *longPolls) Recv() (*streamhousev1.ConsumePartitionsResponse, error) {
	select {
	case res := <-s.responses:
		return res, nil
	case <-s.ctx.Done():
		return nil, context.Cause(s.ctx)
	}
}

// follow polls a partition until the cursor fails or ctx is done.
func (s *longPolls) follow(ctx context.Context, c *polledCursor, open *streamhousev1.Cursor) {
	for offset := open.GetOffset(); s.awaitCredit(ctx, c); {
		got, err := s.poll(ctx, open, offset)
		if notSent(err) && ctx.Err() == nil {
			s.fail(err) // The connection has failed, which concerns all cursors.
			return
		}
		res := &streamhousev1.ConsumePartitionsResponse{
			CursorId: open.GetId(), RecordBatches: got.GetRecordBatches(), UsedBytes: int64(len(got.GetRecordBatches())),
			NextOffset: got.GetNextOffset(), HighWatermark: got.GetHighWatermark(), Error: toProto(err),
		}
		s.mu.Lock()
		s.credit, c.credit = s.credit-res.GetUsedBytes(), c.credit-res.GetUsedBytes()
		s.mu.Unlock()
		select {
		case s.responses <- res: // Even the response of a closed cursor has used the credit of the stream.
		case <-s.ctx.Done():
		}
		if offset = max(offset, res.GetNextOffset()); err != nil {
			return
		}
	}
}

// awaitCredit waits until both the stream and the cursor have credit. It returns false if ctx is done first.
func (s *longPolls) awaitCredit(ctx context.Context, c *polledCursor) bool {
	for ctx.Err() == nil {
		s.mu.Lock()
		ok, refill := s.credit > 0 && c.credit > 0, s.refill
		s.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-refill:
		case <-c.wakeup:
		case <-ctx.Done():
		}
	}
	return false
}

// poll sends one request. While it is overdue, poll refreshes the metadata, from which the feed learns of a new leader.
func (s *longPolls) poll(ctx context.Context, c *streamhousev1.Cursor, offset int64) (*streamhousev1.ConsumeRecordBatchesResponse, error) {
	started := time.Now()
	ctx, cancel := context.WithTimeout(ctx, s.maxWait+fetchGrace)
	defer cancel()
	ctx, stop := abandon.When(ctx, func() bool {
		if time.Since(started) >= s.maxWait+abandon.Interval {
			s.c.rotateFrom(s.node)
			s.c.recheckLeaders(c.GetTopic())
		}
		return false
	})
	defer stop()
	return s.node.api().ConsumeRecordBatches(ctx, &streamhousev1.ConsumeRecordBatchesRequest{
		Topic: c.GetTopic(), Partition: c.GetPartition(), PartitionId: c.GetPartitionId(), Offset: offset, MaxWait: durationpb.New(s.maxWait),
		MaxBytes: c.GetMaxBytes(), Group: s.options.GetGroup(), AcceptSparse: true, Isolation: s.options.GetIsolation(),
	})
}

// toProto is the inverse of fromProto.
func toProto(err error) *streamhousev1.Error {
	if err == nil {
		return nil
	}
	e, ok := errors.AsType[*Error](err)
	if !ok {
		e = &Error{Code: codes.Unknown, Message: err.Error()}
	}
	reason := streamhousev1.ErrorReason(streamhousev1.ErrorReason_value["ERROR_REASON_"+string(e.Reason)])
	return &streamhousev1.Error{Code: int32(e.Code), Reason: reason, Message: e.Message, Metadata: e.Metadata}
}
