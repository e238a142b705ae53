package health_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
)

func withFrozenDisk(i int) func(*client.Cluster) {
	return func(c *client.Cluster) {
		c.Nodes[i].MetadataLagging = true
		c.Fitness = map[string]client.Fitness{c.Nodes[i].ID: {State: client.FitnessUnfit, Causes: []string{"disk_stalled"}, Description: "disk"}}
	}
}

func TestRootCauseIsTheFirstProblem(t *testing.T) {
	c := cluster(withFrozenDisk(2), withLeader(1, "n3"))
	c.Fitness["n1"] = client.Fitness{State: client.FitnessUnfit, Causes: []string{"commits_slow"}, Description: "slow"}
	c.Shards[1].Stalled = true
	r := health.Assess(c, health.CommitsOf(c))
	require.Equal(t, []string{
		"n3 is unfit to lead: disk",
		"n1 is unfit to lead: slow",
		"n3 leads shard 1 but makes no progress",
		"the metadata group cannot rely on n3 for its quorum",
		"n1, n2 cannot be stopped without losing quorum",
	}, r.Problems)
	require.Equal(t, health.Unavailable, r.State)
	require.Zero(t, r.Metadata.FailureTolerance())
}

func TestRecoveryAndCordonAreNoProblem(t *testing.T) {
	c := cluster(changeNode(1, func(n *client.Node) { n.Cordoned = true }))
	c.Fitness = map[string]client.Fitness{"n3": {State: client.FitnessWaiting, Causes: []string{"network"}}}
	require.Equal(t, health.OK, health.Assess(c, health.CommitsOf(c)).State)
}

func TestShardNeedsTheThirdNodeOfABrokenLink(t *testing.T) {
	c, end := cluster(), client.Fitness{State: client.FitnessUnfit, Causes: []string{"peer_unreachable"}}
	c.Nodes = append(c.Nodes, client.Node{ID: "n4", Alive: true, MetadataRole: "voter"}, client.Node{ID: "n5", Alive: true, MetadataRole: "voter"})
	c.Shards[1].Replicas[1].Node = "n4" // Shard 1 has only one end of the link.
	c.Fitness = map[string]client.Fitness{"n1": end, "n2": end}
	require.Equal(t, map[string]health.StopImpact{"n1": {}, "n2": {}, "n3": {Shards: []uint32{0}}, "n4": {}, "n5": {}},
		health.Assess(c, health.CommitsOf(c)).StopImpacts)
}

func TestThirdNodeOfABrokenLinkCannotStop(t *testing.T) {
	c, end := cluster(), client.Fitness{State: client.FitnessUnfit, Causes: []string{"peer_unreachable"}}
	c.Fitness = map[string]client.Fitness{"n1": end, "n2": end}
	r := health.Assess(c, health.CommitsOf(c))
	require.Contains(t, r.Problems, "n3 cannot be stopped without losing quorum")
	require.Zero(t, r.Metadata.FailureTolerance())
}
