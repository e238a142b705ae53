package kafka_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
)

// Kafka and gRPC clients share topics. Each reads the other's records unchanged, from the same partition and offset.
func TestSharedTopics(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	newTopic(t, c.addrs[0], "shared", 6)
	grpc := c.Client(client.Config{})
	at := time.UnixMilli(1_700_000_000_123)
	headers := []client.Header{{Key: "größe", Value: []byte{0, 0xff}}, {Key: "größe"}, {Key: "", Value: []byte{}}}
	written := make(map[string]client.Record)

	for name, codec := range map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	} {
		r := &kgo.Record{Topic: "shared", Key: []byte("kafka " + name), Value: make([]byte, 1000), Timestamp: at}
		for _, h := range headers {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
		}
		require.NoError(t, c.kgo(t, kgo.ProducerBatchCompression(codec)).ProduceSync(ctx, r).FirstErr())
		written[string(r.Key)] = client.Record{Partition: r.Partition, Offset: r.Offset, Value: r.Value}
	}
	for _, codec := range []client.Compression{client.CompressionNone, client.CompressionSnappy, client.CompressionLZ4, client.CompressionZstd} {
		p, err := client.NewProducer(grpc, client.ProducerConfig{Compression: codec})
		require.NoError(t, err)
		r := &client.Record{Topic: "shared", Key: []byte("grpc " + string(codec)), Timestamp: at, Headers: headers}
		require.NoError(t, p.ProduceSync(ctx, r))
		require.NoError(t, p.Close(t.Context()))
		written[string(r.Key)] = *r
	}

	kafkaConsumer := c.kgo(t, kgo.ConsumeTopics("shared"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	var read []client.Record
	for len(read) < len(written) {
		fetches := kafkaConsumer.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			converted := client.Record{Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp, Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				converted.Headers = append(converted.Headers, client.Header{Key: h.Key, Value: h.Value})
			}
			read = append(read, converted)
		})
	}
	consumer, err := client.NewConsumer(grpc, client.ConsumerConfig{Topics: []string{"shared"}})
	require.NoError(t, err)
	defer func() { require.NoError(t, consumer.Close(t.Context())) }()
	for len(read) < 2*len(written) {
		records, err := consumer.Poll(ctx)
		require.NoError(t, err)
		read = append(read, records...)
	}
	for _, r := range read {
		want := written[string(r.Key)]
		require.Equal(t, want.Partition, r.Partition, "%s", r.Key)
		require.Equal(t, want.Offset, r.Offset, "%s", r.Key)
		require.Equal(t, want.Value, r.Value, "%s", r.Key)
		require.True(t, at.Equal(r.Timestamp), "%s", r.Key)
		require.Equal(t, headers, r.Headers, "%s", r.Key)
	}
}

// Kafka and gRPC clients can join the same group if the Kafka client uses server-side assignment. Each record is
// delivered to only one of the clients.
func TestSharedGroup(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	newTopic(t, c.addrs[0], "shared", partitions)
	read := make(chan string)
	report := func(protocol string) {
		select {
		case read <- protocol:
		case <-ctx.Done():
		}
	}
	kafkaConsumer := c.kgo(t, kgo.ConsumeTopics("shared"), kgo.ConsumerGroup("mixed"), kgo.ServerSideBalancer())
	go func() {
		for ctx.Err() == nil {
			kafkaConsumer.PollFetches(ctx).EachRecord(func(*kgo.Record) { report("kafka") })
		}
	}()
	consumer, err := client.NewConsumer(c.Client(client.Config{}), client.ConsumerConfig{Topics: []string{"shared"}, Group: "mixed"})
	require.NoError(t, err)
	go func() {
		for ctx.Err() == nil {
			records, _ := consumer.Poll(ctx) // errors show up as missing records
			for range records {
				report("grpc")
			}
		}
	}()

	producer := c.kgo(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for balanced := false; !balanced; { // until each client owns half of the partitions
		readers := make(map[string]int)
		for p := range int32(partitions) {
			require.NoError(t, producer.ProduceSync(ctx, &kgo.Record{Topic: "shared", Partition: p}).FirstErr())
			select {
			case protocol := <-read:
				readers[protocol]++
			case <-ctx.Done():
				t.Fatal("a record was not read")
			}
		}
		balanced = readers["kafka"] == partitions/2 && readers["grpc"] == partitions/2
	}
	cancel()
	require.NoError(t, consumer.Close(t.Context()))
}
