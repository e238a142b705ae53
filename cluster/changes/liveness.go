// Package changes records the changes in a cluster's membership as events: nodes that come and go, and replicas that
// move. Every node records what it sees, so the history survives the loss of any one of them.
package changes

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
)

// Liveness records when gossip loses and finds the other nodes of the cluster. It is safe for concurrent use.
type Liveness struct {
	self   string
	events *events.Log

	mu sync.Mutex
	// downSince has an entry for each registered node that this node has seen. It is zero while the node is up.
	downSince map[string]time.Time
}

// NewLiveness returns a Liveness for the node with the given id.
func NewLiveness(nodeID string, log *events.Log) *Liveness {
	return &Liveness{self: nodeID, events: log, downSince: make(map[string]time.Time)}
}

// Run follows gossip. It returns nil when ctx is done.
func (l *Liveness) Run(ctx context.Context, g *gossip.Gossip, view func() *fsm.View) error {
	for {
		changed := g.Changed()
		l.update(g.Members(), view())
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// DownSince returns when this node saw another node stop or become unreachable. It returns the zero time if the node is
// up, or was already down when this node started.
func (l *Liveness) DownSince(nodeID string) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.downSince[nodeID]
}

func (l *Liveness) update(members []gossip.Member, view *fsm.View) {
	present := make(map[string]gossip.Member, len(members))
	for _, m := range members {
		present[m.NodeID] = m // the newest incarnation is last
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range present {
		if _, known := l.downSince[id]; !known && id != l.self {
			l.downSince[id] = time.Time{}
		}
	}
	maps.DeleteFunc(l.downSince, func(id string, _ time.Time) bool {
		_, registered := view.Node(id)
		_, isPresent := present[id]
		return !registered && !isPresent // a node that was removed is expected to disappear
	})
	for id, since := range l.downSince {
		m, isPresent := present[id]
		// Both ways of going down share a key. If only some nodes receive the announcement, their earlier record counts.
		e := events.Event{Kind: events.KindNode, Node: id, Key: "down/" + id}
		switch up := isPresent && !m.Leaving; {
		case up == since.IsZero():
			continue
		case up:
			e.Key, e.Message = "up/"+id, fmt.Sprintf("Node %s is reachable again.", id)
			l.downSince[id] = time.Time{}
		case isPresent:
			e.Message = fmt.Sprintf("Node %s announced a graceful shutdown.", id)
			l.downSince[id] = time.Now()
		default:
			e.Severity = events.Error
			e.Message = fmt.Sprintf("Node %s was declared unreachable by %s after several seconds of silence. "+
				"It did not announce a shutdown, so it has probably crashed, been killed or lost its network.", id, events.Witnesses)
			l.downSince[id] = time.Now()
		}
		l.events.Record(e)
	}
}
