package integration_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/storage/record"
)

// badRequest is a request that must be rejected, and the expected error.
type badRequest struct {
	name   string
	send   func(ctx context.Context, n *harness.Node) error
	code   codes.Code
	reason string
	// field is the expected "field" value in the error's metadata.
	field string
	// message is a substring of the expected error message.
	message string
	// metadata lists the keys that the error's metadata must contain.
	metadata []string
}

// invalidField returns a badRequest that must fail with INVALID_FIELD.
func invalidField(name string, f func(context.Context, *harness.Node) error, field, message string) badRequest {
	return badRequest{name: name, send: f, code: codes.InvalidArgument, reason: "INVALID_FIELD", field: field, message: message}
}

const nameRule = "1 to 249 ASCII letters, digits, periods, underscores or hyphens"

func createTopic(name string, partitions int32, config map[string]string) func(context.Context, *harness.Node) error {
	return func(ctx context.Context, n *harness.Node) error {
		_, err := n.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: name, Partitions: partitions, Config: config})
		return err
	}
}

func produceBatch(req *streamhousev1.ProduceBatchRequest) func(context.Context, *harness.Node) error {
	return func(ctx context.Context, n *harness.Node) error {
		_, err := n.ProduceBatch(ctx, req)
		return err
	}
}

func produceRaw(batches []byte) func(context.Context, *harness.Node) error {
	return func(ctx context.Context, n *harness.Node) error {
		_, err := n.ProduceRecordBatches(ctx, &streamhousev1.ProduceRecordBatchesRequest{
			Topic: "orders", RecordBatches: batches,
		})
		return err
	}
}

func consumeFrom(topic string, partition int32, offset int64) func(context.Context, *harness.Node) error {
	return func(ctx context.Context, n *harness.Node) error {
		_, err := consume(ctx, n, topic, partition, offset, 0)
		return err
	}
}

func recordsOfSizes(sizes ...int) []*streamhousev1.Record {
	out := make([]*streamhousev1.Record, 0, len(sizes))
	for _, size := range sizes {
		out = append(out, &streamhousev1.Record{Value: make([]byte, size)})
	}
	return out
}

func commit(group, topic string, o *streamhousev1.CommittedOffset) func(context.Context, *harness.Node) error {
	return func(ctx context.Context, n *harness.Node) error {
		_, err := n.CommitOffset(ctx, &streamhousev1.CommitOffsetRequest{Group: group, Topic: topic, Offsets: []*streamhousev1.CommittedOffset{o}})
		return err
	}
}

func batchBytes(t *testing.T) []byte {
	t.Helper()
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	for _, v := range []string{"one", "two", "three"} {
		b.Append(record.Record{TimestampMs: 1_700_000_000_000, Value: []byte(v)})
	}
	batch, err := b.Build()
	require.NoError(t, err)
	return batch
}

func badTopicRequests() []badRequest {
	return []badRequest{
		invalidField("empty topic name", createTopic("", 1, nil), "name", nameRule),
		invalidField("topic name with a space", createTopic("a b", 1, nil), "name", nameRule),
		invalidField("topic name with an umlaut", createTopic("bücher", 1, nil), "name", nameRule),
		invalidField("topic name of 250 characters", createTopic(strings.Repeat("x", 250), 1, nil), "name", nameRule),
		invalidField("no partitions", createTopic("new", 0, nil), "partitions", "100000"),
		invalidField("negative partitions", createTopic("new", -1, nil), "partitions", "100000"),
		invalidField("100,001 partitions", createTopic("new", 100_001, nil), "partitions", "100000"),
		invalidField("unknown config key", createTopic("new", 1, map[string]string{"color": "red"}), "config", "color"),
		invalidField("bad config value", createTopic("new", 1, map[string]string{"retention.ms": "soon"}), "config", "retention.ms"),
		{name: "topic exists", send: createTopic("orders", 2, nil), code: codes.AlreadyExists, reason: "TOPIC_EXISTS", message: "orders"},
		invalidField("fewer partitions", func(ctx context.Context, n *harness.Node) error {
			_, err := n.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: "orders", Partitions: 1})
			return err
		}, "partitions", ""),
		{name: "alter an unknown topic", send: func(ctx context.Context, n *harness.Node) error {
			_, err := n.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: "nothing", Partitions: 9})
			return err
		}, code: codes.NotFound, reason: "TOPIC_NOT_FOUND", message: "nothing"},
		{name: "delete an unknown topic", send: func(ctx context.Context, n *harness.Node) error {
			_, err := n.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: "nothing"})
			return err
		}, code: codes.NotFound, reason: "TOPIC_NOT_FOUND", message: "nothing"},
		{name: "drain an unknown node", send: func(ctx context.Context, n *harness.Node) error {
			_, err := n.DrainNode(ctx, &streamhousev1.DrainNodeRequest{NodeId: "n9"})
			return err
		}, code: codes.NotFound, reason: "NODE_NOT_FOUND", message: "n9"},
		{name: "transfer an unknown shard", send: func(ctx context.Context, n *harness.Node) error {
			_, err := n.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{Shard: 77, NodeId: "n1"})
			return err
		}, code: codes.NotFound, reason: "SHARD_NOT_FOUND", message: "77"},
	}
}

