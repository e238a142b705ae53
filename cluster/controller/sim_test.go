package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// sim is a model of a cluster. It uses the real state machine, Raft groups that apply changes immediately, and nodes
// that start their desired replicas. Each step checks that no change costs a group its quorum.
type sim struct {
	t                 *testing.T
	state             *fsm.State
	index             uint64
	lastReplicaNumber int
	down              map[string]time.Duration
	groups            map[GroupID]*Group
	// unresponsive holds the groups whose leader does not respond.
	unresponsive map[GroupID]bool
	// level is the feature level of the nodes that join.
	level uint32
	// listeners are the listeners of the nodes that join.
	listeners map[string]string
	// fitness holds what the nodes announce.
	fitness map[string]fitness.State
	// frozen holds the nodes that neither start replicas nor catch up.
	frozen map[string]bool
	// aliveFor is how long the live nodes have been up, and moveAge is how long each move has been in its state.
	aliveFor time.Duration
	moveAge  map[uint64]time.Duration
	// movesHang keeps the shards from finishing moves.
	movesHang bool
	steps     []string
}

func newSim(t *testing.T, shards uint32) *sim {
	t.Helper()
	s := &sim{
		t: t, state: fsm.New(), down: make(map[string]time.Duration), groups: make(map[GroupID]*Group),
		unresponsive: make(map[GroupID]bool), frozen: make(map[string]bool), level: 1,
		aliveFor: time.Hour, moveAge: make(map[uint64]time.Duration),
	}
	s.apply(&metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{
		ClusterId: "C", ClusterName: "c", Shards: shards,
	}}})
	return s
}

// boot returns a converged cluster of the given nodes.
func boot(t *testing.T, shards uint32, nodes ...string) *sim {
	t.Helper()
	s := newSim(t, shards)
	for _, n := range nodes {
		s.join(n)
	}
	s.converge()
	return s
}

func (s *sim) view() *fsm.View { return s.state.View() }

func (s *sim) apply(cmd *metav1.Command) {
	s.t.Helper()
	s.index++
	res, err := s.state.Apply(s.index, cmd)
	require.NoError(s.t, err)
	require.Nil(s.t, res.GetRejection(), "%v", cmd)
	require.NoError(s.t, s.view().Check())
}

// join registers a node, given as "n1" or "n1:zone". Joining again creates a new incarnation without the old files.
func (s *sim) join(node string) {
	s.t.Helper()
	id, zone, _ := strings.Cut(node, ":")
	incarnation := 1
	if n, ok := s.view().Node(id); ok {
		_, err := fmt.Sscanf(n.Incarnation, "inc%d", &incarnation)
		require.NoError(s.t, err)
		incarnation++
	}
	meta := fmt.Sprintf("%s/meta%d", id, incarnation)
	s.apply(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
		NodeId: id, Incarnation: fmt.Sprintf("inc%d", incarnation), MetadataReplicaId: meta, Zone: zone,
		RaftAddr: id + ":7000", FeatureLevel: s.level, Listeners: s.listeners,
	}}})
	delete(s.down, id)
	if s.groups[Metadata] == nil {
		s.groups[Metadata] = &Group{Leader: meta, Index: 1, Servers: []Server{{ReplicaID: meta, Voter: true}}, LedFor: time.Hour}
	}
}

func (s *sim) setState(node string, state metav1.NodeState) {
	s.t.Helper()
	s.apply(&metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{NodeId: node, State: state}}})
}

func (s *sim) kill(node string) { s.down[node] = time.Second }

// live reports whether a replica is running: its node is up, and the replica belongs to the node's current incarnation.
func (s *sim) live(id GroupID, replicaID string) bool {
	n, ok := s.view().Node(fsm.NodeOf(replicaID))
	if _, down := s.down[fsm.NodeOf(replicaID)]; down {
		return false
	}
	if id == Metadata {
		return !ok || n.MetadataReplicaID == replicaID
	}
	shard, _ := s.view().Shard(uint32(id))
	r, listed := shard.Replica(replicaID)
	return !listed || isStarted(r)
}

func (s *sim) hasMajority(id GroupID) bool {
	live := 0
	voters := s.groups[id].voters()
	for _, v := range voters {
		if s.live(id, v.ReplicaID) {
			live++
		}
	}
	return live > len(voters)/2
}

