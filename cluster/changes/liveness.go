// Package changes records the changes in a cluster's membership as events: nodes that come and go, and replicas that
// move. Every node records what it sees, so the history survives the loss of any one of them.
package changes

import (
	"context"
	"fmt"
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

	mu    sync.Mutex
	peers map[string]peer // the registered nodes that this node has seen, by id
}

// peer is what this node knows about another node.
type peer struct {
	startedMs uint64    // see gossip.Member
	downSince time.Time // zero while the peer is up
	// lostInIsolation means that this node knew no metadata leader when the peer disappeared, so this node may be the one
	// that was cut off. Counting the remaining members would not show that, because gossip loses them one at a time,
	// whereas Raft notices a partition before gossip loses the first.
	lostInIsolation bool
}

// NewLiveness returns a Liveness for the node with the given id.
func NewLiveness(nodeID string, log *events.Log) *Liveness {
	return &Liveness{self: nodeID, events: log, peers: make(map[string]peer)}
}

// Run follows gossip. It returns nil when ctx is done.
func (l *Liveness) Run(ctx context.Context, g *gossip.Gossip, meta Metadata) error {
	for {
		changed := g.Changed()
		_, hasLeader := meta.Leader()
		l.update(g.Members(), meta.View(), hasLeader)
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
	return l.peers[nodeID].downSince
}

// update records how members differs from the previous call. hasLeader is whether this node knows a metadata leader.
func (l *Liveness) update(members []gossip.Member, view *fsm.View, hasLeader bool) {
	present := make(map[string]gossip.Member, len(members))
	for _, m := range members {
		present[m.NodeID] = m // the newest incarnation is last
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, m := range present {
		if _, known := l.peers[id]; !known && id != l.self {
			l.peers[id] = peer{startedMs: m.StartedMs}
		}
	}
	for id, p := range l.peers {
		m, isPresent := present[id]
		if _, registered := view.Node(id); !registered && !isPresent {
			delete(l.peers, id) // a node that was removed is expected to disappear
			continue
		}
		var e events.Event
		switch wasUp, up := p.downSince.IsZero(), isPresent && !m.Leaving && !m.Failed; {
		case wasUp && !up:
			p.downSince, p.lostInIsolation = time.Now(), !isPresent && !hasLeader
			e = p.downEvent(id, &m)
		case !wasUp && up:
			e = p.upEvent(id)
			p.downSince = time.Time{}
		case up && p.startedMs != 0 && m.StartedMs != 0 && m.StartedMs != p.startedMs: // the node was back before gossip missed it
			e = events.Event{Severity: events.Warning, Key: fmt.Sprintf("restarted/%s/%d", id, m.StartedMs), Message: fmt.Sprintf(
				"Node %s restarted, and %s received no announcement of a shutdown. It has probably crashed or been killed.", id, events.Witnesses)}
		}
		if isPresent {
			p.startedMs = m.StartedMs
		}
		l.peers[id] = p
		if e.Message != "" {
			e.Kind, e.Node = events.KindNode, id
			l.events.Record(e)
		}
	}
}

// downEvent says what is known about why the peer went down. m is the zero value if the peer has disappeared.
func (p peer) downEvent(id string, m *gossip.Member) events.Event {
	// The ways of going down share a key. If only some nodes receive an announcement, their earlier record counts.
	e := events.Event{Severity: events.Error, Key: "down/" + id}
	switch {
	case m.Failed:
		e.Message = fmt.Sprintf("Node %s is stopping because of a fatal error. Its log has the cause.", id)
	case m.Leaving:
		e.Severity, e.Message = events.Info, fmt.Sprintf("Node %s announced a graceful shutdown.", id)
	case p.lostInIsolation:
		e.Key, e.Message = "lost/"+id, fmt.Sprintf("%s lost contact with node %s and could not reach a leader of the metadata group either. "+
			"Several nodes may be down, or the network may be partitioned.", events.Witnesses, id)
	case p.startedMs == 0:
		e.Severity, e.Message = events.Warning, fmt.Sprintf("%s lost contact with node %s. It runs an older version that does not always "+
			"announce a shutdown, so it may have been stopped on purpose.", events.Witnesses, id)
	default:
		e.Message = fmt.Sprintf("Node %s was declared unreachable by %s after several seconds of silence. "+
			"It did not announce a shutdown, so it has probably crashed, been killed or lost its network.", id, events.Witnesses)
	}
	return e
}

func (p peer) upEvent(id string) events.Event {
	if p.lostInIsolation {
		return events.Event{Key: "found/" + id, Message: fmt.Sprintf("Node %s is reachable again from %s.", id, events.Witnesses)}
	}
	return events.Event{Key: "up/" + id, Message: fmt.Sprintf("Node %s is reachable again.", id)}
}
