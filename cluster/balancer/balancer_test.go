package balancer

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// cluster runs a Balancer and a Meter for each node of a model. Node n00 leads the metadata group.
type cluster struct {
	mu        sync.Mutex
	model     *model // guarded by mu
	balancers map[string]*Balancer
	// onMove closes a move that the balancer has opened. It is called with mu held.
	onMove func(id uint64)
	// oldRelease makes the nodes reject the balancer's RPCs.
	oldRelease bool
}

// run starts the balancers, and feeds the load of the model to the meters of the leaders for the given time.
func (c *cluster) run(t *testing.T, d time.Duration) {
	t.Helper()
	c.balancers = make(map[string]*Balancer)
	for _, n := range c.model.view().Nodes() {
		b, err := New(Config{
			NodeID: n.ID, Metadata: clusterNode{cluster: c, id: n.ID}, Peers: c, Meter: new(Meter), Interval: time.Second,
			Alive: func(string) bool { return true }, Disk: func() (int64, int64) { return 0, 0 },
			Fitness: func(string) fitness.State { return fitness.State{} },
		})
		require.NoError(t, err)
		c.balancers[n.ID] = b
	}
	for _, b := range c.balancers {
		go func() { assert.NoError(t, b.Run(t.Context())) }()
	}
	<-time.After(time.Millisecond) // so that the counts do not coincide with the samples
	for range d / (50 * time.Millisecond) {
		c.mu.Lock()
		for id, load := range c.model.load {
			c.balancers[c.model.nodeOf(uint64(id))].cfg.Meter.CountIn(uint64(id), int(load/20))
		}
		c.mu.Unlock()
		<-time.After(50 * time.Millisecond)
	}
}

func (c *cluster) counts(kind StepKind) (steps, failures int) {
	m := c.balancers["n00"].metrics
	return int(testutil.ToFloat64(m.steps.WithLabelValues(string(kind)))), int(testutil.ToFloat64(m.failures.WithLabelValues(string(kind))))
}

func (c *cluster) Client(nodeID string) (nodev1.NodeServiceClient, error) {
	return clusterNode{cluster: c, id: nodeID}, nil
}

// clusterNode is the metadata group and the node service of one node.
type clusterNode struct {
	nodev1.NodeServiceClient
	*cluster

	id string
}

func (n clusterNode) View() *fsm.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.model.view()
}

func (n clusterNode) Watch() <-chan struct{} { return nil }
func (n clusterNode) IsLeader() bool         { return n.id == "n00" }
func (n clusterNode) Leader() (string, bool) { return "n00", true }

func (n clusterNode) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	res := n.model.apply(cmd)
	n.onMove(res.GetMove())
	return res, nil
}

func (n clusterNode) GetLoad(_ context.Context, req *nodev1.GetLoadRequest, _ ...grpc.CallOption) (*nodev1.GetLoadResponse, error) {
	if n.oldRelease && n.id == "n00" {
		return nil, status.Error(codes.Unimplemented, "unknown method")
	}
	return n.balancers[n.id].GetLoad(req), nil
}

func (n clusterNode) GetBalancePlan(ctx context.Context, _ *nodev1.GetBalancePlanRequest, _ ...grpc.CallOption) (*nodev1.GetBalancePlanResponse, error) {
	if n.oldRelease {
		return nil, status.Error(codes.Unimplemented, "unknown method")
	}
	return n.balancers[n.id].GetBalancePlan(ctx), nil
}

func (n clusterNode) GetNodeReport(context.Context, *nodev1.GetNodeReportRequest, ...grpc.CallOption) (*nodev1.GetNodeReportResponse, error) {
	return new(nodev1.GetNodeReportResponse), nil
}

func (n clusterNode) GetReplicas(context.Context, *nodev1.GetReplicasRequest, ...grpc.CallOption) (*nodev1.GetReplicasResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	res := &nodev1.GetReplicasResponse{Replicas: make(map[uint32]*nodev1.GetReplicaResponse)}
	for number, g := range n.model.groups {
		if id, ok := g.inSyncOn(n.id); ok {
			servers := convert(g.voters, func(id string) replica.Server { return replica.Server{ReplicaID: id, Voter: true} })
			res.Replicas[number] = (&replica.Status{ReplicaID: id, LeaderReplicaID: g.leader, Term: g.term, InSync: g.inSync, Servers: servers}).Proto()
		}
	}
	return res, nil
}

func (n clusterNode) TransferLeadership(_ context.Context, req *nodev1.TransferLeadershipRequest, _ ...grpc.CallOption) (*nodev1.TransferLeadershipResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	assert.Equal(n.model.tb, n.id, fsm.NodeOf(n.model.groups[req.GetGroup().GetShard()].leader))
	n.model.lead(req.GetGroup().GetShard(), req.GetReplicaId())
	return new(nodev1.TransferLeadershipResponse), nil
}

func TestRunExecutesItsPlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 3)
		m.place(0, times(12, 1)...)
		m.place(1, times(12, 1)...)
		c := &cluster{model: m, onMove: func(id uint64) { m.finishMove(id, time.Now()) }}
		c.run(t, 10*time.Second)
		for _, kind := range []StepKind{StepLeader, StepPartitions} {
			steps, failures := c.counts(kind)
			assert.Positive(t, steps, kind)
			assert.Zero(t, failures, kind)
		}
		r, err := c.balancers["n02"].Report(t.Context())
		require.NoError(t, err)
		assert.Empty(t, r.WaitingFor)
		assert.Empty(t, r.Plan)
		for _, n := range r.Nodes {
			assert.InEpsilon(t, 8*mb, n.Traffic.In, 0.01, n.NodeID)
		}
		assert.InDelta(t, 1, testutil.ToFloat64(c.balancers["n00"].metrics.imbalance), 0.01)
		assert.Zero(t, testutil.ToFloat64(c.balancers["n02"].metrics.imbalance))
	})
}

func TestCanceledMoveEndsThePlanAndDelaysTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := skewed(t)
		c := &cluster{model: m, onMove: func(id uint64) { m.apply(fsm.CancelMoveCommand(id, "the object store is away", 1)) }}
		c.run(t, 8500*time.Millisecond)
		steps, failures := c.counts(StepPartitions)
		assert.Equal(t, 2, steps, "one attempt in the fourth check, and one in the seventh")
		assert.Equal(t, 2, failures)
	})
}

func TestTurningTheBalancerOffEndsThePlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := skewed(t)
		c := &cluster{model: m, onMove: func(id uint64) {
			m.finishMove(id, time.Now())
			m.setScaling(&metav1.SetScaling{Balance: fsm.BalanceOff})
		}}
		c.run(t, 10*time.Second)
		steps, _ := c.counts(StepPartitions)
		assert.Equal(t, 1, steps)
	})
}

func TestReportWorksWithAnOlderMetadataLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newOldModel(t, 3)
		m.createTopic("t", 6, mb)
		c := &cluster{model: m, oldRelease: true}
		c.run(t, 2*time.Second)
		r, err := c.balancers["n01"].Report(t.Context())
		require.NoError(t, err)
		assert.Contains(t, r.WaitingFor, "the upgrade")
		assert.Equal(t, []bool{false, true, true}, convert(r.Nodes, func(n NodeLoad) bool { return n.Reported }))
		assert.InEpsilon(t, 2*mb, r.Nodes[1].Traffic.In, 0.01)
	})
}