// runShards lets the shards finish their moves, and retire if they are draining and empty.
func (s *sim) runShards() {
	s.t.Helper()
	if s.movesHang {
		return
	}
	for _, mv := range s.view().OpenMoves() {
		s.apply(&metav1.Command{Command: &metav1.Command_FinishMove{FinishMove: &metav1.FinishMove{Move: mv.ID, FromTerm: 1, ToTerm: 1}}})
	}
	for _, number := range s.view().ShardsIn(fsm.ShardDraining) {
		if s.view().ShardPartitions(number)+len(s.view().SlotsOf(number)) == 0 {
			s.apply(fsm.ShardStateCommand(number, fsm.ShardRetired, 1))
		}
	}
}

// tick lets nodes start their replicas, groups elect leaders, non-voters catch up, and shards finish their moves.
func (s *sim) tick() {
	s.t.Helper()
	s.runShards()
	for _, number := range s.view().ShardsIn(fsm.ShardRetired) {
		delete(s.groups, GroupID(number))
	}
	for _, sh := range s.view().Shards() {
		for _, r := range sh.Replicas {
			_, down := s.down[r.GetNodeId()]
			if down || s.frozen[r.GetNodeId()] || r.GetState() != metav1.ReplicaState_REPLICA_STATE_NEW {
				continue
			}
			if sh.Initial != "" && sh.Initial != r.GetReplicaId() {
				continue
			}
			s.apply(&metav1.Command{Command: &metav1.Command_NoteReplica{NoteReplica: &metav1.NoteReplica{
				Shard: sh.Number, ReplicaId: r.GetReplicaId(), State: metav1.ReplicaState_REPLICA_STATE_STARTED,
			}}})
			if sh.Initial == r.GetReplicaId() {
				s.groups[GroupID(sh.Number)] = &Group{
					Leader: r.GetReplicaId(), Index: 1, LedFor: time.Hour,
					Servers: []Server{{ReplicaID: r.GetReplicaId(), Voter: true}},
				}
			}
		}
	}
	for id, g := range s.groups {
		for i := range g.Servers {
			v := &g.Servers[i]
			v.Responded = s.live(id, v.ReplicaID)
			v.CaughtUp = !v.Voter && s.live(id, v.ReplicaID) && !s.frozen[fsm.NodeOf(v.ReplicaID)]
		}
		if !s.live(id, g.Leader) {
			g.Leader = ""
		}
		for _, v := range g.voters() {
			if g.Leader == "" && s.hasMajority(id) && s.live(id, v.ReplicaID) {
				g.Leader = v.ReplicaID
			}
		}
	}
}

func (s *sim) observe() *Observation {
	o := &Observation{
		Alive: make(map[string]bool), DeadFor: make(map[string]time.Duration), Groups: make(map[GroupID]*Group),
		AliveFor: make(map[string]time.Duration), MoveAge: s.moveAge, Fitness: s.fitness, ReplaceAfter: 10 * time.Minute,
		NewReplicaID: func(nodeID string) string {
			s.lastReplicaNumber++
			return fmt.Sprintf("%s/r%03d", nodeID, s.lastReplicaNumber)
		},
	}
	for _, n := range s.view().Nodes() {
		if d, ok := s.down[n.ID]; ok {
			o.DeadFor[n.ID] = d
		} else {
			o.Alive[n.ID], o.AliveFor[n.ID] = true, s.aliveFor
		}
	}
	for id, g := range s.groups {
		if g.Leader != "" && !s.unresponsive[id] && s.hasMajority(id) {
			c := *g
			c.Servers = slices.Clone(g.Servers)
			o.Groups[id] = &c
		}
	}
	return o
}

// step plans once and executes all actions. It reports whether there were any.
func (s *sim) step() bool {
	s.t.Helper()
	s.tick()
	actions := newPlanner(s.view(), s.observe()).plan()
	changed := make(map[GroupID]bool)
	for _, a := range actions {
		s.steps = append(s.steps, a.String())
		switch a := a.(type) {
		case *Propose:
			s.requireVotersStayListed(a.Command.GetSetShardReplicas())
			s.apply(a.Command)
			delete(s.moveAge, a.Command.GetCancelMove().GetMove())
		case *ChangeMembership:
			require.False(s.t, changed[a.Group], "two changes of %s at once", a.Group)
			changed[a.Group] = true
			s.change(a)
		case *Transfer:
			for ; a != nil; a = a.Then {
				g := s.groups[a.Group]
				require.Equal(s.t, g.Leader, a.Leader)
				v, ok := g.server(a.To)
				require.True(s.t, ok && v.Voter && s.live(a.Group, a.To), "%s", a)
				g.Leader = a.To
			}
		}
	}
	return len(actions) > 0
}

