package sicknode

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
)

const librdkafkaVersion = "2.16.2"

// sendFunc hands a record to a client, which calls done with the outcome. Only one goroutine may call it.
type sendFunc func(partition int32, key, value []byte, done func(offset int64, err error))

// goProducer returns a producer with its own connections.
func (c *cluster) goProducer(acks client.Acks) *client.Producer {
	var cfg client.Config
	for _, n := range c.Nodes {
		cfg.Addrs = append(cfg.Addrs, n.GRPCAddr)
	}
	if c.row.tls {
		cfg.TLS = harness.ClientTLS()
	}
	cl, err := client.New(cfg)
	require.NoError(c.tb, err)
	p, err := client.NewProducer(cl, client.ProducerConfig{Acks: acks, Partitioner: client.Manual})
	require.NoError(c.tb, err)
	c.tb.Cleanup(func() { _, _ = p.Close(c.tb.Context()), cl.Close() })
	return p
}

func (c *cluster) goClient(topic string, acks client.Acks) sendFunc {
	p := c.goProducer(acks)
	return func(partition int32, key, value []byte, done func(int64, error)) {
		record := &client.Record{Topic: topic, Partition: partition, Key: key, Value: value}
		if err := p.Produce(c.tb.Context(), record, func(r *client.Record, err error) { done(r.Offset, err) }); err != nil {
			done(0, err)
		}
	}
}

func (c *cluster) franzGo(topic string) sendFunc {
	opts := []kgo.Opt{kgo.SeedBrokers(c.kafkaAddrs...), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	if c.row.tls {
		opts = append(opts, kgo.DialTLSConfig(harness.ClientTLS()))
	}
	log := c.createLog("franz-go")
	cl, err := kgo.NewClient(append(opts, kgo.WithLogger(kgo.BasicLogger(log, kgo.LogLevelInfo, timestamp)))...)
	require.NoError(c.tb, err)
	c.tb.Cleanup(cl.Close)
	return func(partition int32, key, value []byte, done func(int64, error)) {
		record := &kgo.Record{Topic: topic, Partition: partition, Key: key, Value: value}
		cl.Produce(c.tb.Context(), record, func(r *kgo.Record, err error) { done(r.Offset, err) })
	}
}

func (c *cluster) librdkafka(topic string) sendFunc {
	python, packages := install.Pip(c.tb, "confluent-kafka-"+librdkafkaVersion, "confluent-kafka=="+librdkafkaVersion)
	args := []string{filepath.Join("testdata", "producer.py"), topic, "bootstrap.servers=" + strings.Join(c.kafkaAddrs, ",")}
	if f := c.UserFiles(); c.row.tls {
		args = append(args, "security.protocol=ssl", "ssl.ca.location="+f.CA, "ssl.certificate.location="+f.Cert, "ssl.key.location="+f.Key)
	}
	cmd := exec.CommandContext(c.tb.Context(), python, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+packages), c.createLog("librdkafka")
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	require.NoError(c.tb, errors.Join(inErr, outErr, cmd.Start()))
	var callbacks sync.Map
	c.background(func(context.Context) {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			id, outcome, _ := strings.Cut(lines.Text(), " ")
			offset, err := strconv.ParseInt(strings.TrimSpace(outcome), 10, 64)
			if err != nil {
				err = errors.New(outcome)
			}
			if done, ok := callbacks.LoadAndDelete(id); ok {
				done.(func(int64, error))(offset, err)
			}
		}
		_ = cmd.Wait() // The end of the test kills the process.
	})
	id := 0
	return func(partition int32, key, value []byte, done func(int64, error)) {
		id++
		callbacks.Store(strconv.Itoa(id), done)
		if _, err := fmt.Fprintf(in, "%d %d %s %s\n", id, partition, key, value); err != nil {
			done(0, err)
		}
	}
}
