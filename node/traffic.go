package node

import (
	"context"
	"net"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/cluster/vitals"
)

// listenForNodes and dialNode count the traffic with other nodes, so that the node can tell a full link from a faulty
// one.
func (n *Node) listenForNodes(ctx context.Context, addr string) (net.Listener, error) {
	l, err := n.env.Listen(ctx, addr)
	if err != nil {
		return nil, err
	}
	return n.traffic.Listener(vitals.Nodes, l), nil
}

func (n *Node) dialNode(ctx context.Context, addr string) (net.Conn, error) {
	dial := n.env.Dial
	if dial == nil {
		dial = transport.DialTCP
	}
	c, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return n.traffic.Conn(vitals.Nodes, c), nil
}

func (n *Node) countStoreConn(c net.Conn) net.Conn { return n.traffic.Conn(vitals.Store, c) }
