package cluster

import (
	"context"
	"errors"
	"fmt"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/peer"
	"github.com/streamhouse/streamhouse/cluster/transport"
)

// Peer calls the RPCs that the nodes serve for each other. It is safe for concurrent use.
type Peer struct {
	// Clients has one client for each node.
	Clients []nodev1.NodeServiceClient

	transport *transport.Transport
	pool      *peer.Pool
}

// Peer returns a peer on the client host with the given number.
func (c *Cluster) Peer(ctx context.Context, host int) (*Peer, error) {
	h := c.Net.Host(ClientIP(host))
	t, err := transport.Listen(ctx, transport.Config{Addr: fmt.Sprintf("%s:%d", ClientIP(host), raftPort), Resolver: c, Listen: h.Listen, Dial: h.Dial})
	if err != nil {
		return nil, err
	}
	p := &Peer{transport: t, pool: peer.New(peer.Config{Transport: t, Resolver: c})}
	for _, n := range c.Nodes {
		client, err := p.pool.Client(n.ID)
		if err != nil {
			return nil, errors.Join(err, p.Close())
		}
		p.Clients = append(p.Clients, client)
	}
	return p, nil
}

// Close closes the peer's connections.
func (p *Peer) Close() error { return errors.Join(p.pool.Close(), p.transport.Close()) }

// RaftAddr implements transport.Resolver.
func (c *Cluster) RaftAddr(nodeID string) (string, bool) {
	for _, n := range c.Nodes {
		if n.ID == nodeID {
			return n.addrWithPort(raftPort), true
		}
	}
	return "", false
}
