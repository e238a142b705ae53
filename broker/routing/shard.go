package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/share"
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
	// BeginAppend starts an Append, and blocks only for a move or a mirror. Appends are stored in the order in which they were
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
	// Watch makes a non-blocking send on the channel changed whenever the high watermark of one of the partitions
	// advances or this replica loses leadership. Call stop to end the watch.
	Watch(partitionIDs []uint64, changed chan<- struct{}) (stop func())
	// WatchFunc is like Watch, but calls changed, which must neither block nor use the replica.
	WatchFunc(partitionIDs []uint64, changed func()) (stop func())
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
	TransactionReplica
	// CatchUp waits until the leader's ends include the records that a mirror has committed. Without it, an offset above
	// those ends may still be valid.
	CatchUp(ctx context.Context, partitionID uint64) error
	// HandOver logs an entry that the source of a move has sent, and returns the Raft term.
	HandOver(ctx context.Context, entry []byte) (term uint64, err error)
	// ForgetProducers prepares trashed partitions for their restore, and returns the Raft term.
	ForgetProducers(ctx context.Context, partitionIDs []uint64, renamed bool) (term uint64, err error)
	// AppliedIndex returns the last Raft index that this replica has applied.
	AppliedIndex() uint64
	// HeardLeader returns the replica id and the term of the leader whose heartbeats this replica receives, or "" and 0.
	HeardLeader() (replicaID string, term uint64)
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
	// GroupCoordinator returns the coordinator of the shard's consumer groups.
	GroupCoordinator() *group.Coordinator
	// Queues returns the leader of the shard's share partitions. Its methods fail on a follower.
	Queues() *share.Leader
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
