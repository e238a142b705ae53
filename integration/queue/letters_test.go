package queue_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// The failed jobs of a default queue outlive their topic's retention and a restore under another name, but not a trim.
func TestOnlyARequestDiscardsAFailedJob(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.Options{Nodes: 1, Flags: map[string]string{"upload-interval": "500ms", "object-grace": "5s"}})
	c.CreateTopic("jobs", 1, map[string]string{"retention.ms": "2000"})
	require.NoError(t, c.admin.CreateQueue(callContext(t), "jobs", []string{"jobs"}, nil))
	c.produce("jobs", 3)
	require.NoError(t, c.settle("jobs", client.SettleReject, c.receive("jobs", 3)...))
	awaitStart := func(topic string, want int64) {
		await(t, "the start of "+topic+" advances", func(ctx context.Context) error {
			starts, err := c.admin.ListOffsets(ctx, topic, client.LogStart)
			if err == nil && starts[0] != want {
				err = fmt.Errorf("it is %d; expected %d", starts[0], want)
			}
			return err
		})
	}
	awaitStart("jobs", 3)
	require.Equal(t, new(int64(3)), c.describe("jobs").DeadLetters)

	c.cli("topic", "trim", "jobs", "--partition", "0", "--before", "1", "--execute")
	awaitStart("__dead.jobs", 3)
	await(t, "the erased letter counts as a drop", func(ctx context.Context) error {
		q, err := c.admin.DescribeQueue(ctx, "jobs")
		if err == nil && q.Dropped.Deleted != 1 {
			return fmt.Errorf("the drops are %+v", q.Dropped)
		}
		return err
	})

	require.NoError(t, c.admin.DeleteTopic(callContext(t), "jobs"))
	_, err := c.admin.RedriveQueue(callContext(t), "jobs")
	require.ErrorContains(t, err, "is in the trash")
	c.cli("topic", "undelete", "jobs", "--as", "restored", "--config", "retention.ms=1h")
	redriven, err := c.admin.RedriveQueue(callContext(t), "jobs")
	require.NoError(t, err)
	require.Equal(t, client.RedriveResult{Requeued: 2, Copied: 2}, redriven)
	require.Equal(t, "restored", c.receive("jobs", 2)[0].Topic)
}
