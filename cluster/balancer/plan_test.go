package balancer

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// firstAction is the check in which the balancer first acts. The first check only learns who the leaders are.
const firstAction = 4

func times(n int, load float64) []float64 { return slices.Repeat([]float64{load}, n) }

// skewed returns a model in which shard 0 has all the load, which no leader transfer can spread.
func skewed(t *testing.T) (*model, []uint64) {
	t.Helper()
	m := newModel(t, 3)
	return m, m.place(0, times(12, 1)...)
}

func TestActsAfterThreeConsecutiveChecks(t *testing.T) {
	m, ids := skewed(t)
	require.Empty(t, m.run(firstAction-1))
	r := m.preview()
	assert.Contains(t, r.WaitingFor, "2 of 3 checks")
	assert.InDelta(t, 3, r.Imbalance, 0.01)
	assert.InDelta(t, 1, r.PlannedImbalance, 0.01)

	busy := slices.Clone(m.load)
	clear(m.load)
	require.Empty(t, m.run(1))
	m.load = busy
	require.Empty(t, m.run(2), "one quiet check must restart the count")

	actions := m.run(1)
	assert.Equal(t, r.Plan, convert(actions, func(a action) Step { return a.Step }))
	assert.Len(t, movedPartitions(actions), 8)
	assert.NotEqual(t, m.nodeOf(ids[0]), m.nodeOf(ids[11]))
	assert.Empty(t, m.run(20))
	assert.Empty(t, m.preview().WaitingFor)
}

func TestThresholds(t *testing.T) {
	for name, tt := range map[string]struct {
		loads [3][]float64 // by node
		acts  bool
	}{
		"1.2 times the mean":          {[3][]float64{times(12, 1), times(9, 1), times(9, 1)}, false},
		"1.3 times the mean":          {[3][]float64{times(13, 1), times(9, 1), times(8, 1)}, true},
		"0.6 times the mean":          {[3][]float64{times(12, 1), times(12, 1), times(6, 1)}, false},
		"a gain of 4 percent":         {[3][]float64{{7, 6.6, 0.4}, {8}, {8}}, false},
		"a gain of 6 percent":         {[3][]float64{{7, 6.4, 0.6}, {8}, {8}}, true},
		"trivial traffic":             {[3][]float64{times(12, 0.02), {0}, {0}}, false},
		"just enough traffic":         {[3][]float64{times(12, 0.03), {0}, {0}}, true},
		"partitions that are too big": {[3][]float64{{1, 1}, {1}, {1}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, 3)
			for node, loads := range tt.loads {
				m.place(count32(2*node), loads...)
			}
			assert.Equal(t, tt.acts, len(m.run(10)) > 0)
		})
	}
}

func TestWaitsForAHealthyCluster(t *testing.T) {
	node := func(edit func(*nodeReport)) func(*model) {
		return func(m *model) { m.tamper = func(o *observation) { editNode(o, "n02", edit) } }
	}
	for waitingFor, disturb := range map[string]func(*model){
		"node n02 to report its load":        func(m *model) { m.tamper = func(o *observation) { delete(o.nodes, "n02") } },
		"node n02 to reach the object store": node(func(r *nodeReport) { r.storeUnavailable = true }),
		"a new measurement":                  node(func(r *nodeReport) { r.window = 0 }),
		"shard 5 to elect a leader":          func(m *model) { delete(m.groups, 5) },
		"shard 5 to have a quorum": func(m *model) {
			g := m.groups[5]
			g.inSync = g.inSync[:1]
			m.groups[5] = g
		},
		"shard 5 to be drained": func(m *model) { m.apply(fsm.ShardStateCommand(5, fsm.ShardDraining, 0)) },
		"shard 6 to start":      func(m *model) { m.addShard(6) },
		"node n02, which is draining": func(m *model) {
			m.apply(&metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{
				NodeId: "n02", State: metav1.NodeState_NODE_STATE_DRAINING,
			}}})
		},
		"the end of the shrink":     func(m *model) { m.setScaling(&metav1.SetScaling{ShrinkTo: new("n00")}) },
		"to finish":                 func(m *model) { m.startMove(1, m.place(5, 0)...) },
		"an operator to turn it on": func(m *model) { m.setScaling(&metav1.SetScaling{Balance: fsm.BalancePlan}) },
	} {
		t.Run(waitingFor, func(t *testing.T) {
			m, _ := skewed(t)
			require.Empty(t, m.run(firstAction-1))
			disturb(m)
			assert.Empty(t, m.run(10))
			assert.Contains(t, m.preview().WaitingFor, waitingFor)
		})
	}
}

func TestWaitsForTheUpgrade(t *testing.T) {
	m := newOldModel(t, 3)
	for _, id := range m.createTopic("t", 36, 0) {
		if m.shardOf[id] == 0 {
			m.load[id] = mb
		}
	}
	assert.Empty(t, m.run(10))
	assert.Equal(t, "the upgrade of all nodes to feature level 12", m.preview().WaitingFor)
}

