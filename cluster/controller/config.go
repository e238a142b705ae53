package controller

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/timesync"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

// MetadataGroup is the part of *metadata.Group that the controller needs. It must be safe for concurrent use.
type MetadataGroup interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Watch returns a channel that is closed at the next change of View.
	Watch() <-chan struct{}
	// Barrier waits until View includes everything that was committed before the call, or until ctx is done.
	Barrier(ctx context.Context) error
	// Propose proposes a command and returns once View includes it. If the command is rejected, the error is a
	// *fsm.Rejection.
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
	// IsLeader reports whether this node leads the metadata group. It never blocks.
	IsLeader() bool
}

// Gossip reports which nodes are alive. *gossip.Gossip implements it. It must be safe for concurrent use and must not
// block.
type Gossip interface {
	// IncarnationAlive reports whether this incarnation of a node is alive.
	IncarnationAlive(nodeID, incarnation string) bool
	// Fitness returns what a node has announced about its fitness to lead.
	Fitness(nodeID string) fitness.State
	// Changed returns a channel that is closed when a member joins or leaves.
	Changed() <-chan struct{}
}

// Peers provides RPC clients for all nodes, including this one. *peer.Pool implements it. It must be safe for
// concurrent use.
type Peers interface {
	// Client returns a client for the node, or an error if its address is unknown. It does not block. The caller must
	// not close the client.
	Client(nodeID string) (nodev1.NodeServiceClient, error)
}

// Bucket is the part of object.Bucket that the janitor needs. It must be safe for concurrent use.
type Bucket interface {
	object.Lister
	object.Getter
	// Head returns an object's attributes, or object.ErrNotFound.
	Head(ctx context.Context, name string) (object.Attributes, error)
	// Delete deletes an object. Deleting a missing object succeeds.
	Delete(ctx context.Context, name string) error
}

// History moves entries of the manifest between memory and pages. *history.Keeper implements it. The janitor calls it,
// so that no entry is sealed again before the janitor has used it.
type History interface {
	// Round seals and unseals what is due. It returns the number of objects that it has marked, even after an error.
	Round(ctx context.Context) (markedObjects int, err error)
	// Unseal moves the entries that overlap the offsets in [from, to) of a partition into memory.
	Unseal(ctx context.Context, partitionID uint64, from, to int64) error
}

// Config configures a Controller. NodeID, Metadata, Gossip, Peers, Bucket and LastBackup must be set.
type Config struct {
	// NodeID is the id of this node.
	NodeID   string
	Metadata MetadataGroup
	Gossip   Gossip
	Peers    Peers
	Bucket   Bucket
	// Clock tells when retention must pause. By default, the controller has a monitor of its own.
	Clock *timesync.Monitor
	// History and Pages may be nil if nothing is ever sealed.
	History History
	Pages   *page.Cache
	// OnMissing is called with an object or a page that the audit has found missing or incomplete. For a sealed segment,
	// it also gets the segment's partition id and base offset, which are 0 otherwise. It must not block, and may be nil.
	OnMissing func(name string, partitionID uint64, offset int64)
	// DeleteConnections returns how many deletions may be in flight, which is at least 1. May be nil.
	DeleteConnections func() int
	// LastBackup returns the metadata in a backup that is known to be in the bucket, or nil if there is none. It must
	// be safe for concurrent use and must not block.
	LastBackup func() *fsm.View
	// CheckCurrent returns nil only if it has verified that the metadata is not older than the bucket. A node that has
	// started from old disks, or was left out of a recovery, must not delete objects. May be nil.
	CheckCurrent func(ctx context.Context) error
	// UpgradeHeld reports whether an operator has pinned the cluster's feature level. May be nil.
	UpgradeHeld func(ctx context.Context) (bool, error)
	// BootstrapNodes is the number of nodes that a new cluster starts with. The controller waits for them to register
	// before it creates the shards, so that the leaders are balanced from the start.
	BootstrapNodes int
	// ReplaceAfter is how long a node must be down before its replicas are replaced. Default 10 min.
	ReplaceAfter time.Duration
	// ObjectGrace is how long an unreferenced object is kept before it is deleted. Default 1 h.
	ObjectGrace time.Duration
	// PurgeWithin is the time in which an object with deleted records should be replaced.
	PurgeWithin time.Duration
	// GenerationInterval is how long a generation is the newest one. Default 1 h.
	GenerationInterval time.Duration
	// BatchObjects is how many objects the janitor lists at once. The default is inventory.BatchObjects.
	BatchObjects int
	// Logger may be nil.
	Logger *slog.Logger
	// Registerer may be nil.
	Registerer prometheus.Registerer
}

func (c *Config) setDefaults() {
	if c.ReplaceAfter <= 0 {
		c.ReplaceAfter = 10 * time.Minute
	}
	if c.ObjectGrace <= 0 {
		c.ObjectGrace = time.Hour
	}
	if c.GenerationInterval <= 0 {
		c.GenerationInterval = time.Hour
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.Logger = c.Logger.With("logger", "controller")
	if c.Clock == nil && c.Metadata != nil {
		c.Clock = timesync.New(timesync.Config{NodeID: c.NodeID, View: c.Metadata.View, Peers: c.Peers, Logger: c.Logger})
	}
}

// Validate returns an error that names the first field that is missing.
func (c *Config) Validate() error {
	switch {
	case c.NodeID == "":
		return errors.New("controller: NodeID must be set")
	case c.Metadata == nil:
		return errors.New("controller: Metadata must be set")
	case c.Gossip == nil:
		return errors.New("controller: Gossip must be set")
	case c.Peers == nil:
		return errors.New("controller: Peers must be set")
	case c.Bucket == nil:
		return errors.New("controller: Bucket must be set")
	case c.LastBackup == nil:
		return errors.New("controller: LastBackup must be set")
	}
	return nil
}
