//go:build nightly

package mirror_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// work accepts n records as a member of a share group, and returns the first offset.
func (s *side) work(group, topic string, n int) int64 {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	member := s.newClient(kgo.ShareGroup(group), kgo.ConsumeTopics(topic))
	defer member.Close()
	var records []*kgo.Record
	for len(records) < n {
		records = append(records, member.PollFetches(ctx).Records()...)
		require.NoError(s.t, ctx.Err(), "after %d of %d records", len(records), n)
	}
	member.MarkAcks(kgo.AckAccept, records...)
	require.NoError(s.t, member.FlushAcks(ctx))
	require.Len(s.t, records, n)
	return records[0].Offset
}

func TestShareGroupMovesInFromKafka(t *testing.T) {
	const topic, group = "share-jobs", "share-workers"
	source, c := sharedSource(t), startTarget(t, harness.Options{})
	source.createTopic(topic, 1)
	res, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")}, {Name: "share.isolation.level", Value: new("read_committed")},
		},
	}}}).RequestWith(t.Context(), source.client)
	require.NoError(t, err)
	require.Zero(t, res.Resources[0].ErrorCode)
	// The start offset that Kafka reports can be one acknowledgement behind.
	for _, n := range []int{100, 1} {
		source.write(topic, 0, n)
		source.work(group, topic, n)
	}
	source.write(topic, 0, 49)

	c.createMirror("old", source, "--topics", topic, "--groups", group)
	admin := client.NewAdmin(c.Client(client.Config{}))
	var q client.Queue
	eventually(t, "the queue is copied", func() error {
		if q, err = admin.DescribeQueue(t.Context(), group); err == nil && (q.Counts.Lag() < 49 || q.Counts.Lag() > 50) {
			return fmt.Errorf("the lag is %d", q.Counts.Lag())
		}
		return err
	})
	require.Contains(t, c.run("queue", "describe", group), "read_committed")
	eventually(t, "the queue is no longer pending", func() error {
		if notices := c.status("old").GetNotices(); len(notices) > 0 {
			return fmt.Errorf("the notices are %v", notices)
		}
		return nil
	})
	require.Equal(t, 150-q.Counts.Lag(), c.work(group, topic, int(q.Counts.Lag())))
	c.promote("old")
	c.write(topic, 0, 10)
	require.EqualValues(t, 150, c.work(group, topic, 10), "the promotion must not move the queue back")
}

func TestQueueFailoverRepeatsNoJobBehindADelayedOne(t *testing.T) {
	const name, accepted = "jobs", 500
	primary, standby := startTarget(t, harness.Options{Nodes: 1}), startTarget(t, harness.Options{Nodes: 1})
	primary.createTopic(name, 1)
	primary.run("queue", "create", name, "--topic", name, "--delays")
	due := client.DeliverAt(time.Now().Add(6 * 24 * time.Hour))
	primary.produce(&kgo.Record{Topic: name, Headers: []kgo.RecordHeader{{Key: due.Key, Value: due.Value}}})
	primary.write(name, 0, accepted)
	require.EqualValues(t, 1, primary.work(name, name, accepted))

	standby.createMirror("primary", primary.side, "--topics", name, "--groups", name, "--keep")
	standby.awaitCopied("primary", primary.side, name)
	admin := client.NewAdmin(standby.Client(client.Config{}))
	eventually(t, "only the delayed job is unsettled", func() error {
		q, err := admin.DescribeQueue(t.Context(), name)
		if err == nil && q.Counts.Lag() != 1 {
			return fmt.Errorf("the counts are %+v", q.Counts)
		}
		return err
	})
	primary.KillAll()
	standby.promote("primary", "--force", "--yes")
	standby.write(name, 0, 1)
	require.EqualValues(t, 1+accepted+2*fsm.OffsetGap, standby.work(name, name, 1))
}
