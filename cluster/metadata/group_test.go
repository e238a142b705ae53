package metadata

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

func withTimeout(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func propose(t *testing.T, n *testNode, cmd *metav1.Command) {
	t.Helper()
	_, err := n.group.Propose(withTimeout(t, wait), cmd)
	require.NoError(t, err)
}

func hasNode(n *testNode, id string) bool {
	_, ok := n.group.View().Node(id)
	return ok
}

func TestProposeOnEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 3, nil)
		propose(t, nodes[1], initCluster())
		require.Equal(t, testCluster, nodes[1].group.View().ClusterID(), "a proposer reads its own write")
		for i, n := range nodes {
			id := fmt.Sprintf("m%d", i)
			propose(t, n, registerNode(id))
			require.True(t, hasNode(n, id))
			for _, other := range nodes {
				require.NoError(t, other.group.Barrier(withTimeout(t, wait)))
				require.True(t, hasNode(other, id), "%s after a barrier on %s", id, other.id)
			}
		}
		for _, n := range nodes {
			require.Eventually(t, func() bool { return n.group.Ready() == nil }, wait, tick)
			leader, ok := n.group.Leader()
			require.True(t, ok)
			require.Equal(t, "n1", leader)
		}
	})
}

func TestProposeWritesNothingAboveTheFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 3, nil)
		propose(t, nodes[0], initCluster())
		before, pin := nodes[0].group.View(), fsm.NewCommand(&metav1.PinPartitions{})
		_, err := nodes[1].group.Propose(withTimeout(t, wait), pin)
		require.Equal(t, before.CheckMoves(), err)
		require.Equal(t, before.Index(), nodes[0].group.View().Index())

		propose(t, nodes[0], finishUpgrade())
		propose(t, nodes[1], pin) // The follower may not have applied the new level yet.
	})
}

func TestLevelCheckWaitsForInitCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 1, nil)
		change := fsm.NewCommand(&metav1.ChangeAccess{Mode: "observe"})
		_, err := nodes[0].group.Propose(withTimeout(t, 200*time.Millisecond), change)
		require.ErrorIs(t, err, ErrNoLeader)

		earlyErr := make(chan error, 1)
		go func() {
			_, err := nodes[0].group.Propose(withTimeout(t, wait), change)
			earlyErr <- err
		}()
		secured := initCluster()
		secured.GetInitCluster().SecurityMode = "observe" // The cluster starts at fsm.FeatureLevelAccess.
		propose(t, nodes[0], secured)
		require.NoError(t, <-earlyErr)
	})
}

// Without a leader, a node cannot know whether the level has risen.
func TestLevelCheckWithoutLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, nodes := newCluster(t, 2, nil)
		propose(t, nodes[1], initCluster())
		c.stop(nodes[0])
		_, err := nodes[1].group.Propose(withTimeout(t, 200*time.Millisecond), fsm.NewCommand(&metav1.PinPartitions{}))
		require.ErrorIs(t, err, ErrNoLeader)
		require.NotErrorIs(t, err, ErrOutcomeUnknown)
	})
}

func TestProposeReturnsRejection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 1, nil)
		propose(t, nodes[0], initCluster())
		_, err := nodes[0].group.Propose(withTimeout(t, wait), &metav1.Command{Command: &metav1.Command_CreateTopic{
			CreateTopic: &metav1.CreateTopic{Name: "no/good", Uuid: make([]byte, 16), Partitions: 1},
		}})
		var rejection *fsm.Rejection
		require.ErrorAs(t, err, &rejection)
		require.NotZero(t, rejection.Reason)
	})
}

