package benchmarks

import (
	"bytes"
	"context"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// readerRounds is even, so that each of two sides runs first equally often.
const readerRounds = 6

// BenchmarkReaders checks that the cost of reading depends neither on the node nor much on the number of partitions.
func BenchmarkReaders(b *testing.B) {
	start := newSystems(b, setup{})
	b.Run("streams", func(b *testing.B) { compareStreamReaders(b, start(b)) })
	b.Run("go-client", func(b *testing.B) { compareWideConsumers(b, start(b), start(b)) })
	b.Run("new-group", func(b *testing.B) { compareNewGroups(b, start(b)) })
	b.Run("idle", func(b *testing.B) { measureIdleReaders(b, start(b)) })
}

// newTail creates a topic that the Go client writes to through its leaders.
func (s *system) newTail(b *testing.B, partitions int32, rate float64) (t *tail, topic string) {
	b.Helper()
	topic, _ = s.newTopicWith(b, partitions)
	w := goClientWriters(s.cluster.Client(client.Config{}))(b, tailOptions(topic, 1<<10))
	t = &tail{system: s, rate: rate, writers: []*writer{w}}
	t.round(b) // The producer must first discover the leaders.
	return t, topic
}

// streamConsumer is one call of ConsumeStream.
type streamConsumer struct {
	stream streamhousev1.StreamHouseService_ConsumeStreamClient
	cancel context.CancelFunc
}

// openStream follows partition 0 of a topic from an offset.
func openStream(b *testing.B, n *harness.Node, topic string, offset int64) consumer {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	stream, err := n.ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: topic, Offset: offset, Follow: true})
	require.NoError(b, err)
	return streamConsumer{stream, cancel}
}

func (c streamConsumer) poll(ctx context.Context, f func(int32, int64, []byte)) error {
	defer context.AfterFunc(ctx, c.cancel)()
	res, err := c.stream.Recv()
	for _, r := range res.GetRecords() {
		f(0, r.GetOffset(), r.GetValue())
	}
	return err
}

func (c streamConsumer) close() { c.cancel() }

func compareStreamReaders(b *testing.B, s *system) {
	b.Helper()
	const readers = 100
	t, topic := s.newTail(b, 1, 50)
	leader := leaders(s.cluster, s.cluster.Topic(topic))[0]
	through := func(n *harness.Node) func() sample {
		return func() sample {
			withoutReaders, streams := t.round(b), make([]consumer, readers)
			for i := range streams {
				streams[i] = openStream(b, n, topic, t.writers[0].acked.Load()) // A new topic has one record, so this is the last offset.
			}
			t.follow(b, 1, streams...)
			defer t.closeReaders()
			m := t.round(b)
			m[nodeCPU] -= withoutReaders[nodeCPU]
			return m
		}
	}
	sides := interleave(b, readerRounds, through(s.cluster.Others(leader)[0]), through(leader))
	require.Equal(b, leader.ID, leaders(s.cluster, s.cluster.Topic(topic))[0].ID, "the leader has changed")

	const label = "each of 100 stream readers, through a follower vs. the leader"
	far, near := samples(sides[0]), samples(sides[1])
	checkRatio(b, label+cpuSuffix, "µs/record", atMost(1.5), far.scaled(nodeCPU, 1e-3/readers), near.scaled(nodeCPU, 1e-3/readers))
	checkRatio(b, label+p99Suffix, "ms", nil, far.of(endToEndP99), near.of(endToEndP99))
}

func compareWideConsumers(b *testing.B, first, second *system) {
	b.Helper()
	const rate = 200
	side := func(s *system, partitions int32) func() sample {
		partitions = fullOrShort(partitions, partitions/100)
		t, topic := s.newTail(b, partitions, rate)
		return func() sample {
			p, written := startConsumerProcess(b, s.cluster, topic), t.writers[0].acked.Load()
			defer t.closeReaders() // An idle consumer would burden the rounds of the other side.
			t.follow(b, int(partitions)+int(written), p)
			before := cpuClock(b, p.cmd.Process.Pid)
			m := t.round(b)
			m[clientCPU] = float64(cpuClock(b, p.cmd.Process.Pid)-before) / float64(t.writers[0].acked.Load()-written)
			return m
		}
	}
	sides := interleave(b, readerRounds, side(first, 10_000), side(second, 1000))

	const label = "Go client's consumer at 200 records/s, 10,000 partitions vs. 1,000"
	wide, narrow := samples(sides[0]), samples(sides[1])
	checkRatio(b, label+": CPU time", "% of a core", atMost(2), wide.percentOfCore(clientCPU, rate), narrow.percentOfCore(clientCPU, rate))
	checkRatio(b, label+p99Suffix, "ms", atMost(2), wide.of(endToEndP99), narrow.of(endToEndP99))
}

func compareNewGroups(b *testing.B, s *system) {
	b.Helper()
	side := func(partitions int32) func() float64 {
		partitions = fullOrShort(partitions, partitions/100)
		topic, _ := s.newTopicWith(b, partitions)
		return func() float64 {
			group, addrs := topicNames(1)[0], strings.Join(s.cluster.Addrs(), ",")
			cmd := exec.CommandContext(b.Context(), harness.Binary(b), "consume", topic, "--group", group, "--addr", addrs, "-o", "json")
			var stderr strings.Builder
			cmd.Env, cmd.Stderr = harness.ChildEnv(), &stderr
			out, err := cmd.Output()
			require.NoError(b, err, &stderr)
			require.Equal(b, int(partitions), bytes.Count(out, []byte("\n")), "the command must print one record of each partition")
			return (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
		}
	}
	sides := interleave(b, readerRounds, side(2000), side(200))
	checkRatio(b, "consume with a new group, 2,000 partitions vs. 200: CPU time of the command", "s", atMost(12), sides[0], sides[1])
}
