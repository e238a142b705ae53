//nolint:thelper // The functions that are passed to withMoves are tests, whose failures must report their own lines.
package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// planInShardZero plans a transaction that writes to partition 0 of topic t, and whose coordinator is shard 0.
func (f *fixture) planInShardZero(t *testing.T) *plannedTransaction {
	t.Helper()
	for i := 0; ; i++ {
		id := fmt.Sprint("id", i)
		if number, _ := f.Meta.View().GroupShard(txn.RoutingKey(id)); number != 0 {
			continue
		}
		p := &plannedTransaction{}
		t.Cleanup(p.write.release)
		require.NoError(t, f.planTransaction(t.Context(), p, &NativeTransaction{
			Producer: NativeProducer{TransactionalID: id, ID: 1}, Writes: []TransactionWrite{{Topic: "t", Records: records("a")}},
		}))
		return p
	}
}

// moveInMetadata opens and finishes a move without involving the shards.
func (f *fixture) moveInMetadata(t *testing.T, mv fsm.Move) {
	t.Helper()
	id := f.Meta.MustApply(t, fsm.StartMoveCommand(mv, 1)).GetMove()
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_FinishMove{FinishMove: &metav1.FinishMove{Move: id, FromTerm: 1, ToTerm: 1, TimeMs: 1}}})
}

func TestTransactionsDuringMoves(t *testing.T) {
	withMoves(t, "inline writes do not follow the coordinator", func(t *testing.T, f *fixture, ids []uint64) {
		p := f.planInShardZero(t)
		f.moveInMetadata(t, fsm.Move{From: 0, To: 1, Slots: f.Meta.View().SlotsOf(0)})
		f.Shards[0].OnTransaction = func(shard.TransactionRequest) error { return shard.ErrNotReady }
		f.Shards[1].OnTransaction = func(r shard.TransactionRequest) error { assert.Empty(t, r.Writes); return nil }
		_, _, err := f.tryCommit(t.Context(), p)
		require.NoError(t, err)
		require.NotEmpty(t, f.Shards[0].Batches(t, ids[0]))
	})
	withMoves(t, "a durable retry waits for an arriving partition", func(t *testing.T, f *fixture, ids []uint64) {
		start := time.Now()
		commit, arrive := f.FenceInSteps(t, ids[0])
		commit()
		time.AfterFunc(fenceTime, arrive)
		require.NoError(t, f.awaitFlushed(t.Context(), f.planInShardZero(t)))
		require.GreaterOrEqual(t, time.Since(start), fenceTime)
	})
}
