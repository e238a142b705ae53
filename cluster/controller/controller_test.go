package controller

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/object"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errDown = errors.New("node is down")

// fakeCluster exposes a sim to a Controller as its metadata group, gossip and peers.
type fakeCluster struct {
	mu             sync.Mutex
	sim            *sim
	isLeader       bool
	failBarrier    bool
	changed        chan struct{}
	gossipChanged  chan struct{}
	statusRequests int
	proposals      int
	changeErr      error // returned by ChangeMembership
	changes        int
	clocks         map[string]time.Duration // how far each node's clock is ahead; nodes without an entry report no time
}

func newFakeCluster(s *sim) *fakeCluster {
	return &fakeCluster{sim: s, isLeader: true, changed: make(chan struct{}), gossipChanged: make(chan struct{})}
}

// update changes the cluster and wakes its watchers.
func (f *fakeCluster) update(change func(s *sim)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f.sim)
	f.sim.tick()
	close(f.changed)
	close(f.gossipChanged)
	f.changed, f.gossipChanged = make(chan struct{}), make(chan struct{})
}

func (f *fakeCluster) View() *fsm.View {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sim.view()
}

func (f *fakeCluster) Watch() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

func (f *fakeCluster) Changed() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.gossipChanged
}

func (f *fakeCluster) Barrier(ctx context.Context) error {
	f.mu.Lock()
	shouldFail := f.failBarrier
	f.mu.Unlock()
	if shouldFail {
		return errors.New("no barrier")
	}
	return ctx.Err()
}

func (f *fakeCluster) IsLeader() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isLeader
}

func (f *fakeCluster) Fitness(nodeID string) fitness.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	if state, ok := f.sim.fitness[nodeID]; ok {
		return state
	}
	return fitness.State{Known: true}
}

func (f *fakeCluster) IncarnationAlive(nodeID, incarnation string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, ok := f.sim.view().Node(nodeID)
	_, down := f.sim.down[nodeID]
	return ok && !down && n.Incarnation == incarnation
}

func (f *fakeCluster) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	var res *metav1.Result
	var err error
	f.update(func(s *sim) {
		f.proposals++
		s.index++
		res, err = s.state.Apply(s.index, cmd)
	})
	if err == nil && res.GetRejection() != nil {
		err = &fsm.Rejection{Reason: reason.Reason(res.GetRejection().GetReason()), Message: res.GetRejection().GetMessage()}
	}
	return res, err
}

func (f *fakeCluster) Client(nodeID string) (nodev1.NodeServiceClient, error) {
	if nodeID == "" {
		return nil, errDown
	}
	return &fakePeer{f: f, node: nodeID}, nil
}

type fakePeer struct {
	nodev1.NodeServiceClient
	f    *fakeCluster
	node string
}

func groupOf(g *nodev1.Group) GroupID {
	if g.GetMetadata() {
		return Metadata
	}
	return GroupID(g.GetShard())
}

func (p *fakePeer) GetReplica(_ context.Context, req *nodev1.GetReplicaRequest, _ ...grpc.CallOption) (*nodev1.GetReplicaResponse, error) {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	p.f.statusRequests++
	g := p.f.sim.groups[groupOf(req.GetGroup())]
	if _, down := p.f.sim.down[p.node]; down || g == nil {
		return nil, errDown
	}
	res := &nodev1.GetReplicaResponse{State: "Follower", LeaderReplicaId: g.Leader, LastIndex: 1000, CommitIndex: 1000, AppliedIndex: 1000}
	for _, s := range g.Servers {
		res.Servers = append(res.Servers, &nodev1.Server{ReplicaId: s.ReplicaID, Voter: s.Voter})
		if fsm.NodeOf(s.ReplicaID) == p.node {
			res.ReplicaId = s.ReplicaID
		}
	}
	if ahead, ok := p.f.clocks[p.node]; ok {
		res.TimeMs = time.Now().Add(ahead).UnixMilli()
	}
	if p.f.sim.frozen[p.node] {
		res.AppliedIndex, res.LastIndex = 10, 10
	}
	if g.Leader == res.GetReplicaId() && p.f.sim.hasMajority(groupOf(req.GetGroup())) {
		res.State, res.ConfigurationIndex, res.ConfigurationCurrent = "Leader", g.Index, !g.Outdated
	}
	return res, nil
}

func (p *fakePeer) ChangeMembership(_ context.Context, req *nodev1.ChangeMembershipRequest, _ ...grpc.CallOption) (*nodev1.ChangeMembershipResponse, error) {
	p.f.mu.Lock()
	changeErr := p.f.changeErr
	p.f.changes++
	p.f.mu.Unlock()
	if changeErr != nil {
		return nil, changeErr
	}
	p.f.update(func(s *sim) {
		id := groupOf(req.GetGroup())
		require.Equal(s.t, fsm.NodeOf(s.groups[id].Leader), p.node)
		s.change(&ChangeMembership{
			Group: id, Leader: s.groups[id].Leader, Change: req.GetChange(), ReplicaID: req.GetReplicaId(), Index: req.GetPreviousIndex(),
		})
	})
	return &nodev1.ChangeMembershipResponse{}, nil
}

