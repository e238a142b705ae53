package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/storage/record"
)

const validatedTopic = "validated"

// validatedWriter writes a value to validatedTopic, and reports whether it was rejected as an invalid record.
type validatedWriter func(ctx context.Context, value []byte) (rejected bool, err error)

func rejectedWith(err, rejection error) (bool, error) {
	if errors.Is(err, rejection) {
		return true, nil
	}
	return false, err
}

func validatedKafkaWriters(t *testing.T, addrs []string) map[string]validatedWriter {
	t.Helper()
	oldVersions := kversion.Stable()
	oldVersions.SetMaxKeyVersion(int16(kmsg.Produce), 3)
	writers := make(map[string]validatedWriter)
	for name, opt := range map[string]kgo.Opt{
		"uncompressed": kgo.ProducerBatchCompression(kgo.NoCompression()),
		"gzip":         kgo.ProducerBatchCompression(kgo.GzipCompression()),
		"snappy":       kgo.ProducerBatchCompression(kgo.SnappyCompression()),
		"lz4":          kgo.ProducerBatchCompression(kgo.Lz4Compression()),
		"zstd":         kgo.ProducerBatchCompression(kgo.ZstdCompression()),
		"Produce v3":   kgo.MaxVersions(oldVersions),
	} {
		cl := newKafkaClient(t, addrs, kgo.DialTLSConfig(nil), kgo.ProducerLinger(0), opt)
		writers["Kafka, "+name] = func(ctx context.Context, value []byte) (bool, error) {
			return rejectedWith(cl.ProduceSync(ctx, &kgo.Record{Topic: validatedTopic, Value: value}).FirstErr(), kerr.InvalidRecord)
		}
	}
	cl := newKafkaClient(t, addrs, kgo.DialTLSConfig(nil), kgo.TransactionalID("kafka"))
	writers["Kafka, transaction"] = func(ctx context.Context, value []byte) (bool, error) {
		if err := cl.BeginTransaction(); err != nil {
			return false, err
		}
		rejected, err := rejectedWith(cl.ProduceSync(ctx, &kgo.Record{Topic: validatedTopic, Value: value}).FirstErr(), kerr.InvalidRecord)
		return rejected, errors.Join(err, cl.EndTransaction(ctx, kgo.TransactionEndTry(!rejected)))
	}
	return writers
}

func validatedGoWriters(t *testing.T, cl *client.Client) map[string]validatedWriter {
	t.Helper()
	producer, err := client.NewProducer(cl, client.ProducerConfig{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = producer.Close(context.WithoutCancel(t.Context())) }) // Close reports the rejected record again.
	atomic, err := client.NewAtomicProducer(cl, client.AtomicProducerConfig{TransactionalID: "native"})
	require.NoError(t, err)
	return map[string]validatedWriter{
		"Go client, stream of batches": func(ctx context.Context, value []byte) (bool, error) {
			return rejectedWith(producer.ProduceSync(ctx, &client.Record{Topic: validatedTopic, Value: value}), client.ErrInvalidRecord)
		},
		"Go client, transaction": func(ctx context.Context, value []byte) (bool, error) {
			return rejectedWith(atomic.Produce(ctx, &client.Record{Topic: validatedTopic, Value: value}), client.ErrInvalidRecord)
		},
	}
}

func validatedHTTPWriter(n *harness.Node) validatedWriter {
	return func(ctx context.Context, value []byte) (bool, error) {
		body, err := json.Marshal(map[string][]map[string][]byte{"records": {{"value_base64": value}}})
		if err != nil {
			return false, err
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.URL("/api/v1/topics/"+validatedTopic+"/records"), bytes.NewReader(body))
		if err != nil {
			return false, err
		}
		res, err := harness.HTTP().Do(req)
		if err != nil {
			return false, err
		}
		var reply struct{ Error struct{ Reason string } }
		if err := errors.Join(json.NewDecoder(res.Body).Decode(&reply), res.Body.Close()); err != nil || res.StatusCode == http.StatusOK {
			return false, err
		}
		if res.StatusCode == http.StatusBadRequest && reply.Error.Reason == "INVALID_RECORD" {
			return true, nil
		}
		return false, fmt.Errorf("status %d with reason %s", res.StatusCode, reply.Error.Reason)
	}
}

// sendKafkaBatch sends one idempotent batch to partition 0, and retries while the error is retriable.
func sendKafkaBatch(t *testing.T, cl *kgo.Client, topic string, sequence int32, values ...[]byte) (out kmsg.ProduceResponseTopicPartition) {
	t.Helper()
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: 1 << 40, BaseSequence: sequence})
	for _, value := range values {
		builder.Append(record.Record{TimestampMs: 1, Value: value})
	}
	batch, err := builder.Build()
	require.NoError(t, err)
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 30_000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	harness.Eventually(t, syncTimeout, "the leader responds", func(ctx context.Context) error {
		for _, b := range cl.SeedBrokers() {
			res, err := req.RequestWith(ctx, b)
			if err != nil {
				return err
			}
			if out = res.Topics[0].Partitions[0]; !kerr.IsRetriable(kerr.ErrorForCode(out.ErrorCode)) {
				return nil
			}
		}
		return kerr.ErrorForCode(out.ErrorCode)
	})
	return out
}

