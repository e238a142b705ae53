package benchmarks

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// dataset describes a topic whose content a reader can verify. Its records of 1 KiB are numbered and spread round-robin
// over the partitions, as records with keys would be. Each value starts with the record's number.
type dataset struct {
	topic      string
	partitions int32
	records    int64
}

// numberBytes is the size of the record number at the start of a value.
const numberBytes = 8

func (d dataset) bytes() int64 { return d.records << 10 }

func (d dataset) partitionOf(number int64) int32 { return int32(number % int64(d.partitions)) }

// numbered returns a copy of content that starts with a record's number.
func numbered(content []byte, number int64) []byte {
	value := slices.Clone(content)
	binary.BigEndian.PutUint64(value, uint64(number))
	return value
}

// producer returns a client for write.
func (d dataset) producer(b *testing.B, addrs []string) *kgo.Client {
	b.Helper()
	return kafkaClient(b, addrs, kgo.DefaultProduceTopic(d.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
}

// write writes the records with the numbers [from, to) and waits for their acknowledgements.
func (d dataset) write(b *testing.B, cl *kgo.Client, from, to int64) {
	b.Helper()
	content, firstErr := incompressibleValue(), kgo.AbortingFirstErrPromise(cl)
	for number := from; number < to; number++ {
		cl.Produce(b.Context(), &kgo.Record{Partition: d.partitionOf(number), Value: numbered(content, number)}, firstErr.Promise())
	}
	require.NoError(b, firstErr.Err())
}

// load creates the topic and writes all records.
func (d dataset) load(b *testing.B, addrs []string) {
	b.Helper()
	cl := d.producer(b, addrs)
	defer cl.Close()
	createKafkaTopic(b, cl, d.topic, d.partitions)
	d.write(b, cl, 0, d.records)
}

// consumer is a client with default settings that reads all partitions of a topic.
type consumer interface {
	// poll waits for records and calls f for each of them.
	poll(ctx context.Context, f func(partition int32, offset int64, value []byte)) error
	close()
}

// consumerKind is one of the clients that the benchmarks read with.
type consumerKind struct {
	name, label string
	// open returns a consumer that starts at the given offset in every partition.
	open func(b *testing.B, topic string, offset int64) consumer
}

type kafkaConsumer struct{ cl *kgo.Client }

func kafkaConsumers(addrs []string) consumerKind {
	return consumerKind{"kafka", "Kafka client", func(b *testing.B, topic string, offset int64) consumer {
		b.Helper()
		return kafkaConsumer{kafkaClient(b, addrs, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().At(offset)))}
	}}
}

func (c kafkaConsumer) poll(ctx context.Context, f func(int32, int64, []byte)) error {
	fetches := c.cl.PollFetches(ctx)
	fetches.EachRecord(func(r *kgo.Record) { f(r.Partition, r.Offset, r.Value) })
	return fetches.Err()
}

func (c kafkaConsumer) close() { c.cl.Close() }

type goConsumer struct {
	client   *client.Client
	consumer *client.Consumer
}

func goConsumers(c *harness.Cluster) consumerKind {
	return consumerKind{"go", "Go client", func(b *testing.B, topic string, offset int64) consumer {
		b.Helper()
		return newGoConsumer(b, c.Client(client.Config{}), client.ConsumerConfig{Topics: []string{topic}, Start: client.AtOffset(offset)})
	}}
}

// newGoConsumer returns a consumer that owns cl.
func newGoConsumer(b *testing.B, cl *client.Client, cfg client.ConsumerConfig) consumer {
	b.Helper()
	r, err := client.NewConsumer(cl, cfg)
	require.NoError(b, err)
	return goConsumer{cl, r}
}

func (c goConsumer) poll(ctx context.Context, f func(int32, int64, []byte)) error {
	records, err := c.consumer.Poll(ctx)
	for i := range records {
		f(records[i].Partition, records[i].Offset, records[i].Value)
	}
	return err
}

func (c goConsumer) close() {
	_ = c.consumer.Close(context.Background()) // No benchmark resumes from the last commit.
	_ = c.client.Close()
}

// datasetReader reads a dataset and verifies the order and the content of its records.
type datasetReader struct {
	consumer
	dataset
	content     []byte
	nextOffsets []int64 // by partition
	delivered   int64   // number of records
}

// open returns a reader that starts at the given offset in every partition.
func (d dataset) open(b *testing.B, kind consumerKind, offset int64) *datasetReader {
	b.Helper()
	return &datasetReader{
		consumer: kind.open(b, d.topic, offset), dataset: d, content: incompressibleValue(),
		nextOffsets: slices.Repeat([]int64{offset}, int(d.partitions)),
	}
}

// readUntil reads until at least the given number of records has been delivered since the reader was opened.
func (r *datasetReader) readUntil(ctx context.Context, records int64) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	var wrong error
	verify := func(partition int32, offset int64, value []byte) {
		number := offset*int64(r.partitions) + int64(partition)
		switch {
		case wrong != nil:
		case offset != r.nextOffsets[partition]:
			wrong = fmt.Errorf("partition %d delivered offset %d; expected %d", partition, offset, r.nextOffsets[partition])
		case len(value) != len(r.content) || int64(binary.BigEndian.Uint64(value)) != number || !bytes.Equal(value[numberBytes:], r.content[numberBytes:]):
			wrong = fmt.Errorf("offset %d of partition %d does not have the value of record %d", offset, partition, number)
		}
		r.nextOffsets[partition]++
		r.delivered++
	}
	for r.delivered < records && wrong == nil {
		if err := r.poll(ctx, verify); err != nil {
			return fmt.Errorf("read %s after %d records: %w", r.topic, r.delivered, err)
		}
	}
	return wrong
}

// readAll reads the whole topic with a new consumer and returns the throughput in MB/s.
func (d dataset) readAll(b *testing.B, kind consumerKind) float64 {
	b.Helper()
	start := time.Now()
	r := d.open(b, kind, 0)
	defer r.close()
	require.NoError(b, r.readUntil(b.Context(), d.records))
	return float64(d.bytes()) / time.Since(start).Seconds() / 1e6
}
