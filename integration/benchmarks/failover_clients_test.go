package benchmarks

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

const librdkafkaVersion = "2.16.2"

// The clients whose failover is measured.
const (
	goClientName   = "Go client"
	javaName       = "Java client"
	librdkafkaName = "librdkafka"
	franzGoName    = "franz-go"
)

// sendFunc hands a record to a producer. Its value is the line that newLine returns.
type sendFunc func(r *client.Record) error

// startFunc starts a producer with default settings, which reports the outcome of each record to gaps.
type startFunc func(b *testing.B, gaps *ackGaps) sendFunc

// newLine returns a record whose value has its partition and timestamp, so that another process can report them.
func newLine(partition int32) *client.Record {
	now := time.Now()
	return &client.Record{Topic: topicName, Partition: partition, Timestamp: now, Value: fmt.Appendf(nil, "%d %d", partition, now.UnixNano())}
}

// parseLine is the inverse of newLine. Any other line is an error message.
func parseLine(line string) (*client.Record, error) {
	var partition int32
	var nanos int64
	if _, err := fmt.Sscan(line, &partition, &nanos); err != nil {
		return nil, errors.New(line)
	}
	return &client.Record{Partition: partition, Timestamp: time.Unix(0, nanos)}, nil
}

func goClientProducer(c *harness.Cluster) startFunc {
	return func(b *testing.B, gaps *ackGaps) sendFunc {
		b.Helper()
		p, err := client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{Partitioner: client.Manual})
		require.NoError(b, err)
		b.Cleanup(func() { _ = p.Close(b.Context()) }) // The context has ended, so the last records fail.
		return func(r *client.Record) error { return p.Produce(b.Context(), r, gaps.observe) }
	}
}

// kafkaProducers returns the Kafka clients by name. With -short, it leaves out those that must be installed.
func kafkaProducers(b *testing.B, addrs []string) map[string]startFunc {
	b.Helper()
	all := map[string]startFunc{franzGoName: franzGoProducer(addrs)}
	if testing.Short() {
		return all
	}
	source, err := filepath.Abs("testdata/LineProducer.java")
	require.NoError(b, err)
	all[javaName] = lineProducer(addrs, install.Java(b, kafka.Version(), source))
	python, packages := install.Pip(b, "confluent-kafka-"+librdkafkaVersion, "confluent-kafka=="+librdkafkaVersion)
	all[librdkafkaName] = lineProducer(addrs, []string{python, "testdata/line_producer.py"}, "PYTHONPATH="+packages)
	return all
}

func franzGoProducer(addrs []string) startFunc {
	return func(b *testing.B, gaps *ackGaps) sendFunc {
		b.Helper()
		timestamp := func() string { return time.Now().Format(time.StampMilli) + " " }
		cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.WithLogger(kgo.BasicLogger(createClientLog(b, franzGoName), kgo.LogLevelInfo, timestamp)))
		require.NoError(b, err)
		b.Cleanup(cl.Close)
		return func(r *client.Record) error {
			record := &kgo.Record{Topic: r.Topic, Partition: r.Partition, Value: r.Value}
			cl.Produce(b.Context(), record, func(_ *kgo.Record, err error) { gaps.observe(r, err) })
			return nil
		}
	}
}

// lineProducer runs a program with the interface of testdata/LineProducer.java.
func lineProducer(addrs, command []string, env ...string) startFunc {
	return func(b *testing.B, gaps *ackGaps) sendFunc {
		b.Helper()
		cmd := exec.CommandContext(b.Context(), command[0], command[1:]...)
		cmd.Args = append(cmd.Args, strings.Join(addrs, ","), topicName)
		cmd.Env, cmd.Stderr = append(os.Environ(), env...), createClientLog(b, filepath.Base(command[0]))
		in, inErr := cmd.StdinPipe()
		out, outErr := cmd.StdoutPipe()
		require.NoError(b, errors.Join(inErr, outErr, cmd.Start()))
		var wg sync.WaitGroup
		b.Cleanup(wg.Wait)
		wg.Go(func() {
			for lines := bufio.NewScanner(out); lines.Scan(); {
				gaps.observe(parseLine(lines.Text()))
			}
			_ = cmd.Wait() // The context has killed it.
		})
		return func(r *client.Record) error {
			_, err := fmt.Fprintf(in, "%s\n", r.Value)
			return err
		}
	}
}

// createClientLog creates a file that `go test -artifacts` preserves.
func createClientLog(b *testing.B, name string) *os.File {
	b.Helper()
	f, err := os.CreateTemp(b.ArtifactDir(), name+"-*.log")
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, f.Close()) })
	return f
}