// A command that arrives before InitCluster is retried. If Propose times out, its error is not a rejection, so the
// caller may retry too.
func TestProposeBeforeInitCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 2, nil)
		_, raw, err := nodes[0].group.ProposeLocal(withTimeout(t, wait), mustMarshal(t, registerNode("m")))
		require.NoError(t, err)
		err = decodeResult(raw, &metav1.Result{})
		require.ErrorIs(t, err, ErrNoLeader)
		require.ErrorContains(t, err, "the cluster is not initialized yet")
		require.Equal(t, outcomeNotWritten, classify(err))

		_, err = nodes[1].group.Propose(withTimeout(t, 200*time.Millisecond), registerNode("m"))
		require.Error(t, err)
		var rejection *fsm.Rejection
		require.NotErrorAs(t, err, &rejection)
		earlyErrs := make(chan error, len(nodes))
		for i, n := range nodes {
			go func() {
				_, err := n.group.Propose(withTimeout(t, wait), registerNode(fmt.Sprintf("m%d", i)))
				earlyErrs <- err
			}()
		}
		propose(t, nodes[0], initCluster())
		for range nodes {
			require.NoError(t, <-earlyErrs)
		}
		require.NoError(t, nodes[0].group.Barrier(withTimeout(t, wait)))
		require.True(t, hasNode(nodes[0], "m0"))
		require.True(t, hasNode(nodes[0], "m1"))
	})
}

// An unknown command is rejected before it enters the log.
func TestBadCommandIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 1, nil)
		_, err := nodes[0].group.Propose(withTimeout(t, wait), &metav1.Command{})
		require.ErrorIs(t, err, ErrBadCommand)
		_, _, err = nodes[0].group.ProposeLocal(withTimeout(t, wait), []byte{0xff})
		require.ErrorIs(t, err, ErrBadCommand)
		_, _, err = nodes[0].group.ProposeLocal(withTimeout(t, wait), make([]byte, maxCommandBytes+1))
		require.ErrorIs(t, err, ErrBadCommand)
		tooNew := &metav1.SetFeatureLevel{Level: fsm.FeatureLevel + 1} // No existing binary could join at this level.
		_, err = nodes[0].group.Propose(withTimeout(t, wait), &metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: tooNew}})
		require.ErrorIs(t, err, ErrBadCommand)
		require.Nil(t, nodes[0].fatal.Load())
	})
}

// A log entry from a newer version stops the node, and no later entry is applied.
func TestUnknownCommandStopsNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 1, nil)
		n := nodes[0]
		propose(t, n, initCluster())
		index := n.group.View().Index()
		unknown := []byte{0xba, 0x3e, 0x00} // field 999, empty
		f := n.group.Replica().Raft().Apply(unknown, time.Second)
		require.NoError(t, f.Error())
		require.Error(t, f.Response().(error))
		require.Eventually(t, func() bool { return n.fatal.Load() != nil }, wait, tick)
		require.ErrorContains(t, *n.fatal.Load(), "upgrade")
		_, err := n.group.Propose(withTimeout(t, time.Second), registerNode("m"))
		require.ErrorIs(t, err, ErrOutcomeUnknown)
		require.Equal(t, index, n.group.View().Index())
		require.Error(t, n.group.Replica().Raft().Snapshot().Error(), "a snapshot would skip the command")
	})
}

func TestLeaderDiesDuringProposals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, nodes := newCluster(t, 3, nil)
		propose(t, nodes[0], initCluster())
		for _, n := range nodes {
			require.NoError(t, n.group.Barrier(withTimeout(t, wait)))
		}
		const perNode = 20
		errs := make(chan error, 2)
		for _, n := range nodes[1:] {
			go func() {
				for i := range perNode {
					ctx, cancel := context.WithTimeout(context.Background(), wait)
					_, err := n.group.Propose(ctx, registerNode(fmt.Sprintf("%s-%d", n.id, i)))
					cancel()
					if err != nil {
						errs <- err
						return
					}
				}
				errs <- nil
			}()
		}
		require.Eventually(t, func() bool { return hasNode(nodes[1], "n2-2") }, wait, tick)
		c.stop(nodes[0])
		for range nodes[1:] {
			require.NoError(t, <-errs)
		}
		for _, n := range nodes[1:] {
			require.NoError(t, n.group.Barrier(withTimeout(t, wait)))
			for _, m := range nodes[1:] {
				for i := range perNode {
					require.True(t, hasNode(n, fmt.Sprintf("%s-%d", m.id, i)))
				}
			}
		}

		// The stopped node restarts from its files and becomes ready once it has caught up.
		require.Error(t, nodes[0].group.Ready())
		c.start(nodes[0])
		require.Eventually(t, func() bool { return nodes[0].group.Ready() == nil }, wait, tick)
		require.True(t, hasNode(nodes[0], fmt.Sprintf("n2-%d", perNode-1)))
	})
}

func TestMinorityIsNotReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, nodes := newCluster(t, 3, nil)
		propose(t, nodes[0], initCluster())
		for _, n := range nodes {
			require.Eventually(t, func() bool { return n.group.Ready() == nil && n.group.View().ClusterID() != "" }, wait, tick)
		}
		c.stop(nodes[0])
		c.stop(nodes[1])
		last := nodes[2]
		require.Eventually(t, func() bool { return last.group.Ready() != nil }, wait, tick)
		require.Equal(t, testCluster, last.group.View().ClusterID(), "applied state stays readable")
		_, err := last.group.Propose(withTimeout(t, time.Second), registerNode("m"))
		require.Error(t, err)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Error(t, last.group.Barrier(withTimeout(t, 500*time.Millisecond)))
		c.start(nodes[1])
		require.Eventually(t, func() bool { return last.group.Ready() == nil }, wait, tick)
	})
}

// Only the leader serves a read index or a local proposal. A follower's state may be stale.
func TestReadIndexRequiresLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 3, nil)
		propose(t, nodes[0], initCluster())
		_, err := nodes[1].group.ReadIndexLocal(withTimeout(t, wait))
		require.ErrorIs(t, err, ErrNotLeader)
		_, _, err = nodes[1].group.ProposeLocal(withTimeout(t, wait), mustMarshal(t, registerNode("m")))
		require.ErrorIs(t, err, ErrNotLeader)
		index, err := nodes[0].group.ReadIndexLocal(withTimeout(t, wait))
		require.NoError(t, err)
		require.Equal(t, nodes[0].group.View().Index(), index)
	})
}

func TestSnapshotAndRestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, nodes := newCluster(t, 1, func(cfg *Config) {
			cfg.CheckpointEntries = 10
			cfg.CheckpointInterval = 20 * time.Millisecond
		})
		n := nodes[0]
		propose(t, n, initCluster())
		for i := range 30 {
			propose(t, n, registerNode(fmt.Sprintf("m%d", i)))
		}
		require.Eventually(t, func() bool {
			return n.group.Replica().Raft().Stats()["last_snapshot_index"] != "0"
		}, wait, tick)
		want := n.group.View().Index()
		c.stop(n)
		c.start(n)
		require.Eventually(t, func() bool { return n.group.Ready() == nil }, wait, tick)
		require.Equal(t, want, n.group.View().Index())
		require.True(t, hasNode(n, "m0"))
		require.True(t, hasNode(n, "m29"))
	})
}

// A node that starts without a leader enforces only the security settings in its snapshot.
func TestAuthChangeTriggersSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 1, func(cfg *Config) { cfg.CheckpointInterval = 20 * time.Millisecond })
		n := nodes[0]
		propose(t, n, initCluster())
		propose(t, n, finishUpgrade())
		for _, change := range []*metav1.ChangeAccess{
			{PutUsers: []*metav1.PutUser{{Name: "root", Admin: new(true), CreatedMs: 1}}},
			{Mode: "enforce"},
		} {
			propose(t, n, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: change}})
			index := n.group.View().Index()
			require.Eventually(t, func() bool {
				last, err := strconv.ParseUint(n.group.Replica().Raft().Stats()["last_snapshot_index"], 10, 64)
				return err == nil && last >= index
			}, wait, tick, "%s", change)
		}
	})
}

