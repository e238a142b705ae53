//go:build nightly && linux

package applications_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// A sequence client writes one record to each partition of its topic every sequenceInterval, until a stop file appears.
// A record's value is its expected offset, padded with spaces. The client also reads the topic as the only member of a
// group with the topic's name. It fails if a call fails, or if it reads anything but the next record of a partition.
//
// The clients in testdata/growth take these arguments: the bootstrap servers, the stop file, the number of partitions,
// the size of a value and the interval in milliseconds. They regularly print "progress TOPIC RECORDS". When they have
// read and committed everything, they print "done TOPIC RECORDS SLOWEST_MS". RECORDS counts the records of a partition.
const (
	sequencePartitions  = 9
	sequenceRecordBytes = 8000 // The balancer ignores nodes with less than 256 KiB per second.
	sequenceInterval    = 250 * time.Millisecond
)

var sequenceTopics = []string{"java-classic", "java-consumer", "librdkafka", "go"}

func sequenceValue(number int64) []byte { return fmt.Appendf(nil, "%-*d", sequenceRecordBytes, number) }

// sequenceStatus is what a sequence client has reported.
type sequenceStatus struct {
	// records is the number of records that the client has read from each partition.
	records int64
	done    bool
	// slowest is the longest wait for an acknowledgement. It is set when the client is done.
	slowest time.Duration
}

// sequences is a running client for each of sequenceTopics.
type sequences struct {
	stopFile string
	// status has a function for each topic. It ends the test if the client has failed.
	status map[string]func() sequenceStatus
}

// prepareSequences installs the clients, and returns a function that creates their topics and starts them.
func prepareSequences(t *testing.T) func(*cluster) *sequences {
	t.Helper()
	libs, classes := kafka.ApplicationClassPath(t, "streams"), t.TempDir()
	run(t, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", libs, "-d", classes, filepath.Join("testdata", "growth", "Sequence.java"))
	python, packages := install.Pip(t, "confluent-kafka-2.16.2", "confluent-kafka==2.16.2")
	return func(c *cluster) *sequences {
		for _, topic := range sequenceTopics {
			c.CreateTopic(topic, sequencePartitions, nil)
		}
		stopFile := filepath.Join(t.TempDir(), "stop")
		args := []string{
			c.bootstrapServers(), stopFile, strconv.Itoa(sequencePartitions), strconv.Itoa(sequenceRecordBytes),
			strconv.FormatInt(sequenceInterval.Milliseconds(), 10),
		}
		java := startJava(t, "java", classes+":"+libs, append([]string{"Sequence"}, args...)...)
		librdkafka := harness.Start(t, harness.Command{
			Name: "librdkafka", Path: python, Args: append([]string{filepath.Join("testdata", "growth", "sequence.py")}, args...),
			Env: []string{"PYTHONPATH=" + packages}, LogPath: filepath.Join(t.ArtifactDir(), "librdkafka.log"),
		})
		return &sequences{stopFile: stopFile, status: map[string]func() sequenceStatus{
			"java-classic":  func() sequenceStatus { return printedStatus(t, java, "java-classic") },
			"java-consumer": func() sequenceStatus { return printedStatus(t, java, "java-consumer") },
			"librdkafka":    func() sequenceStatus { return printedStatus(t, librdkafka, "librdkafka") },
			"go":            startGoSequence(t, c, stopFile).status,
		}}
	}
}

// printedStatus returns the last status that a process has printed for a topic.
func printedStatus(t *testing.T, p *harness.Process, topic string) (s sequenceStatus) {
	t.Helper()
	require.True(t, p.Running() || p.ExitCode() == 0, "the client of %s has failed", topic)
	for line := range strings.Lines(p.Log()) {
		var records, slowestMs int64
		if _, err := fmt.Sscanf(line, "progress "+topic+" %d\n", &records); err == nil {
			s.records = records
		}
		if _, err := fmt.Sscanf(line, "done "+topic+" %d %d\n", &records, &slowestMs); err == nil {
			s = sequenceStatus{records: records, done: true, slowest: time.Duration(slowestMs) * time.Millisecond}
		}
	}
	return s
}

// requireHealthy ends the test if a client has failed.
func (s *sequences) requireHealthy() {
	for _, status := range s.status {
		status()
	}
}

// waitProgress waits until every client has written and read new records in all of its partitions.
func (s *sequences) waitProgress(t *testing.T, c *cluster) {
	t.Helper()
	ends := make(map[string]int64)
	for _, topic := range sequenceTopics {
		ends[topic] = slices.Max(c.highWatermarks(t, topic))
	}
	harness.Eventually(t, timeout, "all clients write and read", func(context.Context) error {
		for topic, status := range s.status {
			if got := status().records; got <= ends[topic] {
				return fmt.Errorf("the client of %s has read %d records; expected more than %d", topic, got, ends[topic])
			}
		}
		return nil
	})
}

// stopAndVerify stops the clients, and checks that the cluster has exactly their records and their last commits.
func (s *sequences) stopAndVerify(t *testing.T, c *cluster) {
	t.Helper()
	require.NoError(t, os.WriteFile(s.stopFile, nil, 0o600))
	for i, topic := range sequenceTopics {
		var final sequenceStatus
		harness.Eventually(t, timeout, "the client of "+topic+" finishes", func(context.Context) error {
			if final = s.status[topic](); !final.done {
				return fmt.Errorf("it has read %d records", final.records)
			}
			return nil
		})
		require.Equal(t, slices.Repeat([]int64{final.records}, sequencePartitions), c.highWatermarks(t, topic), topic)
		c.waitCommitted(t, topic, topic, int(final.records)*sequencePartitions)
		for partition := range int32(sequencePartitions) {
			var next int64
			require.NoError(t, c.Nodes[i%len(c.Nodes)].Read(t.Context(), topic, partition, 0, final.records, func(r *streamhousev1.ConsumedRecord) error {
				return checkNext(&next, r.GetOffset(), r.GetValue())
			}), "%s/%d", topic, partition)
			require.Equal(t, final.records, next, "records in %s/%d", topic, partition)
		}
		t.Logf("%s: %d records; the slowest was acknowledged after %v", topic, final.records*sequencePartitions, final.slowest)
	}
}

// checkNext checks that a record has the offset *next and the matching value, and increments *next.
func checkNext(next *int64, offset int64, value []byte) error {
	if offset != *next || !bytes.Equal(value, sequenceValue(offset)) {
		return fmt.Errorf("got %q at offset %d; expected %d", bytes.TrimSpace(value), offset, *next)
	}
	*next++
	return nil
}

// highWatermarks returns the high watermarks of a topic by partition.
func (c *cluster) highWatermarks(t *testing.T, topic string) []int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	byPartition, err := c.Running()[0].HighWatermarks(ctx, topic)
	require.NoError(t, err, topic)
	ends := make([]int64, len(byPartition))
	for partition, end := range byPartition {
		ends[partition] = end
	}
	return ends
}

