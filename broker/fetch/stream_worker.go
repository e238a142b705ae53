package fetch

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// A read has a timeout, because the heartbeats continue while it hangs, so only an error tells the client to try
	// another node. The maximum is the time that the Go client can allow for a long poll.
	defaultReadTimeout = 10 * time.Second
	maxReadTimeout     = 65 * time.Second
	// While a client does not read, a worker with records checks every turnCheckInterval whether the node needs their
	// memory. It drops them if so, and in any case after maxTurnWait.
	turnCheckInterval = 100 * time.Millisecond
	maxTurnWait       = 10 * time.Second
)

// errNotSent means that a worker has dropped the result of its read, so that the cursor must read again.
var errNotSent = errors.New("the records were not sent")

// work runs jobs for as long as there are any, which saves a goroutine for each read.
func (s *stream) work(j *job) {
	for j != nil {
		var atEnd bool
		var err error
		if j.failure == nil {
			atEnd, err = s.read(j.ctx, j)
		} else if err = s.inTurn(j.ctx, func() error { return s.client.SendError(&j.Cursor, j.failure) }); err != nil && j.ctx.Err() == nil {
			s.end(err)
		}
		j = s.finish(j, atEnd, err)
	}
}

// finish moves a cursor to its next state, and returns the worker's next job or nil.
func (s *stream) finish(j *job, atEnd bool, err error) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	j.from.workers--
	j.from.reservedBytes -= int64(j.maxBytes)
	s.releaseLocked(j)
	if c := j.streamCursor; c.state != closed {
		s.detachLocked(c)
		switch {
		case c.failure != nil:
			s.closeLocked(c)
		case errors.Is(err, errNotSent):
			s.queueLocked(c, c.ticket)
		case err != nil:
			if j.outage == nil && j.from.isOutage(err) {
				j.from.outage, j.from.outageTicket = err, s.lastTicket
			}
			s.failLocked(c, err)
		case atEnd:
			s.parkLocked(c)
		default:
			s.scheduleLocked(c)
		}
	}
	next := s.nextJobLocked()
	s.dispatchLocked()
	return next
}

// read reads once at a cursor and sends the result. It reports whether the cursor has reached the end of its partition.
func (s *stream) read(ctx context.Context, j *job) (atEnd bool, err error) {
	defer grpcserver.RecoverPanic(&err)
	defer time.AfterFunc(blockedAfter, func() { s.releaseBlocked(j) }).Stop()
	if j.overQuota && s.awaitOverdraft(ctx, j.from) {
		j.passOverdraft = sync.OnceFunc(func() { <-s.overdraft })
		defer j.passOverdraft()
		defer j.from.overdrawing.Store(false)
	}
	if err := s.rd.auth.Wait(ctx, s.rd.auth.Delay(ctx)); err != nil {
		return false, err
	}
	ctx, response := s.Responses.WithResponse(ctx)
	defer response.End()
	f, err := s.readInTime(ctx, j)
	if err != nil {
		return false, err
	}
	at, end := j.position, f.HighWatermark
	if len(f.Batches) == 0 && f.Offset == at.offset && at.following {
		return at.offset >= end, nil
	}
	if !s.awaitTurn(ctx) {
		response.End()
		_ = s.inTurn(ctx, func() error { return nil }) // Reading again is pointless until the client has read.
		return false, errNotSent
	}
	defer func() { <-s.turn }()
	err = s.send(ctx, j, f, response)
	return at.offset >= end, err
}

// readInTime applies the read timeout to locateAndRead. It cancels the read instead of giving it a deadline, until
// which it would search for a leader.
func (s *stream) readInTime(ctx context.Context, j *job) (ReadResult, error) {
	timeout := cmp.Or(s.ReadTimeout, defaultReadTimeout)
	readCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(timeout, cancel).Stop()
	if j.passOverdraft != nil {
		defer time.AfterFunc(blockedAfter, j.passOverdraft).Stop()
	}
	f, err := s.locateAndRead(readCtx, j)
	if err != nil && readCtx.Err() != nil && ctx.Err() == nil && reason.Of(err).Reason == reason.Canceled {
		err = reason.New(reason.DeadlineExceeded, "the read did not finish within %s", timeout)
	}
	return f, err
}

