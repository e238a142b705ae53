package brokertest

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
)

// Holds implements routing.Reader.
func (r *Replica) Holds(id uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.Away[id]
}

// checkHeldLocked fails if one of the batches belongs to a partition that is away. Unlike a real shard, it does not wait.
func (s *Shard) checkHeldLocked(batches []shard.AppendBatch) error {
	var ids []uint64
	for _, b := range batches {
		if s.Away[b.PartitionID] {
			ids = append(ids, b.PartitionID)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return &shard.MovedError{PartitionIDs: ids}
}

// Fence opens a move of a partition to the other shard, and makes both shards reject the partition. The returned function
// finishes the move. The former shard then keeps its ends, but not its records.
func (c *Cluster) Fence(t *testing.T, id uint64) (finish func()) {
	t.Helper()
	p, ok := c.Meta.State.View().Partition(id)
	require.True(t, ok)
	from, to := c.Shards[p.Shard], c.Shards[1-p.Shard]
	move := c.Meta.MustApply(t, fsm.StartMoveCommand(fsm.Move{From: p.Shard, To: 1 - p.Shard, Partitions: []uint64{id}, Cause: fsm.MoveByOperator}, rand.Uint64())).GetMove()
	to.Set(func() { to.Away[id] = true })
	from.Set(func() { from.Away[id] = true })
	return func() {
		var moved Log
		from.Set(func() {
			if l := from.Logs[id]; l != nil {
				moved = *l
				moved.Batches, l.forgotten = slices.Clone(l.Batches), true
			}
		})
		// A real destination holds the requests that arrive before it has applied the outcome, so none is rejected there.
		to.Set(func() { to.Logs[id], to.Away[id] = &moved, false })
		c.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_FinishMove{FinishMove: &metav1.FinishMove{
			Move: move, FromTerm: 1, ToTerm: 1, TimeMs: time.Now().UnixMilli(),
		}}})
	}
}
