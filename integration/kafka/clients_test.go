package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
)

// run runs a program and returns its output.
func run(t *testing.T, dir string, env []string, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s: %s", name, out)
	return string(out)
}

// runPython runs a program that uses the Python clients, and returns its output.
func runPython(t *testing.T, args ...string) string {
	t.Helper()
	python, packages := install.Pip(t, "python-clients", "confluent-kafka==2.16.2", "aiokafka==0.15.0")
	return run(t, "", []string{"PYTHONPATH=" + packages}, python, args...)
}

// Clients in each language create topics, produce records, and consume them in groups.
func TestClients(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	addr := c.addrs[0]
	t.Run("java", func(t *testing.T) {
		require.Contains(t, run(t, "clients", nil, "../../harness/kafka/kafka.sh", "tool", "Orders.java", addr), "ok")
	})
	t.Run("streams", func(t *testing.T) {
		require.Contains(t, run(t, "clients", nil, "../../harness/kafka/kafka.sh", "tool", "WordCount.java", addr, t.TempDir()), "ok")
	})
	t.Run("python", func(t *testing.T) {
		require.Contains(t, runPython(t, "clients/clients.py", addr), "ok")
	})
	t.Run("javascript", func(t *testing.T) {
		modules := install.Npm(t, "kafkajs", "kafkajs@2.2.4")
		require.Contains(t, run(t, "clients", []string{"NODE_PATH=" + modules}, "node", "client.js", addr), "ok")
	})
	t.Run("kcat", func(t *testing.T) {
		for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
			run(t, "", nil, "bash", "-c", "seq 100 | kcat -b "+addr+" -P -t kcat-"+codec+" -z "+codec)
			require.Len(t, strings.Fields(run(t, "", nil, "kcat", "-b", addr, "-C", "-t", "kcat-"+codec, "-e", "-q")), 100)
		}
	})
	t.Run("sarama", func(t *testing.T) { testSarama(t, addr) })
	t.Run("kafka-go", func(t *testing.T) { testKafkaGo(t, addr) })
	harness.Eventually(t, time.Minute, "the group's lag is reported", func(ctx context.Context) error {
		var series int
		for _, n := range c.Nodes {
			m, err := n.Metrics(ctx)
			if err != nil {
				return err
			}
			series += len(m.Select("streamhouse_consumer_lag", harness.Labels{"consumer_group": "kafka-go", "topic": "kafka-go"}))
		}
		if series != 1 {
			return fmt.Errorf("got %d series, want 1", series)
		}
		return nil
	})
}

func testSarama(t *testing.T, addr string) {
	t.Helper()
	cfg := sarama.NewConfig()
	cfg.Producer.Return.Successes, cfg.Producer.Compression = true, sarama.CompressionLZ4
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
	producer, err := sarama.NewSyncProducer([]string{addr}, cfg)
	require.NoError(t, err)
	for range 100 {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: "sarama", Key: sarama.StringEncoder("k"), Value: sarama.StringEncoder("v")})
		require.NoError(t, err)
	}
	require.NoError(t, producer.Close())
	group, err := sarama.NewConsumerGroup([]string{addr}, "sarama", cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	h := &saramaHandler{done: cancel}
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{"sarama"}, h); err != nil && !errors.Is(err, context.Canceled) {
			require.NoError(t, err)
		}
	}
	require.Equal(t, 100, h.read)
	require.NoError(t, group.Close())
}

type saramaHandler struct {
	read int // the topic has one partition, so only one goroutine updates this
	done func()
}

func (*saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *saramaHandler) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		s.MarkMessage(m, "")
		if h.read++; h.read == 100 {
			s.Commit()
			h.done()
		}
	}
	return nil
}

func testKafkaGo(t *testing.T, addr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w := &kafka.Writer{Addr: kafka.TCP(addr), Topic: "kafka-go", AllowAutoTopicCreation: true, BatchTimeout: time.Millisecond, RequiredAcks: kafka.RequireAll}
	require.Eventually(t, func() bool { return w.WriteMessages(ctx, kafka.Message{Value: []byte("0")}) == nil }, time.Minute, time.Millisecond)
	require.NoError(t, w.WriteMessages(ctx, kafka.Message{Value: []byte("1")}))
	require.NoError(t, w.Close())
	r := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{addr}, GroupID: "kafka-go", Topic: "kafka-go", StartOffset: kafka.FirstOffset})
	for _, want := range []string{"0", "1"} {
		m, err := r.ReadMessage(ctx)
		require.NoError(t, err)
		require.Equal(t, want, string(m.Value))
	}
	require.NoError(t, r.Close())
}

// franzTests selects the franz-go tests that need a broker, except for TestConsumeRegex, which expects the
// __consumer_offsets topic, and TestTxnEtl, which TestFranzGoTransactions runs. Never remove a test from this list.
const franzTests = `^(TestPing|TestProcessHooks|TestIssue(1034|325|337|434|523|648|810|865)|TestConsumeTopicRetrieval(_Many)?|TestDirectPartitionPurge|` +
	`TestAddRemovePartitions|TestPauseIssue(489|Oct2023)|TestGroupSimple|TestClient_Produce(LargeMessages)?|TestGroupETL)$`

// franz-go's own tests pass.
func TestFranzGo(t *testing.T) {
	c := startCluster(t)
	binary := filepath.Join(t.TempDir(), "kgo.test")
	run(t, "", nil, "go", "test", "-vet=off", "-c", "-o", binary, "github.com/twmb/franz-go/pkg/kgo")
	out := run(t, "", []string{"KGO_SEEDS=" + c.addrs[0], "KGO_TEST_RF=3", "KGO_TEST_RECORDS=5000"}, binary, "-test.run", franzTests, "-test.v", "-test.timeout", "4m")
	passed := regexp.MustCompile(`(?m)^--- PASS: `).FindAllString(out, -1)
	require.Len(t, passed, 20, out)
	require.NotContains(t, out, "--- SKIP")
}
