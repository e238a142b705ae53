package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

// oldDiskLinger is how long a node with old disks stays in the metadata group before it exits. The other nodes need a
// quorum to reach the same conclusion.
const oldDiskLinger = 5 * time.Second

// newGuard protects the bucket from all components that start later, in case the cluster has started from old disks.
func (n *Node) newGuard(context.Context, *stack) error {
	n.guard = recovery.NewGuard(n.group, n.bucket, n.log)
	n.bucket = n.guard.Bucket()
	return nil
}

// startGuard stops the node if its cluster's metadata is older than the bucket.
func (n *Node) startGuard(ctx context.Context, st *stack, shards *service) {
	st.push("bucket guard", serve(ctx, "bucket guard", n.fatal, func(ctx context.Context) error {
		if err := n.guard.Run(ctx); err != nil {
			shards.cancel() // The recovery would discard every further write.
			if len(n.group.View().Nodes()) > 1 {
				_ = pause.For(ctx, oldDiskLinger) // The node fails even if it is stopping already.
			}
			n.fatal(fmt.Errorf("%w; --data-dir %s is probably an old copy, such as a restored volume snapshot; start the nodes from their current disks, "+
				"or if those are lost, stop all nodes, run \"streamhouse cluster recover --object-store '%s' --execute\", "+
				"and start them with that object store and new, empty data directories", err, n.cfg.DataDir, object.Redact(n.cfg.ObjectStore)))
		}
		return nil
	}).stop)
}

// checkStore returns an error if the object store is unavailable, or if a failing listing blocks this node's uploads.
func (n *Node) checkStore(ctx context.Context, b object.Bucket) error {
	return cmp.Or(n.store.Check(ctx, b, object.ClusterFileName), n.guard.Blocked())
}
