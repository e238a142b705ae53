// Command franzgo is the matrix driver for franz-go. It must compile against every release in the matrix.
package main

import (
	"context"
	"os"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/kafka/matrix/drivers/cli"
)

var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

func main() { cli.Driver{Produce: produce, Idempotent: idempotent, Consume: consume}.Run() }

func newClient(a cli.Args, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(a.Bootstrap), kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)))...)
	cli.Check(err)
	return cl
}

func send(cl *kgo.Client, inFlight *sync.WaitGroup, topic, prefix string, i int) {
	key, value := cli.Record(prefix, i)
	inFlight.Add(1)
	cl.Produce(context.Background(), &kgo.Record{Topic: topic, Key: key, Value: value}, func(_ *kgo.Record, err error) {
		cli.Produced(key, err)
		inFlight.Done()
	})
}

func produce(a cli.Args, codec string) {
	cl := newClient(a, kgo.ProducerBatchCompression(codecs[codec]))
	defer cl.Close()
	var inFlight sync.WaitGroup
	for i := range a.Count {
		send(cl, &inFlight, a.Topic, codec, i)
	}
	inFlight.Wait()
}

func idempotent(a cli.Args) {
	cl := newClient(a) // idempotent by default
	defer cl.Close()
	var inFlight sync.WaitGroup
	for i := range a.Count {
		send(cl, &inFlight, a.Topic, "idempotent", i)
		if i == 0 {
			inFlight.Wait()
		}
		cli.Pause()
	}
	inFlight.Wait()
}

func consume(a cli.Args, group string) {
	cl := newClient(a, kgo.ConsumerGroup(group), kgo.ConsumeTopics(a.Topic))
	defer cl.Close()
	for read := 0; read < a.Count; {
		fetches := cl.PollFetches(context.Background())
		for _, e := range fetches.Errors() {
			cli.Check(e.Err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			cli.Consumed(int(r.Partition), r.Offset, r.Key, r.Value)
			read++
		})
	}
	cli.Check(cl.CommitUncommittedOffsets(context.Background()))
}
