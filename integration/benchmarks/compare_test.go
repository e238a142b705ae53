package benchmarks

import (
	"flag"
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

var roundTime = flag.Duration("round-time", 2*time.Second, "how long a workload of a comparison runs in one round")

// roundDuration returns how long a workload runs in one round.
func roundDuration() time.Duration { return fullOrShort(*roundTime, 100*time.Millisecond) }

// BenchmarkCompare compares StreamHouse with other systems and with the limits of the machine. It reports missed
// targets, but fails only if a workload returns an error. With -update-docs, it publishes the results in the manual,
// where the FixedRates, Everyday, Sustained, Failover, Deployed and Transactions parts have tables of their own.
func BenchmarkCompare(b *testing.B) {
	if addrs := os.Getenv(envProbe); addrs != "" {
		serveProbe(b, strings.Split(addrs, ","))
		return
	}
	pages := newPublisher(b)
	apacheKafka := "Apache Kafka " + kafka.Version()
	if pages != nil {
		everydaySection.read(b, pages.root) // Report missing markers before the measurements.
		sustainedSection.read(b, pages.root)
	}
	firstFixed := len(report.results)
	if ok := b.Run("FixedRates", func(b *testing.B) {
		if pages != nil {
			fixedRatesSection.read(b, pages.root)
			section{resultsPage, fixedRatesSection.name, fixedRatesSection.command}.read(b, pages.root)
		}
		measureFixedRates(b)
	}); ok && pages != nil {
		pages.publish(b, fixedRatesSection, report.results[firstFixed:], apacheKafka)
	}
	firstEveryday := len(report.results)
	if ok := b.Run("Everyday", measureEveryday); ok && pages != nil {
		pages.publish(b, everydaySection, report.results[firstEveryday:], apacheKafka)
	}
	firstSustained := len(report.results)
	if ok := b.Run("Sustained", measureSustained); ok && pages != nil {
		pages.publish(b, sustainedSection, report.results[firstSustained:], apacheKafka)
	}
	firstFailover := len(report.results)
	if ok := b.Run("Failover", compareFailover); ok && pages != nil {
		pages.publish(b, failoverSection, report.results[firstFailover:], apacheKafka, "librdkafka "+librdkafkaVersion)
	}
	firstMigration := len(report.results)
	if ok := b.Run("Migration", compareMigrationPauses); ok && pages != nil {
		pages.publish(b, section{resultsPage, "migration", "make bench-compare PART=Migration"}, report.results[firstMigration:], apacheKafka)
	}
	first := len(report.results)
	b.Run("JetStream/sync=always", func(b *testing.B) { compareWithJetStream(b, "always") })
	b.Run("JetStream/sync=default", func(b *testing.B) { compareWithJetStream(b, "") })
	b.Run("Kafka/flush.messages=1", func(b *testing.B) { compareWithKafka(b, "log.flush.interval.messages=1") })
	b.Run("Kafka/defaults", func(b *testing.B) { compareWithKafka(b) })
	b.Run("Alone/disk-writes", measureWriteAmplification)
	b.Run("Alone/bare", compareWithBare)
	b.Run("Alone/objectstore", compareWithDownload)
	b.Run("Alone/idle", measureIdle)
	b.Run("Alone/failover", measureFailover)
	firstDeployed := len(report.results)
	b.Run("Deployed/history", measureHistory)
	b.Run("Deployed/zones", compareZones)
	firstTransactions := len(report.results)
	b.Run("Transactions/Kafka", compareTransactionsWithKafka)
	b.Run("Transactions/plain-writes", compareWithPlainWrites)
	b.Run("Transactions/isolation", compareIsolationLevels)
	b.Run("Transactions/release", compareWithoutTransactions)
	if pages != nil && !b.Failed() && len(report.results) > first {
		natsServer := "NATS server " + strings.TrimPrefix(commandOutput(b, harness.ToolPath(b, "nats-server"), "--version"), "nats-server: v")
		pages.publish(b, section{resultsPage, "deployed", "make bench-compare PART=Deployed"}, report.results[firstDeployed:firstTransactions], apacheKafka)
		pages.publish(b, section{resultsPage, "transactions", "make bench-compare PART=Transactions"}, report.results[firstTransactions:], apacheKafka)
		pages.publish(b, comparisonSection, report.results[first:firstDeployed], natsServer, apacheKafka)
	}
}

// bypassProxy connects the nodes directly to the S3 server. The counting proxy would add CPU time to only one side of a
// comparison.
func bypassProxy(c *harness.Cluster) {
	for _, n := range c.Nodes {
		n.SetFlag("object-store", harness.StoreURL(c.Gateway.Addr(), harness.Bucket, "test"))
	}
}

// newComparedCluster starts three nodes and returns the cluster and its Kafka addresses.
func newComparedCluster(b *testing.B, extraFlags map[string]string) (*harness.Cluster, []string) {
	b.Helper()
	c := harness.NewCluster(b, harness.Options{Plaintext: true, Flags: flags(nil)})
	bypassProxy(c)
	for _, n := range c.Nodes {
		for name, value := range extraFlags {
			n.SetFlag(name, value)
		}
	}
	return c, startForKafka(c)
}

// comparison runs the same workloads against StreamHouse and another system, in alternating rounds.
type comparison struct {
	clusters     []*harness.Cluster // the StreamHouse clusters involved; the first one is ours
	baselineName string
	ours, theirs writerFactory
}

// warmUp writes for the given duration. A new cluster is slower until its files and heap have grown.
func warmUp(b *testing.B, writers writerFactory, duration time.Duration) {
	b.Helper()
	writers(b, options{window: 5000, recordBytes: 1 << 10}).saturate(duration)
}

// uploadBytes is the default of --upload-bytes. A smaller backlog does not trigger an upload by size.
const uploadBytes = 64 << 20

// quiesce waits for the background work of earlier rounds to finish. Otherwise, one cluster's uploads would use CPU
// time during the other cluster's round. The kernel could also write back a gigabyte of objects or records in the
// middle of a round, and an fsync would then take half a second.
func quiesce(b *testing.B, clusters ...*harness.Cluster) {
	b.Helper()
	for _, c := range clusters {
		awaitMetric(b, c, "streamhouse_shard_upload_backlog_bytes", uploadBytes)
	}
	unix.Sync()
}

// runRounds runs both workloads in alternating rounds and reports the ratio of our median to theirs.
func (d *comparison) runRounds(b *testing.B, label, unit string, want *target, ours, theirs func() float64) {
	b.Helper()
	d.runNRounds(b, 5, label, unit, want, ours, theirs)
}

// runNRounds is like runRounds with a given number of rounds. The speed of the machine drifts by more than 10% within
// seconds, so a target near 1 needs many short rounds. With an even number, each side runs first equally often.
func (d *comparison) runNRounds(b *testing.B, rounds int, label, unit string, want *target, ours, theirs func() float64) {
	b.Helper()
	var ourResults, theirResults []float64
	run := func(results *[]float64, load func() float64) func() {
		return func() {
			quiesce(b, d.clusters...)
			*results = append(*results, load())
		}
	}
	for b.Loop() {
		alternate(fullOrShort(rounds, 1), run(&ourResults, profiled(b, d.clusters[0], ours)), run(&theirResults, theirs))
	}
	logPairedRatio(b, ourResults, theirResults)
	addRatio(b, d.baselineName+": "+label, unit, want, ourResults, theirResults)
}

// logPairedRatio logs the geometric mean of the ratios of adjacent rounds, in which the drift of the machine cancels out.
func logPairedRatio(b *testing.B, ours, theirs []float64) {
	b.Helper()
	n, sum, squares := float64(len(ours)), 0.0, 0.0
	if n < 20 { // The interval assumes a normal distribution.
		return
	}
	for i := range ours {
		x := math.Log(ours[i] / theirs[i])
		sum, squares = sum+x, squares+x*x
	}
	mean, margin := sum/n, 2*math.Sqrt((squares-sum*sum/n)/(n-1)/n)
	b.Logf("paired ratio of %.0f rounds: %.3f, with a 95%% confidence interval of %.3f to %.3f", n, math.Exp(mean), math.Exp(mean-margin), math.Exp(mean+margin))
}

// addRatio reports the ratio of our median to theirs.
func addRatio(b *testing.B, label, unit string, want *target, ours, theirs []float64) {
	b.Helper()
	b.Logf("%s: %.3g : %.3g %s", label, ours, theirs, unit)
	addResult(result{label: label, value: median(ours) / median(theirs), target: want, medians: formatMedians(ours, theirs, unit)})
}

func formatMedians(ours, theirs []float64, unit string) string {
	return fmt.Sprintf("%s : %s %s", formatValue(median(ours)), formatValue(median(theirs)), unit)
}

// writers returns a warmed-up writer for each side of the comparison.
func (d *comparison) writers(b *testing.B, o options) (ours, theirs *writer) {
	b.Helper()
	ours, theirs = d.ours(b, o), d.theirs(b, o)
	for _, w := range []*writer{ours, theirs} { // New clients must first discover the leaders.
		if o.timed {
			w.steady(200, 1000)
		} else {
			w.saturate(roundDuration() / 4)
		}
	}
	return ours, theirs
}

// compareThroughput compares the throughput in records per second with a fixed number of records in flight.
func (d *comparison) compareThroughput(b *testing.B, o options, want *target) {
	b.Helper()
	b.Run(fmt.Sprintf("record=%dKiB/in-flight=%d", o.recordBytes>>10, o.window), func(b *testing.B) {
		ours, theirs := d.writers(b, o)
		d.runRounds(b, throughputLabel(o), "records/s", want, func() float64 { return ours.saturate(roundDuration()) }, func() float64 { return theirs.saturate(roundDuration()) })
	})
}

func throughputLabel(o options) string {
	return fmt.Sprintf("produce, %d records of %d KiB in flight", o.window, o.recordBytes>>10)
}

// compareLatency compares the median produce latency with one record in flight.
func (d *comparison) compareLatency(b *testing.B, want *target) {
	b.Helper()
	b.Run("record=1KiB/in-flight=1", func(b *testing.B) {
		ours, theirs := d.writers(b, options{window: 1, recordBytes: 1 << 10})
		value := incompressibleValue()
		load := func(w *writer) func() float64 {
			return func() float64 {
				return median(latencies(b, fullOrShort(500, 5), func() error { return w.sync(value) }))
			}
		}
		d.runRounds(b, "produce latency with one record in flight, p50", "ms", want, load(ours), load(theirs))
	})
}

// compareLatencyAtHalfRate compares the p99 produce latency at half of the slower system's maximum rate.
func (d *comparison) compareLatencyAtHalfRate(b *testing.B) {
	b.Helper()
	b.Run("record=1KiB/half-rate", func(b *testing.B) {
		ours, theirs := d.writers(b, options{window: 5000, recordBytes: 1 << 10})
		var ourRates, theirRates []float64
		alternate(fullOrShort(3, 1),
			func() { ourRates = append(ourRates, ours.saturate(roundDuration()/2)) },
			func() { theirRates = append(theirRates, theirs.saturate(roundDuration()/2)) })
		rate := min(median(ourRates), median(theirRates)) / 2
		ours, theirs = d.writers(b, options{window: 100_000, recordBytes: 1 << 10, timed: true})
		load := func(w *writer) func() float64 {
			return func() float64 { return percentile(w.steady(int(rate*roundDuration().Seconds())+1, rate), 99) }
		}
		d.runRounds(b, fmt.Sprintf("produce latency at %s records/s, p99", formatValue(rate)), "ms", atMost(1), load(ours), load(theirs))
	})
}

// comparedRecords returns the number of records in the comparisons that read or write a fixed amount of data.
func comparedRecords() int64 { return fullOrShort[int64](250_000, 1000) }

// consumeSide is one side of a comparison of consume throughput.
type consumeSide struct {
	write writerFactory
	read  func(b *testing.B) float64 // returns MB/s
}

// compareConsume compares the consume throughput in MB/s. It starts a separate StreamHouse cluster whose --tail-bytes
// is large enough to keep all records in memory.
func (d *comparison) compareConsume(b *testing.B, want *target, newOurSide func(b *testing.B, c *harness.Cluster, kafkaAddrs []string) consumeSide, theirRead func(b *testing.B) float64) {
	b.Helper()
	b.Run("record=1KiB/consume", func(b *testing.B) {
		c, addrs := newComparedCluster(b, map[string]string{"tail-bytes": "2GiB"})
		ourSide := newOurSide(b, c, addrs)
		d := comparison{[]*harness.Cluster{c}, d.baselineName, ourSide.write, d.theirs}
		ourWriter, theirWriter := d.writers(b, options{window: 5000, recordBytes: 1 << 10})
		ourWriter.fill(int(comparedRecords()))
		theirWriter.fill(int(comparedRecords()))
		ourSide.read(b) // The first read warms up caches and code.
		theirRead(b)
		d.runRounds(b, "consume from memory", "MB/s", want, func() float64 { return ourSide.read(b) }, func() float64 { return theirRead(b) })
	})
}
