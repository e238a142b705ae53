package host

import (
	"context"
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

func TestOnlyAFailingLeaderYieldsToARelapsedNode(t *testing.T) {
	meta := brokertest.NewMetadata(t)
	meta.FinishUpgrade(t)
	states := map[string]fitness.State{"n2": {Phase: fitness.Waiting, RecoversFrom: fitness.Of(fitness.Network), Relapses: 1}}
	h := New(Config{NodeID: "n1", Metadata: meta, Alive: func(string) bool { return true }, Fitness: func(id string) fitness.State { return states[id] }})
	for cause, want := range map[fitness.Cause]bool{fitness.DiskSlow: false, fitness.StoreUnavailable: true} {
		states["n1"] = fitness.State{Faults: fitness.Of(cause)}
		for _, group := range []transport.Group{transport.Metadata, transport.Shard(0)} {
			_, yields := h.betterLeader(group, []string{"n1/r", "n2/r"})
			require.Equal(t, want, yields, "%s, %s", cause, group)
		}
	}
}

// stuckLeader is a leader whose transfers time out.
type stuckLeader struct {
	onTransfer  func()
	steppedDown bool
}

func (l *stuckLeader) IsLeader() bool { return !l.steppedDown }

func (l *stuckLeader) TransferTo(context.Context, string) error {
	l.onTransfer()
	return context.DeadlineExceeded
}

func (l *stuckLeader) StepDown(context.Context) error {
	l.steppedDown = true
	return nil
}

func TestLeaderStepsDownForAFaultThatIsFoundDuringTheTransfer(t *testing.T) {
	meta := brokertest.NewMetadata(t)
	meta.FinishUpgrade(t)
	var state fitness.State
	h := New(Config{
		NodeID: "n1", Metadata: meta, Alive: func(string) bool { return true }, Fitness: func(string) fitness.State { return state },
	})
	for cause, want := range map[fitness.Cause]bool{fitness.CommitsSlow: false, fitness.Network: true} {
		state.Faults = fitness.Of(fitness.CommitsSlow)
		l := &stuckLeader{onTransfer: func() { state.Faults = fitness.Of(cause) }}
		err := h.yield(t.Context(), l, "n2/r", false)
		require.Equal(t, want, l.steppedDown, cause)
		require.Equal(t, want, err == nil, cause)
	}
}
