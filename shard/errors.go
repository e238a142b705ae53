package shard

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/streamhouse/streamhouse/internal/reason"
)

var (
	// ErrUnknownOutcome means that the write may or may not have been stored, because leadership was lost or the caller
	// stopped waiting after the entry was proposed to Raft. Only a batch with a producer id can be retried safely.
	ErrUnknownOutcome = reason.Sentinel(reason.OutcomeUnknown, "outcome of the write is unknown")
	// ErrNotReady means that this node was just elected and is still applying the entries of previous leaders. Nothing
	// was written.
	ErrNotReady = reason.Sentinel(reason.ReplicaNotReady, "leader is not ready yet")
	// errBehindManifest means that the leader cannot tell whether a partition is mirrored, or where its copy ends. Nothing
	// was written.
	errBehindManifest = reason.Sentinel(reason.ReplicaNotReady, "leader has not caught up with the cluster's metadata")
	// ErrLogFull means that the local logs have reached their size limit because uploads are not succeeding. Nothing
	// was written.
	ErrLogFull = reason.Sentinel(reason.LogFull, "local log has reached --log-max-bytes and is waiting for uploads to the object store")
	// errLongBacklog means that a partition has reached maxPendingOffsets. Nothing was written.
	errLongBacklog = reason.Sentinel(reason.LogFull, "too many records of the partition are waiting for uploads to the object store")
	// ErrDiskFull means that the disk has less free space than --disk-min-free. Nothing was written.
	ErrDiskFull = reason.Sentinel(reason.DiskFull, "disk has less free space than --disk-min-free")
	// ErrBelowLocalLogStart means that the offset must be read from the object store, because it is no longer in this
	// replica's memory or log, or because it has been compacted.
	ErrBelowLocalLogStart = errors.New("offset is below the start of the local log")
	// ErrTransactionsUnreadable means that a segment cannot be repaired, because its index is corrupt or missing and has
	// the only list of its aborted transactions.
	ErrTransactionsUnreadable = errors.New("the object's lists of aborted and open transactions are unreadable")
	// ErrRecordMismatch means that the records in this replica's log differ from the segment that the manifest lists
	// for the same offsets.
	ErrRecordMismatch = errors.New("records in the log do not match the manifest")
	// ErrCompacted means that segments cannot be rebuilt from the log, which still has the records that compaction
	// removed from them.
	ErrCompacted = errors.New("compacted segments cannot be rebuilt from the log")
	// ErrBehind means that this replica has not yet applied the entry that contains the offset.
	ErrBehind = errors.New("offset has not been applied on this replica yet")
	// ErrMoved means that a partition or a slot is moving, or belongs to another shard. Nothing was written.
	ErrMoved = reason.Sentinel(reason.Moved, "the partition or consumer group is moving to another shard")
	// ErrClosed means that the shard is stopping. Nothing was written.
	ErrClosed = reason.Sentinel(reason.ShuttingDown, "shard is closed")
)

// NotLeaderError means that this replica does not lead the shard. Nothing was written.
type NotLeaderError struct {
	// Shard is the shard's number.
	Shard uint32
	// Leader is the replica id of the leader, or empty if the leader is unknown.
	Leader string
}

// ErrorReason implements reason.Carrier.
func (e *NotLeaderError) ErrorReason() (reason.Reason, map[string]string) {
	return reason.NotLeader, map[string]string{"shard": strconv.FormatUint(uint64(e.Shard), 10), "leader": e.Leader}
}

// Error implements error.
func (e *NotLeaderError) Error() string {
	if e.Leader == "" {
		return fmt.Sprintf("shard %d has no known leader", e.Shard)
	}
	return fmt.Sprintf("shard %d is led by %s", e.Shard, e.Leader)
}

// MovedError is an ErrMoved that names the partitions of a request that the shard does not serve. None of the request's
// batches was written.
type MovedError struct{ PartitionIDs []uint64 }

// Error implements error.
func (e *MovedError) Error() string {
	return fmt.Sprintf("partition id %d is moving to another shard", e.PartitionIDs[0])
}

// Unwrap returns ErrMoved.
func (e *MovedError) Unwrap() error { return ErrMoved }

func entryError(shard uint32, index uint64, err error) error {
	return fmt.Errorf("shard %d, log index %d: %w", shard, index, err)
}
