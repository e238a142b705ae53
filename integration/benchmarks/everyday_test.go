package benchmarks

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness/samplelogs"
)

// everydayRounds is even, so that each of two systems runs first equally often.
const everydayRounds = 8

// The label of a row consists of the baseline, a load and a suffix.
const (
	lz4Load           = "log lines with lz4"
	zstdLoad          = "log lines with zstd"
	smallBatchesLoad  = "log lines with lz4 in batches of 16 KiB"
	manyProducersLoad = "100 producers with one record of 1 KiB in flight each"

	cpuSuffix        = ": CPU time of the nodes"
	throughputSuffix = ": throughput"
	compilerSuffix   = ": share of the JIT compilers in Kafka's CPU time"
)

// mainEverydayRows returns the rows that the performance page shows.
func mainEverydayRows() (labels []string) {
	for _, suffix := range []string{cpuSuffix, throughputSuffix} {
		for _, load := range []string{lz4Load, zstdLoad, smallBatchesLoad, manyProducersLoad} {
			labels = append(labels, againstKafka+load+suffix)
		}
	}
	return labels
}

// everydayLoad is a workload whose cost lies in its requests and their validation, and not in the disk's bandwidth.
type everydayLoad struct {
	workload
	name, label string
	values      [][]byte // nil for random bytes
	opts        []kgo.Opt
	// maxCPU is the target for the nodes' CPU time, relative to Apache Kafka's.
	maxCPU float64
}

func everydayLoads(b *testing.B) []everydayLoad {
	b.Helper()
	var lines [][]byte
	for _, path := range samplelogs.Write(b) {
		text, err := os.ReadFile(path)
		require.NoError(b, err)
		lines = append(lines, bytes.Split(text, []byte("\n"))...)
	}
	logs := workload{1, 20_000, len(bytes.Join(lines, nil)) / len(lines), roundBytes() / 10}
	lz4, zstd := kgo.ProducerBatchCompression(kgo.Lz4Compression()), kgo.ProducerBatchCompression(kgo.ZstdCompression())
	return []everydayLoad{
		{workload{100, 1, 1 << 10, roundBytes() / 60}, "producers=100", manyProducersLoad, nil, []kgo.Opt{noLinger}, 0.75},
		{logs, "batch=16KiB", smallBatchesLoad, lines, []kgo.Opt{noLinger, lz4, kgo.ProducerBatchMaxBytes(16 << 10)}, 0.6},
		{logs, "lz4", lz4Load, lines, []kgo.Opt{noLinger, lz4}, 0.85},
		{logs, "zstd", zstdLoad, lines, []kgo.Opt{noLinger, zstd}, 0.95},
	}
}

// connect creates a topic and its producers. Each call of round measures their writes, including the uploads.
func (l *everydayLoad) connect(b *testing.B, s *system) (round func() sample, stop func()) {
	b.Helper()
	topic, remove := s.newTopic(b)
	round, disconnect := l.connectTo(b, s, topic)
	return round, func() {
		disconnect()
		remove()
	}
}

// connectTo is like connect for an existing topic.
func (l *everydayLoad) connectTo(b *testing.B, s *system, topic string) (round func() sample, stop func()) {
	b.Helper()
	write, stop := l.start(b, func(b *testing.B, o options) *writer {
		b.Helper()
		o.values = l.values
		return s.writers(topic, l.opts...)(b, o)
	})
	round = func() sample {
		quiesce(b)
		return s.measure(b, l.bytes, func() {
			write()
			s.finishUploads(b, topic)
		})
	}
	return round, stop
}

// perRecord returns the nodes' CPU time in microseconds for each record, and the records per second.
func (l *everydayLoad) perRecord(rounds samples) (micros, rates []float64) {
	for _, m := range rounds {
		micros = append(micros, m[nodeCPU]*float64(l.recordBytes)/1e3)
		rates = append(rates, m[mbPerSecond]*1e6/float64(l.recordBytes))
	}
	return micros, rates
}

// measureEveryday is the Everyday part of BenchmarkCompare.
func measureEveryday(b *testing.B) {
	if !b.Run("upload", func(b *testing.B) { addResult(measureUpload(b)) }) {
		return // The table cannot be published anymore.
	}
	compareEveryday(b, againstKafka, startStreamHouse(b, setup{}).warm(b), startApacheKafka(b, setup{}))
}

// warmWithAll runs the loads in turn, so that a JVM compiles code that suits all of them.
func (s *system) warmWithAll(b *testing.B, topic string, loads []everydayLoad) {
	b.Helper()
	rounds, stops := make([]func() sample, len(loads)), make([]func(), len(loads))
	for i := range loads {
		rounds[i], stops[i] = loads[i].connectTo(b, s, topic)
	}
	warmUntilCompiled(b, *warmUpLimit*3/2, rounds...)
	for _, stop := range stops {
		stop()
	}
}

// compareEveryday runs the everyday loads against two systems.
func compareEveryday(b *testing.B, baseline string, ours, theirs *system) {
	b.Helper()
	loads := everydayLoads(b)
	// Apache Kafka keeps one topic until it stops. Replacing the topic would give its JIT compilers new work, and further
	// topics would add to the cost of its followers' fetches.
	var kafkaTopic string
	if theirs.apache != nil {
		kafkaTopic, _ = theirs.newTopic(b)
		theirs.warmWithAll(b, kafkaTopic, loads)
	}
	for _, l := range loads {
		b.Run(l.name, func(b *testing.B) {
			var theirRound func() sample
			var stopTheirs func()
			var want *target
			if theirs.apache != nil {
				want = atMost(l.maxCPU)
				theirRound, stopTheirs = l.connectTo(b, theirs, kafkaTopic)
				warmUntilCompiled(b, *warmUpLimit/4, theirRound)
			} else {
				theirRound, stopTheirs = l.connect(b, theirs)
			}
			ourRound, stopOurs := l.connect(b, ours)
			sides := interleave(b, everydayRounds, ourRound, theirRound)
			stopOurs()
			stopTheirs()

			our, their, label := samples(sides[0]), samples(sides[1]), baseline+l.label
			ourMicros, ourRates := l.perRecord(our)
			theirMicros, theirRates := l.perRecord(their)
			addRatio(b, label+cpuSuffix, "µs/record", want, ourMicros, theirMicros)
			addRatio(b, label+throughputSuffix, "records/s", nil, ourRates, theirRates)
			addRatio(b, label+": resident memory of the nodes", "MB", nil, our.of(nodeMemory), their.of(nodeMemory))
			if theirs.apache != nil {
				addResult(result{label: label + compilerSuffix, value: their.compilerPercent(), unit: "%", target: atMost(maxCompilerPercent)})
			}
		})
	}
}
