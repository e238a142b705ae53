package shard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/trace"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/shard/upload"
)

// Settings are the node settings that apply to shards. A new setting needs a field here and a row in the table in
// node/config.
type Settings struct {
	// The leader starts an upload when UploadBytes are pending or a record has waited for UploadInterval.
	UploadBytes    int64
	UploadInterval time.Duration
	// UploadMemoryBytes is the size of the node's UploadMemory.
	UploadMemoryBytes int64
	// MaxCommitDelay is the limit of the node's CommitDelay.
	MaxCommitDelay time.Duration
	// GroupOffsetsRetention is how long an unused committed offset is kept at least. Zero means forever.
	GroupOffsetsRetention time.Duration
	// UndeleteWindow is how long the previous offsets of a consumer group are kept after a reset. Zero keeps none.
	UndeleteWindow time.Duration
	// GroupInitialDelay is how long the first member of an empty classic group waits for more members.
	GroupInitialDelay time.Duration
	// TransactionalIDRetention is how long an idle transactional id is kept. Zero means txn.DefaultIDRetention.
	TransactionalIDRetention time.Duration
	// CheckpointBytes is the log size that triggers a checkpoint. The checkpoint truncates the log, except for the
	// newest LogRetainBytes.
	CheckpointBytes int64
	LogRetainBytes  int64
	// LogRetainAge is the age by which an uploaded record has left the replica's disk and memory, regardless of
	// LogRetainBytes. Zero means no limit.
	LogRetainAge time.Duration
	// LogMaxBytes limits the size of the logs, and TailBytes limits the memory for the newest batches. Both limits
	// apply to the total over all shards of the node.
	LogMaxBytes int64
	TailBytes   int64
	// DiskMinFree is the free disk space, in bytes, below which the node rejects records.
	DiskMinFree int64
}

// Config describes a shard's replica. All fields are required unless noted otherwise.
type Config struct {
	// Shard is the shard number, starting at 0.
	Shard uint32
	// ClusterID and NodeID identify the cluster and this node in the object store.
	ClusterID, NodeID string
	// Replica configures the Raft replica. Open sets its FSM.
	Replica replica.Config
	// Metadata is the metadata group.
	Metadata Metadata
	// Uploads writes objects to the object store.
	Uploads Uploader
	// UploadConnections returns how many objects the shard may have in flight, which is at least 1. It must not block. If
	// it is nil, the shard writes one object at a time.
	UploadConnections func() int
	// UploadMemory is shared by the shards of the node. With the zero value, an upload waits for the previous one.
	UploadMemory UploadMemory
	// Scheduler is shared by all writers of the node, and learns how long the shard's commits take. It may be nil.
	Scheduler *upload.Scheduler
	// CommitDelay is shared by the shards of the node. It may be nil.
	CommitDelay *CommitDelay
	// AwaitClock returns once the node has tried to learn the cluster's time. A new leader calls it before it dates an
	// entry or an upload. It may be nil.
	AwaitClock func(ctx context.Context)
	// Groups backs up committed offsets to the object store. If it is nil, they are not backed up.
	Groups GroupBackups
	// GroupSource checks mirrored consumer groups at their source. It may be nil.
	GroupSource group.Source
	// Queues reads records and writes dead letters for queues. If it is nil, queues deliver nothing.
	Queues share.Node
	// Leaders reaches the other shards that take part in a transaction or a move. It may be nil if there are no other shards.
	Leaders Leaders
	// Budget limits the disk usage of the node's logs.
	Budget *Budget
	// Metrics are shared by the shards of the node.
	Metrics *Metrics
	Settings
	// Events receives the rebalances of consumer groups, and the transactions that the cluster aborts. It may be nil.
	Events *events.Log
	// Logger may be nil.
	Logger *slog.Logger
	// TracerProvider receives the spans of appends and uploads. It may be nil.
	TracerProvider trace.TracerProvider
}

// Validate returns an error for the first field that is missing or out of range.
func (c *Config) Validate() error {
	switch {
	case c.ClusterID == "" || c.NodeID == "":
		return errors.New("shard: ClusterID and NodeID are required")
	case c.Metadata == nil || c.Uploads == nil || c.Budget == nil || c.Metrics == nil:
		return errors.New("shard: Metadata, Uploads, Budget and Metrics are required")
	case c.UploadBytes <= 0 || c.UploadInterval <= 0:
		return fmt.Errorf("shard: UploadBytes %d and UploadInterval %s must be positive", c.UploadBytes, c.UploadInterval)
	case c.CheckpointBytes <= 0 || c.TailBytes < 0:
		return fmt.Errorf("shard: CheckpointBytes %d must be positive and TailBytes %d must not be negative", c.CheckpointBytes, c.TailBytes)
	}
	return nil
}

// segmentBytes returns the size of a WAL segment. Truncation removes whole segments, so a segment must be small
// compared to the retained part of the log. There must not be too many segments either, because the WAL keeps all of
// them open and rewrites the segment list whenever it adds one.
func segmentBytes(retainBytes, checkpointBytes int64) int {
	return int(min(max(retainBytes/4, checkpointBytes/16, 64<<10), 16<<20))
}

// Metadata is the shard's interface to the metadata group, implemented by *metadata.Group. Implementations must be safe
// for concurrent use.
type Metadata interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Watch returns a channel that is closed at the next change of View.
	Watch() <-chan struct{}
	// Barrier blocks until View reflects everything that was committed before the call, or until ctx is done.
	Barrier(ctx context.Context) error
	// Propose applies a command through the metadata leader. After any error other than *fsm.Rejection, the outcome is
	// unknown.
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
}
