package kafka_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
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

// Apache Kafka also rejects these values with INVALID_CONFIG.
func TestUnusableShareConfigsAreRejected(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true})
	addr := c.ListenKafka()[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	p := peer{addr: addr, name: "jobs", versions: versionsOf(t, addr)}
	for key, values := range map[string][]string{
		"share.auto.offset.reset":           {"none", "EARLIEST", "by_duration", "by_duration:P", "by_duration:-PT1H", "by_duration:P1M"},
		"share.record.lock.duration.ms":     {"3600001"},
		"share.session.timeout.ms":          {"1"},
		"share.heartbeat.interval.ms":       {"45000"},
		"errors.deadletterqueue.topic.name": {"__letters"},
	} {
		for _, value := range values {
			code := alterResource(kmsg.ConfigResourceTypeGroupConfig, "NAME", configOp{Name: key, Value: &value})(t, p)
			require.EqualValues(t, kerr.InvalidConfig.Code, code, "%s=%s", key, value)
			res := describeResource(kmsg.ConfigResourceTypeGroupConfig, "NAME", key)(t, p).(*kmsg.DescribeConfigsResponse)
			require.NotEqual(t, &value, res.Resources[0].Configs[0].Value)
		}
	}
}

func TestDescribeTopicNamesTheNodeLimitThatOverridesAConfig(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: map[string]string{"max-record-bytes": "4096"}})
	c.Start()
	c.WaitInSync(syncTimeout)
	for value, want := range map[string]int{"4096": 0, "4097": 4096} {
		c.CreateTopic(value, 1, map[string]string{"max.message.bytes": value})
		described, err := client.NewAdmin(c.Client(client.Config{})).DescribeTopic(t.Context(), value)
		require.NoError(t, err)
		require.Equal(t, want, described.NodeRecordLimit)
	}
}
