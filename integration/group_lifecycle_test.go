package integration_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// After a member's session has expired, its heartbeats and commits are rejected with UNKNOWN_MEMBER.
func TestHeartbeatAfterExpiry(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{"group-offsets-retention": "2s"})})
	c.CreateTopic("orders", 1, nil)
	n := c.Nodes[0]
	m := &streamhousev1.GroupHeartbeatRequest{MemberId: "m", SessionTimeoutMs: 5000}
	sendHeartbeat(t, n, m)
	require.NoError(t, commitAs("m", m.GetMemberEpoch(), &streamhousev1.CommittedOffset{})(callContext(t), n))
	describe := func(ctx context.Context) (*streamhousev1.DescribeGroupResponse, error) {
		return n.DescribeGroup(ctx, &streamhousev1.DescribeGroupRequest{Group: groupName})
	}
	harness.Eventually(t, syncTimeout, "the session expires", func(ctx context.Context) error {
		g, err := describe(ctx)
		if err == nil && len(g.GetMembers()) > 0 {
			err = errors.New("the member is still in the group")
		}
		return err
	})
	m.Sequence++
	_, err := n.GroupHeartbeat(callContext(t), m)
	require.Equal(t, "UNKNOWN_MEMBER", harness.Reason(err), harness.Describe(err))
	err = commitAs("m", m.GetMemberEpoch(), &streamhousev1.CommittedOffset{})(callContext(t), n)
	require.Equal(t, "UNKNOWN_MEMBER", harness.Reason(err), harness.Describe(err))
	_, err = produce(callContext(t), n, "orders", 0, "deleted", streamhousev1.Acks_ACKS_QUORUM)
	require.NoError(t, err)
	_, err = describe(callContext(t))
	require.NoError(t, err, "the group stays while its offset is valid")
	_, err = n.TrimTopic(callContext(t), &streamhousev1.TrimTopicRequest{Name: "orders", BeforeOffsets: map[int32]int64{0: 1}})
	require.NoError(t, err)
	harness.Eventually(t, syncTimeout, "the group is deleted once its unused offset is below the log start offset", func(ctx context.Context) error {
		_, err := describe(ctx)
		if harness.Reason(err) == "GROUP_NOT_FOUND" {
			return nil
		}
		return fmt.Errorf("describe: %w", err)
	})
}

// Deleting a topic or a consumer group removes its committed offsets and its metric series.
func TestDeletionRemovesOffsetsAndSeries(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	a := client.NewAdmin(c.Client(client.Config{}))
	for _, topic := range []string{"orders", "others"} {
		c.CreateTopic(topic, 2, nil)
		for _, group := range []string{groupName, "second"} {
			require.NoError(t, a.CommitOffsets(t.Context(), group, topic, map[int32]client.Committed{0: {}, 1: {}}))
		}
	}
	series := func(ctx context.Context, labels harness.Labels) (int, error) {
		n := 0
		for _, node := range c.Nodes {
			m, err := node.Metrics(ctx)
			if err != nil {
				return 0, err
			}
			for name := range m {
				n += len(m.Select(name, labels))
			}
		}
		return n, nil
	}
	waitSeries := func(labels harness.Labels, wantExist bool) {
		harness.Eventually(t, syncTimeout, fmt.Sprintf("series with labels %v exist: %v", labels, wantExist), func(ctx context.Context) error {
			n, err := series(ctx, labels)
			if err == nil && (n > 0) != wantExist {
				err = fmt.Errorf("found %d series", n)
			}
			return err
		})
	}
	waitSeries(harness.Labels{"consumer_group": "second", "topic": "orders"}, true)
	for _, n := range c.Nodes {
		_, err := n.ConsumeRecordBatches(callContext(t), &streamhousev1.ConsumeRecordBatchesRequest{Topic: "others", Group: "second", Offset: 1})
		require.Equal(t, "OFFSET_OUT_OF_RANGE", harness.Reason(err), "this error creates a series for the group on this node")
	}
	require.NoError(t, a.DeleteTopic(t.Context(), "orders"))
	waitSeries(harness.Labels{"topic": "orders"}, false)
	harness.Eventually(t, syncTimeout, "the topic's offsets are deleted", func(ctx context.Context) error {
		g, err := a.DescribeGroup(ctx, groupName)
		if err == nil && len(g.Partitions) != 2 {
			err = fmt.Errorf("partitions: %v", g.Partitions)
		}
		return err
	})
	require.NoError(t, a.DeleteGroup(t.Context(), "second"))
	waitSeries(harness.Labels{"consumer_group": "second"}, false)
	waitSeries(harness.Labels{"consumer_group": groupName, "topic": "others"}, true)
}
