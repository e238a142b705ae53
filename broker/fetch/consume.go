package fetch

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

const (
	defaultReadBytes = 1 << 20
	// MaxWait is the longest time that a read may wait for its first record.
	MaxWait = 60 * time.Second
)

// Read is a request to read a partition.
type Read struct {
	Topic     string
	Partition int32
	// PartitionID is the expected id of the partition, or 0 to accept any. A recreated topic has new partition ids, so
	// a read that expects an old id fails.
	PartitionID uint64
	Offset      int64
	// MaxBytes limits the size of the batches in one response. The first batch may exceed it. The default is 1 MiB.
	MaxBytes int32
	// Group is the reader's consumer group, if any. The caller needs read permission on the group. The name is also
	// used as a metric label.
	Group string
	// Wait is how long to wait for the first record if Offset is at the end of the partition.
	Wait time.Duration
	// Isolation is ReadCommitted or ReadUncommitted. Neither returns markers.
	Isolation Isolation
}

// ReadResult is the result of a Read. It holds whole record batches, starting with the first one that has a record at
// or after Offset. It holds none at the end of the partition, or if the read found only markers and aborted batches;
// Offset is then after those. The batches of a compacted partition may be sparse. Compaction and transactions leave
// gaps before and between batches.
type ReadResult struct {
	Batches []byte
	// Offset is the first offset that the caller wants, and End is the offset after the last one.
	Offset, End int64
	MaxBytes    int
	// HighWatermark is the end of the partition for the read's isolation, and Ends has all of its ends. None of them is
	// below LogStart.
	HighWatermark, LogStart int64
	Ends                    shard.Bounds

	limit    int64          // the source of the batches could not serve this offset or later ones
	manifest *fsm.Partition // taken before the batches were read
	remote   *shard.Aborted // set if another node's replica served the read
}

// BatchHandler receives the batches of one read. It returns the offset at which to continue and the number of records
// that it consumed. Any error stops the read; ErrDone stops it successfully.
type BatchHandler func(f *ReadResult) (next int64, records int, err error)

// Read performs a single read, and waits up to r.Wait if there is no record yet. The wait ends before ctx's deadline.
func (rd *Reader) Read(ctx context.Context, r Read, handle BatchHandler) error {
	if r.Wait < 0 || r.Wait > MaxWait {
		return reason.Invalid("max_wait", "got %s; must be between 0 and %s", r.Wait, MaxWait)
	}
	c, err := rd.newCursor(ctx, r)
	if err != nil {
		return err
	}
	_, err = c.next(ctx, routing.FitWait(ctx, r.Wait), handle)
	if errors.Is(err, ErrDone) {
		return nil
	}
	return err
}

// ReadStream reads a partition continuously. With follow, it reads until ctx is done; otherwise it stops at the high
// watermark as of the start of the stream. It calls handle from a single goroutine, and makes the first call even if
// there are no records.
func (rd *Reader) ReadStream(ctx context.Context, r Read, follow bool, handle BatchHandler) error {
	ctx, t := rd.traceStream(ctx, "ConsumeStream")
	readCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var denyErr error
	stop := auth.Watch(ctx, func(ctx context.Context) error { return rd.stillMayRead(ctx, r.Topic, r.Group) }, func(err error) {
		denyErr = err
		cancel()
	})
	err := rd.readStream(readCtx, t, r, follow, handle)
	stop()
	err = cmp.Or(denyErr, err)
	if errors.Is(err, ErrDone) {
		err = nil
	}
	t.end(ctx, err)
	return err
}

func (rd *Reader) readStream(ctx context.Context, t *streamTrace, r Read, follow bool, handle BatchHandler) error {
	c, err := rd.newCursor(ctx, r)
	if err != nil {
		return err
	}
	c.streaming = true
	t.setPartition(c)
	wait := MaxWait
	if !follow {
		// If there is no leader, send the records that are available locally and query the high watermark again later.
		if end, err := c.leaderEnd(ctx); err == nil {
			c.end = end
		}
		wait = 0
	}
	for first := true; first || c.offset < c.end; first = false {
		records, from := 0, c.offset
		highWatermark, err := c.next(t.next(ctx), wait, func(f *ReadResult) (next int64, n int, err error) {
			if len(f.Batches) == 0 && f.Offset == from && !first {
				return f.Offset, 0, nil
			}
			next, records, err = handle(f)
			return next, records, err
		})
		t.records, c.following = t.records+int64(records), follow
		if err != nil {
			return err
		}
		if !follow && c.end == math.MaxInt64 && c.offset >= highWatermark {
			if c.end, err = c.awaitLeaderEnd(ctx); err != nil {
				return err
			}
		}
		if rd.polls.Ended() {
			return c.shuttingDown()
		}
		if err := rd.auth.Wait(ctx, rd.auth.Delay(ctx)); err != nil {
			return err
		}
		if err := c.refresh(ctx); err != nil {
			return err
		}
	}
	return nil
}

// leaderEnd returns the leader's end for the cursor's isolation. It waits at most routing.LeaderTimeout for a leader.
func (c *cursor) leaderEnd(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, routing.LeaderTimeout)
	defer cancel()
	ends, err := c.rd.router.Ends(ctx, c.ref.Partition)
	return c.isolation.End(ends), err
}

