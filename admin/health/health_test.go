package health_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
)

// cluster returns a cluster with two shards and the nodes n1 to n3. Every node is a voter in every Raft group, and has
// applied both shards up to index 10.
func cluster(change ...func(*client.Cluster)) client.Cluster {
	c := client.Cluster{MetadataLeader: "n1"}
	for i := range 3 {
		c.Nodes = append(c.Nodes, client.Node{ID: fmt.Sprintf("n%d", i+1), Alive: true, MetadataRole: "voter"})
	}
	for s := range 2 {
		sh := client.Shard{Number: uint32(s), Leader: "n1", CommitIndex: 10, UploadBacklogBytes: 100}
		for _, n := range c.Nodes {
			sh.Replicas = append(sh.Replicas, client.Replica{ID: n.ID + "/x", Node: n.ID, Role: "voter", AppliedIndex: 10})
		}
		c.Shards = append(c.Shards, sh)
	}
	for _, fn := range change {
		fn(&c)
	}
	return c
}

// nodeDown marks a node as down and unresponsive.
func nodeDown(i int) func(*client.Cluster) {
	return func(c *client.Cluster) {
		c.Nodes[i].Alive = false
		for s := range c.Shards {
			c.Shards[s].Replicas[i].AppliedIndex = 0
		}
	}
}

// withStartingShards adds a shard that has no replica yet, and one that has only its first voter.
func withStartingShards(c *client.Cluster) {
	c.Shards = append(c.Shards, client.Shard{Number: 5, State: client.ShardStarting}, client.Shard{
		Number: 6, State: client.ShardStarting, Leader: "n1", Replicas: []client.Replica{{Node: "n1", Role: "voter", AppliedIndex: 1}},
	})
	c.WantedShards = len(c.Shards)
}

func TestStartingShardsAreNoProblem(t *testing.T) {
	c := cluster(withStartingShards)
	require.Empty(t, health.Assess(c, health.CommitsOf(c)).Problems)
	c.Shards = c.Shards[1:]
	require.Equal(t, []string{"only 1 of 2 shards exist"}, health.Assess(c, health.CommitsOf(c)).Problems)
}

func withApplied(shard, i int, index uint64) func(*client.Cluster) {
	return func(c *client.Cluster) { c.Shards[shard].Replicas[i].AppliedIndex = index }
}

func withLeader(shard int, node string) func(*client.Cluster) {
	return func(c *client.Cluster) { c.Shards[shard].Leader = node }
}

func withMetadataLeader(node string) func(*client.Cluster) {
	return func(c *client.Cluster) { c.MetadataLeader = node }
}

func withRole(shard, i int, r string) func(*client.Cluster) {
	return func(c *client.Cluster) { c.Shards[shard].Replicas[i].Role = r }
}

// keepNodes keeps the first n nodes and their replicas.
func keepNodes(n int) func(*client.Cluster) {
	return func(c *client.Cluster) {
		c.Nodes = c.Nodes[:n]
		keepReplicas(n)(c)
	}
}

