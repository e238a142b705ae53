package balancer

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// MetadataGroup is the part of *metadata.Group that the balancer needs. It must be safe for concurrent use.
type MetadataGroup interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Watch returns a channel that is closed at the next change of View.
	Watch() <-chan struct{}
	// Propose proposes a command and returns once View includes it.
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
	// IsLeader reports whether this node leads the metadata group.
	IsLeader() bool
	// Leader returns the last known leader of the metadata group.
	Leader() (nodeID string, ok bool)
}

// Peers provides RPC clients for all nodes, including this one. *peer.Pool implements it. It must be safe for
// concurrent use.
type Peers interface {
	// Client returns a client for the node, or an error if its address is unknown. It does not block.
	Client(nodeID string) (nodev1.NodeServiceClient, error)
}

// Config configures a Balancer. All fields except Logger and Registerer are required.
type Config struct {
	// NodeID is the id of this node.
	NodeID   string
	Metadata MetadataGroup
	Peers    Peers
	// Meter counts this node's traffic.
	Meter *Meter
	// Alive reports whether gossip considers a node to be up and not leaving.
	Alive func(nodeID string) bool
	// Fitness returns what a node has announced about its fitness to lead.
	Fitness func(nodeID string) fitness.State
	// Disk returns the size and the free space of this node's disk, or zeros if they are unknown.
	Disk func() (totalBytes, freeBytes int64)
	// Interval is the time between two checks. The window of the measurement and the cooldown scale with it.
	Interval   time.Duration
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Validate returns an error if a required field is missing.
func (c *Config) Validate() error {
	switch {
	case c.NodeID == "" || c.Metadata == nil || c.Peers == nil || c.Meter == nil || c.Alive == nil || c.Fitness == nil || c.Disk == nil:
		return errors.New("balancer: NodeID, Metadata, Peers, Meter, Alive, Fitness and Disk must be set")
	case c.Interval < time.Second:
		return errors.New("balancer: Interval must be at least one second")
	}
	return nil
}
