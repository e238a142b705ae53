package sicknode

import (
	"context"
	"slices"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

const (
	hotTopic            = "hot"
	replayBitsPerSecond = 100_000_000
	// replayQueue is longer than the delay that counts as slow.
	replayQueue = 250 * time.Millisecond
	// loadHold outlasts the time for which the peers remember a node's figures.
	loadHold = 45 * time.Second
)

// overloadAlerts report the effects of load truthfully.
var overloadAlerts = []string{"ProduceLatencyHigh", "LogWriteSlow", "S3LatencyHigh"}

var (
	readersFillLinkRow = row{
		name: "readers-fill-link", situation: "24 consumers replay one partition, and fill the link of its leader n1.",
		prepare: func(c *cluster) func() {
			c.limitLinks(replayQueue)
			return func() { fillLink(c, 24) }
		},
		keepsLeaders: true, busy: "its network link is saturated", hold: loadHold, tolerated: overloadAlerts,
	}
	readersExhaustCPURow = row{
		name: "readers-exhaust-cpu", situation: "All nodes have the same CPU limit, and consumers of one partition exhaust that of n1.",
		prepare:      exhaustCPU,
		keepsLeaders: true, busy: "it reaches its container's CPU limit", hold: loadHold,
		// This cluster sends so few requests to the store that one timeout on the throttled node makes the alert pending.
		tolerated: slices.Concat(overloadAlerts, []string{"S3ErrorRatioHigh"}),
	}
	cpuLimitRow = row{
		name: "cpu-limit", situation: "The container of n1 has less CPU time than its share of the writes needs.", inject: limitCPU,
		tolerated: []string{"LogWriteSlow", "NodeDown", "ShardUnderReplicated"}, // It can miss a scrape.
	}.makesUnfit(fitness.Starved, "n1")
)

// limitLinks gives all nodes equal links. It must run before they start, because it interrupts their traffic.
func (c *cluster) limitLinks(queue time.Duration) {
	for _, n := range c.Nodes {
		c.Hosts.LimitLink(n, replayBitsPerSecond, queue)
	}
}

// fillLink starts consumers that would read faster than the link allows.
func fillLink(c *cluster, consumers int) { c.startReplays(consumers, c.fillHotPartition(300, 100)) }

// exhaustCPU starts consumers that fetch one small batch at a time, which costs much CPU time and little bandwidth.
func exhaustCPU(c *cluster) func() {
	c.limitLinks(replayQueue)
	return func() {
		partition := c.fillHotPartition(2000, 1)
		for _, n := range c.Nodes {
			c.onHeal(harness.LimitCPU(c.tb, n.Process(), 0.2))
		}
		c.startReplays(24, partition, kgo.FetchMaxPartitionBytes(1))
	}
}

// limitCPU also adds many small writes, which cost each replica about the same.
func limitCPU(c *cluster) {
	c.createTopic("small", nil)
	for partition := range int32(partitions) {
		c.repeat(5*time.Millisecond, "small writes succeed", func(ctx context.Context) error {
			return produce(ctx, c.n3.Client, "small", partition)
		})
	}
	c.onHeal(harness.LimitCPU(c.tb, c.n1.Process(), 0.04))
}

// fillHotPartition writes batches of records of 1 KiB to a partition that n1 leads, and returns that partition.
func (c *cluster) fillHotPartition(batches, batchRecords int) int32 {
	c.createTopic(hotTopic, nil)
	ledByN1 := func(p *streamhousev1.Partition) bool { return p.GetLeader() == c.n1.ID }
	partition := int32(slices.IndexFunc(c.Topic(hotTopic).GetPartitions(), ledByN1))
	req := &streamhousev1.ProduceBatchRequest{Topic: hotTopic, Partition: &partition}
	for range batchRecords {
		req.Records = append(req.Records, &streamhousev1.Record{Value: randomText(1 << 10)})
	}
	for range batches {
		_, err := c.n1.ProduceBatch(c.tb.Context(), req)
		require.NoError(c.tb, err)
	}
	return partition
}

// startReplays starts Kafka consumers that read the partition from its start, again and again. They follow its leader.
func (c *cluster) startReplays(consumers int, partition int32, opts ...kgo.Opt) {
	start := map[string]map[int32]kgo.Offset{hotTopic: {partition: kgo.NewOffset().At(0)}}
	for range consumers {
		cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.kafkaAddrs...), kgo.ConsumePartitions(start)}, opts...)...)
		require.NoError(c.tb, err)
		c.onHeal(c.background(func(ctx context.Context) {
			defer cl.Close()
			read := 0
			for ctx.Err() == nil {
				cl.PollFetches(ctx).EachPartition(func(p kgo.FetchTopicPartition) {
					read += len(p.Records)
					if len(p.Records) > 0 && p.Records[len(p.Records)-1].Offset+1 == p.HighWatermark {
						cl.SetOffsets(map[string]map[int32]kgo.EpochOffset{hotTopic: {partition: {Epoch: -1}}})
					}
				})
			}
			assert.Positive(c.tb, read, "a consumer has read nothing")
		}))
	}
}
