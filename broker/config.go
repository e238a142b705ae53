package broker

import (
	"context"
	"errors"
	"log/slog"

	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/balancer"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Commands proposes metadata changes to the metadata leader. Each method returns once View reflects the change, or
// returns a *fsm.Rejection if the change was rejected. metadata.Commands implements it. Implementations must be safe
// for concurrent use.
type Commands interface {
	TrimPartition(ctx context.Context, partitionID uint64, logStart int64) error
	AllocateProducerIDs(ctx context.Context, count uint32) (first int64, err error)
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

// Config configures a Broker. NodeID, Metadata, Commands, Auth, Router and History are required.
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
	// Alive reports whether gossip considers a node alive. If nil, all nodes count as alive.
	Alive func(nodeID string) bool
	// Meter counts the bytes that consumers receive, for the balancer. It may be nil.
	Meter *balancer.Meter
	// MaxRecordBytes limits the size of a record. The default is 8 MiB.
	MaxRecordBytes int
	// MaxRequestBytes limits the size of a request, and of the batches that one read returns. The default is 16 MiB.
	MaxRequestBytes int
	Logger          *slog.Logger
	// Metrics receives the broker's counts. If nil, no metrics are exported.
	Metrics *Metrics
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
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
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
	}
	return nil
}
