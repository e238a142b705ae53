// Command kafkago is the matrix driver for kafka-go. It must compile against every release in the matrix.
package main

import (
	"context"
	"log"

	"github.com/segmentio/kafka-go"

	"github.com/streamhouse/streamhouse/integration/kafka/matrix/drivers/cli"
)

var codecs = map[string]kafka.Compression{"none": 0, "gzip": kafka.Gzip, "snappy": kafka.Snappy, "lz4": kafka.Lz4, "zstd": kafka.Zstd}

func main() { cli.Driver{Produce: produce, Consume: consume}.Run() }

// produce writes with acks=0, the default of a Writer.
func produce(a cli.Args, codec string) {
	w := &kafka.Writer{Addr: kafka.TCP(a.Bootstrap), Topic: a.Topic, Compression: codecs[codec], ErrorLogger: log.Default()}
	messages := make([]kafka.Message, a.Count)
	for i := range messages {
		messages[i].Key, messages[i].Value = cli.Record(codec, i)
	}
	err := w.WriteMessages(context.Background(), messages...)
	for _, m := range messages {
		cli.Produced(m.Key, err)
	}
	cli.Check(w.Close())
}

func consume(a cli.Args, group string) {
	r := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{a.Bootstrap}, GroupID: group, Topic: a.Topic, ErrorLogger: log.Default()})
	messages := make([]kafka.Message, 0, a.Count)
	for range a.Count {
		m, err := r.FetchMessage(context.Background())
		cli.Check(err)
		cli.Consumed(m.Partition, m.Offset, m.Key, m.Value)
		messages = append(messages, m)
	}
	cli.Check(r.CommitMessages(context.Background(), messages...))
	cli.Check(r.Close())
}