// The view includes a command before the replica counts it as applied. If checkpointIfDue runs in between, it must not
// treat the old snapshot as current. The test uses the real clock, because the virtual one stops while Apply waits for a
// mutex.
func TestSnapshotWaitsForApply(t *testing.T) {
	t.Parallel()
	_, nodes := newCluster(t, 1, func(cfg *Config) { cfg.CheckpointInterval = time.Hour })
	n, g := nodes[0], nodes[0].group
	propose(t, n, initCluster())
	propose(t, n, finishUpgrade())
	var last checkpoint
	require.NoError(t, g.checkpointIfDue(&last))
	before := last

	g.fsm.mu.Lock() // Blocks Apply after it has stored the view.
	release := sync.OnceFunc(g.fsm.mu.Unlock)
	defer release()
	applyFuture := g.Replica().Raft().Apply(mustMarshal(t, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: &metav1.ChangeAccess{
		PutUsers: []*metav1.PutUser{{Name: "root", Admin: new(true), CreatedMs: 1}},
	}}}), 0)
	require.Eventually(t, func() bool { return g.View().Access().HasAdmin() }, wait, tick)
	require.NoError(t, g.checkpointIfDue(&last))
	require.Equal(t, before, last)

	release()
	require.NoError(t, applyFuture.Error())
	require.NoError(t, g.checkpointIfDue(&last))
	require.Equal(t, strconv.FormatUint(applyFuture.Index(), 10), g.Replica().Raft().Stats()["last_snapshot_index"])
}

func TestWatchAndWaitApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 1, nil)
		n := nodes[0]
		changed := n.group.Watch()
		propose(t, n, initCluster())
		<-changed
		index := n.group.View().Index()
		require.NoError(t, n.group.WaitApplied(t.Context(), index))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, n.group.WaitApplied(ctx, index+1), context.Canceled)
	})
}

func TestCloseIsIdempotent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, nodes := newCluster(t, 1, nil)
		propose(t, nodes[0], initCluster())
		c.stop(nodes[0])
		require.NoError(t, nodes[0].group.Close())
		require.ErrorIs(t, nodes[0].group.WaitApplied(t.Context(), 1<<40), ErrClosed)
		_, err := nodes[0].group.Propose(t.Context(), initCluster())
		require.ErrorIs(t, err, ErrClosed)
	})
}

func TestMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		var group *Group
		RegisterMetrics(reg, func() *Group { return group }, topiclabel.Filter{})
		got, err := reg.Gather()
		require.NoError(t, err)
		require.Len(t, got, 2, "topics and shards are counted before there is a group")
		_, nodes := newCluster(t, 1, nil)
		group = nodes[0].group
		propose(t, nodes[0], initCluster())
		propose(t, nodes[0], registerNode("n1"))
		propose(t, nodes[0], &metav1.Command{Command: &metav1.Command_CreateShard{CreateShard: &metav1.CreateShard{
			Shard: 0, Replica: &metav1.Replica{ReplicaId: "n1/r", NodeId: "n1", State: metav1.ReplicaState_REPLICA_STATE_NEW},
		}}})
		propose(t, nodes[0], &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
			Name: "logs", Uuid: []byte(strings.Repeat("u", 16)), Partitions: 4, TimeMs: 1,
		}}})
		require.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(`
# HELP streamhouse_partitions_total Number of partitions of a topic, according to this node's metadata.
# TYPE streamhouse_partitions_total gauge
streamhouse_partitions_total{topic="logs"} 4
# HELP streamhouse_shards Number of active and draining shards, with or without a leader, according to this node's metadata.
# TYPE streamhouse_shards gauge
streamhouse_shards 6
# HELP streamhouse_topics_total Number of topics in the cluster, according to this node's metadata.
# TYPE streamhouse_topics_total gauge
streamhouse_topics_total 1
`), "streamhouse_topics_total", "streamhouse_shards", "streamhouse_partitions_total"))
	})
}

func TestRequestsLeaveReplacedLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newCluster(t, 3, nil)
		propose(t, nodes[1], initCluster())
		nodes[0].unresponsive.Store(true)
		ctx, errs := withTimeout(t, attemptTimeout), make(chan error, 2)
		go func() { errs <- nodes[1].group.Barrier(ctx) }()
		go func() {
			_, err := nodes[1].group.Propose(ctx, registerNode("m"))
			errs <- err
		}()
		synctest.Wait()
		require.NoError(t, nodes[0].group.Replica().TransferTo(ctx, nodes[2].replicaID()))
		require.NoError(t, errors.Join(<-errs, <-errs))
	})
}