// awaitLeaderEnd is like leaderEnd, but searches for as long as a stream may.
func (c *cursor) awaitLeaderEnd(ctx context.Context) (int64, error) {
	var ends shard.Bounds
	err := c.searchAgain(ctx, func(ctx context.Context) (err error) {
		ends, err = c.rd.router.Ends(ctx, c.ref.Partition)
		return err
	})
	return c.isolation.End(ends), err
}

// searchAgain runs a step of a stream whose first search for a leader has failed after routing.LeaderTimeout. A stream
// usually has no deadline, so the step gets the rest of the time for which a unary request would search.
func (c *cursor) searchAgain(ctx context.Context, step func(context.Context) error) error {
	timeout := routing.DefaultDeadline - routing.LeaderTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = routing.FitWait(ctx, time.Until(deadline))
	}
	searchCtx, cancel := c.rd.polls.WithTimeout(ctx, timeout)
	defer cancel()
	err := step(searchCtx)
	if err != nil && c.rd.polls.Ended() {
		return c.shuttingDown()
	}
	return err
}

// searchEndedEarly reports whether a read has found no leader within routing.LeaderTimeout, and its caller still waits.
func searchEndedEarly(ctx context.Context, err error) bool {
	_, hasDeadline := ctx.Deadline()
	return err != nil && reason.Of(err).Reason == reason.NoLeader && !hasDeadline && ctx.Err() == nil
}

func (c *cursor) shuttingDown() error {
	return reason.New(reason.ShuttingDown, "the node is shutting down; resume at offset %d on another node", c.offset)
}

// cursor reads a partition in order.
type cursor struct {
	rd       *Reader
	ref      locate.PartitionRef
	offset   int64 // where the next read starts
	end      int64 // offset after the last record to read
	maxBytes int
	group    string

	isolation Isolation
	streaming bool
	// following is set once a stream without an end has sent its first response.
	following bool
}

func (rd *Reader) newCursor(ctx context.Context, r Read) (*cursor, error) {
	if err := rd.mayRead(ctx, r.Topic, r.Group); err != nil {
		return nil, err
	}
	switch {
	case r.Offset < 0:
		return nil, reason.Invalid("offset", "got %d; must not be negative", r.Offset)
	case r.MaxBytes < 0:
		return nil, reason.Invalid("max_bytes", "got %d; must not be negative", r.MaxBytes)
	}
	if r.Group != "" {
		if err := locate.CheckGroupName(r.Group); err != nil {
			return nil, err
		}
	}
	ref, err := rd.locator.PartitionWithID(ctx, r.Topic, r.Partition, r.PartitionID)
	if err != nil {
		return nil, err
	}
	c := &cursor{rd: rd, ref: ref, offset: r.Offset, end: math.MaxInt64, maxBytes: int(r.MaxBytes), group: r.Group, isolation: r.Isolation}
	if c.maxBytes == 0 {
		c.maxBytes = defaultReadBytes
	}
	c.maxBytes = min(c.maxBytes, rd.cfg.MaxRequestBytes)
	return c, nil
}

// next reads at the cursor, passes the batches to handle and advances the cursor. It returns the high watermark.
func (c *cursor) next(ctx context.Context, wait time.Duration, handle BatchHandler) (highWatermark int64, err error) {
	q := readQuery{
		offset: c.offset, maxBytes: c.maxBytes, wait: wait, isolation: c.isolation,
		streaming: c.streaming, following: c.following,
	}
	f, err := c.rd.readVisible(ctx, c.ref, q, c.end)
	if c.streaming && searchEndedEarly(ctx, err) {
		q.wait = 0 // The timeout of the search must not cut a long poll short.
		err = c.searchAgain(ctx, func(ctx context.Context) (err error) {
			f, err = c.rd.readVisible(ctx, c.ref, q, c.end)
			return err
		})
	}
	if err != nil {
		return 0, err
	}
	return f.HighWatermark, c.deliver(ctx, &f, c.maxBytes, handle)
}

// deliver passes the result of a read of at most maxBytes to handle, and advances the cursor.
func (c *cursor) deliver(ctx context.Context, f *ReadResult, maxBytes int, handle BatchHandler) error {
	if err := c.rd.accountPartition(ctx, c.ref, c.group, len(f.Batches)); err != nil {
		return err
	}
	f.End, f.MaxBytes = c.end, maxBytes
	next, records, err := handle(f)
	if errors.Is(err, ErrUndecodable) {
		e := reason.New(reason.CorruptData, "failed to read topic %q, partition %d: %s", c.ref.Topic.Name, c.ref.Partition.Number, err)
		e.Cause = err
		return e
	}
	c.rd.cfg.CountRecords(c.ref.Topic.Name, c.group, records)
	c.offset = next
	return err
}

// ErrDone is returned by a BatchHandler to stop reading. io.EOF cannot serve this purpose, because a read fails with
// io.EOF if the object store closes the connection.
var ErrDone = errors.New("the reader is done")

// ErrUndecodable is wrapped by a BatchHandler that fails to decode stored batches.
var ErrUndecodable = errors.New("cannot decode the stored batches")

// refresh reloads the partition's metadata. It fails if the topic was deleted or recreated.
func (c *cursor) refresh(ctx context.Context) (err error) {
	c.ref, err = c.rd.locator.PartitionWithID(ctx, c.ref.Topic.Name, c.ref.Partition.Number, c.ref.Partition.ID)
	return err
}
