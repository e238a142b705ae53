package benchmarks

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
)

// fixedRounds is even, so that each of two systems runs first equally often.
const fixedRounds = 8

// The label of a row consists of the baseline, a load, a client and a suffix.
const (
	slowLoad           = "50 records/s"
	mediumLoad         = "1,000 records/s"
	fastLoad           = "10,000 records/s of 200 bytes, two producers and two groups"
	manyGroupsLoad     = "100 records/s, 20 groups"
	manyPartitionsLoad = "100 records/s, 1,000 partitions, two groups"

	p99Suffix      = ": end-to-end p99"
	switchesSuffix = ": context switches of the nodes"
)

// fixedLoad is a workload that leaves the nodes CPU time to spare. Each group has one member.
type fixedLoad struct {
	name, label       string
	rate              float64
	recordBytes       int
	partitions        int32
	producers, groups int
	// The targets apply to franz-go.
	ofKafka, ofRelease fixedTargets
}

type fixedTargets struct{ cpu, p99 *target }

var fixedLoads = []fixedLoad{
	{"rate=50", slowLoad, 50, 1 << 10, 12, 1, 1, fixedTargets{cpu: atMost(0.25)}, fixedTargets{cpu: atMost(0.8)}},
	{"rate=1k", mediumLoad, 1000, 1 << 10, 12, 1, 1, fixedTargets{cpu: atMost(0.4)}, fixedTargets{cpu: atMost(0.85)}},
	{"rate=10k", fastLoad, 10_000, 200, 12, 2, 2, fixedTargets{cpu: atMost(0.4)}, fixedTargets{cpu: atMost(0.9)}},
	{"groups=20", manyGroupsLoad, 100, 1 << 10, 12, 1, 20, fixedTargets{atMost(0.3), atMost(1)}, fixedTargets{}},
	{"partitions=1000", manyPartitionsLoad, 100, 1 << 10, 1000, 1, 2, fixedTargets{cpu: atMost(0.25)}, fixedTargets{atMost(1), atMost(1)}},
}

// fixedClient is a client library with a route to the nodes.
type fixedClient struct {
	name, label string
	writer      func(b *testing.B, s *system, o options) *writer
	// member returns a member of a new group, which starts at the first record.
	member func(b *testing.B, s *system, topic, group string) consumer
}

func franzGo(memberOpts ...kgo.Opt) fixedClient {
	return fixedClient{
		name: "client=kafka",
		writer: func(b *testing.B, s *system, o options) *writer {
			b.Helper()
			return s.writers(o.topic)(b, o)
		},
		member: func(b *testing.B, s *system, topic, group string) consumer {
			b.Helper()
			return kafkaConsumer{kafkaClient(b, s.addrs, append(memberOpts, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group))...)}
		},
	}
}

var goThroughFollowers = fixedClient{
	name: "client=go", label: ", Go client through followers",
	writer: func(b *testing.B, s *system, o options) *writer {
		b.Helper()
		return goClientWriters(s.clientOfFollowers())(b, o)
	},
	member: func(b *testing.B, s *system, topic, group string) consumer {
		b.Helper()
		return newGoConsumer(b, s.clientOfFollowers(), client.ConsumerConfig{Topics: []string{topic}, Group: group})
	},
}

var fixedClients = []fixedClient{franzGo(), goThroughFollowers}

// clientOfFollowers returns a client that reaches the next node whenever it dials one. It addresses each request to a
// leader, so every request arrives at a follower. A client of a single node would still meet a third of the leaders.
func (s *system) clientOfFollowers() *client.Client {
	addrs := s.cluster.Addrs()
	return s.cluster.Client(client.Config{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		i := slices.Index(addrs, addr)
		if i < 0 {
			return nil, fmt.Errorf("the client dialed %s; expected one of %q", addr, addrs)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addrs[(i+1)%len(addrs)])
	}})
}

