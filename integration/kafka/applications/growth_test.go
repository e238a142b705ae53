//go:build nightly && linux

package applications_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// growthRelease is the last release whose clusters have a fixed number of shards.
	growthRelease   = "2072b31"
	balanceInterval = 2 * time.Second
	// A node's share of the bytes is fair if it is within these multiples of the mean. The balancer tolerates 0.5 to
	// 1.25, and the rest allows for the error of a short measurement.
	minFairShare, maxFairShare = 0.45, 1.4
	// shareWindow is the time over which the shares are measured.
	shareWindow = 3 * time.Second
)

// growth is a cluster that is upgraded, grown and shrunk under load.
type growth struct {
	*cluster
	t         *testing.T
	started   time.Time
	sequences *sequences
	// relay is nil until the cluster supports transactions.
	relay *streamsRelay
}

// A cluster of an earlier release is upgraded, grows from three nodes and six shards to twice as many, and shrinks
// again. Java, librdkafka and Go clients run throughout, and an exactly-once Kafka Streams application runs from the end
// of the upgrade. No call fails, every record is stored and delivered exactly once, and all six nodes lead a fair share
// of the bytes.
func TestUpgradeGrowAndShrink(t *testing.T) {
	harness.Binary(t) // A build would starve the cluster of CPU.
	startSequences, relayClassPath := prepareSequences(t), compileRelay(t, "streams")
	g := &growth{cluster: startRelease(t), t: t, started: time.Now()}
	g.sequences = startSequences(g.cluster)
	g.finishStep("the release serves the clients")

	g.upgrade()
	g.relay = startStreamsRelay(t, g.cluster, relayClassPath)
	g.requireOnlyPlans()
	g.finishStep("upgraded, and the balancer only plans")

	g.command("cluster", "shards", "12")
	for range 3 {
		n := g.Add()
		n.SetFlag("kafka-addr", harness.FreeAddr(t))
		n.SetFlag("balance-interval", balanceInterval.String())
		n.Start()
	}
	g.waitShards(12)
	// The balancer has no reason to move the application's quiet partitions. These moves meet its open transactions, and
	// so do the moves back when the new shards are drained.
	for i, topic := range []string{"input", "output", "relay-counts-changelog"} {
		g.command("partition", "move", topic, "--to-shard", fmt.Sprint(6+i))
	}
	g.command("cluster", "balance", "on")
	g.waitFairShares()
	g.finishStep("six nodes lead fair shares")

	g.command("cluster", "shards", "6")
	g.waitShards(6)
	g.finishStep("back to six shards")
	g.removeAddedNodes()
	g.finishStep("back to three nodes")

	g.sequences.stopAndVerify(t, g.cluster)
	g.relay.stopAndVerify()
}

// startRelease starts three nodes of growthRelease. They upload often, so that partitions have history when they move.
func startRelease(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{Cluster: harness.NewCluster(t, harness.Options{Plaintext: true, Flags: map[string]string{"upload-interval": "5s"}})}
	for _, n := range c.Nodes {
		n.Binary = harness.ToolPath(t, filepath.Join("released", growthRelease, "streamhouse"))
	}
	c.addrs = c.ListenKafka()
	c.Start()
	c.WaitInSync(timeout)
	return c
}

// finishStep waits until all clients have made progress.
func (g *growth) finishStep(name string) {
	g.t.Helper()
	g.sequences.waitProgress(g.t, g.cluster)
	if g.relay != nil {
		g.relay.waitOutput()
	}
	g.t.Logf("%v: %s", time.Since(g.started).Round(time.Second), name)
}

// eventually is like harness.Eventually, but ends the test as soon as a client fails.
func (g *growth) eventually(what string, f func(ctx context.Context) error) {
	g.t.Helper()
	harness.Eventually(g.t, timeout, what, func(ctx context.Context) error {
		g.sequences.requireHealthy()
		err := f(ctx)
		if err != nil {
			_ = pause.For(ctx, 250*time.Millisecond) // Leave the CPU to the nodes. Eventually checks ctx.
		}
		return err
	})
}

// command runs the command line against the first node.
func (g *growth) command(args ...string) {
	g.t.Helper()
	run(g.t, harness.Binary(g.t), append(args, "--addr", g.Nodes[0].GRPCAddr)...)
}

