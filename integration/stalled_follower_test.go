//go:build root

package integration_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// A follower with a stalled disk leaves the ISR in every node's Metadata response, and the Kafka consumers in its zone
// fall back to the leader. It rejoins the ISR once the disk resumes.
func TestStalledFollowerLeavesISR(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: map[string]string{"shards": "1"}})
	addrs := c.ListenKafka()
	for _, n := range c.Nodes {
		n.SetFlag("zone", "zone-"+n.ID)
	}
	follower, disk := c.Nodes[1], harness.NewDisk(t, 512<<20)
	follower.Dir = disk.Dir
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("orders", 1, nil)
	if c.ShardLeader(0) == follower {
		_, err := follower.TransferLeader(callContext(t), &streamhousev1.TransferLeaderRequest{Shard: 0, NodeId: c.Nodes[0].ID})
		require.NoError(t, err)
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ConsumeTopics("orders"), kgo.Rack("zone-"+follower.ID))
	require.NoError(t, err)
	t.Cleanup(consumer.Close)
	deliver := func(value string) {
		_, err := produce(callContext(t), c.Nodes[0], "orders", 0, value, 0)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
		defer cancel()
		fetches := consumer.PollRecords(ctx, 1)
		require.NoError(t, fetches.Err())
		require.Equal(t, value, string(fetches.Records()[0].Value))
	}
	awaitISR := func(size int) {
		for _, node := range consumer.SeedBrokers() {
			harness.Eventually(t, syncTimeout, fmt.Sprintf("the ISR has %d replicas", size), func(ctx context.Context) error {
				res, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}).RequestWith(ctx, node)
				if err == nil && len(res.Topics[0].Partitions[0].ISR) != size {
					err = fmt.Errorf("the ISR is %v", res.Topics[0].Partitions[0].ISR)
				}
				return err
			})
		}
	}
	awaitISR(3)
	deliver("before")
	require.Positive(t, follower.MustScrape(t).Sum("streamhouse_consumer_records_total", nil), "the follower must serve its zone")

	disk.Stall()
	deliver("while stalled")
	awaitISR(2)
	disk.Resume()
	awaitISR(3)
	deliver("after")
}
