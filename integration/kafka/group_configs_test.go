package kafka_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// A change to a group's configs reaches a member that has already joined, and the member's session expires after the
// new timeout.
func TestGroupConfigsApplyToExistingMembers(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true})
	addr := c.ListenKafka()[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("audit", 1, nil)
	p := peer{addr: coordinatorOf(t, addr, "audit"), name: "audit", versions: versionsOf(t, addr)}
	configure := func(session, heartbeat string) {
		require.Zero(t, alterResource(kmsg.ConfigResourceTypeGroupConfig, "NAME",
			configOp{Name: "consumer.session.timeout.ms", Value: &session}, configOp{Name: "consumer.heartbeat.interval.ms", Value: &heartbeat})(t, p))
	}
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Group, r.MemberID, r.RebalanceTimeoutMillis, r.SubscribedTopicNames = "audit", "m", 600_000, []string{"audit"}
	heartbeat := func() int32 {
		res := p.request(t, p.addr, r).(*kmsg.ConsumerGroupHeartbeatResponse)
		require.Zero(t, res.ErrorCode)
		r.MemberEpoch = res.MemberEpoch
		return res.HeartbeatIntervalMillis
	}
	members := func(ctx context.Context) []*streamhousev1.GroupMember {
		group, _ := c.Nodes[0].DescribeGroup(ctx, &streamhousev1.DescribeGroupRequest{Group: "audit"}) // an empty group may no longer exist
		return group.GetMembers()
	}

	configure("900000", "12000")
	require.EqualValues(t, 12000, heartbeat())
	require.Len(t, members(t.Context()), 1)
	configure("1000", "200")
	require.EqualValues(t, 200, heartbeat())
	harness.Eventually(t, 40*time.Second, "the session expires before the default timeout", func(ctx context.Context) error {
		if left := members(ctx); len(left) > 0 {
			return fmt.Errorf("the group still has members: %v", left)
		}
		return nil
	})
}
