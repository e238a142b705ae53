package admin

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/balancer"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/mirror"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/merge"
)

// Config configures an Admin. NodeID, Metadata, Commands, Broker, Router and Status are required.
type Config struct {
	// NodeID is the id of this node.
	NodeID   string
	Metadata locate.Metadata
	Commands metadata.Proposer
	// Broker provides the authorizer, the lookups, and access to records and coordinators.
	Broker *broker.Broker
	// Router sends requests to shard leaders.
	Router *routing.Router
	// Segments reads the timestamps of uploaded records, to find the lag of consumer groups in seconds. It may be nil.
	Segments lag.Segments
	// Status returns the status of this node's replica of a Raft group, or an error if the node has no such replica.
	Status func(g transport.Group) (*replica.Status, error)
	// Fitness returns what a node has announced about its fitness to lead. It may be nil.
	Fitness func(nodeID string) fitness.State
	// DownSince returns when a node went down, and CurrentAt when this node last knew that its metadata was current.
	// Both return the zero time if that is unknown, and may be nil.
	DownSince func(nodeID string) time.Time
	CurrentAt func() time.Time
	// CanLeave returns an error if a node's replicas cannot be moved to other nodes. If nil, every node can leave.
	CanLeave func(nodeID string) error
	// FreshNodes returns the live nodes that have not joined a cluster yet, as a map from node id to incarnation. It
	// may be nil.
	FreshNodes func() map[string]string
	// Membership returns what this node knows about its cluster without a metadata leader. It may be nil.
	Membership func() bootstrap.Membership
	// HoldUpgrade pins the cluster to its current feature level, or releases the hold. If nil, requests to hold an
	// upgrade fail.
	HoldUpgrade func(ctx context.Context, hold bool) error
	// UpgradeHeld reports whether the feature level is pinned. If nil, it never is.
	UpgradeHeld func(ctx context.Context) (bool, error)
	// ObjectStore is the URL of this node's object store, without credentials. If empty, the status shows the URL that
	// the cluster was bootstrapped with.
	ObjectStore string
	// Report returns this node's report for the cluster status. It may be nil.
	Report func(ctx context.Context) *routing.NodeReport
	// Balance returns the balancer's report. If nil, requests for it fail.
	Balance func(ctx context.Context) (*balancer.Report, error)
	// Mirrors carries out the requests about mirrors. If nil, the Admin uses a controller that never runs.
	Mirrors *mirror.Controller
	// Events holds the recent events of this node. It may be nil.
	Events *events.Log
	// MergePolicy determines which merges, purges and compactions are reported as due.
	MergePolicy merge.Policy
	// UndeleteWindow is how long a deletion or a reset can be undone. Zero makes them permanent.
	UndeleteWindow time.Duration
	// BucketPrice is the price of storing one gigabyte in the object store for a month.
	BucketPrice float64
	Logger      *slog.Logger
	// Sampler holds this node's samples for the charts. If nil, the node has none.
	Sampler *charts.Sampler
}

func (c *Config) setDefaults() {
	if c.Fitness == nil {
		c.Fitness = func(string) fitness.State { return fitness.State{} }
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
	if c.Membership == nil {
		c.Membership = func() bootstrap.Membership { return bootstrap.Membership{} }
	}
	if c.HoldUpgrade == nil {
		c.HoldUpgrade = func(context.Context, bool) error { return errors.New("this node does not support holding an upgrade") }
	}
	if c.UpgradeHeld == nil {
		c.UpgradeHeld = func(context.Context) (bool, error) { return false, nil }
	}
	if c.Report == nil {
		c.Report = func(context.Context) *routing.NodeReport { return nil }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Mirrors == nil {
		none := source.NewPool(source.Dialer{})
		none.Close() // A closed pool opens no connections that would outlive the Admin.
		c.Mirrors = mirror.New(mirror.Config{NodeID: c.NodeID, Metadata: c.Metadata, Commands: c.Commands, Router: c.Router, Sources: none})
	}
	if c.Sampler == nil {
		c.Sampler = charts.NewSampler(charts.SamplerConfig{})
	}
}

// Validate returns an error that names the first missing field.
func (c *Config) Validate() error {
	switch {
	case c.NodeID == "":
		return errors.New("admin: NodeID must be set")
	case c.Metadata == nil:
		return errors.New("admin: Metadata must be set")
	case c.Commands == nil:
		return errors.New("admin: Commands must be set")
	case c.Broker == nil:
		return errors.New("admin: Broker must be set")
	case c.Router == nil:
		return errors.New("admin: Router must be set")
	case c.Status == nil:
		return errors.New("admin: Status must be set")
	}
	return nil
}
