package benchmarks

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Flags for the reads of BenchmarkCompare.
var (
	datasetMiB = flag.Int64("dataset-mib", 1024, "size of the topics that are replayed or read back")
	replayTime = flag.Duration("replay-time", 15*time.Second, "time after which a comparison of replays starts no further round")
)

// largeDataset returns a dataset that does not fit into the memory of three nodes with default settings.
func largeDataset(partitions int32) dataset {
	return dataset{fmt.Sprintf("partitions-%d", partitions), partitions, fullOrShort(*datasetMiB, 3) << 10}
}

// deployedFlags returns the flags of the clusters that have delays. The smoke test shortens the elections, which take most of
// a cluster's startup time.
func deployedFlags() map[string]string {
	return flags(fullOrShort(nil, map[string]string{
		"raft-heartbeat-timeout": "300ms", "raft-election-timeout": "300ms", "raft-lease-timeout": "300ms",
	}))
}

// compareZones compares producing to nodes in different zones with producing to nodes on one machine. Both sides use the
// same cluster and the same relays, so that only the delay differs.
func compareZones(b *testing.B) {
	c := harness.NewCluster(b, harness.Options{Nodes: fullOrShort(3, 2), Plaintext: true, Network: true, Flags: deployedFlags()})
	bypassProxy(c)
	addrs := startForKafka(c)
	balanceLeaders(b, c)
	const wideTopic = "wide"
	c.CreateTopic(wideTopic, 12, nil)
	c.CreateTopic(topicName, 1, nil)
	viaKafka, viaGo := kafkaWriters(addrs, kgo.DefaultProduceTopic(wideTopic)), goClientWriters(c.Client(client.Config{}))
	warmUp(b, viaKafka, fullOrShort(5*time.Second, 0))
	with := func(roundTrip time.Duration, measure func() float64) func() float64 {
		return func() float64 {
			c.Network.SetRoundTrip(roundTrip)
			return measure()
		}
	}
	d := comparison{clusters: []*harness.Cluster{c}, baselineName: "2 ms between nodes vs. none"}
	b.Run("in-flight=5000", func(b *testing.B) {
		w := viaGo(b, options{window: 5000, recordBytes: 1 << 10})
		w.saturate(roundDuration() / 4)
		measure := func() float64 { return w.saturate(roundDuration()) }
		d.runRounds(b, "produce, 5000 records in flight, 1 partition, Go client", "records/s", atLeast(0.85), with(harness.ZoneRoundTrip, measure), with(0, measure))
	})
	b.Run("in-flight=1", func(b *testing.B) {
		w, value := viaKafka(b, options{window: 1, recordBytes: 1 << 10}), incompressibleValue()
		measure := func() float64 {
			return median(latencies(b, fullOrShort(200, 5), func() error { return w.sync(value) }))
		}
		quiesce(b, c)
		var far, near []float64
		for b.Loop() {
			alternate(fullOrShort(5, 1),
				func() { far = append(far, profiled(b, c, with(harness.ZoneRoundTrip, measure))()) },
				func() { near = append(near, with(0, measure)()) })
		}
		addRoundTrips(b, d.baselineName+": added produce latency with one record in flight, p50", harness.ZoneRoundTrip, atMost(1), far, near)
	})
}

// addRoundTrips reports how much longer an operation takes with a delay than without it, in units of that delay.
func addRoundTrips(b *testing.B, label string, roundTrip time.Duration, want *target, withMs, withoutMs []float64) {
	b.Helper()
	b.Logf("%s: %.3g : %.3g ms", label, withMs, withoutMs)
	addResult(result{
		label: label, value: (median(withMs) - median(withoutMs)) / (roundTrip.Seconds() * 1e3), unit: "round trips", target: want,
		medians: formatMedians(withMs, withoutMs, "ms"),
	})
}