// requireVotersStayListed checks that a command, which may be nil, drops no voter that its node could still restart.
func (s *sim) requireVotersStayListed(c *metav1.SetShardReplicas) {
	s.t.Helper()
	if c == nil {
		return
	}
	shard, _ := s.view().Shard(c.GetShard())
	for _, v := range s.groups[GroupID(c.GetShard())].voters() {
		r, listed := shard.Replica(v.ReplicaID)
		stays := slices.ContainsFunc(c.GetReplicas(), func(r *metav1.Replica) bool { return r.GetReplicaId() == v.ReplicaID })
		require.True(s.t, stays || !listed || isLost(r), "voter %s of shard %d is no longer desired", v.ReplicaID, c.GetShard())
	}
}

func (s *sim) change(a *ChangeMembership) {
	s.t.Helper()
	g := s.groups[a.Group]
	require.Equal(s.t, g.Index, a.Index)
	require.Equal(s.t, g.Leader, a.Leader)
	require.True(s.t, s.hasMajority(a.Group))
	i := slices.IndexFunc(g.Servers, func(v Server) bool { return v.ReplicaID == a.ReplicaID })
	switch a.Change {
	case nodev1.MembershipChange_MEMBERSHIP_CHANGE_ADD_NONVOTER:
		require.Negative(s.t, i)
		require.True(s.t, s.live(a.Group, a.ReplicaID), "%s: the replica is not running", a)
		g.Servers = append(g.Servers, Server{ReplicaID: a.ReplicaID})
	case nodev1.MembershipChange_MEMBERSHIP_CHANGE_PROMOTE:
		require.True(s.t, g.Servers[i].CaughtUp, "%s: not caught up", a)
		g.Servers[i].Voter = true
	case nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE:
		require.NotEqual(s.t, g.Leader, a.ReplicaID, "a leader must transfer leadership first")
		g.Servers = slices.Delete(g.Servers, i, i+1)
	default:
		require.Fail(s.t, "unknown change")
	}
	g.Index++
	require.True(s.t, s.hasMajority(a.Group), "%s cost the group its quorum", a)
}

// converge steps until there is nothing left to do, and returns the actions taken.
func (s *sim) converge() []string {
	s.t.Helper()
	s.steps = nil
	for range 500 {
		s.tick()
		before := s.index
		if !s.step() && s.index == before {
			s.tick()
			if !s.step() {
				return s.steps
			}
		}
	}
	require.Fail(s.t, "the controller did not converge", "%s", strings.Join(s.steps[len(s.steps)-20:], "\n"))
	return nil
}

// voters returns the nodes that vote in a group, sorted.
func (s *sim) voters(id GroupID) []string {
	var nodes []string
	for _, v := range s.groups[id].voters() {
		nodes = append(nodes, fsm.NodeOf(v.ReplicaID))
	}
	slices.Sort(nodes)
	return nodes
}

// nonVoters counts the non-voters of the metadata group.
func (s *sim) nonVoters() int {
	g := s.groups[Metadata]
	return len(g.Servers) - len(g.voters())
}

// replicas counts the voting shard replicas on each node.
func (s *sim) replicas() map[string]int {
	replicas := make(map[string]int)
	for _, sh := range s.view().Shards() {
		for _, n := range s.voters(GroupID(sh.Number)) {
			replicas[n]++
		}
	}
	return replicas
}

// leaderCounts counts the shards that each node leads.
func (s *sim) leaderCounts() map[string]int {
	leads := make(map[string]int)
	for _, sh := range s.view().Shards() {
		leads[fsm.NodeOf(s.groups[GroupID(sh.Number)].Leader)]++
	}
	return leads
}

// requireReplicated checks that every shard has the given number of desired replicas, and that its voters are exactly
// its desired replicas.
func (s *sim) requireReplicated(replicas int) {
	s.t.Helper()
	for _, sh := range s.view().Shards() {
		g := s.groups[GroupID(sh.Number)]
		require.Len(s.t, sh.Replicas, replicas, "shard %d", sh.Number)
		require.Len(s.t, g.voters(), replicas, "shard %d", sh.Number)
		require.Len(s.t, g.Servers, replicas, "shard %d", sh.Number)
		for _, r := range sh.Replicas {
			v, ok := g.server(r.GetReplicaId())
			require.True(s.t, ok && v.Voter, "shard %d: %s", sh.Number, r.GetReplicaId())
		}
	}
}