func TestModes(t *testing.T) {
	m, _ := skewed(t)
	m.setScaling(&metav1.SetScaling{Balance: fsm.BalanceOff})
	require.Empty(t, m.run(10))
	r := m.preview()
	assert.Equal(t, "off", r.Mode)
	assert.Empty(t, r.Plan)
	assert.Equal(t, NodeLoad{
		NodeID: "n00", Traffic: Traffic{In: 12 * mb}, LedShards: 2, Replicas: 6, Reported: true, DiskBytes: 1 << 40, DiskFreeBytes: 1 << 39,
	}, r.Nodes[0])
	assert.Equal(t, PartitionLoad{ID: 1, Topic: "t0", Traffic: Traffic{In: mb}}, r.Shards[0].Busiest[0])

	m.setScaling(&metav1.SetScaling{Balance: fsm.BalancePlan})
	require.Empty(t, m.run(10))
	r = m.preview()
	assert.Len(t, r.Plan, 2)
	assert.Equal(t, r, ReportFromProto(r.Proto()))

	m.setScaling(&metav1.SetScaling{Balance: fsm.BalanceOn})
	assert.Len(t, m.run(1), 2, "the checks in plan mode count")
}

// A report that began before the last move still shows the load at its source.
func TestIgnoresReportsFromBeforeAMove(t *testing.T) {
	m := newModel(t, 3)
	m.place(0, times(300, 0.1)...)
	require.Empty(t, m.run(firstAction-1))
	old := m.observe().nodes
	require.NotEmpty(t, m.run(1))

	m.tamper = func(o *observation) { o.nodes = old }
	assert.Empty(t, m.run(5))
	assert.Empty(t, m.preview().Plan)
	assert.Equal(t, "a new measurement of the load", m.preview().WaitingFor)
}

func TestFailingMovesOfSlotsDoNotInvalidateReports(t *testing.T) {
	m := newModel(t, 3)
	m.place(0, times(300, 0.1)...)
	require.Empty(t, m.run(firstAction-1))
	old := m.observe().nodes
	id := m.apply(fsm.StartMoveCommand(fsm.Move{From: 0, To: 1, Slots: []uint32{0}, Cause: fsm.MoveByBalancer}, rand.Uint64())).GetMove()
	m.apply(fsm.CancelMoveCommand(id, "the destination is full", m.now.UnixMilli()))
	m.tamper = func(o *observation) { o.nodes = old }
	assert.NotEmpty(t, m.run(1))
}

func TestWaitsAfterAnElection(t *testing.T) {
	m, _ := skewed(t)
	require.Empty(t, m.run(firstAction-1))
	m.lead(5, m.groups[5].leader)
	assert.Empty(t, m.run(1))
	assert.NotEmpty(t, m.run(1))
}

func TestHotPartitionStaysAndItsNeighborsLeave(t *testing.T) {
	for name, neighbor := range map[string]float64{"quiet neighbors": 0.001, "busy neighbors": 1} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, 3)
			ids := m.place(0, 30, neighbor, neighbor, 0)
			m.place(2, 0.5)
			m.place(4, 0.5)
			assert.ElementsMatch(t, ids[1:3], movedPartitions(m.run(50)), "each active neighbor moves once")
			assert.Equal(t, "n00", m.nodeOf(ids[0]))
			assert.NotEqual(t, "n00", m.nodeOf(ids[1]))
			assert.NotEqual(t, "n00", m.nodeOf(ids[2]))
		})
	}
}

func TestTwoHotPartitionsAreSeparated(t *testing.T) {
	m := newModel(t, 3)
	ids := m.place(0, 30, 30, 0.01)
	assert.Len(t, m.run(50), 2)
	assert.ElementsMatch(t, []string{"n00", "n01", "n02"}, convert(ids, m.nodeOf))
}

func TestHotPartitionDoesNotMakeOtherNodesTrade(t *testing.T) {
	m := newModel(t, 3)
	m.place(0, 30)
	m.place(2, times(9, 1)...)
	m.place(4, times(5, 1)...)
	assert.Empty(t, m.run(20))
}

func TestNewNodesReceiveEveryTopic(t *testing.T) {
	m := newModel(t, 3)
	topics := [][]uint64{m.createTopic("busy", 48, mb), m.createTopic("medium", 48, 0.6*mb), m.createTopic("quiet", 24, 0.3*mb)}
	m.grow(6)
	m.pinLeaders()
	require.NotEmpty(t, m.run(10))
	for _, ids := range topics {
		led := make(map[string]int)
		for _, id := range ids {
			led[m.nodeOf(id)]++
		}
		for node := range 6 {
			assert.InEpsilon(t, len(ids)/6, led[nodeName(node)], 0.5, "partitions by node: %v", led)
		}
	}
}

