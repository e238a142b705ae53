// Command sarama is the matrix driver for sarama. It must compile against every release in the matrix.
package main

import (
	"context"
	"log"
	"os"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"

	"github.com/streamhouse/streamhouse/integration/kafka/matrix/drivers/cli"
)

var codecs = map[string]sarama.CompressionCodec{
	"none": sarama.CompressionNone, "gzip": sarama.CompressionGZIP, "snappy": sarama.CompressionSnappy,
	"lz4": sarama.CompressionLZ4, "zstd": sarama.CompressionZSTD,
}

func main() {
	sarama.Logger = log.New(os.Stderr, "", log.Lmicroseconds)
	cli.Driver{Produce: produce, Idempotent: idempotent, Consume: consume}.Run()
}

// newConfig returns the default config, with the protocol version raised to at least minVersion. sarama does not
// negotiate request versions. Releases before 1.27.1 default to the protocol of Kafka 0.8.2, which has neither record
// batches nor consumer groups.
func newConfig(minVersion sarama.KafkaVersion) *sarama.Config {
	cfg := sarama.NewConfig()
	if pinned := os.Getenv("PINNED_RELEASE"); pinned != "" {
		var err error
		cfg.Version, err = sarama.ParseKafkaVersion(pinned)
		cli.Check(err)
	}
	if !cfg.Version.IsAtLeast(minVersion) {
		cfg.Version = minVersion
	}
	cfg.Producer.Return.Successes = true
	return cfg
}

func produce(a cli.Args, codec string) {
	cfg := newConfig(sarama.V0_11_0_0)
	if codec == "zstd" {
		cfg = newConfig(sarama.V2_1_0_0) // sarama rejects zstd with an older version
	}
	cfg.Producer.Compression = codecs[codec]
	p, err := sarama.NewAsyncProducer([]string{a.Bootstrap}, cfg)
	cli.Check(err)
	go func() {
		for i := range a.Count {
			p.Input() <- message(a.Topic, codec, i)
		}
	}()
	reportResults(p, a.Count)
	cli.Check(p.Close())
}

func idempotent(a cli.Args) {
	cfg := newConfig(sarama.V0_11_0_0)
	cfg.Producer.Idempotent, cfg.Producer.RequiredAcks, cfg.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	// With a flush interval, sarama puts resent and new records into one batch.
	cfg.Producer.Flush.Frequency = 20 * time.Millisecond
	p, err := sarama.NewAsyncProducer([]string{a.Bootstrap}, cfg)
	cli.Check(err)
	p.Input() <- message(a.Topic, "idempotent", 0)
	reportResults(p, 1)
	go func() {
		for i := 1; i < a.Count; i++ {
			p.Input() <- message(a.Topic, "idempotent", i)
			cli.Pause()
		}
	}()
	reportResults(p, a.Count-1)
	cli.Check(p.Close())
}

func message(topic, prefix string, i int) *sarama.ProducerMessage {
	key, value := cli.Record(prefix, i)
	return &sarama.ProducerMessage{Topic: topic, Key: sarama.ByteEncoder(key), Value: sarama.ByteEncoder(value)}
}

// reportResults prints the next count results.
func reportResults(p sarama.AsyncProducer, count int) {
	for range count {
		select {
		case m := <-p.Successes():
			cli.Produced(m.Key.(sarama.ByteEncoder), nil)
		case e := <-p.Errors():
			cli.Produced(e.Msg.Key.(sarama.ByteEncoder), e.Err)
		}
	}
}

func consume(a cli.Args, groupID string) {
	cfg := newConfig(sarama.V0_11_0_0)
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
	group, err := sarama.NewConsumerGroup([]string{a.Bootstrap}, groupID, cfg)
	cli.Check(err)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	h := &handler{count: int64(a.Count), done: cancel}
	for ctx.Err() == nil { // sarama commits the marked offsets when a session ends
		if err := group.Consume(ctx, []string{a.Topic}, h); ctx.Err() == nil {
			cli.Check(err)
		}
	}
	cli.Check(group.Close())
}

// handler calls done after count records.
type handler struct {
	count int64
	read  atomic.Int64
	done  func()
}

func (*handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *handler) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		cli.Consumed(int(m.Partition), m.Offset, m.Key, m.Value)
		s.MarkMessage(m, "")
		if h.read.Add(1) == h.count {
			h.done()
		}
	}
	return nil
}
