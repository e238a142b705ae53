package node

import (
	"context"

	"github.com/streamhouse/streamhouse/cluster/changes"
)

// startEvents records the changes that this node sees in gossip and in the metadata.
func (n *Node) startEvents(ctx context.Context, st *stack) error {
	n.liveness = changes.NewLiveness(n.cfg.NodeID, &n.events)
	st.push("liveness events", serve(ctx, "liveness events", n.fatal, func(ctx context.Context) error {
		return n.liveness.Run(ctx, n.gossip, n.group)
	}).stop)
	metrics := changes.NewMetrics(n.reg)
	st.push("metadata events", serve(ctx, "metadata events", n.fatal, func(ctx context.Context) error {
		changes.RecordMetadata(ctx, n.group, &n.events, metrics)
		return nil
	}).stop)
	return nil
}
