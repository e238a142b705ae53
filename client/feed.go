package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// feed is a consumer's stream to one node. It lasts until the stream fails or has no cursors.
//
// A feed never stops receiving, because a node disconnects a client that leaves responses unread. Credit limits its
// memory instead. A cursor gets credit for the capacity of its partition's buffer. The stream gets credit for its share
// of PrefetchBytes, but only while the consumer's buffer is not full. One node can therefore fill the whole buffer, and
// the responses in flight from all nodes add about as much again.
type feed struct {
	wakeup // wakes send

	r    *Consumer
	node *conn

	// Guarded by Consumer.mu.
	cursors map[uint64]*cursor // the cursors that are not closed, by ID
	changed []*cursor          // the cursors that the node has to open or close, or that are due credit
	lastID  uint64
	credit  int // the bytes that the node may still send; negative after a response that exceeded the credit
	health  feedHealth
}

// partitionStream is a ConsumePartitions stream, or its emulation for an older node. Send and Recv may run
// concurrently, and return once the stream's context is done. If Send fails, Recv returns the reason.
type partitionStream interface {
	Send(req *streamhousev1.ConsumePartitionsRequest) error
	Recv() (*streamhousev1.ConsumePartitionsResponse, error)
}

// errFeedRetired ends a feed that has not failed. Any cursors that it has start again without a backoff.
var errFeedRetired = errors.New("the feed is retired")

func newFeed(r *Consumer, node *conn) *feed {
	return &feed{wakeup: newWakeup(), r: r, node: node, cursors: make(map[uint64]*cursor)}
}

func (f *feed) addLocked(c *cursor) {
	f.lastID++
	c.feed, c.id, c.startedAt = f, f.lastID, time.Now()
	f.cursors[c.id] = c
	f.markChangedLocked(c)
}

func (f *feed) markChangedLocked(c *cursor) {
	if !c.changed {
		c.changed = true
		f.changed = append(f.changed, c)
		f.notify()
	}
}

// run serves the cursors until the feed ends, and then gives their partitions new ones.
func (f *feed) run() {
	ctx, cancel := context.WithCancelCause(f.r.ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { cancel(f.watch(ctx)) })
	stream, err := f.connect(ctx, &wg)
	if err == nil {
		wg.Go(func() { f.send(ctx, stream) })
		err = f.receive(stream)
	}
	if errors.Is(err, io.EOF) {
		err = &Error{Code: codes.Unavailable, Message: f.node.addr + " closed the stream"}
	}
	cancel(err)
	f.end(context.Cause(ctx))
}

