package integration_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
)

// This file adds transactions, schemas and moves to the data sets of the releases that have them.

// storedSchema is a schema as it was sent to a release, with the release's response.
type storedSchema struct {
	Subject string
	Sent    client.Schema
	Stored  client.SchemaVersion
}

// writeTransactions commits and aborts transactions before and after a move of their partition. One transaction spans
// the move, and the last one stays open.
func (c *dataCluster) writeTransactions(t *testing.T, s *dataSet) {
	t.Helper()
	topic := s.Name + "-transactions"
	c.CreateTopic(topic, 2, map[string]string{"retention.ms": "-1"})
	producer := c.newTransactionalProducer(t, s.Name)
	for _, step := range []struct {
		value string
		move  bool
		end   kgo.TransactionEndTry
	}{
		{value: "before the move", end: kgo.TryCommit},
		{value: "aborted before the move", end: kgo.TryAbort},
		{value: "during the move", move: true, end: kgo.TryCommit},
		{value: "aborted after the move", end: kgo.TryAbort},
		{value: "after the move", end: kgo.TryCommit},
	} {
		beginInTwoPartitions(t, producer, step.value)
		if step.move {
			moveToNextShard(t, c.Cluster, topic)
		}
		require.NoError(t, producer.EndTransaction(callContext(t), step.end))
		if step.end == kgo.TryCommit {
			s.Committed = append(s.Committed, step.value)
		}
	}
	beginInTwoPartitions(t, producer, "open")
	waitUploaded(t, c.Cluster, topic)
}

func (c *dataCluster) newTransactionalProducer(t *testing.T, set string) *kgo.Client {
	t.Helper()
	return newKafkaClient(t, c.kafka, kgo.TransactionalID(set), kgo.TransactionTimeout(time.Hour), kgo.DefaultProduceTopic(set+"-transactions"))
}

func beginInTwoPartitions(t *testing.T, producer *kgo.Client, value string) {
	t.Helper()
	require.NoError(t, producer.BeginTransaction())
	records := []*kgo.Record{{Partition: 0, Value: []byte(value)}, {Partition: 1, Value: []byte(value)}}
	require.NoError(t, producer.ProduceSync(callContext(t), records...).FirstErr())
}

// writeSchemas registers schemas in all three languages. Two versions of one subject differ only in whether a reference is
// written out, which a later version may treat as the same schema. Both must keep their IDs.
func writeSchemas(t *testing.T, admin *client.Admin, s *dataSet) {
	t.Helper()
	const money = `{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}`
	order := func(total string) string {
		return `{"type":"record","name":"Order","fields":[{"name":"` + s.Name + `","type":` + total + `}]}`
	}
	s.Schemas = []storedSchema{
		{Subject: s.Name + "-money", Sent: client.Schema{Text: money}},
		{Subject: s.Name + "-avro", Sent: client.Schema{
			Text: order(`"Money"`), References: []client.SchemaReference{{Name: "Money", Subject: s.Name + "-money", Version: 1}},
		}},
		{Subject: s.Name + "-avro", Sent: client.Schema{Text: order(money)}},
		{Subject: s.Name + "-protobuf", Sent: client.Schema{Type: "PROTOBUF", Text: `syntax = "proto3"; message Order { int64 ` + s.Name + ` = 1; }`}},
		{Subject: s.Name + "-json", Sent: client.Schema{
			Type: "JSON", Text: `{"type": "object", "title": "` + s.Name + `"}`, Metadata: `{"properties":{"owner":"billing"}}`,
		}},
	}
	for i, schema := range s.Schemas {
		var err error
		s.Schemas[i].Stored, err = admin.RegisterSchema(callContext(t), schema.Subject, schema.Sent, false)
		require.NoError(t, err)
	}
	require.NoError(t, admin.SetSchemaConfig(callContext(t), s.Name+"-avro", `{"compatibilityLevel":"FULL"}`))
}

// requireSchemasAndTransactions checks that a data set's schemas keep their IDs and versions, and that a new instance of
// its transactional producer can continue.
func (c *dataCluster) requireSchemasAndTransactions(t *testing.T, s dataSet) {
	t.Helper()
	require.NotEmpty(t, s.Schemas)
	admin := client.NewAdmin(c.Client(client.Config{}))
	for _, schema := range s.Schemas {
		got, err := admin.RegisterSchema(callContext(t), schema.Subject, schema.Sent, false)
		require.NoError(t, err)
		require.Equal(t, schema.Stored.ID, got.ID, schema.Sent.Text)
		require.Equal(t, schema.Stored.Version, got.Version, schema.Sent.Text)
	}

	producer := c.newTransactionalProducer(t, s.Name)
	beginInTwoPartitions(t, producer, "upgraded")
	require.NoError(t, producer.EndTransaction(callContext(t), kgo.TryCommit))
	waitCommittedValues(t, c.node, s.Name+"-transactions", append(s.Committed, "upgraded"))
}
