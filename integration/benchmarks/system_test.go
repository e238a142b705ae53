package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// systemPartitions is the number of partitions in the topics of a system.
const systemPartitions = 12

// system is three nodes with default settings, of either StreamHouse or Apache Kafka.
type system struct {
	name      string
	addrs     []string
	transport []kgo.Opt
	pids      []int

	apache *kafka.Cluster // nil for StreamHouse

	cluster   *harness.Cluster // nil for Apache Kafka
	objectDir string
	storePIDs []int // empty for a file:// store
}

// setup lists how a system differs from plaintext nodes of this version with a file:// store.
type setup struct {
	tls, relays, s3 bool
	binary          string
}

func (s setup) transport() []kgo.Opt {
	if !s.tls {
		return nil
	}
	return []kgo.Opt{kgo.DialTLSConfig(harness.ClientTLS())}
}

// defaultFlags is like deployedFlags, but with the default number of shards.
func defaultFlags() map[string]string {
	f := deployedFlags()
	delete(f, "shards")
	return f
}

func startStreamHouse(b *testing.B, with setup) *system {
	b.Helper()
	s := &system{name: "StreamHouse", transport: with.transport(), objectDir: b.TempDir()}
	opts, storeURL := harness.Options{Plaintext: !with.tls, Network: with.relays, Flags: defaultFlags()}, "file://"+s.objectDir
	if with.s3 {
		gateway, store := harness.StartS3OverHTTPS(b, s.objectDir)
		opts.Env, storeURL, s.storePIDs = store.Env, store.URL(harness.Bucket, "test"), []int{gateway.PID()}
	}
	s.cluster = harness.NewCluster(b, opts)
	for _, n := range s.cluster.Nodes {
		n.Binary = with.binary
		n.SetFlag("object-store", storeURL)
	}
	s.addrs = startForKafka(s.cluster)
	balanceLeaders(b, s.cluster)
	for _, n := range s.cluster.Nodes {
		s.pids = append(s.pids, n.Process().PID())
	}
	return s
}

// newSystems returns a function that starts new nodes for a row, so that no topic, group or upload of an earlier row
// burdens it. With -short, all rows share their nodes to save time.
func newSystems(b *testing.B, with setup) func(*testing.B) *system {
	b.Helper()
	var shared *system
	if testing.Short() {
		shared = startStreamHouse(b, with)
	}
	return func(b *testing.B) *system {
		b.Helper()
		if shared != nil {
			return shared
		}
		return startStreamHouse(b, with)
	}
}

// startApacheKafka starts Apache Kafka. That takes too long for a smoke test, so with -short it starts StreamHouse.
func startApacheKafka(b *testing.B, with setup) *system {
	b.Helper()
	if testing.Short() {
		return startStreamHouse(b, with)
	}
	// By default, the files of a deleted topic would be removed a minute later, during another round.
	settings := []string{"log.segment.delete.delay.ms=200", "log.initial.task.delay.ms=0"}
	if with.tls {
		settings = append(settings, kafka.TLSSettings(b)...)
	}
	c := kafka.StartCluster(b, settings...)
	return &system{name: "Apache Kafka", addrs: c.Addrs, transport: with.transport(), pids: c.PIDs, apache: c}
}

func (s *system) writers(topic string, opts ...kgo.Opt) writerFactory {
	return kafkaWriters(s.addrs, slices.Concat(s.transport, opts, []kgo.Opt{kgo.DefaultProduceTopic(topic)})...)
}

// newTopic creates a topic and writes the first record of a dataset to each partition. The returned function deletes
// the topic and waits until its disk space is free. A system must have only one topic at a time.
func (s *system) newTopic(b *testing.B) (topic string, remove func()) {
	b.Helper()
	return s.newTopicWith(b, systemPartitions)
}

// newTopicWith is like newTopic with a given number of partitions.
func (s *system) newTopicWith(b *testing.B, partitions int32) (topic string, remove func()) {
	b.Helper()
	topic = topicNames(1)[0]
	cl := kafkaClient(b, s.addrs, slices.Concat(s.transport, []kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.MetadataMinAge(50 * time.Millisecond),
	})...)
	createKafkaTopic(b, cl, topic, partitions)
	dataset{partitions: partitions}.write(b, cl, 0, int64(partitions))
	return topic, func() {
		defer cl.Close()
		deleteKafkaTopic(b, cl, topic)
		if s.apache != nil {
			awaitRemoval(b, filepath.Join(s.apache.Dir, "*", topic+"-*"))
		} else {
			removeSegmentObjects(b, s.objectDir)
		}
		unix.Sync() // The file system may discard the freed blocks when it commits.
	}
}

func awaitRemoval(b *testing.B, pattern string) {
	b.Helper()
	harness.Eventually(b, 5*time.Minute, "the files of the topic are removed", func(context.Context) error {
		left, err := filepath.Glob(pattern)
		if len(left) > 0 {
			return fmt.Errorf("%s still exists", left[0])
		}
		return err
	})
}

// removeSegmentObjects removes the objects of deleted topics, which the janitor would keep for an hour.
func removeSegmentObjects(b *testing.B, dir string) {
	b.Helper()
	require.NoError(b, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".seg") {
			err = os.Remove(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
}

// finishUploads returns when StreamHouse has uploaded all records of a topic.
func (s *system) finishUploads(b *testing.B, topic string) {
	b.Helper()
	if s.cluster == nil {
		return
	}
	cl := s.cluster.Client(client.Config{})
	p, err := client.NewProducer(cl, client.ProducerConfig{Acks: client.AcksDurable, Partitioner: client.Manual})
	require.NoError(b, err)
	records := make([]*client.Record, systemPartitions)
	for i := range records {
		records[i] = &client.Record{Topic: topic, Partition: int32(i)}
	}
	require.NoError(b, errors.Join(p.ProduceSync(b.Context(), records...), p.Close(b.Context()), cl.Close()))
}
