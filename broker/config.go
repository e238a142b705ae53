package broker

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/balancer"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Commands proposes metadata changes to the metadata leader. Each method returns once View reflects the change, or
// returns a *fsm.Rejection if the change was rejected. metadata.Commands implements it. Implementations must be safe
// for concurrent use.
type Commands interface {
	ScalingCommands
	// ChangeTopics applies the changes in order and returns one error for each.
	ChangeTopics(ctx context.Context, featureLevel uint32, changes []fsm.TopicCommand) []error
	TrimPartition(ctx context.Context, partitionID uint64, logStart int64) error
	AllocateProducerIDs(ctx context.Context, count uint32) (first int64, err error)
	AlterGroupConfig(ctx context.Context, group string, change fsm.GroupConfigChange) error
	SetNodeState(ctx context.Context, nodeID string, state fsm.NodeState, down []string) error
}

// History reads uploaded records from their segments in the object store. *prefetch.History implements it.
// Implementations must be safe for concurrent use.
type History interface {
	// Read returns whole batches, starting with the first one in the request's segment that has a record at or after
	// its offset. The result is empty if there is no such batch. The caller must not modify the result.
	Read(ctx context.Context, req prefetch.Request) ([]byte, error)
	// Prepare starts fetching the records for the reads of one client request, whose response is limited to maxBytes.
	// It does not wait, and reports for each read whether the caller should serve it now.
	Prepare(ctx context.Context, reqs []prefetch.Request, maxBytes int) (ready []bool)
	// FindTime returns the segment's first record whose timestamp is at least timestampMs.
	FindTime(ctx context.Context, partitionID uint64, s *fsm.Segment, timestampMs int64) (offset, foundMs int64, found bool, err error)
	// SkipOlder returns an offset up to which the segment's records from offset on are older than timestampMs. It reads no
	// records.
	SkipOlder(ctx context.Context, partitionID uint64, s *fsm.Segment, offset, timestampMs int64) (int64, error)
	// Aborted returns the aborted ranges that the segments of p list for the offsets in [from, to), without duplicates and
	// sorted by first offset. complete is false if no segment is stable up to to, so that the caller must add the ranges of
	// the shard. Records from the object store must be filtered with ranges from the same p.
	Aborted(ctx context.Context, p *fsm.Partition, from, to int64) (ranges []record.AbortedRange, complete bool, err error)
}

// Config configures a Broker. NodeID, Metadata, Commands, Auth, Router, History and Status are required.
type Config struct {
	// NodeID is the id of this node.
	NodeID   string
	Metadata locate.Metadata
	Commands Commands
	// Auth authorizes each request for the caller in the request's context.
	Auth *auth.Authorizer
	// Registry is the schema registry. It may be nil if no request or topic uses schemas.
	Registry *registry.Registry
	// Router sends requests to shard leaders.
	Router  *routing.Router
	History History
	// Segments reads the timestamps of uploaded records, to find the lag of consumer groups in seconds. It may be nil.
	Segments lag.Segments
	// Status returns the status of this node's replica of a Raft group, or an error if the node has no such replica.
	Status func(g transport.Group) (*replica.Status, error)
	// Alive reports whether gossip considers a node alive. If nil, all nodes count as alive.
	Alive func(nodeID string) bool
	// RejectsWrites reports whether a node has announced that its disk or its log is full. It may be nil.
	RejectsWrites func(nodeID string) bool
	// DownSince returns when a node went down, and CurrentAt when this node last knew that its metadata was current. Both
	// return the zero time if that is unknown, and may be nil.
	DownSince func(nodeID string) time.Time
	CurrentAt func() time.Time
	// CanLeave returns an error if a node's replicas cannot be moved to other nodes. If nil, every node can leave.
	CanLeave func(nodeID string) error
	// FreshNodes returns the live nodes that have not joined a cluster yet, as a map from node id to incarnation. It
	// may be nil.
	FreshNodes func() map[string]string
	// HoldUpgrade pins the cluster to its current feature level, or releases the hold. If nil, requests to hold an
	// upgrade fail.
	HoldUpgrade func(ctx context.Context, hold bool) error
	// ObjectStore is the URL of this node's object store, without credentials. If empty, the status shows the URL that
	// the cluster was bootstrapped with.
	ObjectStore string
	// Report returns this node's report for the cluster status. It may be nil.
	Report func(ctx context.Context) *routing.NodeReport
	// Balance returns the balancer's report. If nil, requests for it fail.
	Balance func(ctx context.Context) (*balancer.Report, error)
	// Meter counts the bytes that consumers receive, for the balancer. It may be nil.
	Meter *balancer.Meter
	// Events holds the recent events of this node. It may be nil.
	Events *events.Log
	// MergePolicy determines which merges, purges and compactions are reported as due.
	MergePolicy merge.Policy
	// BucketPrice is the price of storing one gigabyte in the object store for a month.
	BucketPrice float64
	// MaxRecordBytes limits the size of a record. The default is 8 MiB.
	MaxRecordBytes int
	// MaxRequestBytes limits the size of a request, and of the batches that one read returns. The default is 16 MiB.
	MaxRequestBytes int
	Logger          *slog.Logger
	// Metrics receives the broker's counts. If nil, no metrics are exported.
	Metrics *Metrics
	// Sampler holds this node's samples for the charts. If nil, the node has none.
	Sampler *charts.Sampler
	// TracerProvider creates the spans of requests. It may be nil.
	TracerProvider trace.TracerProvider
}

const defaultMaxRecordBytes = 8 << 20

func (c *Config) setDefaults() {
	if c.MaxRecordBytes <= 0 {
		c.MaxRecordBytes = defaultMaxRecordBytes
	}
	if c.MaxRequestBytes <= 0 {
		c.MaxRequestBytes = routing.DefaultMaxRequestBytes
	}
	if c.Alive == nil {
		c.Alive = func(string) bool { return true }
	}
	if c.RejectsWrites == nil {
		c.RejectsWrites = func(string) bool { return false }
	}
	if c.DownSince == nil {
		c.DownSince = func(string) time.Time { return time.Time{} }
	}
	if c.CurrentAt == nil {
		c.CurrentAt = func() time.Time { return time.Time{} }
	}
	if c.CanLeave == nil {
		c.CanLeave = func(string) error { return nil }
	}
	if c.FreshNodes == nil {
		c.FreshNodes = func() map[string]string { return nil }
	}
	if c.HoldUpgrade == nil {
		c.HoldUpgrade = func(context.Context, bool) error { return errors.New("this node does not support holding an upgrade") }
	}
	if c.Report == nil {
		c.Report = func(context.Context) *routing.NodeReport { return nil }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Sampler == nil {
		c.Sampler = charts.NewSampler(charts.SamplerConfig{})
	}
	if c.Metrics == nil {
		c.Metrics = NewMetrics(nil)
	}
}

// Validate returns an error that names the first missing field.
func (c *Config) Validate() error {
	switch {
	case c.NodeID == "":
		return errors.New("broker: NodeID must be set")
	case c.Metadata == nil:
		return errors.New("broker: Metadata must be set")
	case c.Commands == nil:
		return errors.New("broker: Commands must be set")
	case c.Auth == nil:
		return errors.New("broker: Auth must be set")
	case c.Router == nil:
		return errors.New("broker: Router must be set")
	case c.History == nil:
		return errors.New("broker: History must be set")
	case c.Status == nil:
		return errors.New("broker: Status must be set")
	}
	return nil
}