// locateAndRead reads at a cursor without waiting for new records. Locating a partition that this node does not know
// needs the metadata leader, so it can block as long as the read itself.
func (s *stream) locateAndRead(ctx context.Context, j *job) (f ReadResult, err error) {
	if j.position == nil {
		j.position, err = s.rd.newCursor(ctx, Read{
			Topic: j.Topic, Partition: j.Partition, PartitionID: j.PartitionID, Offset: j.Offset, Group: s.Group, Isolation: s.Isolation,
		})
	} else {
		err = j.position.refresh(ctx)
	}
	if err != nil {
		return f, err
	}
	at := j.position
	if j.outage != nil && (j.from.key == historyLane || at.offset >= s.Isolation.End(s.rd.knownEnds(at.ref.Partition))) {
		return f, j.outage
	}
	return s.rd.readVisible(ctx, at.ref, readQuery{
		offset: at.offset, maxBytes: j.maxBytes, isolation: at.isolation, following: at.following,
		transferTime: routing.LeaderTimeout - routing.QueryTimeout,
	}, at.end)
}

// awaitTurn acquires s.turn for a worker that holds records. It returns false if the worker should drop them instead,
// so that a client that stops reading holds only the responses that gRPC has accepted.
func (s *stream) awaitTurn(ctx context.Context) bool {
	select {
	case s.turn <- struct{}{}:
		return true
	default:
	}
	tick := time.NewTicker(turnCheckInterval)
	defer tick.Stop()
	for since := time.Now(); ; {
		select {
		case s.turn <- struct{}{}:
			return true
		case <-ctx.Done():
			return false
		case <-tick.C:
			if s.Responses.UnderPressure() || time.Since(since) >= maxTurnWait {
				return false
			}
		}
	}
}

// send sends the result of a read, unless the cursor was paused or closed during the read, or other responses have used
// the credit or the quota. The caller holds s.turn, so this stream cannot use either of them now.
func (s *stream) send(ctx context.Context, j *job, f ReadResult, response *inflight.Response) error {
	if j.passOverdraft == nil && len(f.Batches) > 0 && s.rd.auth.MaxResponseBytes(ctx, access.ConsumeBytes) == 0 {
		j.overQuota = true
		return errNotSent
	}
	s.mu.Lock()
	wanted := j.state == running && !j.paused && s.credit > 0
	s.mu.Unlock()
	if !wanted {
		return errNotSent
	}
	j.overQuota = false
	return j.position.deliver(ctx, &f, j.maxBytes, func(f *ReadResult) (int64, int, error) {
		next, records, used, err := s.client.SendRecords(&j.Cursor, f, response)
		if err != nil {
			return next, 0, err
		}
		j.position.following = true
		s.mu.Lock()
		defer s.mu.Unlock()
		s.credit.add(-int64(used))
		j.credit.add(-int64(used))
		s.trace.records += int64(records)
		return next, records, nil
	})
}

// awaitOverdraft acquires s.overdraft, with which a worker may send although its user is in debt. It returns false if
// the worker must read without that right.
//
// All workers wait for the same debt, so if all of them could send, the stream would exceed its quota by dozens of
// responses. If none could, the user's other readers would starve the stream, because they keep the user in debt. The
// cursors whose records were dropped therefore take turns to act like one such reader, which waits for the current
// debt, reads, and sends.
//
// A read that blocks keeps its right, but passes s.overdraft on, so that it does not stop the other lanes. Until it
// ends, no other worker of its lane gets the right. They would block in turn, and then all send at once.
func (s *stream) awaitOverdraft(ctx context.Context, l *lane) bool {
	select {
	case s.overdraft <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	if l.overdrawing.Swap(true) {
		<-s.overdraft
		return false
	}
	return true
}
