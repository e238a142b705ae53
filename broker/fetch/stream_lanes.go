package fetch

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// The queued cursors of a stream run in the order in which they were queued, and a cursor with more records goes to the
// back after each read. Partitions therefore take turns.
//
// A single queue would not do, because a read can block for seconds, if a shard has no leader or the object store is
// down. The cursors are divided into lanes by what they may wait for. A lane has a limited number of workers, so a
// blocked lane does not stop the others.
//
// A running read reserves credit, so that the stream reads no more than it may send. A lane reserves at most half of
// the window, and a read that blocks gives its credit back to the other lanes. Its result is dropped if they have used
// it.

const (
	// blockedAfter is how long a read keeps the stream's credit reserved.
	blockedAfter = 250 * time.Millisecond
	// maxStreamReadBytes limits the total size of a stream's reads that are running and not blocked.
	maxStreamReadBytes = 16 << 20
	// minShareBytes is the smallest share of a lane that a read gets, unless the credit is lower.
	minShareBytes = 64 << 10
	// shardWorkers limits the concurrent reads in a lane, except for those from the object store. These spend most of
	// their time waiting, and are limited by historyWorkers.
	shardWorkers   = 4
	historyWorkers = 32
)

// laneKey is the number of a shard, or one of the constants.
type laneKey int64

const (
	historyLane laneKey = -1 - iota // reads from the object store
	unknownLane                     // partitions that are not in this node's metadata, which need a barrier
	errorLane                       // cursors that only send their failure
)

type lane struct {
	key           laneKey
	queue         list.List // of *streamCursor
	workers       int
	reservedBytes int64
	// outage is the error of a read that found no leader or no object store. It also applies to the cursors with tickets
	// up to outageTicket, which have waited at the same time. Otherwise, each of them would block for just as long.
	outage       error
	outageTicket uint64
	// overdrawing is set while one of the lane's jobs may send although the user is in debt.
	overdrawing atomic.Bool
}

func (l *lane) maxWorkers() int {
	if l.key == historyLane {
		return historyWorkers
	}
	return shardWorkers
}

// isOutage reports whether the error of a read concerns the whole lane, and not only its partition.
func (l *lane) isOutage(err error) bool {
	e := reason.Of(err)
	if l.key == historyLane {
		return e.Reason == reason.ObjectStoreUnavailable
	}
	return l.key >= 0 && e.Reason == reason.NoLeader && !errors.Is(err, errReadAgain) && !locate.IsMoved(e.Cause)
}

// job is the next step of a running cursor.
type job struct {
	*streamCursor

	ctx      context.Context //nolint:containedctx // It is canceled if the cursor is closed.
	from     *lane
	maxBytes int
	outage   error
	released bool // maxBytes no longer counts in stream.reservedBytes
	// passOverdraft is set if the job may send while the user is in debt. Its first call releases stream.overdraft.
	passOverdraft func()
}

// mayRun reports whether a cursor has something to do, apart from the stream's credit.
func (c *streamCursor) mayRun() bool { return c.failure != nil || !c.paused && c.credit > 0 }

// scheduleLocked queues a cursor if it is idle and may run.
func (s *stream) scheduleLocked(c *streamCursor) {
	s.lastTicket++
	s.queueLocked(c, s.lastTicket)
}

// queueLocked is like scheduleLocked, but a cursor that keeps its ticket also keeps its place at the front.
func (s *stream) queueLocked(c *streamCursor, ticket uint64) {
	if c.state != idle || !c.mayRun() {
		return
	}
	key := s.laneOf(c)
	if s.lanes[key] == nil {
		s.lanes[key] = &lane{key: key}
	}
	if c.state, c.lane = queued, s.lanes[key]; ticket == c.ticket {
		c.element = c.lane.queue.PushFront(c)
	} else {
		c.element, c.ticket = c.lane.queue.PushBack(c), ticket
	}
}

func (s *stream) laneOf(c *streamCursor) laneKey {
	view := s.rd.meta.View()
	id, _ := view.PartitionID(c.Topic, c.Partition)
	p, ok := view.Partition(id)
	offset := c.Offset
	if c.position != nil {
		offset = c.position.offset
	}
	switch {
	case c.failure != nil:
		return errorLane
	case !ok:
		return unknownLane
	case offset < p.UploadedEnd && offset < s.rd.endOfHistory(p):
		return historyLane
	default:
		return laneKey(p.Shard)
	}
}

// dispatchLocked starts a worker for each job that can run.
func (s *stream) dispatchLocked() {
	for j := s.nextJobLocked(); j != nil; j = s.nextJobLocked() {
		s.wg.Go(func() { s.work(j) })
	}
}

// nextJobLocked takes the cursor that has been queued longest, among the lanes that can run one. It returns nil if
// there is none.
func (s *stream) nextJobLocked() *job {
	for s.ctx.Err() == nil {
		var c *streamCursor
		for key, l := range s.lanes {
			front := l.queue.Front()
			if front == nil && l.workers == 0 {
				delete(s.lanes, key)
			}
			if front == nil || l.workers >= l.maxWorkers() || key != errorLane && s.freeBytes(l) <= 0 {
				continue
			}
			if head := front.Value.(*streamCursor); c == nil || head.ticket < c.ticket {
				c = head
			}
		}
		if c == nil {
			break
		}
		from := c.lane
		if s.detachLocked(c); c.mayRun() { // It may have been paused in the queue.
			return s.startLocked(c, from)
		}
	}
	return nil
}

func (s *stream) startLocked(c *streamCursor, from *lane) *job {
	j := &job{streamCursor: c, from: from}
	from.workers++
	if c.failure == nil {
		share := max(s.laneBytes()/int64(min(from.workers+from.queue.Len(), from.maxWorkers())), minShareBytes)
		wanted := min(cmp.Or(int64(c.MaxBytes), defaultReadBytes), int64(s.rd.cfg.MaxRequestBytes))
		j.maxBytes = int(min(wanted, share, int64(c.credit), s.freeBytes(from)))
	}
	if c.ticket <= from.outageTicket {
		j.outage = from.outage
	}
	from.reservedBytes += int64(j.maxBytes)
	s.reservedBytes += int64(j.maxBytes)
	c.state = running
	j.ctx, c.interrupt = context.WithCancel(s.trace.next(s.ctx))
	return j
}

// releaseLocked ends the reservation of the stream's credit for a job. It is idempotent.
func (s *stream) releaseLocked(j *job) {
	if !j.released {
		j.released = true
		s.reservedBytes -= int64(j.maxBytes)
	}
}

// releaseBlocked lets other lanes use the credit of a job that is still running.
func (s *stream) releaseBlocked(j *job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseLocked(j)
	s.dispatchLocked()
}

// laneBytes returns the limit on the total size of the running reads in a lane.
func (s *stream) laneBytes() int64 {
	return (min(int64(newCredit(s.WindowBytes)), maxStreamReadBytes) + 1) / 2
}

// freeBytes returns how much another read in a lane may return.
func (s *stream) freeBytes(l *lane) int64 {
	return min(min(int64(s.credit), maxStreamReadBytes)-s.reservedBytes, s.laneBytes()-l.reservedBytes)
}