func (f *feed) end(err error) {
	r := f.r
	retired := errors.Is(err, errFeedRetired)
	if !retired && r.ctx.Err() == nil {
		r.c.recordFailure(f.node, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.feeds, f.node)
	for _, c := range f.cursors {
		if retired {
			c.p.closeCursor()
			r.addCursorLocked(c.p, c.avoid)
		} else {
			r.handleErrorLocked(c, err)
		}
	}
}

// connect opens the stream, and waits for its first heartbeat, which shows that the node supports it. The goroutines of
// the stream join wg.
func (f *feed) connect(ctx context.Context, wg *sync.WaitGroup) (partitionStream, error) {
	stream, err := f.node.api().ConsumePartitions(ctx)
	if err != nil {
		return nil, err
	}
	f.r.mu.Lock()
	f.credit = f.windowLocked()
	options := &streamhousev1.ConsumePartitionsOptions{
		Group: f.r.cfg.Group, Isolation: f.r.cfg.Isolation.proto(), RecordBatches: true, WindowBytes: int64(f.credit),
		HeartbeatInterval: durationpb.New(min(f.r.cfg.FetchMaxWait, maxHeartbeatInterval)),
		ReadTimeout:       durationpb.New(f.r.cfg.FetchMaxWait + fetchGrace),
	}
	f.r.mu.Unlock()
	_ = stream.Send(&streamhousev1.ConsumePartitionsRequest{Options: options}) // Recv returns the actual error
	res, err := stream.Recv()
	if status.Code(err) == codes.Unimplemented {
		f.r.mu.Lock()
		defer f.r.mu.Unlock()
		f.health.emulated = true
		return newLongPolls(ctx, wg, f.r.c, f.node, options, f.r.cfg.FetchMaxWait), nil
	}
	if err != nil {
		return nil, err
	}
	f.handleHeartbeat(res.GetHeartbeat())
	return stream, nil
}

// windowLocked returns the credit that the stream should have.
func (f *feed) windowLocked() int { return max(f.r.cfg.PrefetchBytes/len(f.r.feeds), 1) }

// creditDueLocked returns the credit to give to the stream now.
func (f *feed) creditDueLocked() int { return batchCredit(f.windowLocked()-f.credit, f.windowLocked()) }

// send tells the node about changes until ctx is done or the stream fails.
func (f *feed) send(ctx context.Context, stream partitionStream) {
	for {
		for req := f.nextRequest(); req != nil; req = f.nextRequest() {
			if stream.Send(req) != nil {
				return
			}
		}
		select {
		case <-f.wakeup:
		case <-ctx.Done():
			return
		}
	}
}

// maxCursorsPerRequest keeps a request below 64 KiB, the lowest --max-request-bytes, even with the longest topic names.
const maxCursorsPerRequest = 200

// nextRequest returns the next request to send, or nil. While the consumer's buffer is full, it does not even open
// cursors, because the initial credit of each new stream would add to the buffer.
func (f *feed) nextRequest() *streamhousev1.ConsumePartitionsRequest {
	r := f.r
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.feeds[f.node] != f || r.isFullLocked() || len(f.changed) == 0 && f.creditDueLocked() == 0 {
		return nil
	}
	req := &streamhousev1.ConsumePartitionsRequest{CreditBytes: int64(f.creditDueLocked())}
	f.credit += int(req.GetCreditBytes())
	n := min(len(f.changed), maxCursorsPerRequest)
	for _, c := range f.changed[:n] {
		f.addChangeLocked(req, c)
	}
	clear(f.changed[:n])
	f.changed = f.changed[n:]
	return req
}

// addChangeLocked adds to req what the node does not know about a cursor yet.
func (f *feed) addChangeLocked(req *streamhousev1.ConsumePartitionsRequest, c *cursor) {
	r, p := f.r, c.p
	c.changed = false
	switch {
	case c.isClosed() && c.opened:
		req.Close = append(req.Close, c.id)
	case c.isClosed():
	case c.opened:
		due := r.creditDueLocked(c)
		c.credit += due
		req.CursorCredits = append(req.CursorCredits, &streamhousev1.CursorCredit{Id: c.id, Bytes: int64(due)})
	default:
		c.opened, c.credit = true, r.capacityLocked(p)
		maxBytes := min(cmp.Or(r.cfg.FetchBytes, smallFetchBytes), max(r.cfg.PrefetchBytes/len(r.partitions), minFetchShare))
		req.Open = append(req.Open, &streamhousev1.Cursor{
			Id: c.id, Topic: p.Topic, Partition: p.Partition, PartitionId: p.id, Offset: p.fetchOffset,
			MaxBytes: int32(maxBytes), WindowBytes: int64(c.credit),
		})
	}
}

// receive handles responses until the stream fails.
func (f *feed) receive(stream partitionStream) error {
	_, emulated := stream.(*longPolls)
	for {
		res, err := stream.Recv()
		switch cause := cmp.Or(err, fromProto(res.GetError())); {
		case errors.Is(cause, ErrUnauthenticated) && !emulated: // The next stream may have a newer token.
			return &Error{Code: codes.Unavailable, Message: cause.Error()}
		case err != nil:
			return err
		case res.GetHeartbeat() != nil:
			f.handleHeartbeat(res.GetHeartbeat())
		default:
			f.handleResponse(res)
		}
	}
}

// handleResponse handles the records or the error of a cursor.
func (f *feed) handleResponse(res *streamhousev1.ConsumePartitionsResponse) {
	r := f.r
	batches, err := record.SplitStored(res.GetRecordBatches())
	if err != nil {
		err = &Error{Reason: ErrCorruptData, Message: fmt.Sprintf("invalid response from %s: %v", f.node.addr, err)}
	}
	if err = cmp.Or(fromProto(res.GetError()), err); err == nil {
		r.c.recordSuccess()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	f.health.responded = true
	if f.credit -= int(res.GetUsedBytes()); f.creditDueLocked() > 0 {
		f.notify()
	}
	switch c := f.cursors[res.GetCursorId()]; {
	case c == nil:
	case err != nil:
		r.c.recordFailure(f.node, err)
		r.handleErrorLocked(c, err)
	default:
		c.credit -= int(res.GetUsedBytes())
		r.bufferLocked(c.p, res, batches)
	}
}
