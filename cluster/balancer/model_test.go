package balancer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

const (
	interval = 5 * time.Minute
	mb       = 1 << 20
)

// model is a cluster with real metadata and invented load. Each node leads two shards: n00 leads 0 and 1, and so on.
type model struct {
	tb      testing.TB
	state   *fsm.State
	now     time.Time
	groups  map[uint32]group
	history history
	report  *Report // of the last check
	// load and shardOf are indexed by partition id.
	load    []float64
	shardOf []uint32
	// tamper, if set, changes each observation.
	tamper func(*observation)
}

func nodeName(i int) string { return fmt.Sprintf("n%02d", i) }

func newModel(tb testing.TB, nodes int) *model {
	tb.Helper()
	m := newOldModel(tb, nodes)
	m.apply(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevelMoves}}})
	return m
}

// newOldModel returns a model whose feature level has not been raised.
func newOldModel(tb testing.TB, nodes int) *model {
	tb.Helper()
	m := &model{tb: tb, state: fsm.New(), now: time.Unix(1_800_000_000, 0), groups: make(map[uint32]group), load: []float64{0}, shardOf: []uint32{0}}
	m.apply(&metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{
		ClusterId: "C1", ClusterName: "test", Shards: count32(2 * nodes), ObjectStore: "file:///o", TimeMs: 1,
		Scaling: &metav1.SetScaling{Balance: fsm.BalanceOn},
	}}})
	m.grow(nodes)
	return m
}

func (m *model) view() *fsm.View { return m.state.View() }

func (m *model) apply(cmd *metav1.Command) *metav1.Result {
	m.tb.Helper()
	res, err := m.state.Apply(m.view().Index()+1, cmd)
	require.NoError(m.tb, err)
	require.Nil(m.tb, res.GetRejection(), "%v", res.GetRejection())
	return res
}

// grow adds nodes with empty shards. The replicas of a shard are on its leader and on the next two nodes.
func (m *model) grow(nodes int) {
	m.tb.Helper()
	first := len(m.view().Nodes())
	for i := first; i < nodes; i++ {
		id := nodeName(i)
		m.apply(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
			NodeId: id, Incarnation: "1", MetadataReplicaId: id + "/m", RaftAddr: id + ":1", GrpcAddr: id + ":2", HttpAddr: id + ":3", GossipAddr: id + ":4",
			FeatureLevel: fsm.FeatureLevel, TimeMs: 1,
		}}})
	}
	for i := 2 * first; i < 2*nodes; i++ {
		number := count32(i)
		g, replicas := group{term: 1}, []*metav1.Replica(nil)
		for r := range 3 {
			node := nodeName((i/2 + r) % nodes)
			g.voters = append(g.voters, fmt.Sprintf("%s/%d", node, i))
			replicas = append(replicas, &metav1.Replica{ReplicaId: g.voters[r], NodeId: node})
		}
		g.leader, g.inSync = g.voters[0], g.voters
		m.groups[number] = g
		if first > 0 {
			m.addShard(number)
			m.apply(fsm.ShardStateCommand(number, fsm.ShardActive, 0))
		}
		m.apply(&metav1.Command{Command: &metav1.Command_CreateShard{CreateShard: &metav1.CreateShard{Shard: number, Replica: replicas[0]}}})
		m.apply(&metav1.Command{Command: &metav1.Command_NoteReplica{NoteReplica: &metav1.NoteReplica{
			Shard: number, ReplicaId: g.leader, State: metav1.ReplicaState_REPLICA_STATE_STARTED,
		}}})
		m.apply(&metav1.Command{Command: &metav1.Command_SetShardReplicas{SetShardReplicas: &metav1.SetShardReplicas{Shard: number, Version: 1, Replicas: replicas}}})
	}
}

func (m *model) addShard(number uint32) {
	m.apply(&metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: number}}})
}

func (m *model) setScaling(c *metav1.SetScaling) {
	m.apply(&metav1.Command{Command: &metav1.Command_SetScaling{SetScaling: c}})
}

func (m *model) pin(ids ...uint64) {
	m.apply(&metav1.Command{Command: &metav1.Command_PinPartitions{PinPartitions: &metav1.PinPartitions{PartitionIds: ids, Pinned: true}}})
}

// createTopic creates a topic whose partitions have the same load, and returns their ids.
func (m *model) createTopic(name string, partitions int, load float64) []uint64 {
	m.tb.Helper()
	m.apply(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: name, Uuid: fmt.Appendf(nil, "%016d", m.view().NumTopics()), Partitions: count32(partitions), TimeMs: 1,
	}}})
	topic, _ := m.view().Topic(name)
	for _, id := range topic.PartitionIDs {
		p, _ := m.view().Partition(id)
		m.load, m.shardOf = append(m.load, load), append(m.shardOf, p.Shard)
	}
	return topic.PartitionIDs
}

