package benchmarks

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// BenchmarkScaling measures partition moves, the balancer and the growth of a cluster. It reports missed targets, but
// fails only if a workload returns an error. With -update-docs, each part publishes its own table.
func BenchmarkScaling(b *testing.B) {
	pages := newPublisher(b)
	for _, part := range []struct {
		name    string
		measure func(*testing.B)
	}{
		{"Pause", measureMovePauses},
		{"History", measureMoveDurations},
		{"Growth", measureGrowth},
		{"Quiet", measureQuietPartition},
		{"Idle", measureIdleShards},
	} {
		first := len(report.results)
		if ok := b.Run(part.name, part.measure); ok && pages != nil {
			s := section{resultsPage, "scaling-" + strings.ToLower(part.name), "make bench-scaling PART=" + part.name}
			pages.publish(b, s, report.results[first:])
		}
	}
}

// addQuotient reports the ratio of two single figures.
func addQuotient(label, unit string, want *target, numerator, denominator float64) {
	addResult(result{label: label, value: numerator / denominator, target: want, medians: formatMedians([]float64{numerator}, []float64{denominator}, unit)})
}

func scalingClient(c *harness.Cluster) streamhousev1.ScalingServiceClient {
	return streamhousev1.NewScalingServiceClient(c.Nodes[0].Conn)
}

// setBalanceMode sets the balancer's mode. It retries, because a new cluster may not have its feature level yet.
func setBalanceMode(b *testing.B, c *harness.Cluster, mode string) {
	b.Helper()
	harness.Eventually(b, time.Minute, "the balancer's mode is "+mode, func(ctx context.Context) error {
		_, err := scalingClient(c).SetBalanceMode(ctx, &streamhousev1.SetBalanceModeRequest{Mode: mode})
		return err
	})
}

// moveTopic moves all partitions of a topic to a shard, and returns within about a millisecond of the last move's end.
func moveTopic(b *testing.B, c *harness.Cluster, topic string, shard uint32) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), 2*time.Minute)
	defer cancel()
	started, err := scalingClient(c).MovePartitions(ctx, &streamhousev1.MovePartitionsRequest{
		Topic: topic, Destination: &streamhousev1.MovePartitionsRequest_Shard{Shard: shard},
	})
	require.NoError(b, err)
	for _, move := range started.GetMoves() {
		for move.GetState() == "open" {
			waitUntil(time.Now().Add(time.Millisecond))
			listed, err := scalingClient(c).ListMoves(ctx, &streamhousev1.ListMovesRequest{})
			require.NoError(b, err)
			if i := slices.IndexFunc(listed.GetMoves(), func(m *streamhousev1.Move) bool { return m.GetId() == move.GetId() }); i >= 0 {
				move = listed.GetMoves()[i]
			}
		}
		require.Equal(b, "finished", move.GetState(), move.GetMessage())
	}
}

// shardOf returns the shard of a topic's first partition.
func shardOf(c *harness.Cluster, topic string) uint32 {
	return c.Topic(topic).GetPartitions()[0].GetShard()
}

// movableShards is the number of shards in a cluster from startForMoves.
const movableShards = 6

// startForMoves starts three nodes whose balancer is off, and returns their Kafka addresses. Consecutive shards have
// different leaders, so a move to the next shard is also a move to another node.
func startForMoves(b *testing.B, objectDir string, extraFlags map[string]string, configure ...func(*harness.Cluster)) (*harness.Cluster, []string) {
	b.Helper()
	f := flags(map[string]string{"shards": fmt.Sprint(movableShards), "upload-interval": "1s"})
	maps.Copy(f, extraFlags)
	c := harness.NewCluster(b, harness.Options{Plaintext: true, Flags: f, ObjectDir: objectDir})
	for _, f := range configure {
		f(c)
	}
	addrs := startForKafka(c)
	setBalanceMode(b, c, "off")
	balanceLeaders(b, c)
	return c, addrs
}

// measureIdleShards compares the CPU usage of two idle clusters that differ in their number of shards. It reports only
// the ratio, because the Sustained part of BenchmarkCompare publishes the usage itself.
func measureIdleShards(b *testing.B) {
	b.Helper()
	start := func(shards string) *harness.Cluster {
		c := harness.NewCluster(b, harness.Options{Plaintext: true, Flags: flags(map[string]string{"shards": shards})})
		c.Start()
		return c
	}
	many, few := start("12"), start("6")
	many.WaitInSync(time.Minute)
	few.WaitInSync(time.Minute)
	for b.Loop() {
		sleep(b.Context(), fullOrShort(5*time.Second, 0)) // Let the work of the bootstrap finish.
		manyBefore, fewBefore := cpuSeconds(b, many), cpuSeconds(b, few)
		sleep(b.Context(), fullOrShort(15*time.Second, 500*time.Millisecond))
		ratio := (cpuSeconds(b, many) - manyBefore) / (cpuSeconds(b, few) - fewBefore)
		addResult(result{label: "CPU usage of three idle nodes, 12 shards vs. 6", value: ratio, target: atMost(2.1)})
	}
}
