package admin

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestLeaderWithoutProgressIsNamed(t *testing.T) {
	for name, tc := range map[string]struct {
		status    replica.Status
		rejectFor time.Duration
		want      bool
	}{
		"stalled":                       {replica.Status{Term: 9, LeaderReplicaID: "n1/r", Stalled: true}, 0, true},
		"believes in another leader":    {replica.Status{Term: 9, LeaderReplicaID: "n2/r"}, time.Hour, true},
		"applies its predecessor's log": {replica.Status{Term: 9, LeaderReplicaID: "n1/r"}, servingTimeout / 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				start := time.Now()
				f.cfg.Status = func(transport.Group) (*replica.Status, error) {
					s := tc.status
					s.ReplicaID, s.NotServing = "n1/r", time.Since(start) < tc.rejectFor
					return replica.StatusFromProto(s.Proto()), nil
				}
				h, took := f.timedHealth(t)
				require.LessOrEqual(t, took, servingTimeout)
				for _, group := range []string{"shards 0-1", "the metadata group"} {
					require.Equal(t, tc.want, slices.Contains(h.Report.Problems, "n1 leads "+group+" but makes no progress"), h.Report.Problems)
				}
			})
		})
	}
}

func TestDeposedLeaderDoesNotStallItsGroup(t *testing.T) {
	f := newFixture(t)
	got := f.judgeGroup(t.Context(), transport.Metadata, map[string]*replica.Status{
		"n1": {ReplicaID: "n1/m", LeaderReplicaID: "n1/m", Term: 1, Stalled: true},
		"n2": {ReplicaID: "n2/m", LeaderReplicaID: "n2/m", Term: 2, InSync: []string{"n2/m", "n3/m"}},
	})
	require.Equal(t, "n2", got.leader)
	require.False(t, got.stalled)
	require.True(t, got.lags("n1/m", 0))
	require.False(t, got.lags("n3/m", fitness.Of(fitness.DiskSlow)))
}

func TestStatusHasTheFitnessOfAnUnresponsiveNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Peers["n2"].Stalled = true
		f.cfg.Fitness = func(id string) fitness.State {
			return map[string]fitness.State{
				"n1": {Known: true, Phase: fitness.OnTrial, RecoversFrom: fitness.Of(fitness.Network)},
				"n2": {Known: true, Faults: fitness.Of(fitness.DiskStalled)},
			}[id]
		}
		h, took := f.timedHealth(t)
		require.Equal(t, routing.QueryTimeout, took)
		require.Equal(t, "n2 is unfit to lead: "+fitness.DiskStalled.Description(), h.Report.Problems[0])
		for i, want := range [][]string{{"on_trial", "network"}, {"unfit", "disk_stalled"}, {"unknown"}} {
			require.Equal(t, want, append([]string{h.Nodes[i].Fitness.State}, h.Nodes[i].Fitness.Causes...))
		}
		require.True(t, h.Nodes[1].MetadataLagging)
	})
}

func TestCordonedNodeIsGivenNoLeadership(t *testing.T) {
	f, transfer := newScalingFixture(t, 1), &streamhousev1.TransferLeaderRequest{Shard: 0, NodeId: "n3"}
	require.NoError(t, errorOf(f.CordonNode(t.Context(), &streamhousev1.CordonNodeRequest{NodeId: "n3"})))
	require.ErrorContains(t, errorOf(f.TransferLeader(t.Context(), transfer)), "it is cordoned")
	require.NoError(t, errorOf(f.UncordonNode(t.Context(), &streamhousev1.UncordonNodeRequest{NodeId: "n3"})))
	require.NoError(t, errorOf(f.TransferLeader(t.Context(), transfer)))
}