func (g *growth) scaling() streamhousev1.ScalingServiceClient {
	return streamhousev1.NewScalingServiceClient(g.Nodes[0].Conn)
}

// upgrade restarts one node at a time with this version, and waits for the new feature level.
func (g *growth) upgrade() {
	for _, n := range g.Nodes {
		n.Stop()
		n.Binary = ""
		n.SetFlag("balance-interval", balanceInterval.String())
		n.Start()
		g.WaitInSync(timeout)
		g.finishStep(n.ID + " runs this version")
	}
	for _, n := range g.Nodes {
		g.eventually(n.ID+" is at the new feature level", func(ctx context.Context) error {
			st, err := n.ClusterStatus(ctx)
			if err == nil && st.GetFeatureLevel() != fsm.FeatureLevel {
				err = fmt.Errorf("feature level %d; expected %d", st.GetFeatureLevel(), fsm.FeatureLevel)
			}
			return err
		})
	}
}

// requireOnlyPlans crowds the clients' partitions into two shards. The balancer of an upgraded cluster must plan to
// spread them again, but must not act.
func (g *growth) requireOnlyPlans() {
	shardOf := func(topicIndex int) uint32 { return uint32(topicIndex % 2) }
	for i, topic := range sequenceTopics {
		g.command("partition", "move", topic, "--to-shard", fmt.Sprint(shardOf(i)))
	}
	var balance *streamhousev1.GetBalanceResponse
	g.eventually("the balancer has a plan", func(ctx context.Context) (err error) {
		if balance, err = g.scaling().GetBalance(ctx, &streamhousev1.GetBalanceRequest{}); err == nil && len(balance.GetPlan()) == 0 {
			err = fmt.Errorf("the plan is empty; the imbalance is %.1f, and the balancer waits for %q", balance.GetImbalance(), balance.GetWaitingFor())
		}
		return err
	})
	require.Equal(g.t, "plan", balance.GetMode())
	require.False(g.t, balance.GetAutoShards())
	require.NoError(g.t, pause.For(g.t.Context(), 4*balanceInterval)) // A balancer that is on acts after three intervals.
	require.Len(g.t, g.Status().GetShards(), 6)
	for i, topic := range sequenceTopics {
		for _, p := range g.Topic(topic).GetPartitions() {
			require.Equal(g.t, shardOf(i), p.GetShard(), "the shard of %s/%d", topic, p.GetPartition())
		}
	}
}

// waitShards waits until the cluster has the given number of shards, and all of them are active.
func (g *growth) waitShards(want int) {
	g.eventually(fmt.Sprintf("the cluster has %d shards", want), func(ctx context.Context) error {
		st, err := g.TryStatus(ctx)
		if err != nil {
			return err
		}
		states := make(map[string]int)
		for _, s := range st.GetShards() {
			states[s.GetState()]++
		}
		if !maps.Equal(states, map[string]int{"active": want}) {
			return fmt.Errorf("the shards by state are %v", states)
		}
		return nil
	})
}

// removeAddedNodes decommissions all nodes but the first three at once, and stops them when they have left the cluster.
func (g *growth) removeAddedNodes() {
	added := slices.Clone(g.Nodes[3:])
	for _, n := range added {
		g.command("cluster", "decommission", n.ID)
	}
	g.eventually("the cluster has three nodes", func(ctx context.Context) error {
		st, err := g.Nodes[0].ClusterStatus(ctx)
		if err == nil && len(st.GetNodes()) != 3 {
			err = fmt.Errorf("it has %d", len(st.GetNodes()))
		}
		return err
	})
	for _, n := range added {
		require.NoError(g.t, n.Process().Terminate(timeout))
		g.Forget(n)
	}
	g.WaitInSync(timeout)
}

