package integration_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// queueUpgradeLoad accepts, rejects, releases and holds one job each at every stage of an upgrade. The next stage, which has
// another leader, must know the delivery count of the released job and the lock of the held one.
type queueUpgradeLoad struct {
	cluster *harness.Cluster
	client  *client.Client
	// letters has the rejected job of each stage.
	letters []string
	// released and held are the unsettled jobs of the last stage.
	released, held client.Delivery
}

const upgradedQueue, upgradedDeadLetters = "jobs", "jobs-dead"

func newQueueUpgradeLoad(t *testing.T, c *harness.Cluster) *queueUpgradeLoad {
	t.Helper()
	l := &queueUpgradeLoad{cluster: c, client: c.Client(client.Config{})}
	c.CreateTopic(upgradedQueue, 1, nil)
	c.CreateTopic(upgradedDeadLetters, 1, map[string]string{"errors.deadletterqueue.group.enable": "true"})
	require.NoError(t, client.NewAdmin(l.client).CreateQueue(callContext(t), upgradedQueue, []string{upgradedQueue}, map[string]string{
		"share.record.lock.duration.ms": "3600000", "errors.deadletterqueue.topic.name": upgradedDeadLetters, "errors.deadletterqueue.copy.record.enable": "true",
		"share.retry.backoff.ms": "0",
	}))
	return l
}

func (l *queueUpgradeLoad) check(t *testing.T) {
	t.Helper()
	if len(l.letters) > 0 {
		l.stop(t)
	}
	var values []string
	var records []*client.Record
	for i := range 4 {
		values = append(values, fmt.Sprintf("stage %d, job %d", len(l.letters), i))
		records = append(records, &client.Record{Topic: upgradedQueue, Value: []byte(values[i])})
	}
	produceAll(t, l.client, records...)
	jobs := receiveJobs(t, l.client, upgradedQueue, values...)
	l.letters, l.released, l.held = append(l.letters, values[1]), jobs[values[2]], jobs[values[3]]
	settleJobs(t, l.client, upgradedQueue, client.SettleAccept, jobs[values[0]])
	settleJobs(t, l.client, upgradedQueue, client.SettleReject, jobs[values[1]])
	settleJobs(t, l.client, upgradedQueue, client.SettleRelease, l.released)
	waitQueueCounts(t, l.client, upgradedQueue, client.QueueCounts{Ready: 1, Locked: 1})
}

// stop accepts the unsettled jobs.
func (l *queueUpgradeLoad) stop(t *testing.T) {
	t.Helper()
	retried := receiveJobs(t, l.client, upgradedQueue, string(l.released.Value))[string(l.released.Value)]
	require.Equal(t, 2, retried.DeliveryCount)
	settleJobs(t, l.client, upgradedQueue, client.SettleAccept, retried, l.held)
}

func (l *queueUpgradeLoad) verify(t *testing.T) {
	t.Helper()
	waitQueueCounts(t, l.client, upgradedQueue, client.QueueCounts{})
	letters := make(map[string]bool) // A leader change can duplicate a letter.
	for _, value := range readValues(t, l.cluster.Nodes[0], upgradedDeadLetters)[0] {
		require.Contains(t, l.letters, value)
		letters[value] = true
	}
	require.Len(t, letters, len(l.letters))
}
