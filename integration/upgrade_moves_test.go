package integration_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// movingUpgradeLoad writes plain records and transactions throughout an upgrade. At each stage, it moves one of their
// partitions and registers a schema, so that nodes of both versions do so in a mixed cluster.
type movingUpgradeLoad struct {
	clients *movingLoad
	cluster *harness.Cluster
	admin   *client.Admin
	// spanning has one transaction, which starts under the release, gets a record at each stage, and commits at the end.
	spanning *kgo.Client
	// schemas has one element for each stage.
	schemas []client.SchemaVersion
}

const spanningTopic = "spanning"

func startMovingUpgradeLoad(t *testing.T, c *harness.Cluster, kafkaAddrs []string) *movingUpgradeLoad {
	t.Helper()
	c.CreateTopic(movingTopic, movingPartitions, nil)
	c.CreateTopic(spanningTopic, 1, nil)
	cl := c.Client(client.Config{})
	l := &movingUpgradeLoad{
		clients: newMovingLoad(t, 150*time.Millisecond), cluster: c, admin: client.NewAdmin(cl),
		spanning: newKafkaClient(t, kafkaAddrs, kgo.TransactionalID("spanning"), kgo.TransactionTimeout(time.Hour)),
	}
	l.clients.startGoClients(cl)
	require.NoError(t, l.spanning.BeginTransaction())
	return l
}

func (l *movingUpgradeLoad) check(t *testing.T) {
	t.Helper()
	stage := len(l.schemas)
	ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
	defer cancel()
	require.NoError(t, l.spanning.ProduceSync(ctx, &kgo.Record{Topic: spanningTopic, Value: []byte(strconv.Itoa(stage))}).FirstErr())
	moveToNextShard(t, l.cluster, movingTopic)
	moveToNextShard(t, l.cluster, spanningTopic)
	waitIncrease(t, "committed records after the move", movingTxnSize, func() int64 { return l.clients.received("go", "atomic/0") })
	l.schemas = append(l.schemas, l.register(t, stage))
	l.requireSameSchemas(t)
}

func (l *movingUpgradeLoad) register(t *testing.T, stage int) client.SchemaVersion {
	t.Helper()
	version, err := l.admin.RegisterSchema(callContext(t), "stages-value", client.Schema{Text: numberedSchema(stage)}, false)
	require.NoError(t, err)
	return version
}

// requireSameSchemas checks that registering a schema again returns its ID and version, whichever binary stored it.
func (l *movingUpgradeLoad) requireSameSchemas(t *testing.T) {
	t.Helper()
	for stage, want := range l.schemas {
		got := l.register(t, stage)
		require.Equal(t, want.ID, got.ID)
		require.EqualValues(t, stage+1, got.Version)
	}
}

func (l *movingUpgradeLoad) stop(t *testing.T) {
	t.Helper()
	require.NoError(t, l.spanning.EndTransaction(callContext(t), kgo.TryCommit))
	l.clients.verify()
}

func (l *movingUpgradeLoad) verify(t *testing.T) {
	t.Helper()
	l.requireSameSchemas(t)
	want := make([]string, len(l.schemas))
	for stage := range want {
		want[stage] = strconv.Itoa(stage)
	}
	for _, n := range l.cluster.Nodes {
		waitCommittedValues(t, n, spanningTopic, want)
	}
}

// moveToNextShard moves partition 0 of a topic, and waits until it has arrived.
func moveToNextShard(t *testing.T, c *harness.Cluster, topic string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
	defer cancel()
	admin := client.NewAdmin(c.Client(client.Config{}))
	next := (c.Topic(topic).GetPartitions()[0].GetShard() + 1) % uint32(len(c.Status().GetShards()))
	started, err := admin.MovePartitions(ctx, topic, client.ToShard(next), 0)
	require.NoError(t, err)
	_, err = admin.AwaitMoves(ctx, started)
	require.NoError(t, err)
}