// waitFairShares waits until each node leads a fair share of the bytes that the sequence clients write. It derives the
// shares from the partitions' leaders and high watermarks, so it does not depend on the balancer's measurements.
func (g *growth) waitFairShares() {
	g.eventually("all nodes lead a fair share of the bytes", func(ctx context.Context) error {
		before := g.partitionStates() //nolint:contextcheck // the helper has its own timeout
		if err := pause.For(ctx, shareWindow); err != nil {
			return err
		}
		written, total := make(map[string]int64), int64(0)
		for i, after := range g.partitionStates() { //nolint:contextcheck // as above
			if after.leader != before[i].leader {
				return errors.New("a leader changed during the measurement")
			}
			size := (after.end - before[i].end) * sequenceRecordBytes
			written[after.leader] += size
			total += size
		}
		shares := make([]float64, len(g.Nodes))
		for i, n := range g.Nodes {
			shares[i] = float64(written[n.ID]) * float64(len(g.Nodes)) / float64(max(total, 1))
		}
		if slices.Min(shares) < minFairShare || slices.Max(shares) > maxFairShare {
			return fmt.Errorf("the nodes lead %.1f times the mean", shares)
		}
		g.t.Logf("the nodes lead %.2f times the mean", shares)
		return nil
	})
}

type partitionState struct {
	leader string
	end    int64
}

// partitionStates returns the state of each partition of sequenceTopics, always in the same order.
func (g *growth) partitionStates() (states []partitionState) {
	for _, topic := range sequenceTopics {
		ends := g.highWatermarks(g.t, topic)
		for _, p := range g.Topic(topic).GetPartitions() {
			states = append(states, partitionState{leader: p.GetLeader(), end: ends[p.GetPartition()]})
		}
	}
	return states
}

const (
	// A streamsRelay writes relayBatchSize numbers every relayInterval.
	relayBatchSize = 100
	relayInterval  = 500 * time.Millisecond
	// maxRelayRecords is more than a streamsRelay can write before the test times out.
	maxRelayRecords = 1_000_000
)

// streamsRelay feeds the exactly-once Kafka Streams application through franz-go, and reads its output.
type streamsRelay struct {
	t           *testing.T
	cluster     *cluster
	worker      *harness.Process
	live        *tally
	written     atomic.Int64
	stopFeeding func()
}

func startStreamsRelay(t *testing.T, c *cluster, classPath string) *streamsRelay {
	t.Helper()
	c.CreateTopic("input", partitions, nil)
	c.CreateTopic("output", partitions, nil)
	r := &streamsRelay{
		t: t, cluster: c, worker: startJava(t, "streams", classPath, "Relay", c.bootstrapServers(), t.TempDir(), "streams"),
		live: newTally(t, c, exactlyOnceApp{parseNumber: parseCounted}, maxRelayRecords),
	}
	write := produceInput(t, c)
	var feeder, reader sync.WaitGroup
	feeding, stop := context.WithCancel(t.Context())
	r.stopFeeding = func() {
		stop()
		feeder.Wait()
	}
	t.Cleanup(r.stopFeeding)
	t.Cleanup(reader.Wait)
	feeder.Go(func() {
		for pause.For(feeding, relayInterval) == nil {
			first := int(r.written.Load())
			if err := write(t.Context(), first, first+relayBatchSize); err != nil { //nolint:contextcheck // let a write in flight complete after the feeder is stopped
				assert.Error(t, t.Context().Err(), "write to the application's source: %v", err)
				return
			}
			r.written.Add(relayBatchSize)
		}
	})
	reader.Go(func() {
		for t.Context().Err() == nil {
			r.live.poll(t.Context())
		}
	})
	return r
}

// waitOutput waits until the application has committed the output for all numbers that were written so far.
func (r *streamsRelay) waitOutput() {
	want := max(1, r.written.Load())
	harness.Eventually(r.t, timeout, "the application writes its output", func(context.Context) error {
		requireHealthy(r.t, []*harness.Process{r.worker})
		if got := r.live.distinct.Load(); got < want {
			return fmt.Errorf("%d of %d numbers have arrived", got, want)
		}
		return nil
	})
}

// stopAndVerify stops the input, and checks with a new reader that the output has each number exactly once.
func (r *streamsRelay) stopAndVerify() {
	r.stopFeeding()
	r.waitOutput()
	total := int(r.written.Load())
	r.cluster.waitCommitted(r.t, "relay", "input", total)
	final := newTally(r.t, r.cluster, exactlyOnceApp{parseNumber: parseCounted}, total)
	final.readTo(newOpenTransactions(r.t, r.cluster, "output", 0).waitNone())
	require.EqualValues(r.t, total, final.distinct.Load(), "numbers in the output")
	r.t.Logf("Kafka Streams: %d records, each with one output", total)
}
