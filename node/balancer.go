package node

import (
	"context"

	"github.com/streamhouse/streamhouse/cluster/balancer"
)

// newBalancer creates the balancer without starting it, so that the broker and the node service can refer to it.
func (n *Node) newBalancer(context.Context, *stack) (err error) {
	n.balancer, err = balancer.New(balancer.Config{
		NodeID: n.cfg.NodeID, Metadata: n.group, Peers: n.peers, Meter: &n.meter, Alive: n.alive, Fitness: n.gossip.Fitness, Interval: n.cfg.BalanceInterval,
		Disk: func() (totalBytes, freeBytes int64) {
			usage := n.shards.DiskUsage()
			return usage.TotalBytes, usage.FreeBytes
		},
		Logger: n.log, Registerer: n.reg,
	})
	return err
}

// startBalancer starts measuring this node's traffic. The balancer acts only while this node leads the metadata group.
func (n *Node) startBalancer(ctx context.Context, st *stack) error {
	st.push("balancer", serve(ctx, "balancer", n.fatal, n.balancer.Run).stop)
	return nil
}
