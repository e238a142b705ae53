package kafka_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// writtenPartitions is the number of partitions that the producers write to, and that the successor has.
const writtenPartitions = 2

// runningProducers are producers of several clients with default settings. Each value has the form "PARTITION CLIENT
// NUMBER".
type runningProducers struct {
	names []string
	stops []func()

	mu    sync.Mutex
	sent  map[string]int  // guarded by mu; the latest number of each client
	acked map[string]bool // guarded by mu; the acknowledged values, and the error messages of the programs
}

func (p *runningProducers) ack(value string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.acked[value] = true
}

func (p *runningProducers) start(t *testing.T, name string, send func(partition int32, value string)) {
	t.Helper()
	p.names = append(p.names, name)
	p.stops = append(p.stops, repeat(t, func(i int) {
		p.mu.Lock()
		p.sent[name] = i
		p.mu.Unlock()
		send(int32(i%writtenPartitions), fmt.Sprint(i%writtenPartitions, " ", name, " ", i))
	}))
}

// startProgram runs a program that writes each line of its input, and prints it when it is acknowledged.
func (p *runningProducers) startProgram(t *testing.T, name string, command ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	require.NoError(t, errors.Join(inErr, outErr, cmd.Start()))
	var reader sync.WaitGroup
	reader.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			p.ack(lines.Text())
		}
		_ = cmd.Wait() // The end of the test kills it.
	})
	t.Cleanup(func() {
		reader.Wait()
		if t.Failed() {
			t.Logf("the log of %s:\n%s", name, &stderr)
		}
	})
	p.start(t, name, func(_ int32, value string) { _, _ = fmt.Fprintln(in, value) }) // waitWriting notices an exit.
}

func (c *cluster) startProducers(t *testing.T, topic string) *runningProducers {
	t.Helper()
	p := &runningProducers{sent: make(map[string]int), acked: make(map[string]bool)}
	servers := strings.Join(c.addrs, ",")
	p.startProgram(t, "java", append(javaProgram(t, "../benchmarks/testdata/LineProducer.java"), servers, topic)...)
	p.startProgram(t, "librdkafka", append(librdkafkaProgram(t, "../benchmarks/testdata/line_producer.py"), servers, topic)...)

	// franz-go stops writing to a topic once it sees another topic id, after any recreation. Kafka 2.7 has no such ids.
	franz := c.kgo(t, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxVersions(kversion.V2_7_0()))
	p.start(t, "franz-go", func(partition int32, value string) {
		franz.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}, func(_ *kgo.Record, err error) {
			if err == nil {
				p.ack(value)
			}
		})
	})

	cfg := sarama.NewConfig()
	cfg.Producer.Return.Successes, cfg.Producer.Partitioner = true, sarama.NewManualPartitioner
	ibm, err := sarama.NewSyncProducer(c.addrs, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, ibm.Close()) })
	p.start(t, "sarama", func(partition int32, value string) {
		message := &sarama.ProducerMessage{Topic: topic, Partition: partition, Value: sarama.StringEncoder(value)}
		if _, _, err := ibm.SendMessage(message); err == nil {
			p.ack(value)
		}
	})

	native, err := client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	t.Cleanup(func() { _ = native.Close(t.Context()) }) // The context has ended, so any remaining records fail.
	p.start(t, "native", func(partition int32, value string) {
		if native.ProduceSync(t.Context(), &client.Record{Topic: topic, Partition: partition, Value: []byte(value)}) == nil {
			p.ack(value)
		}
	})
	return p
}

// waitWriting waits until each producer has written a new record to each partition, and returns how long that took.
func (p *runningProducers) waitWriting(t *testing.T) time.Duration {
	t.Helper()
	p.mu.Lock()
	earlier := maps.Clone(p.sent)
	p.mu.Unlock()
	return harness.Eventually(t, syncTimeout, "all producers write", func(context.Context) (stalled error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, name := range p.names {
			written := make(map[int]bool)
			for i := earlier[name] + 1; i <= p.sent[name]; i++ {
				if p.acked[fmt.Sprint(i%writtenPartitions, " ", name, " ", i)] {
					written[i%writtenPartitions] = true
				}
			}
			if len(written) < writtenPartitions {
				stalled = errors.Join(stalled, fmt.Errorf("%s has written only to the partitions %v", name, slices.Sorted(maps.Keys(written))))
			}
		}
		return stalled
	})
}

