package changes

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/internal/events"
)

// drain returns the messages in a log, newest first, and empties it.
func drain(log *events.Log) (out []string) {
	for _, e := range events.Timeline(map[string][]events.Event{"n1": log.Events()}) {
		out = append(out, e.Message)
	}
	*log = events.Log{}
	return out
}

func TestLivenessTellsAShutdownFromAFailure(t *testing.T) {
	var log events.Log
	l, view := NewLiveness("n1", &log), brokertest.NewMetadata(t).View()
	see := func(members ...gossip.Member) []string {
		l.update(members, view)
		return drain(&log)
	}
	n2, unregistered := gossip.Member{NodeID: "n2"}, gossip.Member{NodeID: "n9"}
	require.Empty(t, see(n2, unregistered))
	require.Empty(t, see(n2), "a node that is not a member may disappear")

	require.Equal(t, []string{"Node n2 announced a graceful shutdown."}, see(gossip.Member{NodeID: "n2", Leaving: true}))
	require.Empty(t, see())
	require.NotZero(t, l.DownSince("n2"))
	require.Equal(t, []string{"Node n2 is reachable again."}, see(n2))
	require.Zero(t, l.DownSince("n2"))

	failure := see()
	require.Len(t, failure, 1)
	require.Contains(t, failure[0], "Node n2 was declared unreachable by node n1")
}

func TestMetadataChanges(t *testing.T) {
	var log events.Log
	meta := brokertest.NewMetadata(t)
	after := func(change func()) []string {
		before := meta.View()
		change()
		recordChanges(&log, before, meta.View())
		return drain(&log)
	}
	require.Empty(t, after(func() { meta.CreateTopic(t, "t", 1, nil) }))
	require.Regexp(t, `^The cluster switched to feature level \d+`, after(func() { meta.FinishUpgrade(t) })[0])
	require.Equal(t, []string{"Node n3 is being drained. Its replicas and leaders move to other nodes."}, after(func() {
		meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{
			NodeId: "n3", State: metav1.NodeState_NODE_STATE_DRAINING,
		}}})
	}))
	require.Equal(t, []string{"The cluster retired the replica of shards 0-1 on node n3."}, after(func() {
		for _, sh := range meta.View().Shards() {
			meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetShardReplicas{SetShardReplicas: &metav1.SetShardReplicas{
				Shard: sh.Number, Version: sh.Version, Replicas: sh.Replicas[:2],
			}}})
		}
	}))
}