// mainFixedRateRows returns the rows that the performance page shows.
func mainFixedRateRows() (labels []string) {
	for _, c := range fixedClients {
		for _, suffix := range []string{cpuSuffix, p99Suffix} {
			for _, l := range fixedLoads {
				labels = append(labels, againstKafka+l.label+c.label+suffix)
			}
		}
	}
	return labels
}

// connect creates a topic with its producers and groups, and runs a first round, in which they discover the leaders.
func (l *fixedLoad) connect(b *testing.B, s *system, c fixedClient) (round func() sample, stop func()) {
	b.Helper()
	t := &tail{system: s, rate: l.rate}
	topic, remove := s.newTopicWith(b, l.partitions)
	for range l.producers {
		t.writers = append(t.writers, c.writer(b, s, tailOptions(topic, l.recordBytes)))
	}
	members := make([]consumer, l.groups)
	for i := range members {
		members[i] = c.member(b, s, topic, fmt.Sprintf("%s-%d", topic, i))
	}
	t.follow(b, int(l.partitions), members...)
	t.round(b)
	return func() sample { return t.round(b) }, func() {
		t.closeReaders()
		for _, w := range t.writers {
			w.close()
		}
		remove()
	}
}

// compare measures the load in alternating rounds. Apache Kafka always has franz-go as its client.
func (l *fixedLoad) compare(b *testing.B, baseline string, c fixedClient, want fixedTargets, ours, theirs *system) {
	b.Helper()
	theirClient := c
	if theirs.apache != nil {
		theirClient = franzGo()
	}
	theirRound, stopTheirs := l.connect(b, theirs, theirClient)
	defer stopTheirs()
	if theirs.apache != nil {
		warmUntilNoBetter(b, 0, *warmUpLimit/2, theirRound)
	}
	ourRound, stopOurs := l.connect(b, ours, c)
	defer stopOurs()
	sides := interleave(b, fixedRounds, ourRound, theirRound)

	our, their, label := samples(sides[0]), samples(sides[1]), baseline+l.label+c.label
	if c.name != franzGo().name {
		want = fixedTargets{}
	}
	logPairedRatio(b, our.of(nodeCPU), their.of(nodeCPU))
	addRatio(b, label+cpuSuffix, "% of a core", want.cpu, our.percentOfCore(nodeCPU, l.rate), their.percentOfCore(nodeCPU, l.rate))
	addRatio(b, label+p99Suffix, "ms", want.p99, our.of(endToEndP99), their.of(endToEndP99))
	addRatio(b, label+switchesSuffix, "per record", nil, our.scaled(nodeSwitches, 1e-9), their.scaled(nodeSwitches, 1e-9))
	if theirs.apache != nil {
		addResult(result{label: label + compilerSuffix, value: their.compilerPercent(), unit: "%", target: atMost(maxCompilerPercent)})
	}
}

// eachFixedRow runs a benchmark for each load and client. The loads differ only in their numbers, so -short runs the
// one that has several producers and groups.
func eachFixedRow(b *testing.B, row func(b *testing.B, l *fixedLoad, c fixedClient)) {
	b.Helper()
	for _, l := range fullOrShort(fixedLoads, fixedLoads[2:3]) {
		for _, c := range fixedClients {
			b.Run(l.name+"/"+c.name, func(b *testing.B) { row(b, &l, c) })
		}
	}
}

// measureFixedRates is the FixedRates part of BenchmarkCompare.
func measureFixedRates(b *testing.B) {
	b.Helper()
	ours, theirs := newSystems(b, setup{}), startApacheKafka(b, setup{})
	// A JVM compiles a method after thousands of calls, which would take hours with the requests of the slower loads.
	const often = 100 * time.Millisecond
	busy := fixedLoad{rate: 2000, recordBytes: 1 << 10, partitions: systemPartitions, producers: 2, groups: 4}
	round, stop := busy.connect(b, theirs, franzGo(kgo.AutoCommitInterval(often), kgo.HeartbeatInterval(often)))
	warmUntilNoBetter(b, *warmUpLimit, *warmUpLimit*2, round)
	stop()
	eachFixedRow(b, func(b *testing.B, l *fixedLoad, c fixedClient) {
		b.Helper()
		l.compare(b, againstKafka, c, l.ofKafka, ours(b), theirs)
	})
}

