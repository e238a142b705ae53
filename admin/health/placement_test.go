package health_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
)

func TestPlacementProblems(t *testing.T) {
	zones := func(names ...string) func(*client.Cluster) {
		return func(c *client.Cluster) {
			for i, name := range names {
				c.Nodes[i].Zone = name
			}
		}
	}
	listener := func(node, name string) func(*client.Cluster) {
		return func(c *client.Cluster) { c.Listeners = map[string]map[string]string{node: {name: "h:1"}} }
	}
	members := func(used int64) func(*client.Cluster) {
		return func(c *client.Cluster) {
			c.ShardLimits = []client.ShardLimit{{Shard: 1, Name: "group members", Used: used, Limit: 70}}
		}
	}
	for name, tc := range map[string]struct {
		change func(*client.Cluster)
		want   []string
	}{
		"spread":              {zones("x", "y", "z", "x"), nil},
		"two zones":           {zones("x", "y", "y", "x"), nil},
		"an unused zone":      {zones("x", "y", "y", "z"), []string{"the metadata group would lose quorum without zone y", "shards 0-1 would lose quorum without zone y"}},
		"follower's listener": {listener("n2", "kafka/out"), []string{"n1 leads shards 0-1 but lacks the listener kafka/out, so Kafka clients cannot reach it"}},
		"leader's listener":   {listener("n1", "kafka"), nil},
		"forwarded protocol":  {listener("n2", "http"), nil},
		"below a limit":       {members(69), nil},
		"at a limit":          {members(70), []string{"shard 1 has 70 group members, and rejects more because the limit is 70"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := cluster()
			c.Nodes = append(c.Nodes, client.Node{ID: "n4", Alive: true, MetadataRole: client.RoleNonVoter})
			for i := range c.Nodes {
				c.Nodes[i].State = client.NodeActive
			}
			tc.change(&c)
			require.Empty(t, health.Assess(c, health.CommitsOf(c)).Problems, "a rolling upgrade must be able to finish")
			c.FeatureLevel = fsm.FeatureLevelSafeguards
			report := health.Assess(c, health.CommitsOf(c))
			require.Equal(t, tc.want, report.Problems)
			require.Equal(t, tc.want == nil, report.State == health.OK)
		})
	}
}
