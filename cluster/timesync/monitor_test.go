package timesync

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

const day = 24 * time.Hour

// clocks holds how far the clock of each node is ahead of n1's. A node without an entry never responds.
type clocks map[string]time.Duration

// fixture is the monitor of n1, and its peers.
type fixture struct {
	*Monitor

	mu     sync.Mutex
	clocks clocks        // guarded by mu
	moved  time.Duration // guarded by mu; how far the clock of n1 has been set forward
}

func newFixture(t *testing.T, nodes int, c clocks) *fixture {
	t.Helper()
	commands := []*metav1.Command{fsm.NewCommand(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1})}
	for i := range nodes {
		id := fmt.Sprint("n", i+1)
		commands = append(commands, fsm.NewCommand(&metav1.RegisterNode{
			NodeId: id, Incarnation: "inc1", MetadataReplicaId: id + "/meta", RaftAddr: id + ":7000", FeatureLevel: 1,
		}))
	}
	state := fsm.New()
	for i, c := range commands {
		_, err := state.Apply(uint64(i+1), c)
		require.NoError(t, err)
	}
	require.Len(t, state.View().Nodes(), nodes)
	f := &fixture{clocks: c}
	f.Monitor = New(Config{NodeID: "n1", View: state.View, Peers: f, Logger: slog.New(slog.DiscardHandler)})
	f.steps = func(time.Time) time.Duration {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.moved
	}
	t.Cleanup(func() { clustertime.Set(clustertime.Correction{}) })
	return f
}

func (f *fixture) run(t *testing.T) {
	t.Helper()
	var wg sync.WaitGroup
	wg.Go(func() { _ = f.Run(t.Context()) })
	t.Cleanup(wg.Wait)
	synctest.Wait()
}

// change sets the clocks, and waits for d.
func (f *fixture) change(moved time.Duration, c clocks, d time.Duration) clustertime.Correction {
	f.mu.Lock()
	f.moved, f.clocks = moved, c
	f.mu.Unlock()
	<-time.After(d)
	f.Monitor.mu.Lock()
	defer f.Monitor.mu.Unlock()
	return f.correction
}

type peer struct {
	nodev1.NodeServiceClient

	f  *fixture
	id string
}

func (f *fixture) Client(id string) (nodev1.NodeServiceClient, error) { return peer{f: f, id: id}, nil }

func (p peer) GetReplica(ctx context.Context, _ *nodev1.GetReplicaRequest, _ ...grpc.CallOption) (*nodev1.GetReplicaResponse, error) {
	p.f.mu.Lock()
	ahead, responds := p.f.clocks[p.id]
	p.f.mu.Unlock()
	if !responds {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return &nodev1.GetReplicaResponse{TimeMs: time.Now().Add(ahead).UnixMilli()}, nil
}

func TestNodeUsesTheTimeOfTheMajority(t *testing.T) {
	for name, c := range map[string]struct {
		nodes            int
		clocks           clocks
		now, latest      time.Duration
		trusted, differs bool
	}{
		"a single node":                {1, nil, 0, 0, true, false},
		"a small difference":           {3, clocks{"n2": time.Minute, "n3": time.Minute}, 0, 0, true, false},
		"this node is behind":          {3, clocks{"n2": day, "n3": day}, day, day, true, true},
		"this node is ahead":           {3, clocks{"n2": -day, "n3": -day}, -day, -day, true, true},
		"another node is wrong":        {3, clocks{"n2": day, "n3": 0}, 0, 0, true, false},
		"all nodes disagree":           {3, clocks{"n2": day, "n3": -day}, 0, day, false, true},
		"the only live peer is ahead":  {3, clocks{"n2": day}, 0, day, false, true},
		"the only live peer is behind": {3, clocks{"n2": -day}, 0, 0, false, true},
		"two of five nodes agree":      {5, clocks{"n2": -day, "n3": -day}, 0, 0, false, true},
		"no peer responds":             {3, nil, 0, 0, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, c.nodes, c.clocks)
				f.Await(t.Context())
				require.Equal(t, c.now, time.Until(clustertime.Now()))
				require.Equal(t, c.latest, time.Until(clustertime.Latest()))
				require.Equal(t, c.trusted, clustertime.Trusted())
				require.Equal(t, c.differs, f.Check(t.Context()) != nil)
			})
		})
	}
}

func TestUnresponsiveNodeDelaysNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, start := newFixture(t, 3, clocks{"n2": 0}), time.Now()
		f.Await(t.Context())
		require.Zero(t, time.Since(start), "a majority has responded")

		f.change(0, nil, time.Hour)
		start = time.Now()
		f.Await(t.Context())
		require.Zero(t, time.Since(start), "the majority's time is known")
	})
}

func TestCorrectionFollowsTheClocks(t *testing.T) {
	const soon = retryInterval + 2*queryTimeout
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 3, nil)
		f.run(t)
		require.Equal(t, day, f.change(0, clocks{"n2": day, "n3": day}, soon).Offset, "the peers have started")
		require.Equal(t, 2*day, f.change(0, clocks{"n2": 2 * day, "n3": 2 * day}, refreshInterval+soon).Offset)

		c := f.change(day, nil, soon)
		require.Equal(t, clustertime.Correction{Steps: day, Known: true, Offset: day, Unconfirmed: true, Doubtful: true}, c,
			"a jump without a majority keeps the last majority's time")
		c = f.change(2*day, clocks{"n2": 0, "n3": 0}, soon)
		require.Equal(t, clustertime.Correction{Steps: 2 * day, Known: true}, c, "the majority confirms the corrected clock")
	})
}

func TestSingleNodeDoubtsItsClockAfterAJump(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, nil)
		f.run(t)
		require.Equal(t, clustertime.Correction{Steps: day, Doubtful: true}, f.change(day, nil, jumpPause-time.Minute))
		require.ErrorContains(t, f.Check(t.Context()), "jumped")
		require.Equal(t, clustertime.Correction{Steps: day}, f.change(day, nil, 2*time.Minute))
		require.NoError(t, f.Check(t.Context()))
	})
}

func TestSingleNodeKeepsTheLaterClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, nil)
		f.run(t)
		require.Equal(t, clustertime.Correction{Steps: -day, Unconfirmed: true, Lead: day}, f.change(-day, nil, 2*jumpPause))
		require.Equal(t, clustertime.Correction{}, f.change(0, nil, 2*jumpPause))
	})
}

func TestNothingIsDeletedByTheTimeOfAFormerMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 3, clocks{"n2": day, "n3": day})
		f.run(t)
		require.Equal(t, day, f.change(0, clocks{"n2": 0, "n3": day}, time.Second).Offset)
		require.ErrorContains(t, f.Check(t.Context()), "differs")
		f.change(0, clocks{"n2": 0, "n3": day}, 2*refreshInterval)
		require.NoError(t, f.Check(t.Context()))
	})
}