// compareFixedRatesWithRelease is the fixed-rates part of BenchmarkRelease.
func compareFixedRatesWithRelease(b *testing.B, baseline string) {
	b.Helper()
	ours, theirs := newSystems(b, setup{}), newSystems(b, setup{binary: baseline})
	b.Run("idle", func(b *testing.B) {
		sides := interleave(b, fixedRounds, ours(b).idle(b), theirs(b).idle(b))
		our, their, label := samples(sides[0]), samples(sides[1]), "baseline: three idle nodes"
		logPairedRatio(b, our.of(nodeCPU), their.of(nodeCPU))
		addRatio(b, label+cpuSuffix, "% of a core", atMost(0.7), our.scaled(nodeCPU, 100), their.scaled(nodeCPU, 100))
		addRatio(b, label+switchesSuffix, "per second", nil, our.of(nodeSwitches), their.of(nodeSwitches))
	})
	eachFixedRow(b, func(b *testing.B, l *fixedLoad, c fixedClient) {
		b.Helper()
		l.compare(b, "baseline: ", c, l.ofRelease, ours(b), theirs(b))
	})
}

// idle creates a topic without clients, and returns a round whose costs are for one second instead of a GB.
func (s *system) idle(b *testing.B) (round func() sample) {
	b.Helper()
	s.cluster.CreateTopic(topicName, systemPartitions, nil)
	duration := tailRoundDuration()
	sleep(b.Context(), duration) // Let the work of the bootstrap finish.
	return func() sample { return s.measure(b, duration.Nanoseconds(), func() { sleep(b.Context(), duration) }) }
}

// warmUntilNoBetter repeats a round at a fixed rate for at least the given time, and until it no longer improves.
func warmUntilNoBetter(b *testing.B, least, limit time.Duration, round func() sample) {
	b.Helper()
	start, rounds := time.Now(), samples{round()}
	for !testing.Short() && (time.Since(start) < least || !rounds.noBetter() && time.Since(start) < limit) {
		rounds = append(rounds, round())
	}
	b.Logf("warm-up of %.0f s, warm: %t; %.0f µs/record; p99 %.1f ms; the JIT compilers used %.0f%% in the last round",
		time.Since(start).Seconds(), rounds.noBetter(), rounds.scaled(nodeCPU, 1e-3), rounds.of(endToEndP99),
		rounds[len(rounds)-1:].compilerPercent())
}

// noBetter reports whether the last three rounds are no better than the three before them, apart from the usual noise
// of each figure, and the JIT compilers are almost idle.
func (s samples) noBetter() bool {
	n := len(s)
	if n < 6 {
		return false
	}
	change := func(f figure) float64 { return median(s[n-3:].of(f)) / median(s[n-6:n-3].of(f)) }
	return change(nodeCPU) >= 0.97 && change(endToEndP99) >= 0.9 && s[n-3:].compilerPercent() <= maxCompilerPercent
}

func TestWarmUpAtAFixedRateLastsWhileRoundsImprove(t *testing.T) {
	warm := func(f figure, values ...float64) bool {
		rounds := slices.Repeat(samples{{nodeCPU: 100, endToEndP99: 10}}, len(values))
		for i, v := range values {
			rounds[i][f] = v
		}
		return rounds.noBetter()
	}
	require.False(t, warm(nodeCPU, 50, 50, 50, 50, 50), "too few rounds")
	require.False(t, warm(nodeCPU, 55, 54, 53, 52, 51, 50), "less CPU time")
	require.False(t, warm(endToEndP99, 20, 18, 16, 14, 12, 90), "a lower latency, with one stall")
	require.False(t, warm(compilerCPU, 50, 50, 50, 50, 50, 50), "busy compilers")
	require.True(t, warm(nodeCPU, 90, 50, 52, 49, 51, 40, 50), "noise")
}