// place creates a topic in one shard, with a partition for each load in MB/s, and returns their ids.
func (m *model) place(shard uint32, loads ...float64) []uint64 {
	m.tb.Helper()
	ids := m.createTopic(fmt.Sprintf("t%d", m.view().NumTopics()), len(loads), 0)
	for i, id := range ids {
		m.load[id] = loads[i] * mb
		if m.shardOf[id] != shard {
			m.finishMove(m.startMove(shard, id), time.UnixMilli(1))
		}
	}
	return ids
}

func (m *model) startMove(to uint32, ids ...uint64) uint64 {
	m.tb.Helper()
	return m.apply(fsm.StartMoveCommand(fsm.Move{From: m.shardOf[ids[0]], To: to, Partitions: ids, Cause: fsm.MoveByBalancer}, rand.Uint64())).GetMove()
}

func (m *model) finishMove(id uint64, at time.Time) {
	m.tb.Helper()
	m.apply(&metav1.Command{Command: &metav1.Command_FinishMove{FinishMove: &metav1.FinishMove{Move: id, FromTerm: 1, ToTerm: 1, TimeMs: at.UnixMilli()}}})
	mv, _ := m.view().Move(id)
	for _, partition := range mv.Partitions {
		m.shardOf[partition] = mv.To
	}
}

// lead makes a replica the leader of its shard, in a new term.
func (m *model) lead(shard uint32, replicaID string) {
	g := m.groups[shard]
	g.leader, g.term = replicaID, g.term+1
	m.groups[shard] = g
}

// observe returns what the nodes would report. Like a meter, it names only the busiest partitions.
func (m *model) observe() *observation {
	shards := make([]ShardLoad, m.view().NumShards())
	top := make([][reportedPartitions]uint64, len(shards)) // by descending load; id 0 has no load
	for id, load := range m.load {
		shards[m.shardOf[id]].Traffic.In += load
		ids := &top[m.shardOf[id]]
		for i := len(ids) - 1; i >= 0 && load > m.load[ids[i]]; i-- {
			if i+1 < len(ids) {
				ids[i+1] = ids[i]
			}
			ids[i] = uint64(id)
		}
	}
	o := &observation{view: m.view(), now: m.now, nodes: make(map[string]nodeReport), groups: make(map[uint32]group)}
	for _, n := range o.view.Nodes() {
		o.nodes[n.ID] = nodeReport{measurement: measurement{window: interval, index: o.view.Index()}, diskBytes: 1 << 40, diskFreeBytes: 1 << 39}
	}
	for number, g := range m.groups {
		o.groups[number], shards[number].Shard = g, number
		for _, id := range top[number] {
			if id != 0 {
				shards[number].Busiest = append(shards[number].Busiest, PartitionLoad{ID: id, Traffic: Traffic{In: m.load[id]}})
			}
		}
		editNode(o, fsm.NodeOf(g.leader), func(r *nodeReport) { r.shards = append(r.shards, shards[number]) })
	}
	if m.tamper != nil {
		m.tamper(o)
	}
	return o
}

func editNode(o *observation, id string, edit func(*nodeReport)) {
	r := o.nodes[id]
	edit(&r)
	o.nodes[id] = r
}

// run performs checks, executes their actions and returns them.
func (m *model) run(checks int) (all []action) {
	m.tb.Helper()
	for range checks {
		m.now = m.now.Add(interval)
		var actions []action
		m.report, actions, m.history = check(m.observe(), m.history, interval)
		require.LessOrEqual(m.tb, len(actions), 8)
		for _, a := range actions {
			if a.Kind == StepLeader {
				require.Equal(m.tb, a.FromNode, fsm.NodeOf(m.groups[a.FromShard].leader))
				require.Contains(m.tb, m.groups[a.FromShard].voters, a.toReplica)
				m.lead(a.FromShard, a.toReplica)
			} else {
				require.Equal(m.tb, a.FromShard, m.shardOf[a.partitionIDs[0]])
				m.finishMove(m.startMove(a.ToShard, a.partitionIDs...), m.now)
			}
		}
		all = append(all, actions...)
	}
	return all
}

func (m *model) preview() *Report { return preview(m.observe(), m.history, interval) }

func (m *model) nodeOf(partitionID uint64) string {
	return fsm.NodeOf(m.groups[m.shardOf[partitionID]].leader)
}

// spread returns the lowest and the highest load of a node at the last check, divided by the mean.
func (m *model) spread() (lowest, highest float64) {
	loads := convert(m.report.Nodes, func(n NodeLoad) float64 { return n.Traffic.Total() })
	return slices.Min(loads) / slices.Max(loads) * m.report.Imbalance, m.report.Imbalance
}

func movedPartitions(actions []action) (ids []uint64) {
	for _, a := range actions {
		ids = append(ids, a.partitionIDs...)
	}
	return ids
}