func (p *fakePeer) TransferLeadership(_ context.Context, req *nodev1.TransferLeadershipRequest, _ ...grpc.CallOption) (*nodev1.TransferLeadershipResponse, error) {
	p.f.update(func(s *sim) { s.groups[groupOf(req.GetGroup())].Leader = req.GetReplicaId() })
	return &nodev1.TransferLeadershipResponse{}, nil
}

// startController runs a controller on n1 until the test ends.
func startController(t *testing.T, f *fakeCluster, change func(c *Config)) {
	t.Helper()
	cfg := Config{NodeID: "n1", Metadata: f, Gossip: f, Peers: f, Bucket: object.NewMemory(), LastBackup: f.View}
	if change != nil {
		change(&cfg)
	}
	c := New(cfg)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
	})
}

func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (f *fakeCluster) check(inspect func(s *sim)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	inspect(f.sim)
}

func TestNewClusterConvergesQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 6)
		s.join("n1")
		f := newFakeCluster(s)
		reg := prometheus.NewRegistry()
		startController(t, f, func(c *Config) { c.Registerer = reg })
		advance(300 * time.Millisecond)
		f.check(func(s *sim) { s.requireReplicated(1) })
		f.update(func(s *sim) { s.join("n2"); s.join("n3") })
		advance(time.Second)
		f.check(func(s *sim) {
			s.requireReplicated(3)
			require.Equal(t, []string{"n1", "n2", "n3"}, s.voters(Metadata))
		})
		advance(2 * minLeaderTenure)
		f.check(func(s *sim) {
			require.Equal(t, map[string]int{"n1": 2, "n2": 2, "n3": 2}, s.leaderCounts())
		})
		n, err := testutil.GatherAndCount(reg, "streamhouse_controller_actions_total")
		require.NoError(t, err)
		require.Equal(t, len(actionKinds), n)
	})
}

func TestIdleClusterLimitsStatusRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(boot(t, 6, "n1", "n2", "n3"))
		startController(t, f, nil)
		advance(20 * time.Second)
		f.check(func(*sim) { f.statusRequests = 0 })
		advance(time.Minute)
		f.check(func(*sim) {
			require.LessOrEqual(t, f.statusRequests, 7*31)
			require.Positive(t, f.statusRequests)
			f.statusRequests = 0
		})
		// Uploads change the metadata constantly, and must not wake the controller.
		for range 600 {
			f.allocateProducerID()
			advance(100 * time.Millisecond)
		}
		f.check(func(*sim) { require.LessOrEqual(t, f.statusRequests, 7*31) })
	})
}

// allocateProducerID makes a metadata change that is irrelevant to the controller.
func (f *fakeCluster) allocateProducerID() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sim.apply(&metav1.Command{Command: &metav1.Command_AllocateProducerIds{AllocateProducerIds: &metav1.AllocateProducerIDs{Count: 1}}})
	close(f.changed)
	f.changed = make(chan struct{})
}

func TestOnlyMetadataLeaderActs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 2)
		s.join("n1")
		f := newFakeCluster(s)
		f.isLeader = false
		startController(t, f, nil)
		advance(time.Minute)
		f.check(func(*sim) { require.Zero(t, f.statusRequests+f.proposals) })
		f.update(func(*sim) { f.isLeader, f.failBarrier = true, true })
		advance(time.Minute)
		f.check(func(*sim) { require.Zero(t, f.proposals, "without a barrier, the view may be stale") })
		f.update(func(*sim) { f.failBarrier = false })
		advance(time.Second)
		f.check(func(s *sim) { require.Len(t, s.view().Shards(), 2) })
	})
}

func TestDeadNodeIsReplacedAfterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(boot(t, 3, "n1", "n2", "n3", "n4"))
		startController(t, f, func(c *Config) { c.ReplaceAfter = 5 * time.Minute })
		advance(time.Second)
		f.update(func(s *sim) { s.kill("n2") })
		advance(4 * time.Minute)
		f.check(func(s *sim) { require.NotZero(t, s.replicas()["n2"]) })
		// After a leader change, the downtime is measured from zero again.
		f.update(func(*sim) { f.isLeader = false })
		advance(time.Second)
		f.update(func(*sim) { f.isLeader = true })
		advance(4 * time.Minute)
		f.check(func(s *sim) { require.NotZero(t, s.replicas()["n2"]) })
		advance(2 * time.Minute)
		f.check(func(s *sim) {
			s.requireReplicated(3)
			require.Zero(t, s.replicas()["n2"])
			require.Equal(t, []string{"n1", "n3", "n4"}, s.voters(Metadata))
		})
	})
}

