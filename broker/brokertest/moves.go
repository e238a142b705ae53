package brokertest

import (
	"math/rand/v2"
	"testing"

	"github.com/streamhouse/streamhouse/fsm"
)

// Fence runs a move of a partition to the other shard up to its last step, so that neither shard serves the partition.
// The returned function finishes the move.
func (c *Cluster) Fence(t *testing.T, id uint64) (finish func()) {
	t.Helper()
	commit, arrive := c.FenceInSteps(t, id)
	return func() {
		commit()
		arrive()
	}
}

// FenceInSteps is like Fence. commit changes the owner in the metadata, and arrive lets the destination learn of it.
func (c *Cluster) FenceInSteps(t *testing.T, id uint64) (commit, arrive func()) {
	t.Helper()
	from := c.shardOf(t, id)
	to := c.Shards[1-from.Number()]
	c.fencing.Store(true)
	defer c.fencing.Store(false)
	c.Meta.MustApply(t, fsm.StartMoveCommand(fsm.Move{From: from.Number(), To: to.Number(), Partitions: []uint64{id}, Cause: fsm.MoveByOperator}, rand.Uint64()))
	from.meta.pin(nil)
	finish := receive(t, from.meta.finishes, "the fence")
	commit = func() {
		to.meta.pin(c.Meta.latest())
		c.Meta.MustApply(t, finish)
		from.meta.pin(nil)
	}
	return commit, func() {
		changed := make(chan struct{}, 1)
		defer to.Watch([]uint64{id}, changed)()
		to.meta.pin(nil)
		for !to.Holds(id) && t.Context().Err() == nil {
			select {
			case <-changed:
			case <-t.Context().Done():
			}
		}
	}
}
