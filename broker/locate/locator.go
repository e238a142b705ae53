package locate

import (
	"context"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// Metadata gives read access to the metadata group. *metadata.Group implements it. Implementations must be safe for
// concurrent use.
type Metadata interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Watch returns a channel that is closed at the next change of View.
	Watch() <-chan struct{}
	// Barrier blocks until View reflects everything that was committed before the call. It fails if ctx is done first.
	Barrier(ctx context.Context) error
	// Leader returns the last known leader of the metadata group.
	Leader() (nodeID string, ok bool)
}

// Locator looks up the metadata and the leaders for one node. It is safe for concurrent use.
type Locator struct {
	nodeID string
	meta   Metadata
	auth   *auth.Authorizer
	router *routing.Router
	alive  func(nodeID string) bool
}

// New returns the Locator of a node. alive reports whether gossip considers a node alive.
func New(nodeID string, meta Metadata, authorizer *auth.Authorizer, router *routing.Router, alive func(nodeID string) bool) *Locator {
	return &Locator{nodeID: nodeID, meta: meta, auth: authorizer, router: router, alive: alive}
}

// Alive reports whether this node considers another node to be up and not leaving.
func (l *Locator) Alive(nodeID string) bool { return l.alive(nodeID) }

// Healthy reports whether a node is alive and known to have no fault that affects its clients.
func (l *Locator) Healthy(nodeID string) bool { return l.alive(nodeID) && l.router.Healthy(nodeID) }

// Avoided reports whether a node is sick, and clients are better served by the others.
func (l *Locator) Avoided(nodeID string) bool { return l.router.Avoided(nodeID) }

// SelfAvoided reports whether this node is avoided.
func (l *Locator) SelfAvoided() bool { return l.Avoided(l.nodeID) }

// Dispensable reports whether a node is avoided, may leave requests hanging, and leads no shard.
func (l *Locator) Dispensable(nodeID string) bool {
	return l.Avoided(nodeID) && l.router.MayHang(nodeID) && !l.router.MayLead(nodeID)
}

// IsHidden reports whether a resource must be omitted from lists for this caller.
func (l *Locator) IsHidden(ctx context.Context, r access.Resource) bool {
	return !l.auth.Allows(ctx, access.Describe, r)
}