func TestAssess(t *testing.T) {
	all, second := health.StopImpact{Metadata: true, Shards: []uint32{0, 1}}, health.StopImpact{Shards: []uint32{1}}
	for name, tc := range map[string]struct {
		cluster    client.Cluster
		state      health.State
		mayStop    int
		leaderless []uint32 // shards without a leader
		behind     []string
		stops      map[string]health.StopImpact
	}{
		"healthy": {cluster(), health.OK, 1, nil, nil, nil},
		"a replaced replica still counts as a voter": {
			cluster(func(c *client.Cluster) { c.MetadataVoters = 4 }), health.Degraded, 0, nil, nil,
			map[string]health.StopImpact{"n1": {Metadata: true}, "n2": {Metadata: true}, "n3": {Metadata: true}},
		},
		"one node is down": {
			cluster(nodeDown(2)), health.Degraded, 0, nil,
			[]string{"0/n3 false", "1/n3 false"},
			map[string]health.StopImpact{"n1": all, "n2": all},
		},
		"one replica is lagging": {
			cluster(withApplied(1, 2, 7)), health.Degraded, 1, nil,
			[]string{"1/n3 true"},
			map[string]health.StopImpact{"n1": second, "n2": second},
		},
		"the leader is unresponsive": {
			cluster(withApplied(1, 0, 0)), health.Degraded, 1, nil,
			[]string{"1/n1 false"},
			map[string]health.StopImpact{"n2": second, "n3": second},
		},
		"two replicas are lagging, so the shard needs every node": {
			cluster(withApplied(1, 1, 7), withApplied(1, 2, 7)), health.Degraded, 1, nil,
			[]string{"1/n2 true", "1/n3 true"},
			map[string]health.StopImpact{"n1": second, "n2": second, "n3": second},
		},
		"a shard without a leader is already unavailable": {
			cluster(nodeDown(2), withLeader(0, "")), health.Unavailable, 0,
			[]uint32{0},
			[]string{"0/n3 false", "1/n3 false"},
			map[string]health.StopImpact{"n1": {Metadata: true, Shards: []uint32{1}}, "n2": {Metadata: true, Shards: []uint32{1}}},
		},
		"no majority": {
			cluster(nodeDown(1), nodeDown(2), withLeader(0, ""), withLeader(1, ""), withMetadataLeader("")), health.Unavailable, 0,
			[]uint32{0, 1},
			[]string{"0/n2 false", "0/n3 false", "1/n2 false", "1/n3 false"},
			nil,
		},
		"one node":  {cluster(keepNodes(1)), health.OK, 0, nil, nil, map[string]health.StopImpact{"n1": all}},
		"two nodes": {cluster(keepNodes(2)), health.OK, 0, nil, nil, map[string]health.StopImpact{"n1": all, "n2": all}},
		"a non-voter does not count": {
			cluster(withRole(1, 2, "non-voter"), withApplied(1, 2, 3)), health.Degraded, 1, nil,
			[]string{"1/n3 true"},
			map[string]health.StopImpact{"n1": second, "n2": second},
		},
		"a planned replica is lagging": {
			cluster(withRole(1, 2, "wished"), withApplied(1, 2, 0)), health.Degraded, 1, nil,
			[]string{"1/n3 false"},
			map[string]health.StopImpact{"n1": second, "n2": second},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := health.Assess(tc.cluster, health.CommitsOf(tc.cluster))
			require.Equal(t, tc.state, r.State)
			require.Equal(t, tc.mayStop, r.Metadata.FailureTolerance())
			require.Equal(t, tc.leaderless, r.Leaderless)
			require.EqualValues(t, 200, r.UploadBacklogBytes)
			var behind []string
			for _, b := range r.Lagging {
				behind = append(behind, fmt.Sprintf("%d/%s %v", b.Shard, b.Node, b.Responsive()))
			}
			require.Equal(t, tc.behind, behind)
			for _, n := range tc.cluster.Nodes {
				require.Equal(t, tc.stops[n.ID], r.StopImpacts[n.ID], n.ID)
				_, wantLoss := tc.stops[n.ID]
				require.Equal(t, !wantLoss, r.StopImpacts[n.ID].None())
			}
		})
	}
}

// Under load, replicas always trail the leader slightly, so they are compared with earlier commit indexes.
func TestAssessUsesEarlierCommitIndexes(t *testing.T) {
	first := health.CommitsOf(cluster())
	second := cluster(func(c *client.Cluster) { c.Shards[0].CommitIndex = 25 }, withApplied(0, 0, 25), withApplied(0, 1, 20))
	require.Equal(t, health.OK, health.Assess(second, first).State)
	require.Equal(t, health.Degraded, health.Assess(second, health.CommitsOf(second)).State)
}

func TestMetadataGroup(t *testing.T) {
	c := cluster(func(c *client.Cluster) { c.Nodes[2].MetadataRole = "non-voter" })
	r := health.Assess(c, health.CommitsOf(c))
	require.Equal(t, health.Metadata{Leader: "n1", Voters: 2, Alive: 2, Current: 2, Quorum: 2}, r.Metadata)
	require.True(t, r.StopImpacts["n1"].Metadata)
	require.False(t, r.StopImpacts["n3"].Metadata)
}
