package kafka_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestRejectedCommitsAreCounted(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	const topic = "rejected-commits"
	newTopic(t, c.addrs[0], topic, 2)
	require.NoError(t, c.kgo(t).ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
	require.NoError(t, c.kgo(t, kgo.ConsumerGroup("rejected-classic"), kgo.ConsumeTopics(topic)).PollRecords(t.Context(), 1).Err())
	join := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: "rejected-consumer", MemberID: "m", SubscribedTopicNames: []string{topic}}
	require.Zero(t, request(t, coordinatorOf(t, c.addrs[0], join.Group), join).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)

	for group, commits := range map[string]int{"rejected-classic": 3, "rejected-consumer": 4} {
		g := &groupRun{peer: peer{name: topic}, t: t, group: group, coordinator: coordinatorOf(t, c.addrs[0], group)}
		g.awaitTopic(topic)
		for range commits {
			require.Equal(t, []int16{25, 25}, g.commit(9, "unknown-member", 1, offsetAt(0, 1), offsetAt(1, 1)))
		}
		harness.Eventually(t, syncTimeout, group, func(ctx context.Context) error {
			got, err := c.Sum(ctx, "streamhouse_consumer_errors_total", harness.Labels{"consumer_group": group, "topic": topic, "error_type": "membership"})
			if err == nil && got != float64(commits) {
				err = fmt.Errorf("got %v, want %d", got, commits)
			}
			return err
		})
	}
}
