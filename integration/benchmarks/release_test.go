package benchmarks

import (
	"flag"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// latestRelease is the commit of the release that BenchmarkRelease uses as its baseline.
const latestRelease = "ae9a33c1"

var baselineBinary = flag.String("baseline", "", "path of a binary that BenchmarkRelease uses instead of the latest release")

// BenchmarkRelease runs commits, failovers and the workloads of the Apache Kafka comparison against this version and
// the latest release, in alternating rounds. The variation from day to day is larger than most regressions, so only a
// ratio within one run can reveal a regression.
func BenchmarkRelease(b *testing.B) {
	type side struct {
		cluster *harness.Cluster
		kafka   []string
		grpc    *client.Client
	}
	start := func(b *testing.B, binary string, extraFlags map[string]string) side {
		b.Helper()
		c, addrs := startWithBinary(b, binary, extraFlags)
		return side{c, addrs, c.Client(client.Config{})}
	}
	baseline := *baselineBinary
	if baseline == "" {
		baseline = harness.ToolPath(b, filepath.Join("released", latestRelease, "streamhouse"))
	}
	// pair starts both clusters and returns one comparison for each protocol.
	pair := func(b *testing.B, extraFlags map[string]string) (ours, theirs side, byKafka, byGRPC comparison) {
		b.Helper()
		ours, theirs = start(b, "", extraFlags), start(b, baseline, extraFlags)
		both := []*harness.Cluster{ours.cluster, theirs.cluster}
		return ours, theirs, comparison{both, "baseline, Kafka client", kafkaWriters(ours.kafka, noLinger), kafkaWriters(theirs.kafka, noLinger)},
			comparison{both, "baseline, Go client", goClientWriters(ours.grpc), goClientWriters(theirs.grpc)}
	}

	b.Run("commit", func(b *testing.B) {
		ours, theirs, byKafka, _ := pair(b, nil)
		byKafka.compareCommits(b, ours.kafka, theirs.kafka)
	})
	b.Run("consume", func(b *testing.B) {
		ours, theirs, byKafka, byGRPC := pair(b, map[string]string{"tail-bytes": "2GiB"})
		for _, writers := range []writerFactory{byKafka.ours, byKafka.theirs} {
			writers(b, options{window: 5000, recordBytes: 1 << 10}).fill(int(comparedRecords()))
		}
		compare := func(name string, d comparison, read func(*testing.B, side) float64) {
			b.Run(name, func(b *testing.B) {
				passes := func(s side) func() float64 { return medianOfPasses(func() float64 { return read(b, s) }) }
				d.runRounds(b, "consume from memory", "MB/s", nil, passes(ours), passes(theirs))
			})
		}
		compare("kafka", byKafka, func(b *testing.B, s side) float64 { b.Helper(); return kafkaConsume(b, s.kafka, comparedRecords()) })
		compare("grpc", byGRPC, func(b *testing.B, s side) float64 { b.Helper(); return consumeRate(b, s.grpc) })
	})
	b.Run("drain", func(b *testing.B) { compareDrainWithRelease(b, baseline) })
	b.Run("everyday", func(b *testing.B) {
		compareEveryday(b, "baseline: ", startStreamHouse(b, setup{}).warm(b), startStreamHouse(b, setup{binary: baseline}).warm(b))
	})
	b.Run("export", func(b *testing.B) { compareExportWithRelease(b, baseline) })
	b.Run("failed-jobs", func(b *testing.B) { compareFailedJobsWithRelease(b, baseline) })
	b.Run("failover", func(b *testing.B) { compareFailoverWithRelease(b, baseline) })
	b.Run("fixed-rates", func(b *testing.B) { compareFixedRatesWithRelease(b, baseline) })
	b.Run("search", func(b *testing.B) { compareSearchWithRelease(b, baseline) })
	b.Run("single-records", func(b *testing.B) { compareSingleRecords(b, baseline) })
	b.Run("sustained", func(b *testing.B) {
		ours, theirs := startStreamHouse(b, setup{s3: true}).warm(b), startStreamHouse(b, setup{s3: true, binary: baseline}).warm(b)
		our, their := compareWrites(b, "baseline: "+s3Workload, nil, standardWorkload(), ours, theirs)
		addRatio(b, "baseline: "+s3Workload+cpuSuffix, "s/GB", nil, our.of(nodeCPU), their.of(nodeCPU))
	})
	b.Run("produce", func(b *testing.B) {
		ours, theirs, byKafka, byGRPC := pair(b, nil)
		warmUp(b, byKafka.ours, fullOrShort(10*time.Second, 0))
		warmUp(b, byKafka.theirs, fullOrShort(10*time.Second, 0))
		b.Run("cpu", func(b *testing.B) { // Unlike throughput, CPU time does not depend on when the kernel writes pages back.
			ourWriter, theirWriter := byKafka.writers(b, options{window: 5000, recordBytes: 1 << 10})
			cost := func(c *harness.Cluster, w *writer) func() float64 {
				return func() float64 {
					before := cpuSeconds(b, c)
					w.fill(int(comparedRecords()))
					quiesce(b, c)
					return (cpuSeconds(b, c) - before) / float64(comparedRecords()<<10) * 1e9
				}
			}
			byKafka.runRounds(b, "produce, CPU time of all nodes", "s/GB", nil, cost(ours.cluster, ourWriter), cost(theirs.cluster, theirWriter))
		})
		byKafka.compareThroughput(b, options{window: 500, recordBytes: 1 << 10}, nil)
		byKafka.compareThroughput(b, options{window: 5000, recordBytes: 1 << 10}, nil)
		byKafka.compareThroughput(b, options{window: 500, recordBytes: 16 << 10}, nil)
		byKafka.compareLatency(b, nil)
		byKafka.compareEndToEnd(b, ours.kafka, theirs.kafka, 1000, 50)
		b.Run("grpc", func(b *testing.B) { byGRPC.compareThroughput(b, options{window: 5000, recordBytes: 1 << 10}, nil) })
	})
}

// compareFailoverWithRelease compares the pauses of a producer after kill -9 of a leader. Election timeouts are random,
// so a small difference shows only in many kills.
func compareFailoverWithRelease(b *testing.B, baseline string) {
	b.Helper()
	side := func(binary string) func() float64 {
		c, _ := startWithBinary(b, binary, nil)
		cl := c.Client(client.Config{})
		return func() float64 {
			var s ackGaps
			defer s.write(b, cl)() // The other side must not share the cores with this load.
			return s.failOver(b, c).Seconds()
		}
	}
	const label = "baseline: failover after kill -9 of a leader at 3000 records/s, "
	seconds := interleave(b, 60, side(""), side(baseline))
	ours, theirs := seconds[0], seconds[1]
	logPairedRatio(b, ours, theirs)
	addRatio(b, label+"median", "s", nil, ours, theirs)
	addRatio(b, label+"maximum", "s", nil, []float64{slices.Max(ours)}, []float64{slices.Max(theirs)})
}

// compareSingleRecords compares the CPU time of the nodes for each record, with one record in each request.
func compareSingleRecords(b *testing.B, baseline string) {
	b.Helper()
	ours, ourAddrs := newPathCluster(b, 3, "", nil)
	theirs, theirAddrs := newPathCluster(b, 3, baseline, nil)
	d, theirPaths := comparison{clusters: []*harness.Cluster{ours, theirs}, baselineName: "baseline"}, singleRecordPaths(b, theirAddrs)
	for i, p := range singleRecordPaths(b, ourAddrs) {
		b.Run(p.name, func(b *testing.B) {
			cost := func(c *harness.Cluster, p path) func() float64 {
				p.run(b, c, roundDuration()) // New clients must first discover the leaders.
				return func() float64 {
					before := cpuSeconds(b, c)
					records := p.run(b, c, roundDuration()/4)
					return (cpuSeconds(b, c) - before) / float64(records) * 1e6
				}
			}
			d.runNRounds(b, 30, p.name+": CPU time of all nodes", "µs/record", nil, cost(ours, p), cost(theirs, theirPaths[i]))
		})
	}
}

// startWithBinary starts a cluster with a topic of 12 partitions, and returns the cluster and its Kafka addresses. If
// binary is empty, the nodes run this version.
func startWithBinary(b *testing.B, binary string, extraFlags map[string]string) (*harness.Cluster, []string) {
	b.Helper()
	c := harness.NewCluster(b, harness.Options{Plaintext: true, Flags: flags(extraFlags)})
	bypassProxy(c)
	for _, n := range c.Nodes {
		n.Binary = binary
	}
	addrs := startForKafka(c)
	spreadLeaders(b, c, 12)
	return c, addrs
}

// medianOfPasses returns a function that reads several times, because one pass is too short for a stable result.
func medianOfPasses(read func() float64) func() float64 {
	return func() float64 {
		rates := make([]float64, fullOrShort(5, 1))
		for i := range rates {
			rates[i] = read()
		}
		return median(rates)
	}
}
