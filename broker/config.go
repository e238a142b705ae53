package broker

import (
	"errors"
	"log/slog"

	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/storage/page"
)

// Config configures a Broker. NodeID, Metadata, Commands, Auth, Router and History are required.
type Config struct {
	// NodeID is the id of this node.
	NodeID   string
	Metadata locate.Metadata
	Commands metadata.Proposer
	// Auth authorizes each request for the caller in the request's context.
	Auth *auth.Authorizer
	// Registry is the schema registry. It may be nil if no request or topic uses schemas.
	Registry *registry.Registry
	// Router sends requests to shard leaders.
	Router  *routing.Router
	History fetch.History
	// Pages resolves sealed history. It may be nil if there is none.
	Pages *page.Cache
	// Alive reports whether gossip considers a node alive. If nil, all nodes count as alive.
	Alive func(nodeID string) bool
	// CountBytes counts the bytes that consumers receive, for the balancer. It may be nil.
	CountBytes func(partitionID uint64, bytes int)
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
	if c.CountBytes == nil {
		c.CountBytes = func(uint64, int) {}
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
