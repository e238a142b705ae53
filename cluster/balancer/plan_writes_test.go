package balancer

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// storeOn puts the replicas of a shard on the given nodes. The first one must be its leader.
func (m *model) storeOn(shard uint32, nodes ...int) {
	s, _ := m.view().Shard(shard)
	g := group{leader: m.groups[shard].leader, term: 1, voters: []string{m.groups[shard].leader}}
	replicas := []*metav1.Replica{{ReplicaId: g.leader, NodeId: nodeName(nodes[0])}}
	for _, node := range nodes[1:] {
		id := nodeName(node) + "/other" + nodeName(int(shard))
		g.voters, replicas = append(g.voters, id), append(replicas, &metav1.Replica{ReplicaId: id, NodeId: nodeName(node)})
	}
	g.inSync = g.voters
	m.groups[shard] = g
	m.apply(&metav1.Command{Command: &metav1.Command_SetShardReplicas{SetShardReplicas: &metav1.SetShardReplicas{Shard: shard, Version: s.Version, Replicas: replicas}}})
}

// writeSpread returns the highest write rate of a node, divided by the mean.
func (m *model) writeSpread() float64 {
	written, total := make(map[string]float64), 0.0
	for id, load := range m.load {
		for _, replica := range m.groups[m.shardOf[id]].voters {
			written[fsm.NodeOf(replica)] += load
			total += load
		}
	}
	return slices.Max(slices.Collect(maps.Values(written))) * float64(len(m.view().Nodes())) / total
}

// newGrownModel returns a cluster that has grown from three nodes to six. Each node leads one of the old shards and an
// empty one, but the old nodes still have most of the old shards' replicas.
func newGrownModel(t *testing.T) *model {
	t.Helper()
	m := newModel(t, 6)
	for node := range 6 {
		full, empty := count32(2*node), count32(2*node+1)
		if node < 3 {
			m.storeOn(full, node, (node+1)%3, node+3)
			m.storeOn(empty, node, node+3, (node+1)%3+3)
		} else {
			m.storeOn(full, node, node-3, (node+1)%3)
			m.storeOn(empty, node, (node+1)%3+3, node-3)
		}
		m.place(full, times(12, 1)...)
	}
	require.InDelta(t, 1.33, m.writeSpread(), 0.01)
	return m
}

func TestEvensOutWritesWhenLeadersAreBalanced(t *testing.T) {
	m := newGrownModel(t)
	require.Empty(t, m.run(firstAction-1))
	actions := m.run(20)
	require.LessOrEqual(t, m.writeSpread(), 1.1)
	for _, a := range actions {
		require.Equal(t, a.FromNode, a.ToNode, "the leaders were balanced, and must stay so")
	}
	require.Empty(t, m.run(20))
}

// Each node's leader serves reads of one partition that has no writes.
func TestReadsDoNotAffectTheSizeOfAMoveForWrites(t *testing.T) {
	m := newGrownModel(t)
	read := make(map[uint32]uint64)
	for node := range 6 {
		read[count32(2*node)] = m.place(count32(2*node), 0)[0]
	}
	m.tamper = func(o *observation) {
		for _, report := range o.nodes {
			for i := range report.shards {
				s := &report.shards[i]
				if id, ok := read[s.Shard]; ok {
					s.Traffic.Out += 20 * mb
					s.Busiest = slices.Insert(s.Busiest, 0, PartitionLoad{ID: id, Traffic: Traffic{Out: 20 * mb}})
				}
			}
		}
	}
	moved := movedPartitions(m.run(20))
	require.LessOrEqual(t, m.writeSpread(), 1.1)
	for _, id := range read {
		require.NotContains(t, moved, id)
	}
}
