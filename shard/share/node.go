package share

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Node is what a Leader needs from the layers above the shard. It must be safe for concurrent use.
type Node interface {
	// ReadBatches reads from a partition that this node leads, without waiting for new records. On behalf of
	// BeginAcquire, it gets the context of that call, and the Leader keeps no reference to the batches.
	ReadBatches(ctx context.Context, req ReadRequest) (ReadResult, error)
	// WriteDeadLetters appends letters, which are sorted by offset, to the topic that cfg names, or else to the
	// automatic one. It returns how many of the first letters are committed, which is at least one unless it fails. The
	// originals may have been deleted. It may reorder letters, to pass over those that it cannot store.
	WriteDeadLetters(ctx context.Context, key Key, cfg groupconfig.Share, letters []Letter) (stored int, err error)
}

// ReadRequest asks for whole batches, starting with the first one that ends after Offset.
type ReadRequest struct {
	PartitionID uint64
	// Offset is below the high watermark, and with Committed below the last stable offset.
	Offset int64
	// MaxBytes does not apply to the first batch.
	MaxBytes int
	// Committed asks for ReadResult.Aborted.
	Committed bool
	// Sequential is set if the following batches will be read next, so that prefetching them pays off.
	Sequential bool
	// Buffers may receive the batches, unless it is nil.
	Buffers *buffers.Lease
}

// ReadResult has consecutive batches as they are stored, including markers and aborted batches.
type ReadResult struct {
	Batches []record.Batch
	// Aborted covers the batches that were below the last stable offset when the read began.
	Aborted record.AbortedSet
	// Next is where the following read starts. The offsets from ReadRequest.Offset up to Next that Batches lacks have been
	// removed permanently. It may be 0 if there are batches.
	Next int64
	// Lost is set instead of Batches if a recovery could not restore those offsets.
	Lost bool
	// Resolve returns the segment that holds an offset of the batches, given the page reference that does. It returns the
	// reference if the page is lost. It uses the context of the read, and is nil if there are no batches.
	Resolve func(ref *fsm.Segment, offset int64) (*fsm.Segment, error)
}

// Letter identifies a record that has failed permanently.
type Letter struct {
	Offset     int64
	Deliveries int
	Cause      Cause
	// Gone is set by WriteDeadLetters if the record has been deleted, so that its job is lost despite the letter.
	Gone bool
}

// Cause says why a record has failed permanently.
type Cause int

const (
	// Exhausted means that the record has reached the delivery limit.
	Exhausted Cause = iota
	// Rejected means that a consumer has rejected the record.
	Rejected
	// MalformedDueTime means that the record's DeliverAtHeader has no plausible reading.
	MalformedDueTime
	// LateDueTime means that retention would delete the record before it is due.
	LateDueTime
)
