package share

import (
	"math"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
)

// DeliverAtHeader is the record header with a due time, in one of the forms of package duetime.
const DeliverAtHeader = "streamhouse-deliver-at"

// A redrive writes a job to its topic again if the original is gone. The copy has RedriveHeader, with the name of the only
// queue that delivers it. Its batch has no producer id and the producer epoch RedriveEpoch, so that other batches need not be
// decoded to look for the header.
const (
	RedriveHeader = "streamhouse-redrive-queue"
	RedriveEpoch  = math.MaxInt16
)

// MovedEpoch is like RedriveEpoch, for a batch of automatic letters that an erasure has appended again.
const MovedEpoch = RedriveEpoch - 1

// MaxHolderBytes limits the name of a holder, which is stored with each of its locks.
const MaxHolderBytes = 255

// Key identifies a share partition.
type Key struct {
	Group       string
	PartitionID uint64
}

// AcquireRequest asks for records of one share partition.
type AcquireRequest struct {
	Key
	// Holder is the member id of a Kafka share session if Session is set, and otherwise the name of a worker.
	Holder  string
	Session bool
	// MaxBytes limits the size of the batches, except for the first.
	MaxRecords, MaxBytes int
	// WholeBatches rounds MaxRecords up to the end of a batch.
	WholeBatches bool
	// Accompanied is set if the response already has other records. If the lowest ready record would be throttled, the
	// fetch then gets none, so the caller must vary the order of its partitions.
	Accompanied bool
	// SkipIsolated passes over the records whose next delivery would be Isolated, and SkipSuspect over all that are not Safe.
	SkipIsolated, SkipSuspect bool
	// Ahead is set if no consumer has asked for the records yet. If their refund fails, their lock expires and counts as a
	// delivery. Such a request therefore locks only first deliveries that are not also the last, and that block no key.
	Ahead bool
	// Generation is the share partition's generation in the caller's view, or 0. A leader with an older view catches up.
	Generation uint64
}

// maxRisk returns the highest risk that the request accepts.
func (r *AcquireRequest) maxRisk() Risk {
	switch {
	case r.SkipSuspect:
		return Safe
	case r.SkipIsolated:
		return Suspect
	}
	return Isolated
}

// Acquired lists the records of one lock. It has no ranges if nothing was locked.
type Acquired struct {
	Generation, LockID uint64
	LockDuration       time.Duration
	// Ranges are sorted, and have a record at every offset. Records is their total length.
	Ranges  []Range
	Records int
	// Batches are sorted, and are the results of Trim. They have the locked records, and possibly others.
	Batches []record.Batch

	suspect, isolated offsetSet
}

// RiskOf returns the risk of one of the locked records.
func (a *Acquired) RiskOf(offset int64) Risk {
	switch c := chunkOf(offset); {
	case a.isolated.mask(c.page)&c.mask != 0:
		return Isolated
	case a.suspect.mask(c.page)&c.mask != 0:
		return Suspect
	}
	return Safe
}

// Range is a range of records with the same delivery count. It includes Last.
type Range struct {
	First, Last int64
	Deliveries  int
}

// Action says what happens to a delivered record. The values are Kafka's acknowledge types.
type Action int8

// Gap reports that an offset has no record, and settles it like Accept.
const (
	Gap Action = iota
	Accept
	Release
	Reject
	Renew
)

// Acknowledgement is a Kafka member's verdict on a range of offsets, which includes Last.
type Acknowledgement struct {
	First, Last int64
	// Actions has one element for the whole range, or one for each offset.
	Actions []Action
}

// Settlement is a worker's verdict on one delivery.
type Settlement struct {
	Generation, LockID uint64
	Offset             int64
	Action             Action
	// DelayMs replaces the backoff of a release, unless it is nil.
	DelayMs *int64
}

// Departure says why a Kafka session no longer fetches from a share partition.
type Departure int

const (
	// Forgotten means that the session continues or is replaced. The member keeps its locks.
	Forgotten Departure = iota
	// Closed means that the member has closed its session, which releases its records.
	Closed
	// Lost is like Closed, but the member may still be working. In an ordered group, its locks are left to expire.
	Lost
)

// Requeued counts the offsets of a call to Requeue.
type Requeued struct {
	// Requeued includes the records that were going to be delivered anyway.
	Requeued int
	// Deleted offsets are below the log start offset, and Unknown ones have never had a record.
	Deleted, Unknown int
}

// State is the state of an unsettled record as users see it. The values are those of the API's UnsettledState.
type State int

// AnyState selects all states. A record that is both blocked and not due counts as Blocked.
const (
	AnyState State = iota
	Ready
	Locked
	Delayed
	Blocked
	Dead
)

// Counts counts unsettled records by their state. It includes those that have not been admitted yet.
type Counts struct{ Ready, Locked, Delayed, Blocked, Dead int64 }

// Lag returns the sum of the counts.
func (c Counts) Lag() int64 { return c.Ready + c.Locked + c.Delayed + c.Blocked + c.Dead }

// Stats describes a share partition.
type Stats struct {
	Counts
	Generation             uint64
	StartOffset, EndOffset int64
	OldestDueAge           time.Duration
	// Full is set if a limit on unsettled records keeps further records from being read.
	Full bool
	// DeadLetterError says why the dead letters cannot be stored, or is empty.
	DeadLetterError string
	// BehindTransaction is the part of Blocked that waits for an open transaction. Unexamined is the part of Ready that may
	// turn out to be in another state.
	BehindTransaction, Unexamined int64
	Drops                         fsm.ShareDrops
}

// Unsettled describes a record that has been read or surveyed, but not settled.
type Unsettled struct {
	Offset     int64
	State      State
	Deliveries int
	Holder     string
	// DueMs is when a delayed record is due or a lock expires, and 0 in the other states.
	DueMs int64
}
