package gossip

import (
	"context"
	"net"
	"time"
)

// Arrivals holds when the latest UDP packets of a node arrived. Memberlist falls back to TCP for its probes, so a node
// stays alive even if none of its packets gets through.
type Arrivals struct {
	// Accepted and Rejected are the times of the latest packet that could and could not be decrypted. Each is the zero
	// time if there was none.
	Accepted, Rejected time.Time
}

// Arrivals returns when packets last arrived from the advertised address of a live node.
func (g *Gossip) Arrivals(nodeID string) Arrivals {
	e, _ := g.entry(nodeID)
	g.table.mu.Lock()
	defer g.table.mu.Unlock()
	return g.table.arrivals[e.addr]
}

// RespondsToPing reports whether a live node responds to a ping over UDP. It blocks for up to a few probe timeouts.
func (g *Gossip) RespondsToPing(ctx context.Context, nodeID string) bool {
	e, ok := g.entry(nodeID)
	return ok && g.respondsToPing(ctx, &e)
}

// entry returns the newest live incarnation of another node.
func (g *Gossip) entry(nodeID string) (newest entry, ok bool) {
	for _, e := range g.table.entries() {
		if e.NodeID == nodeID && e.Incarnation > newest.Incarnation {
			newest, ok = e, true
		}
	}
	return newest, ok
}

// notePacket records the arrival of a packet. It ignores other senders than the members, because anyone can send one.
func (t *table) notePacket(from net.Addr, accepted bool) {
	addr := from.String()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.members {
		if e.addr != addr {
			continue
		}
		a := t.arrivals[addr]
		if accepted {
			a.Accepted = time.Now()
		} else {
			a.Rejected = time.Now()
		}
		t.arrivals[addr] = a
		return
	}
}
