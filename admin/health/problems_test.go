package health_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
)

func changeNode(i int, change func(*client.Node)) func(*client.Cluster) {
	return func(c *client.Cluster) { change(&c.Nodes[i]) }
}

// keepReplicas keeps only the first n replicas of every shard.
func keepReplicas(n int) func(*client.Cluster) {
	return func(c *client.Cluster) {
		for s := range c.Shards {
			c.Shards[s].Replicas = c.Shards[s].Replicas[:n]
		}
	}
}

// Operators wait for "ok" before they use a cluster or restart a node, so Assess must not report any of these states as
// ok.
func TestProblems(t *testing.T) {
	for name, tc := range map[string]struct {
		change  func(*client.Cluster)
		state   health.State
		problem string
	}{
		"no shards yet": {
			func(c *client.Cluster) { c.Shards = nil }, health.Unavailable, "there are no shards yet",
		},
		"some shards are missing": {
			func(c *client.Cluster) { c.WantedShards = 6 }, health.Unavailable, "only 2 of 6 shards exist",
		},
		"one replica for each shard": {
			keepReplicas(1), health.Degraded, "fewer than 3 replicas are up to date in shards 0-1",
		},
		"two replicas for each shard": {
			keepReplicas(2), health.Degraded, "fewer than 3 replicas are up to date in shards 0-1",
		},
		"two nodes with one replica for each shard": {
			func(c *client.Cluster) { keepNodes(2)(c); keepReplicas(1)(c) }, health.Degraded, "fewer than 2 replicas are up to date in shards 0-1",
		},
		"one voter in the metadata group": {
			func(c *client.Cluster) {
				c.Nodes[1].MetadataRole, c.Nodes[2].MetadataRole = client.RoleNonVoter, client.RoleNonVoter
			}, health.Degraded, "n1 cannot be stopped without losing quorum",
		},
		"a full disk on a shard leader": {
			changeNode(0, func(n *client.Node) {
				n.Leaders, n.Report = 2, client.NodeReport{Refusal: client.ErrDiskFull, RefusalMessage: "no space"}
			}), health.Unavailable, "n1 rejects writes to the shards that it leads: no space",
		},
		"a full disk on a follower": {
			changeNode(2, func(n *client.Node) {
				n.Report = client.NodeReport{Refusal: client.ErrDiskFull, RefusalMessage: "no space"}
			}), health.Degraded, "n3 would reject writes if it led a shard: no space",
		},
		"an unreachable object store": {
			changeNode(1, func(n *client.Node) { n.Report.ObjectStoreError = "no answer" }), health.Degraded,
			"n2 cannot use the object store: no answer",
		},
		"a certificate that clients reject": {
			changeNode(2, func(n *client.Node) { n.Report.CertificateError = "it has expired" }), health.Degraded,
			"n3 reports a certificate problem: it has expired",
		},
		"a blocked log output": {
			changeNode(0, func(n *client.Node) { n.Report.LogOutputBlocked = true }), health.Degraded,
			"n1 cannot write its log output or its audit file",
		},
		"a connection limit": {
			changeNode(1, func(n *client.Node) { n.Report.ConnectionError = "too many open files" }), health.Degraded,
			"n2 rejects new client connections: too many open files",
		},
		"a replica that cannot be opened": {
			changeNode(1, func(n *client.Node) { n.Report.ReplicaError = "shard 1: permission denied" }), health.Degraded,
			"n2 cannot open all of its replicas: shard 1: permission denied",
		},
		"a lagging replica": {
			withApplied(1, 2, 7), health.Degraded, "fewer than 3 replicas are up to date in shard 1 (lagging on n3)",
		},
		"a joining node": {
			func(c *client.Cluster) { c.JoiningNodes = []string{"n4"} }, health.Degraded, "n4 is joining",
		},
		"not bootstrapped": {
			func(c *client.Cluster) {
				*c = client.Cluster{Standing: client.Standing{Founding: &client.Founding{NodesSeen: 1, NodesExpected: 3}}}
			}, health.Unavailable, "not bootstrapped yet: 1 of 3 nodes discovered",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := cluster(tc.change)
			r := health.Assess(c, health.CommitsOf(c))
			require.Equal(t, tc.state, r.State, r.Problems)
			require.Contains(t, r.Problems, tc.problem)
		})
	}
	c := cluster()
	require.Empty(t, health.Assess(c, health.CommitsOf(c)).Problems)
}

func TestShards(t *testing.T) {
	require.Equal(t, "shard 4", health.FormatShards([]uint32{4}))
	require.Equal(t, "shards 0, 3-5, 9", health.FormatShards([]uint32{9, 0, 3, 4, 5}))
}
