package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Writer is the part of a replica that handles leadership and writes. Implementations must be safe for concurrent use.
type Writer interface {
	// Leader returns the replica id of the last known leader.
	Leader() (replicaID string, ok bool)
	// LedTerm returns the current term if this replica is the leader and ready to serve requests, and 0 otherwise.
	LedTerm() uint64
	// Append stores batches. Any error other than shard.ErrUnknownOutcome means that nothing was written.
	Append(ctx context.Context, batches []shard.AppendBatch, durable bool) ([]shard.AppendResult, error)
	// BeginAppend starts an Append, and blocks only for a move. Appends are stored in the order in which they were
	// started, but an append may succeed although an earlier one failed. The caller must call wait exactly once, and
	// must not modify the batches until wait returns.
	BeginAppend(ctx context.Context, batches []shard.AppendBatch, durable bool) (wait func(context.Context) ([]shard.AppendResult, error), err error)
	// Flush uploads pending records immediately, and returns once all of the partition's records below end are in the
	// object store.
	Flush(ctx context.Context, partitionID uint64, end int64) error
	// LeaderHighWatermark returns a high watermark that includes every record acknowledged before the call.
	LeaderHighWatermark(partitionID uint64) (int64, error)
	// TransferLeadership transfers the shard's leadership to another replica.
	TransferLeadership(ctx context.Context, replicaID string) error
}

// Reader reads the records that a leader or follower has applied. Implementations must be safe for concurrent use.
type Reader interface {
	// HighWatermark returns the high watermark that this replica has applied.
	HighWatermark(partitionID uint64) int64
	// Holds reports whether the partition is neither moving nor gone in this replica's applied state.
	Holds(partitionID uint64) bool
	// LocalStart returns the first offset that Read can return, or the high watermark if this replica stores no records.
	LocalStart(partitionID uint64) int64
	// WaitHighWatermark blocks until this replica's high watermark reaches atLeast or ctx is done.
	WaitHighWatermark(ctx context.Context, partitionID uint64, atLeast int64) error
	// Watch makes a non-blocking send on the channel changed whenever the high watermark of one of the partitions
	// advances or this replica loses leadership. Call stop to end the watch.
	Watch(partitionIDs []uint64, changed chan<- struct{}) (stop func())
	// Read returns whole batches, starting with the batch that contains offset. The caller owns the result.
	Read(ctx context.Context, partitionID uint64, offset int64, maxBytes int) ([]byte, error)
	// ReadShared is like Read but does not copy. ok is false unless the batches are in memory.
	ReadShared(partitionID uint64, offset int64, maxBytes int) (found record.SharedBatches, ok bool)
	// FindTime returns the first record at or after a timestamp, among the records that have not been uploaded.
	FindTime(ctx context.Context, partitionID uint64, timestampMs int64) (offset, foundMs int64, found bool, err error)
}

// Replica is this node's replica of a shard. *shard.Shard implements it.
type Replica interface {
	Writer
	Reader
	GroupLeader
	TransactionReplica
	MoveLeader
	// AppliedIndex returns the last Raft index that this replica has applied.
	AppliedIndex() uint64
	// InSync returns the ids of the in-sync replicas, including this one. It returns nil on a follower.
	InSync() []string
	// Producers returns the idempotent producers of partitions from this replica's applied state. It also works on
	// followers.
	Producers(partitionIDs []uint64) map[uint64][]shard.ProducerInfo
	// HasBatch reports whether the replica has applied an earlier attempt of an idempotent batch.
	HasBatch(partitionID uint64, b record.Batch) bool
	// HasProducer reports whether the replica has the state of a producer in a partition.
	HasProducer(partitionID uint64, producerID int64) bool
	// Usage returns the sizes of partitions. It fails unless this replica is the leader.
	Usage(ctx context.Context, q shard.UsageQuery) ([]shard.Usage, error)
	// AppliedProgress returns the progress of all consumer groups from this replica's applied state. It also works on
	// followers.
	AppliedProgress() []group.Progress
	// GroupCoordinator returns the coordinator for Kafka clients, which connect directly to the leader.
	GroupCoordinator() *group.Coordinator
}

var _ Replica = (*shard.Shard)(nil)

// Replicas finds this node's shard replicas. *host.Host implements it. Implementations must be safe for concurrent use.
type Replicas interface {
	// Local returns the running replica of a shard. It returns false until the replica has joined its Raft group.
	Local(number uint32) (Replica, bool)
}

// Peers provides clients for other nodes. *peer.Pool implements it. Implementations must be safe for concurrent use.
type Peers interface {
	Client(nodeID string) (nodev1.NodeServiceClient, error)
}

// Leader is the leader of a shard, on this node or another. Its methods fail with NOT_LEADER if the replica has lost
// leadership.
type Leader interface {
	// Append stores batches, as Writer.Append does.
	Append(ctx context.Context, batches []shard.AppendBatch, durable bool) ([]shard.AppendResult, error)
	// Ends returns the ends of a partition, whose high watermark includes every record acknowledged before the call.
	Ends(ctx context.Context, partitionID uint64) (shard.Bounds, error)
	// Usage returns the sizes of partitions, or ErrNoUsage if the leader runs an older release.
	Usage(ctx context.Context, q shard.UsageQuery) ([]shard.Usage, error)
	// Fetch reads a partition from another node. If the leader is on this node, it returns ErrLocalLeader, and the
	// caller reads the replica directly.
	Fetch(ctx context.Context, f Fetch) (FetchResult, error)
	// FindTime returns the first record at or after a timestamp, among the records that have not been uploaded.
	FindTime(ctx context.Context, partitionID uint64, timestampMs int64) (FindTimeResult, error)
	// Probe returns high watermarks and record timestamps, with one result for each probe.
	Probe(ctx context.Context, probes []lag.Probe) ([]lag.ProbeResult, error)
	// TransferLeadership transfers the shard's leadership to another replica.
	TransferLeadership(ctx context.Context, replicaID string) error
	GroupLeader
	TransactionLeader
	MoveLeader
}

// GroupLeader coordinates the consumer groups of a shard.
type GroupLeader interface {
	// RunGroup applies a command to a group.
	RunGroup(ctx context.Context, cmd group.Command) (group.Result, error)
	// Groups returns the named groups, or all groups if names is empty.
	Groups(ctx context.Context, names []string) ([]group.NamedState, error)
	// CommitOffsets atomically stores a group's offsets.
	CommitOffsets(ctx context.Context, group string, committer group.Committer, offsets []group.Offset) error
	// Offsets returns a group's offsets for the given partitions, or for all partitions if ids is empty.
	Offsets(ctx context.Context, group string, ids []uint64) ([]group.Offset, error)
}

// Fetch requests whole batches of a partition, starting with the batch that contains Offset. At the high watermark, the
// leader waits up to WaitMs for a record.
type Fetch struct {
	PartitionID uint64
	Offset      int64
	MaxBytes    int
	WaitMs      int64
	// Committed makes the visible end take the place of the high watermark, and requests the aborted ranges.
	Committed bool
}

// FetchResult is the response to a Fetch.
type FetchResult struct {
	Batches []byte
	// Aborted has the replica's ends. For a committed fetch, it also has the ranges from the requested offset onwards.
	shard.Aborted
}

// FindTimeResult is the first record at or after a timestamp. Offset is -1 if there is no such record below
// HighWatermark.
type FindTimeResult struct {
	Offset, TimestampMs int64
	shard.Bounds
	// Transactional is set if the partition has ever had a transactional batch, so the record may be aborted or a marker.
	Transactional bool
}
