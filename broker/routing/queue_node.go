package routing

import (
	"context"
	"sync/atomic"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

var errNoQueueNode = reason.Sentinel(reason.ReplicaNotReady, "the node does not serve queues yet")

// QueueNode passes the calls of shards on to a share.Node that depends on those shards, and so is created after them. Until
// Set is called, they fail with an error that can be retried.
type QueueNode struct{ node atomic.Pointer[share.Node] }

var _ share.Node = (*QueueNode)(nil)

// Set selects the node that serves all further calls.
func (q *QueueNode) Set(node share.Node) { q.node.Store(&node) }

// ReadBatches implements share.Node.
func (q *QueueNode) ReadBatches(ctx context.Context, req share.ReadRequest) (share.ReadResult, error) {
	if node := q.node.Load(); node != nil {
		return (*node).ReadBatches(ctx, req)
	}
	return share.ReadResult{}, errNoQueueNode
}

// WriteDeadLetters implements share.Node.
func (q *QueueNode) WriteDeadLetters(ctx context.Context, key share.Key, cfg groupconfig.Share, letters []share.Letter) (int, error) {
	if node := q.node.Load(); node != nil {
		return (*node).WriteDeadLetters(ctx, key, cfg, letters)
	}
	return 0, errNoQueueNode
}