// stop stops writing, and returns the values that have been acknowledged.
func (p *runningProducers) stop() []string {
	for _, stop := range p.stops {
		stop()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(p.acked)), func(line string) bool { return line == "" || line[0] < '0' || line[0] > '9' })
}

// describeLeaders returns the partitions of a topic as a new Kafka client sees them, once all have a leader.
func (c *cluster) describeLeaders(t *testing.T, topic string) (partitions kadm.PartitionDetails) {
	t.Helper()
	admin := kadm.NewClient(c.kgo(t))
	harness.Eventually(t, syncTimeout, topic+" has leaders", func(ctx context.Context) error {
		topics, err := admin.ListTopics(ctx, topic)
		partitions = topics[topic].Partitions
		for _, p := range partitions {
			err = errors.Join(err, p.Err)
		}
		return errors.Join(err, topics.Error())
	})
	return partitions
}

// testReplacedTopic does what Terraform's provider does when a topic's partition count is lowered. The successor then
// moves, which raises its leader epochs above those of the deleted topic, and clients ignore a lower epoch.
func testReplacedTopic(t *testing.T, c *cluster) {
	t.Helper()
	const topic, successor = "payments", "payments-successor"
	terraform, err := sarama.NewClusterAdmin(c.addrs, sarama.NewConfig())
	require.NoError(t, err)
	defer func() { require.NoError(t, terraform.Close()) }()
	require.NoError(t, terraform.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: writtenPartitions + 1, ReplicationFactor: 3}, false))
	original := c.Topic(topic)
	producers := c.startProducers(t, topic)
	producers.waitWriting(t)

	require.NoError(t, terraform.DeleteTopic(topic))
	require.NoError(t, terraform.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: writtenPartitions, ReplicationFactor: 3}, false))
	c.waitEvent(t, `client "sarama"`, "delete topic "+topic)
	producers.waitWriting(t)
	admin := client.NewAdmin(c.Client(client.Config{}))
	moves, err := admin.MovePartitions(t.Context(), topic, client.ToShard(original.GetPartitions()[writtenPartitions].GetShard()))
	require.NoError(t, err)
	require.Len(t, moves, writtenPartitions)
	_, err = admin.AwaitMoves(t.Context(), moves)
	require.NoError(t, err)
	producers.waitWriting(t)

	replaced := c.describeLeaders(t, topic)
	require.Contains(t, c.cli(t, "topic", "undelete", topic, "--replace"), "nothing was changed")
	c.cli(t, "topic", "undelete", topic, "--replace", "--execute")
	took := producers.waitWriting(t)
	t.Logf("all producers wrote again after %v", took.Round(100*time.Millisecond))
	if harness.Nightly() { // A busy machine can miss the target.
		require.Less(t, took, 30*time.Second)
	}
	require.Equal(t, original.GetUuid(), c.Topic(topic).GetUuid())
	restored := c.describeLeaders(t, topic)
	for partition, before := range replaced {
		require.Greater(t, restored[partition].LeaderEpoch, before.LeaderEpoch, "partition %d", partition)
	}

	acked := producers.stop()
	c.cli(t, "topic", "undelete", topic, "--as", successor)
	stored := make(map[string]bool)
	for _, name := range []string{topic, successor} {
		before := len(stored)
		require.NoError(t, c.readAll(t.Context(), name, func(r *streamhousev1.ConsumedRecord) error {
			stored[string(r.GetValue())] = true
			return nil
		}))
		require.Greater(t, len(stored), before, "%s must have records of its own", name)
	}
	require.Empty(t, slices.DeleteFunc(acked, func(value string) bool { return stored[value] }), "acknowledged records are lost")
}
