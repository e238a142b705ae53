package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// In a cluster that is bootstrapped with mixed versions, the older nodes drop the scaling settings of InitCluster.
func TestReplicasAgreeOnScalingAfterMixedBootstrap(t *testing.T) {
	for proposer, want := range map[string]Scaling{"newer": {AutoShards: true, Balance: BalanceOn}, "older": {Balance: BalancePlan}} {
		t.Run(proposer, func(t *testing.T) {
			withScaling := initCluster(2)
			withScaling.GetInitCluster().Scaling = &metav1.SetScaling{AutoShards: new(true), Balance: BalanceOn}
			replicas := map[string]*machine{"newer": newMachine(t, withScaling), "older": newMachine(t, initCluster(2))}
			raise := replicas[proposer].state.View().FeatureLevelCommand(FeatureLevelMoves)
			for name, m := range replicas {
				m.mustApply(raise)
				require.Equal(t, want, m.state.View().Scaling(), name)

				m.mustApply(&metav1.Command{Command: &metav1.Command_SetScaling{SetScaling: &metav1.SetScaling{Balance: BalanceOff}}})
				m.mustApply(raise)
				require.Equal(t, BalanceOff, m.state.View().Scaling().Balance, "a retry must not undo an operator's change")
			}
		})
	}
}
