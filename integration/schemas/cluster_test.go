package schemas_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/schema"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	timeout = 2 * time.Minute
	// topicPrefix starts the names of the topics that the users may access.
	topicPrefix = "orders-"
	// referencePrefix starts the subjects of the referenced schemas.
	referencePrefix = "shop/"
)

// securedCluster requires TLS and enforces ACLs.
type securedCluster struct {
	*harness.Cluster
	brokers []string
	// producer logs in with a password, and consumer with a token. They use different nodes.
	producer, consumer login
	kafkaProducer      *kgo.Client
}

func startSecuredCluster(t *testing.T) *securedCluster {
	t.Helper()
	// The clients compete with the nodes for the processors. During an election, a wrong password would not get status 401.
	flags := map[string]string{"http-api": "true", "raft-heartbeat-timeout": "5s", "raft-election-timeout": "5s", "raft-lease-timeout": "5s"}
	c := &securedCluster{Cluster: harness.NewCluster(t, harness.Options{Enforce: true, Flags: flags})}
	c.brokers = c.ListenKafka()
	c.Start()
	c.WaitInSync(timeout)

	c.producer = login{URL: c.Nodes[0].URL(""), CA: c.UserFiles().CA, User: "shop"}
	c.consumer = login{URL: c.Nodes[1].URL(""), CA: c.UserFiles().CA, User: "billing"}
	admin := client.NewAdmin(c.Client(client.Config{}))
	require.NoError(t, admin.CreateUser(t.Context(), c.producer.User, false))
	require.NoError(t, admin.CreateUser(t.Context(), c.consumer.User, false))
	var err error
	c.producer.Secret, err = admin.SetPassword(t.Context(), c.producer.User, "")
	require.NoError(t, err)
	c.consumer.Secret, _, err = admin.CreateToken(t.Context(), c.consumer.User, "test", 0)
	require.NoError(t, err)
	require.NoError(t, admin.AddACLs(t.Context(),
		client.ACL{User: c.producer.User, Operation: "write", ResourceType: "topic", Name: topicPrefix, Prefix: true},
		client.ACL{User: c.producer.User, Operation: "write", ResourceType: "subject", Name: referencePrefix, Prefix: true},
		client.ACL{User: c.consumer.User, Operation: "read", ResourceType: "topic", Name: topicPrefix, Prefix: true},
	))
	c.WaitInSync(timeout)
	c.kafkaProducer = c.kafkaClient(t, c.producer)
	return c
}

func (c *securedCluster) kafkaClient(t *testing.T, l login, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.brokers...), kgo.DialTLSConfig(harness.TLSOf(nil)),
		kgo.SASL(plain.Auth{User: l.User, Pass: l.Secret}.AsMechanism()), kgo.MetadataMinAge(10*time.Millisecond))...)
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// createValidatedTopic creates a topic that decodes each value before it accepts it.
func (c *securedCluster) createValidatedTopic(name string) string {
	c.CreateTopic(topicPrefix+name, 1, map[string]string{"schema.validation": "payload"})
	return topicPrefix + name
}

// produce writes a serializer's output to a topic, and returns its offset.
func (c *securedCluster) produce(ctx context.Context, topic string, serialized response) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	record := &kgo.Record{Topic: topic, Value: serialized.Data}
	if serialized.Header != nil {
		record.Headers = []kgo.RecordHeader{{Key: schema.ValueHeader, Value: serialized.Header}}
	}
	err := c.kafkaProducer.ProduceSync(ctx, record).FirstErr()
	return record.Offset, err
}

// consume returns the value and the schema header of the record at an offset.
func (c *securedCluster) consume(t *testing.T, topic string, offset int64) (data, header []byte) {
	t.Helper()
	cl := c.kafkaClient(t, c.consumer, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}}))
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	for {
		fetches := cl.PollRecords(ctx, 1)
		require.NoError(t, fetches.Err())
		if records := fetches.Records(); len(records) > 0 {
			for _, h := range records[0].Headers {
				header = h.Value
			}
			return records[0].Value, header
		}
	}
}
