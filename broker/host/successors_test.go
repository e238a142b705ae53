package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestSuccessors(t *testing.T) {
	meta := brokertest.NewMetadata(t)
	meta.FinishUpgrade(t)
	meta.RegisterNode(t, "n3", "kafka")
	var down, full string
	h := New(Config{
		NodeID: "n1", Metadata: meta, Alive: func(id string) bool { return id != down }, Fitness: func(id string) fitness.State {
			if id == full {
				return fitness.State{Faults: fitness.Of(fitness.WritesRejected)}
			}
			return fitness.State{}
		},
	})
	better := func(inSync ...string) string {
		id, _ := h.betterLeader(transport.Shard(0), inSync)
		return id
	}
	require.Equal(t, "n3/r", better("n1/r", "n2/r", "n3/r"))
	require.Empty(t, better("n1/r", "n2/r", "n3/removed"), "n2 lacks the listener too")
	require.Less(t, h.successorRank("n3/r"), h.successorRank("n2/r"))

	full = "n3"
	require.Empty(t, better("n1/r", "n2/r", "n3/r"))
	require.Less(t, h.successorRank("n2/r"), h.successorRank("n3/r"))

	full = "n1"
	require.Equal(t, "n3/r", better("n1/r", "n2/r", "n3/r"))
	down = "n3"
	require.Equal(t, "n2/r", better("n1/r", "n2/r", "n3/r"))
	meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetScaling{SetScaling: &metav1.SetScaling{ShrinkTo: new("n1")}}})
	require.Empty(t, better("n1/r", "n2/r", "n3/r"), "the controller would transfer the leadership back")
}
