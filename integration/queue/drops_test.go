package queue_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
)

func TestDropsReachTheClientAndTheEvents(t *testing.T) {
	c := startCalmCluster(t)
	admin := client.NewAdmin(c.native)
	producer, err := client.NewProducer(c.native, client.ProducerConfig{})
	require.NoError(t, err)
	_, err = admin.CreateTopic(t.Context(), "timers", 1, nil)
	require.NoError(t, err)
	require.NoError(t, admin.CreateQueue(t.Context(), "timed", []string{"timers"}, map[string]string{groupconfig.DeadLetterEnable: "false"}))
	for _, due := range []string{"soon", "0", "0", "0"} {
		require.NoError(t, producer.ProduceSync(t.Context(), &client.Record{Topic: "timers", Headers: []client.Header{{Key: client.DeliverAtHeader, Value: []byte(due)}}}))
	}
	var got []client.Delivery
	for ctx := callContext(t); len(got) == 0; {
		got, err = c.native.Receive(ctx, "timed", client.ReceiveOptions{MaxRecords: 1, MaxWait: time.Second})
		require.NoError(t, err)
	}
	_, err = c.native.Settle(t.Context(), "timed", client.Settlement{Receipt: got[0].Receipt, Action: client.SettleReject})
	require.NoError(t, err)
	require.Eventually(t, func() bool { // A record with a malformed due time is dead before it is dropped.
		q, _ := admin.DescribeQueue(t.Context(), "timed") // The next poll retries.
		return q.Dropped.Failed == 2
	}, 2*time.Minute, 100*time.Millisecond)
	resets, err := admin.ResetQueue(t.Context(), "timed", client.QueueReset{To: client.LogEnd})
	require.NoError(t, err)
	require.EqualValues(t, 2, resets[0].Skipped)

	q, err := admin.DescribeQueue(t.Context(), "timed")
	require.NoError(t, err)
	require.Equal(t, client.QueueDrops{Failed: 2, Skipped: 2, Last: q.Partitions[0].Dropped.Last}, q.Dropped)
	require.NotZero(t, q.Dropped.Last)
	require.EqualValues(t, 1, q.UnusableDueTimes)
	awaitEvent := func(prefix string) {
		require.Eventually(t, func() bool {
			history, _ := admin.ClusterEvents(t.Context(), 1000) // The next poll retries.
			return slices.ContainsFunc(history.Events, func(e client.Event) bool { return strings.HasPrefix(e.Message, prefix) })
		}, 2*time.Minute, 100*time.Millisecond, prefix)
	}
	awaitEvent("Queue timed dropped")

	require.NoError(t, admin.DeleteTopic(t.Context(), "timers"))
	q, err = admin.DescribeQueue(t.Context(), "timed")
	require.NoError(t, err)
	require.Equal(t, []string{"timers"}, q.DeletedTopics)
	awaitEvent("Queue timed lost 1 topic")
}
