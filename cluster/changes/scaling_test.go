package changes

import (
	"math/rand/v2"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
)

func TestScalingIsRecorded(t *testing.T) {
	var log events.Log
	meta, metrics := brokertest.NewMetadata(t), NewMetrics(nil)
	meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{
		Level: fsm.FeatureLevel, Scaling: &metav1.SetScaling{Balance: fsm.BalanceOn},
	}}})
	expect := func(cmd *metav1.Command, want ...string) {
		t.Helper()
		before := meta.View()
		meta.MustApply(t, cmd)
		recordChanges(&log, before, meta.View())
		recordMoves(&log, metrics, before, meta.View())
		require.Equal(t, want, drain(&log))
	}
	expect(&metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: 2}}})
	expect(fsm.ShardStateCommand(2, fsm.ShardActive, 0), "The cluster added shard 2.")

	expect(fsm.StartMoveCommand(fsm.Move{From: 0, To: 2, Slots: []uint32{0}, Cause: fsm.MoveByOperator}, rand.Uint64()))
	expect(fsm.StartMoveCommand(fsm.Move{From: 1, To: 0, Slots: []uint32{1, 3}, Cause: fsm.MoveByBalancer}, rand.Uint64()))
	expect(&metav1.Command{Command: &metav1.Command_FinishMove{FinishMove: &metav1.FinishMove{Move: 2}}},
		"Move 2 took 2 slots from shard 1 to shard 0 for balance.")
	expect(fsm.CancelMoveCommand(1, "it took too long", 0), "Move 1 from shard 0 to shard 2 was canceled: it took too long.")

	expect(fsm.ShardStateCommand(2, fsm.ShardDraining, 0),
		"The cluster started to drain shard 2. The partitions and consumer groups move to other shards.")
	expect(fsm.ShardStateCommand(2, fsm.ShardRetired, 1), "The cluster retired shard 2.")
	for _, labels := range [][]string{{"finished", "balancer"}, {"canceled", "operator"}} {
		require.InDelta(t, 1, testutil.ToFloat64(metrics.moves.WithLabelValues(labels...)), 0)
	}

	shrink := func(node string) *metav1.Command {
		return &metav1.Command{Command: &metav1.Command_SetScaling{SetScaling: &metav1.SetScaling{ShrinkTo: &node}}}
	}
	expect(shrink("n2"), "The cluster started to shrink to node n2.")
	expect(shrink(""), "The shrink to node n2 was canceled.")
}
