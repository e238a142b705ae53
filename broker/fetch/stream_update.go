package fetch

import (
	"container/list"
	"context"
	"math"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// maxCursors limits the cursors of a stream. It matters only for partitions that do not exist, because a stream has at
// most one cursor for each partition.
const maxCursors = fsm.MaxTotalPartitions

// maxCursorTopicBytes limits the name that a cursor holds until its error is sent. No topic has such a long name.
const maxCursorTopicBytes = 255

// StreamUpdate is a request of a stream's client. Its fields are applied in order, and unknown IDs are ignored.
type StreamUpdate struct {
	Close []uint64
	// Open replaces any cursors that the stream has for the same partitions.
	Open          []Cursor
	Pause, Resume []uint64
	CreditBytes   int64
	CursorCredits []CursorCredit
}

// Cursor describes a cursor of a stream. The fields that it shares with Read have the same meaning.
type Cursor struct {
	// ID is chosen by the client.
	ID          uint64
	Topic       string
	Partition   int32
	PartitionID uint64
	Offset      int64
	MaxBytes    int32
	// WindowBytes is the cursor's initial credit, or 0 for no limit.
	WindowBytes int64
}

// CursorCredit adds credit to a cursor.
type CursorCredit struct {
	ID    uint64
	Bytes int64
}

type cursorState uint8

const (
	idle cursorState = iota
	queued
	running
	parked
	closed
)

// streamCursor is the state of a Cursor. While it is running, position belongs to its worker.
type streamCursor struct {
	Cursor

	position *cursor // nil until a worker has authorized the read and found the partition
	state    cursorState
	paused   bool
	credit   credit
	failure  error // is sent instead of further records
	// overQuota means that a read was dropped for the quota since its last response. Only its worker uses it.
	overQuota bool

	lane    *lane         // set while it is queued
	element *list.Element // its place in that lane
	ticket  uint64        // orders the queued cursors of all lanes
	// interrupt cancels the read of a running cursor, or the wait of a parked one.
	interrupt func()
}

// credit is the number of bytes that a client is ready to receive. The last response may make it negative.
type credit int64

const unlimited credit = math.MaxInt64

func newCredit(windowBytes int64) credit {
	if windowBytes == 0 {
		return unlimited
	}
	return credit(windowBytes)
}

// add adds bytes, which may be negative. Credit that would overflow becomes unlimited.
func (c *credit) add(bytes int64) {
	switch {
	case *c == unlimited:
	case bytes > 0 && *c > unlimited-credit(bytes):
		*c = unlimited
	default:
		*c += credit(bytes)
	}
}

// apply applies a request. An error ends the stream.
func (s *stream) apply(u StreamUpdate) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	each := func(ids []uint64, change func(*streamCursor)) {
		for _, id := range ids {
			if c := s.cursors[id]; c != nil {
				change(c)
			}
		}
	}
	each(u.Close, s.closeLocked)
	for _, c := range u.Open {
		if err := s.openLocked(c); err != nil {
			return err
		}
	}
	each(u.Pause, func(c *streamCursor) { c.paused = true })
	each(u.Resume, func(c *streamCursor) {
		c.paused = false
		s.scheduleLocked(c)
	})
	if u.CreditBytes < 0 {
		return reason.Invalid("credit_bytes", "got %d; must not be negative", u.CreditBytes)
	}
	s.credit.add(u.CreditBytes)
	for _, grant := range u.CursorCredits {
		if grant.Bytes < 0 {
			return reason.Invalid("cursor_credits", "got %d bytes for cursor %d; must not be negative", grant.Bytes, grant.ID)
		}
		if c := s.cursors[grant.ID]; c != nil {
			c.credit.add(grant.Bytes)
			s.scheduleLocked(c)
		}
	}
	s.dispatchLocked()
	return nil
}

// openLocked adds a cursor. Its worker checks everything that concerns only its own partition.
func (s *stream) openLocked(spec Cursor) error {
	if spec.ID == 0 || s.cursors[spec.ID] != nil {
		return reason.Invalid("open", "got the cursor ID %d; must be neither 0 nor the ID of an open cursor", spec.ID)
	}
	if len(spec.Topic) > maxCursorTopicBytes {
		spec.Topic = string([]rune(spec.Topic[:maxCursorTopicBytes])) + "..." // The conversion repairs a character that was cut.
	}
	if replaced := s.topics[spec.Topic][spec.Partition]; replaced != nil {
		s.closeLocked(replaced)
	}
	if len(s.cursors) >= maxCursors {
		return reason.Invalid("open", "the stream already has %d cursors, which is the limit", len(s.cursors))
	}
	c := &streamCursor{Cursor: spec, credit: newCredit(spec.WindowBytes)}
	switch { // A negative size would never get a worker.
	case spec.WindowBytes < 0:
		c.failure = reason.Invalid("window_bytes", "got %d; must not be negative", spec.WindowBytes)
	case spec.MaxBytes < 0:
		c.failure = reason.Invalid("max_bytes", "got %d; must not be negative", spec.MaxBytes)
	}
	if s.topics[c.Topic] == nil {
		s.topics[c.Topic] = make(map[int32]*streamCursor)
	}
	s.cursors[c.ID], s.topics[c.Topic][c.Partition] = c, c
	s.scheduleLocked(c)
	return nil
}

// closeLocked removes a cursor. Its worker sends nothing unless it has already started to.
func (s *stream) closeLocked(c *streamCursor) {
	s.detachLocked(c)
	c.state = closed
	delete(s.cursors, c.ID)
	if delete(s.topics[c.Topic], c.Partition); len(s.topics[c.Topic]) == 0 {
		delete(s.topics, c.Topic)
	}
}

// failLocked makes a cursor that is not running send err instead of further records.
func (s *stream) failLocked(c *streamCursor, err error) {
	s.detachLocked(c)
	c.failure = err
	s.scheduleLocked(c)
}

// detachLocked takes a cursor out of its lane, or interrupts its read or its wait, and makes it idle.
func (s *stream) detachLocked(c *streamCursor) {
	if c.lane != nil {
		c.lane.queue.Remove(c.element)
	}
	if c.interrupt != nil {
		c.interrupt()
	}
	c.state, c.lane, c.element, c.interrupt = idle, nil, nil, nil
}

// parkLocked makes a cursor at the end of its partition wait for a record.
func (s *stream) parkLocked(c *streamCursor) {
	at := c.position
	if err := checkOpen(s.rd.meta.View(), at.ref); err != nil { // checkTopic may have skipped the cursor while it ran.
		s.failLocked(c, err)
		return
	}
	c.interrupt = s.rd.tails.Watch(s.rd.locator.Relocate(at.ref.Partition), at.isolation, at.offset, func(err error) {
		s.wake(c, err)
	})
	if c.interrupt == nil {
		s.scheduleLocked(c)
	} else {
		c.state = parked
	}
}

// wake queues a parked cursor. It runs on a session that other clients share, and so does not wait while this stream
// applies a large request. The goroutine that waits instead needs no join, because it ignores a closed cursor.
func (s *stream) wake(c *streamCursor, err error) {
	wakeAndUnlock := func() {
		defer s.mu.Unlock()
		if c.state == parked {
			c.state, c.interrupt, c.failure = idle, nil, err
			s.scheduleLocked(c)
			s.dispatchLocked()
		}
	}
	if s.mu.TryLock() {
		wakeAndUnlock()
		return
	}
	go func() {
		s.mu.Lock()
		wakeAndUnlock()
	}()
}
