package grafana_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const deadLetterTopic = "letters"

// queueConfigs has a queue that stores its dead letters, and one that drops them.
var queueConfigs = map[string]map[string]string{
	"mailer":  {"share.record.lock.duration.ms": "2000", "errors.deadletterqueue.topic.name": deadLetterTopic},
	"resizer": {"share.record.lock.duration.ms": "2000", "errors.deadletterqueue.enable": "false"},
}

// createQueues returns a function that accepts, releases and rejects one record of each queue, which is too little to
// keep up with the producers.
func createQueues(t *testing.T, c *harness.Cluster) func(context.Context) {
	t.Helper()
	c.CreateTopic(deadLetterTopic, 1, map[string]string{"errors.deadletterqueue.group.enable": "true"})
	queues := streamhousev1.NewQueueServiceClient(c.Nodes[0].Conn)
	for name, config := range queueConfigs {
		_, err := queues.CreateQueue(t.Context(), &streamhousev1.CreateQueueRequest{Name: name, Topics: []string{"orders"}, Config: config})
		require.NoError(t, err)
	}
	actions := []streamhousev1.SettleAction{
		streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT, streamhousev1.SettleAction_SETTLE_ACTION_RELEASE, streamhousev1.SettleAction_SETTLE_ACTION_REJECT,
	}
	return func(ctx context.Context) {
		for name := range queueConfigs {
			res, _ := queues.Receive(ctx, &streamhousev1.ReceiveRequest{Queue: name, MaxRecords: int32(len(actions))})
			req := &streamhousev1.SettleRequest{Queue: name}
			for i, d := range res.GetDeliveries() {
				req.Settlements = append(req.Settlements, &streamhousev1.Settlement{Receipt: d.GetReceipt(), Action: actions[i]})
			}
			_, _ = queues.Settle(ctx, req)
		}
	}
}