// Every way to write rejects an invalid record, and then keeps working. The log holds exactly the valid records.
func TestSchemaValidationOnAllListeners(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: stableLeaderFlags(map[string]string{"http-api": "true", "shards": "1"})})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	var version harness.SchemaVersion
	harness.Eventually(t, syncTimeout, "the schema is registered", func(ctx context.Context) (err error) {
		version, err = c.Nodes[0].RegisterAvro(ctx, validatedTopic+"-value", `"string"`)
		return err
	})
	c.CreateTopic(validatedTopic, 1, map[string]string{"schema.validation": "payload"})
	valid := schema.Frame(version.ID, append([]byte{0xc8, 0x01}, bytes.Repeat([]byte("a"), 100)...)) // franz-go compresses only what shrinks
	invalid := valid[:len(valid)-1]
	follower := c.Others(c.ShardLeader(0))[0]
	cl, err := client.New(client.Config{Addrs: c.Addrs()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cl.Close()) })

	// The conditional write comes first, because it must know the log end offset.
	conditional := client.ConditionalWrite{Topic: validatedTopic, Records: []*client.Record{{Value: valid}, {Value: invalid}}}
	_, err = cl.ProduceConditional(callContext(t), conditional)
	require.ErrorIs(t, err, client.ErrInvalidRecord)
	require.ErrorContains(t, err, "the record at index 1 failed schema validation: the value does not match schema 1: ")
	conditional.Records = conditional.Records[:1]
	_, err = cl.ProduceConditional(callContext(t), conditional)
	require.NoError(t, err)
	stored := 1

	direct := map[string]validatedWriter{
		"HTTP": validatedHTTPWriter(follower),
		"gRPC, unary": func(ctx context.Context, value []byte) (bool, error) {
			_, err := produce(ctx, follower, validatedTopic, 0, string(value), streamhousev1.Acks_ACKS_QUORUM)
			if harness.Reason(err) == "INVALID_RECORD" {
				return true, nil
			}
			return false, err
		},
	}
	for _, writers := range []map[string]validatedWriter{direct, validatedGoWriters(t, cl), validatedKafkaWriters(t, kafkaAddrs)} {
		for name, write := range writers {
			for i, value := range [][]byte{valid, invalid, valid} {
				rejected, err := write(callContext(t), value)
				require.NoError(t, err, "%s, write %d", name, i)
				require.Equal(t, i == 1, rejected, "%s, write %d", name, i)
			}
			stored += 2
		}
	}

	v12 := kversion.Stable()
	v12.SetMaxKeyVersion(int16(kmsg.Produce), 12) // Later versions name topics by their IDs.
	raw := newKafkaClient(t, kafkaAddrs, kgo.DialTLSConfig(nil), kgo.MaxVersions(v12))
	res := sendKafkaBatch(t, raw, validatedTopic, 0, valid, []byte("text"), nil, schema.Frame(99, nil))
	require.Equal(t, kerr.InvalidRecord.Code, res.ErrorCode)
	var listed []string
	for _, r := range res.ErrorRecords {
		listed = append(listed, fmt.Sprintf("%d: %.32s", r.RelativeOffset, *r.ErrorMessage))
	}
	require.Equal(t, []string{"1: the value was not written by a s", "3: the value names schema 99, which"}, listed)

	require.Zero(t, sendKafkaBatch(t, raw, validatedTopic, 0, []byte(nil)).ErrorCode)
	consumer := newKafkaClient(t, kafkaAddrs, kgo.DialTLSConfig(nil), kgo.ConsumeTopics(validatedTopic))
	var values [][]byte
	for len(values) == 0 || values[len(values)-1] != nil { // The null value is the last record.
		fetches := consumer.PollFetches(callContext(t))
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, r.Value) })
	}
	require.Len(t, values, stored+1)
	require.NotContains(t, values, invalid)

	// A retry gets the offset of its first attempt, even though validation was enabled in between.
	c.CreateTopic("late", 1, nil)
	require.Zero(t, sendKafkaBatch(t, raw, "late", 0, []byte("text")).ErrorCode)
	_, err = c.ShardLeader(0).AlterTopic(callContext(t), &streamhousev1.AlterTopicRequest{
		Name: "late", SetConfig: map[string]string{"confluent.value.schema.validation": "true"},
	})
	require.NoError(t, err)
	res = sendKafkaBatch(t, raw, "late", 0, []byte("text"))
	require.Zero(t, res.ErrorCode)
	require.Zero(t, res.BaseOffset)
	require.Equal(t, kerr.InvalidRecord.Code, sendKafkaBatch(t, raw, "late", 1, []byte("text")).ErrorCode)
}