// A replica that has not caught up is never promoted.
func TestLaggingReplicaIsNotPromoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(boot(t, 1, "n1", "n2"))
		startController(t, f, nil)
		advance(time.Second)
		f.update(func(s *sim) { s.join("n3") })
		advance(20 * time.Millisecond)
		f.update(func(s *sim) { s.frozen["n3"] = true })
		advance(time.Minute)
		f.check(func(s *sim) {
			require.Equal(t, []string{"n1", "n2"}, s.voters(0))
			require.Equal(t, []string{"n1", "n2"}, s.voters(Metadata)[:2])
		})
		f.update(func(s *sim) { clear(s.frozen) })
		advance(time.Second)
		f.check(func(s *sim) { s.requireReplicated(3) })
	})
}

// The controller finds and removes a shard leader that is not a desired replica, even if it has never observed that
// leader.
func TestUndesiredLeaderIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(boot(t, 1, "n1", "n2", "n3", "n4"))
		f.update(func(s *sim) {
			for _, node := range []string{"n1", "n2", "n3", "n4"} {
				if s.replicas()[node] == 0 {
					g := s.groups[0]
					g.Leader = node + "/old"
					g.Servers = append(g.Servers, Server{ReplicaID: g.Leader, Voter: true})
				}
			}
		})
		startController(t, f, nil)
		advance(time.Minute)
		f.check(func(s *sim) { s.requireReplicated(3) })
	})
}

// Below the feature level, a node that announces no fitness may run an older release, which never will.
func TestStartingNodeGetsNoLeadersUntilItAnnouncesItsFitness(t *testing.T) {
	for level, want := range map[uint32]int{fsm.FeatureLevelCordons - 1: 2, fsm.FeatureLevelCordons: 0} {
		synctest.Test(t, func(t *testing.T) {
			s := newSim(t, 6)
			s.level, s.fitness = level, map[string]fitness.State{"n3": {}}
			s.join("n1")
			f := newFakeCluster(s)
			startController(t, f, nil)
			advance(time.Second)
			f.update(func(s *sim) { s.join("n2"); s.join("n3") })
			advance(time.Minute)
			f.check(func(s *sim) { require.Equal(t, want, s.leaderCounts()["n3"], "level %d", level) })
			f.update(func(s *sim) { clear(s.fitness) })
			advance(time.Minute)
			f.check(func(s *sim) { require.Equal(t, 2, s.leaderCounts()["n3"]) })
		})
	}
}

// Leadership is not transferred to a lagging replica, which Raft would have to wait for.
func TestLaggingReplicaDoesNotBecomeLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(boot(t, 4, "n1", "n2", "n3"))
		f.update(func(s *sim) {
			for id := range GroupID(4) {
				s.groups[id].Leader = replicaOn(s, id, "n1")
			}
			s.frozen["n2"], s.frozen["n3"] = true, true
		})
		startController(t, f, nil)
		advance(time.Minute)
		f.check(func(s *sim) {
			require.Equal(t, map[string]int{"n1": 4}, s.leaderCounts())
		})
		f.update(func(s *sim) { clear(s.frozen) })
		advance(time.Minute)
		f.check(func(s *sim) {
			require.LessOrEqual(t, s.leaderCounts()["n1"], 2)
		})
	})
}

func TestFailedActionsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(boot(t, 1, "n1", "n2"))
		f.changeErr = errors.New("injected failure")
		startController(t, f, nil)
		f.update(func(s *sim) { s.join("n3") })
		advance(time.Minute)
		f.check(func(*sim) {
			require.Greater(t, f.changes, 5)
			require.Less(t, f.changes, 40, "each of the two actions backs off to one attempt every 10 s")
			f.changeErr = nil
		})
		advance(15 * time.Second)
		f.check(func(s *sim) { s.requireReplicated(3) })
	})
}

func TestConfigErrorNamesMissingField(t *testing.T) {
	f := newFakeCluster(newSim(t, 1))
	full := Config{NodeID: "n1", Metadata: f, Gossip: f, Peers: f, Bucket: object.NewMemory(), LastBackup: f.View}
	for field, unset := range map[string]func(c *Config){
		"NodeID":     func(c *Config) { c.NodeID = "" },
		"Metadata":   func(c *Config) { c.Metadata = nil },
		"Gossip":     func(c *Config) { c.Gossip = nil },
		"Peers":      func(c *Config) { c.Peers = nil },
		"Bucket":     func(c *Config) { c.Bucket = nil },
		"LastBackup": func(c *Config) { c.LastBackup = nil },
	} {
		c := full
		unset(&c)
		require.ErrorContains(t, New(c).Run(t.Context()), field)
	}
}

func TestActionStrings(t *testing.T) {
	for want, a := range map[string]Action{
		"remove node n1": &Propose{Command: &metav1.Command{Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{NodeId: "n1"}}}},
		"propose":        &Propose{Command: &metav1.Command{Command: &metav1.Command_CreateTopic{}}},
		"metadata: remove n1/a": &ChangeMembership{
			Group: Metadata, Change: nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE, ReplicaID: "n1/a",
		},
		"shard 3: transfer from a/1 to b/2": &Transfer{Group: 3, Leader: "a/1", To: "b/2"},
	} {
		require.True(t, strings.HasPrefix(a.String(), want), a.String())
		require.True(t, slices.Contains(actionKinds, a.kind()))
	}
}