// goSequence is the sequence client that uses StreamHouse's Go client.
type goSequence struct {
	t        *testing.T
	stopFile string
	// total is the number of records in each partition. It is 0 until the producer has finished.
	total atomic.Int64

	mu       sync.Mutex
	reported sequenceStatus // guarded by mu
}

func startGoSequence(t *testing.T, c *cluster, stopFile string) *goSequence {
	t.Helper()
	cl := c.Client(client.Config{})
	producer, err := client.NewProducer(cl, client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	consumer, err := client.NewConsumer(cl, client.ConsumerConfig{Group: "go", Topics: []string{"go"}})
	require.NoError(t, err)
	s := &goSequence{t: t, stopFile: stopFile}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { s.check(errors.Join(s.produce(producer), producer.Close(t.Context()))) })
	running.Go(func() {
		s.check(errors.Join(s.consume(consumer), consumer.Close(t.Context())))
		s.update(func(status *sequenceStatus) { status.done = true })
	})
	return s
}

// check fails the test if err is not nil, unless the test has already ended.
func (s *goSequence) check(err error) {
	if s.t.Context().Err() == nil {
		assert.NoError(s.t, err, "the Go client")
	}
}

func (s *goSequence) update(change func(*sequenceStatus)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.reported)
}

func (s *goSequence) status() sequenceStatus {
	requireHealthy(s.t, nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reported
}

func (s *goSequence) produce(producer *client.Producer) error {
	ctx := s.t.Context()
	for number := int64(0); ; number++ {
		if _, err := os.Stat(s.stopFile); err == nil {
			defer s.total.Store(number)
			return producer.Flush(ctx)
		}
		start := time.Now()
		acknowledged := func(_ *client.Record, err error) {
			s.check(err)
			s.update(func(status *sequenceStatus) {
				status.slowest = max(status.slowest, time.Since(start).Round(time.Millisecond))
			})
		}
		for partition := range int32(sequencePartitions) {
			if err := producer.Produce(ctx, &client.Record{Topic: "go", Partition: partition, Value: sequenceValue(number)}, acknowledged); err != nil {
				return err
			}
		}
		if err := pause.For(ctx, sequenceInterval); err != nil {
			return err
		}
	}
}

func (s *goSequence) consume(consumer *client.Consumer) error {
	next := make([]int64, sequencePartitions)
	for s.total.Load() == 0 || slices.Min(next) < s.total.Load() {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
		records, err := consumer.Poll(ctx)
		idle := errors.Is(ctx.Err(), context.DeadlineExceeded) && errors.Is(err, context.DeadlineExceeded)
		cancel()
		if err != nil && !idle {
			return err
		}
		for _, r := range records {
			if err := checkNext(&next[r.Partition], r.Offset, r.Value); err != nil {
				return fmt.Errorf("partition %d: %w", r.Partition, err)
			}
		}
		s.update(func(status *sequenceStatus) { status.records = slices.Min(next) })
	}
	return consumer.Commit(s.t.Context())
}
