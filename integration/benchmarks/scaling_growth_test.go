package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// growthPartitions can be spread evenly over 6, 12 and 18 shards.
const growthPartitions = 72

// evenLoad writes to all partitions in turn, as a producer of keyed records does. Its slowest shard limits it.
func evenLoad(bytesPerSecond float64) bulkLoad {
	var next atomic.Int32
	return bulkLoad{
		topic: topicName, writers: 2 * growthPartitions, bytesPerSecond: bytesPerSecond,
		partition: func(int) int32 { return next.Add(1) % growthPartitions },
	}
}

// independentLoad writes to each partition as fast as that partition allows.
func independentLoad() bulkLoad {
	return bulkLoad{topic: topicName, writers: 2 * growthPartitions, partition: func(writer int) int32 { return int32(writer % growthPartitions) }}
}

// throughput is the result of saturating a limitedCluster.
type throughput struct {
	megabytesPerSecond float64
	// diskPercent is the mean utilization of the disks. cpuPercent is the utilization of all cores by the nodes, the S3
	// server, the disks and the client.
	diskPercent, cpuPercent float64
}

// measureGrowth measures the sustained throughput of one cluster that grows by three nodes at a time.
func measureGrowth(b *testing.B) {
	b.Helper()
	c := startLimitedCluster(b, 3)
	c.CreateTopic(topicName, growthPartitions, nil)
	cl := c.Client(client.Config{})
	for b.Loop() {
		baseEven, baseIndependent := c.saturate(b, cl, evenLoad(0)), c.saturate(b, cl, independentLoad())
		addUtilization(c, baseEven)
		for _, want := range fullOrShort([]*target{atLeast(1.8), atLeast(2.5)}, []*target{atLeast(1.8)}) {
			stop := evenLoad(float64(len(c.Nodes))*diskRate/3/3).start(b, cl)
			took := c.grow(b)
			stop()
			even, independent := c.saturate(b, cl, evenLoad(0)), c.saturate(b, cl, independentLoad())
			nodes := fmt.Sprintf("%d nodes", len(c.Nodes))
			addQuotient(nodes+" vs. 3: sustained produce, even load", "MB/s", want, even.megabytesPerSecond, baseEven.megabytesPerSecond)
			addQuotient(nodes+" vs. 3: sustained produce, independent writers", "MB/s", want, independent.megabytesPerSecond, baseIndependent.megabytesPerSecond)
			addUtilization(c, even)
			addResult(result{label: nodes + ": time from the start of the new nodes until the cluster is balanced", value: took.Seconds(), unit: "s"})
		}
	}
	c.WaitUploaded(topicName, time.Minute)
}

func addUtilization(c *limitedCluster, t throughput) {
	addResult(result{label: fmt.Sprintf("%d nodes, even load: mean utilization of the disks", len(c.Nodes)), value: t.diskPercent, unit: "%"})
	addResult(result{label: fmt.Sprintf("%d nodes, even load: utilization of all cores", len(c.Nodes)), value: t.cpuPercent, unit: "%"})
}

// saturate runs a load. The measurement starts and ends with all replicas in sync, because a follower that falls behind
// would allow a rate that cannot last.
func (c *limitedCluster) saturate(b *testing.B, cl *client.Client, load bulkLoad) throughput {
	b.Helper()
	cpu := func() float64 {
		return cpuSeconds(b, c.Cluster) + (cpuClock(b, c.Gateway.PID()) + cpuClock(b, os.Getpid())).Seconds()
	}
	c.WaitInSync(2 * time.Minute)
	cpuBefore, writtenBefore, start := cpu(), c.writtenBytes(), time.Now()
	stop := load.start(b, cl)
	sleep(b.Context(), fullOrShort(10*time.Second, 200*time.Millisecond))
	acked := stop()
	c.WaitInSync(2 * time.Minute)
	seconds := time.Since(start).Seconds()
	t := throughput{
		megabytesPerSecond: acked / 1e6 / seconds,
		diskPercent:        100 * float64(c.writtenBytes()-writtenBefore) / seconds / diskRate / float64(len(c.disks)),
		cpuPercent:         100 * (cpu() - cpuBefore) / seconds / float64(runtime.NumCPU()),
	}
	b.Logf("%d nodes: %+.1f in %.1f s", len(c.Nodes), t, seconds)
	return t
}

// grow adds three nodes, and returns the time until the controller and the balancer have nothing left to do. It requests
// the shards that the controller would otherwise add by itself a minute later.
func (c *limitedCluster) grow(b *testing.B) time.Duration {
	b.Helper()
	start := time.Now()
	for range 3 {
		c.Add()
	}
	bypassProxy(c.Cluster)
	c.Start()
	c.WaitReady(time.Minute)
	_, err := scalingClient(c.Cluster).SetShardCount(b.Context(), &streamhousev1.SetShardCountRequest{Shards: uint32(2 * len(c.Nodes))})
	require.NoError(b, err)
	// The balancer may be idle for the six intervals of its cooldown, and then needs three more checks before it acts.
	// Its plan says less, because it shows steps for any momentary imbalance.
	balancedSince, placement := time.Now(), ""
	harness.Eventually(b, 5*time.Minute, "the cluster is balanced", func(ctx context.Context) error {
		sleep(ctx, 500*time.Millisecond)
		now, err := c.placement(ctx)
		if err != nil || now != placement {
			balancedSince, placement = time.Now(), now
		}
		if err == nil && time.Since(balancedSince) < 10*balanceInterval {
			err = errors.New("partitions or leaders have just moved")
		}
		return err
	})
	c.logPlacement(b)
	return balancedSince.Sub(start)
}

// placement describes the leader and the size of each shard. It fails unless each node has six replicas of active shards.
func (c *limitedCluster) placement(ctx context.Context) (description string, err error) {
	balance, err := scalingClient(c.Cluster).GetBalance(ctx, &streamhousev1.GetBalanceRequest{})
	if err != nil {
		return "", err
	}
	starting := func(s *streamhousev1.ShardLoad) bool { return s.GetState() != "active" }
	if shards := balance.GetShards(); len(shards) != 2*len(c.Nodes) || slices.ContainsFunc(shards, starting) {
		return "", fmt.Errorf("not all of %d shards are active", 2*len(c.Nodes))
	}
	for _, n := range balance.GetNodes() {
		if n.GetReplicas() != 6 {
			return "", fmt.Errorf("%s has %d replicas", n.GetNodeId(), n.GetReplicas())
		}
	}
	for _, s := range balance.GetShards() {
		description += fmt.Sprintln(s.GetLeader(), s.GetPartitions())
	}
	return description, nil
}

// logPlacement logs how many partitions each node leads and stores. The node that stores the most limits an even load.
func (c *limitedCluster) logPlacement(b *testing.B) {
	b.Helper()
	led, stored := make(map[string]int), make(map[string]int)
	for _, p := range c.Topic(topicName).GetPartitions() {
		led[p.GetLeader()]++
		for _, node := range p.GetReplicas() {
			stored[node]++
		}
	}
	b.Logf("partitions led: %v; stored: %v", led, stored)
}
