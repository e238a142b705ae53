package integration_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// The command line and a Kafka admin client each move a partition, and its offsets continue in the new shard.
func TestToolsMoveAPartition(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: stableLeaderFlags(nil)})
	kafka, err := kgo.NewClient(kgo.SeedBrokers(c.ListenKafka()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	t.Cleanup(kafka.Close)
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("orders", 3, nil)
	placement := func() *streamhousev1.Partition { return c.Topic("orders").GetPartitions()[0] }
	requireNextOffset := func(want int64) {
		r, err := kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).First()
		require.NoError(t, err)
		require.Equal(t, want, r.Offset)
	}
	requireNextOffset(0)

	// On a busy machine, an election can make a move fail, so both tools repeat their requests.
	second := (placement().GetShard() + 1) % 3
	harness.Eventually(t, syncTimeout, "the command line moves the partition", func(ctx context.Context) error {
		if _, stderr, code := runCLI(ctx, t, c.Nodes[1], "partition", "move", "orders", "0", "--to-shard", strconv.Itoa(int(second))); code != 0 {
			return fmt.Errorf("exit code %d: %s", code, stderr)
		}
		return nil
	})
	harness.Eventually(t, syncTimeout, "the topic's description has the new shard", func(context.Context) error {
		if got := placement().GetShard(); got != second {
			return fmt.Errorf("the partition is in shard %d", got)
		}
		return nil
	})
	requireNextOffset(1)

	admin := kadm.NewClient(kafka)
	reassign := func(ctx context.Context, replicas []int32) error {
		res, err := admin.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{"orders": {0: replicas}})
		if err != nil {
			return err
		}
		return res.Error()
	}
	harness.Eventually(t, syncTimeout, "the Kafka client moves the partition to another leader", func(ctx context.Context) error {
		if placement().GetShard() != second {
			return nil
		}
		topics, err := admin.ListTopics(ctx, "orders")
		if err != nil {
			return err
		}
		partitions := topics["orders"].Partitions.Sorted()
		other := slices.IndexFunc(partitions, func(p kadm.PartitionDetail) bool { return p.Leader != partitions[0].Leader })
		if other < 0 {
			return fmt.Errorf("one broker leads all partitions: %v", partitions)
		}
		if err := reassign(ctx, partitions[other].Replicas); err != nil {
			return err
		}
		return fmt.Errorf("the partition is still in shard %d", second)
	})
	requireNextOffset(2)

	// A repeated request may have started another move.
	harness.Eventually(t, syncTimeout, "no reassignment is in progress", func(ctx context.Context) error {
		ongoing, err := admin.ListPartitionReassignments(ctx, kadm.TopicsSet{"orders": {0: {}}})
		if err == nil && len(ongoing) > 0 {
			err = fmt.Errorf("in progress: %v", ongoing)
		}
		return err
	})
	require.ErrorIs(t, reassign(t.Context(), nil), kerr.NoReassignmentInProgress)
}