func badProduceRequests(t *testing.T) []badRequest {
	t.Helper()
	good := batchBytes(t)
	corrupt := append([]byte(nil), good...)
	corrupt[len(corrupt)-2] ^= 1
	oneRecord := []*streamhousev1.Record{{Value: []byte("x")}}
	return []badRequest{
		{
			name: "produce to an unknown topic", send: produceBatch(&streamhousev1.ProduceBatchRequest{Topic: "nothing", Records: oneRecord}),
			code: codes.NotFound, reason: "TOPIC_NOT_FOUND", message: "nothing",
		},
		{
			name: "produce to an unknown partition", send: produceBatch(&streamhousev1.ProduceBatchRequest{Topic: "orders", Partition: new(int32(2)), Records: oneRecord}),
			code: codes.NotFound, reason: "PARTITION_NOT_FOUND", message: "2",
		},
		invalidField("no record", func(ctx context.Context, n *harness.Node) error {
			_, err := n.Produce(ctx, &streamhousev1.ProduceRequest{Topic: "orders"})
			return err
		}, "record", ""),
		invalidField("no records", produceBatch(&streamhousev1.ProduceBatchRequest{Topic: "orders"}), "records", ""),
		invalidField("unknown acks", produceBatch(&streamhousev1.ProduceBatchRequest{Topic: "orders", Records: oneRecord, Acks: 7}), "acks", ""),
		invalidField("producer id without a partition", produceBatch(&streamhousev1.ProduceBatchRequest{
			Topic: "orders", Records: oneRecord, Producer: &streamhousev1.ProducerSequence{ProducerId: 1},
		}), "partition", ""),
		{
			name: "a record over 8 MiB", send: produceBatch(&streamhousev1.ProduceBatchRequest{Topic: "orders", Records: recordsOfSizes(8<<20 + 1)}),
			code: codes.InvalidArgument, reason: "RECORD_TOO_LARGE", metadata: []string{"limit", "size"},
		},
		{
			name: "a request over 16 MiB", send: produceBatch(&streamhousev1.ProduceBatchRequest{Topic: "orders", Records: recordsOfSizes(6<<20, 6<<20, 6<<20)}),
			code: codes.InvalidArgument, reason: "REQUEST_TOO_LARGE", message: "16777216",
		},
		{name: "a batch with a flipped bit", send: produceRaw(corrupt), code: codes.InvalidArgument, reason: "CORRUPT_BATCH"},
		{name: "a truncated batch", send: produceRaw(good[:len(good)-1]), code: codes.InvalidArgument, reason: "CORRUPT_BATCH"},
		{
			name: "a batch and a half", send: produceRaw(append(append([]byte(nil), good...), good[:30]...)),
			code: codes.InvalidArgument, reason: "CORRUPT_BATCH",
		},
		invalidField("no batch", produceRaw(nil), "record_batches", ""),
		{name: "unknown producer that starts at a nonzero sequence", send: produceBatch(&streamhousev1.ProduceBatchRequest{
			Topic: "orders", Partition: new(int32(0)), Records: oneRecord, Producer: &streamhousev1.ProducerSequence{ProducerId: 1 << 40, BaseSequence: 5},
		}), code: codes.FailedPrecondition, reason: "UNKNOWN_PRODUCER"},
	}
}

func badConsumeRequests() []badRequest {
	return []badRequest{
		{name: "consume an unknown topic", send: consumeFrom("nothing", 0, 0), code: codes.NotFound, reason: "TOPIC_NOT_FOUND", message: "nothing"},
		{name: "consume an unknown partition", send: consumeFrom("orders", 7, 0), code: codes.NotFound, reason: "PARTITION_NOT_FOUND", message: "7"},
		invalidField("consume a negative partition", consumeFrom("orders", -1, 0), "partition", ""),
		{
			name: "consume past the end", send: consumeFrom("orders", 0, 1_000_000), code: codes.OutOfRange, reason: "OFFSET_OUT_OF_RANGE",
			metadata: []string{"log_start_offset", "high_watermark"},
		},
		invalidField("consume a negative offset", consumeFrom("orders", 0, -3), "offset", ""),
		invalidField("commit for a group with a bad name", commit("my\ngroup", "orders", &streamhousev1.CommittedOffset{}), "group", "contains control characters"),
		invalidField("commit a negative offset", commit("g", "orders", &streamhousev1.CommittedOffset{Offset: -1}), "", ""),
		invalidField("commit too much metadata", commit("g", "orders", &streamhousev1.CommittedOffset{Metadata: strings.Repeat("m", 4097)}), "", "4096"),
		{
			name: "commit for an unknown topic", send: commit("g", "nothing", &streamhousev1.CommittedOffset{}),
			code: codes.NotFound, reason: "TOPIC_NOT_FOUND",
		},
	}
}

// Every node immediately rejects invalid requests with a specific error, stays up, and keeps its data.
func TestBadRequests(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	c.CreateTopic("orders", 2, nil)
	ledger := harness.NewLedger("orders")
	c.ProduceN(ledger, harness.ProducerConfig{Name: "p", Partitions: 2}, 5)

	rows := badTopicRequests()
	rows = append(rows, badProduceRequests(t)...)
	rows = append(rows, badConsumeRequests()...)
	requireRejected(t, c, rows)
	require.Len(t, c.Running(), 3)
	c.WaitInSync(syncTimeout)
	ledger.Verify(t, c.Nodes...)
}

// requireRejected sends each request to every node and checks the error.
func requireRejected(t *testing.T, c *harness.Cluster, rows []badRequest) {
	t.Helper()
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			for _, n := range c.Nodes {
				err := row.send(callContext(t), n)
				description := harness.Describe(err)
				require.Equal(t, row.code, status.Code(err), description)
				require.Equal(t, row.reason, harness.Reason(err), description)
				if row.field != "" {
					require.Contains(t, harness.ErrorMetadata(err)["field"], row.field, description)
				}
				require.Contains(t, status.Convert(err).Message(), row.message, description)
				for _, key := range row.metadata {
					require.Contains(t, harness.ErrorMetadata(err), key, description)
				}
			}
		})
	}
}