// pinLeaders rules out leader transfers, by leaving each shard's in-sync replicas on nodes that the model lacks.
func (m *model) pinLeaders() {
	for number, g := range m.groups {
		g.inSync = []string{g.leader, "other/1"}
		m.groups[number] = g
	}
}

func TestPinnedPartitionsStay(t *testing.T) {
	m := newModel(t, 3)
	pinned := slices.Concat(m.place(0, 2, 2), m.place(1, 2, 2))
	free := slices.Concat(m.place(0, 1), m.place(1, 1))
	m.pin(pinned...)
	assert.ElementsMatch(t, free, movedPartitions(m.run(20)))
	assert.Equal(t, []string{"n00", "n00", "n00", "n00"}, convert(pinned, m.nodeOf))
}

func TestMovedPartitionsStayForSixIntervals(t *testing.T) {
	m := newModel(t, 3)
	ids := m.place(1, times(12, 1)...)
	m.finishMove(m.startMove(0, ids...), m.now)
	assert.Empty(t, m.run(5))
	assert.NotEmpty(t, m.run(requiredChecks))
}

func TestMoveInTheFutureDoesNotPinPartitions(t *testing.T) {
	m := newModel(t, 3)
	ids := m.place(1, times(12, 1)...)
	m.finishMove(m.startMove(0, ids...), m.now.AddDate(1, 0, 0))
	assert.NotEmpty(t, m.run(5))
}

func TestAvoidsFullDisks(t *testing.T) {
	for name, edit := range map[string]func(*nodeReport){
		"little free space": func(r *nodeReport) { r.diskFreeBytes = 1 << 30 },
		"rejects writes":    func(r *nodeReport) { r.fitness.Faults = fitness.Of(fitness.WritesRejected) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, 6)
			m.place(0, times(24, 1)...)
			m.tamper = func(o *observation) { editNode(o, "n03", edit) }
			actions := m.run(10)
			require.NotEmpty(t, actions)
			for _, a := range actions {
				assert.NotContains(t, convert(m.groups[a.ToShard].voters, fsm.NodeOf), "n03")
			}
		})
	}
}

func TestAvoidsLeadersWithoutAListener(t *testing.T) {
	m := newModel(t, 3)
	for _, id := range []string{"n00", "n01"} {
		m.apply(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
			NodeId: id, Incarnation: "1", MetadataReplicaId: id + "/m", RaftAddr: id + ":1", FeatureLevel: fsm.FeatureLevel,
			Listeners: map[string]string{fsm.ListenerKafka: id + ":9092"},
		}}})
	}
	m.place(0, times(12, 1)...)
	m.place(1, times(12, 1)...)
	actions := m.run(10)
	require.NotEmpty(t, actions)
	for _, a := range actions {
		assert.NotEqual(t, "n02", a.ToNode)
	}
}

func TestLeaderTransfers(t *testing.T) {
	kinds := func(m *model) []StepKind { return convert(m.run(20), func(a action) StepKind { return a.Kind }) }
	twoBusyShards := func(t *testing.T) *model {
		t.Helper()
		m := newModel(t, 3)
		for _, shard := range []uint32{0, 1, 2} {
			m.place(shard, times(4, 1)...)
		}
		return m
	}
	t.Run("a swap comes before a move", func(t *testing.T) {
		m := twoBusyShards(t)
		assert.Equal(t, []StepKind{StepLeader, StepLeader}, kinds(m))
		for _, n := range m.preview().Nodes {
			assert.Equal(t, 2, n.LedShards)
			assert.InDelta(t, 4*mb, n.Traffic.In, 1)
		}
	})
	t.Run("one transfer to a node that leads fewer shards", func(t *testing.T) {
		m := twoBusyShards(t)
		delete(m.groups, 5)
		m.apply(fsm.ShardStateCommand(5, fsm.ShardDraining, 0))
		var slots []uint32
		for slot := range uint32(fsm.GroupSlots) {
			if owner, _ := m.view().SlotShard(slot); owner == 5 {
				slots = append(slots, slot)
			}
		}
		m.finishMove(m.apply(fsm.StartMoveCommand(fsm.Move{From: 5, To: 4, Slots: slots}, rand.Uint64())).GetMove(), m.now)
		m.apply(fsm.ShardStateCommand(5, fsm.ShardRetired, 1))
		assert.Equal(t, []StepKind{StepLeader}, kinds(m))
		assert.Equal(t, []int{1, 2, 2}, convert(m.preview().Nodes, func(n NodeLoad) int { return n.LedShards }))
	})
	t.Run("none while the controller would transfer leaders", func(t *testing.T) {
		m := twoBusyShards(t)
		m.lead(5, m.groups[5].voters[2])
		got := kinds(m)
		assert.NotEmpty(t, got)
		assert.NotContains(t, got, StepLeader)
	})
	t.Run("none to a lagging replica", func(t *testing.T) {
		m := twoBusyShards(t)
		m.pinLeaders()
		got := kinds(m)
		assert.NotEmpty(t, got)
		assert.NotContains(t, got, StepLeader)
	})
}
