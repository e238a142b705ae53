package benchmarks

import (
	"flag"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

var sustainedGB = flag.Float64("sustained-gb", 6, "gigabytes that a sustained row writes to each system")

const (
	againstKafka      = "Apache Kafka, defaults: "
	s3Workload        = "sustained produce with uploads to an S3 server over HTTPS"
	s3Label           = againstKafka + s3Workload
	memoryLabel       = againstKafka + "resident memory of the nodes under sustained produce"
	readBackLabel     = againstKafka + "read back more than the nodes keep in memory"
	diskLabel         = "four plain file writers with fsync: produce, 5000 records of 1 KiB in flight"
	singleWritesLabel = "produce, one record of 1 KiB in flight"
)

// measureSustained is the Sustained part of BenchmarkCompare.
func measureSustained(b *testing.B) {
	b.Run("plaintext", func(b *testing.B) {
		theirs := startApacheKafka(b, setup{}).warm(b)
		b.Run("file", func(b *testing.B) { compareWorkloads(b, startStreamHouse(b, setup{}).warm(b), theirs) })
		b.Run("s3", func(b *testing.B) {
			ours, _ := compareWrites(b, s3Label, nil, standardWorkload(), startStreamHouse(b, setup{s3: true}).warm(b), theirs)
			addResult(result{label: s3Workload + ": CPU time of the nodes", value: median(ours.of(nodeCPU)), unit: "s/GB"})
			addResult(result{label: s3Workload + ": CPU time of the S3 server", value: median(ours.of(storeCPU)), unit: "s/GB"})
		})
		b.Run("zones", func(b *testing.B) { compareBehindRelays(b, startStreamHouse(b, setup{relays: true}).warm(b), theirs) })
	})
	b.Run("tls", func(b *testing.B) {
		theirs := startApacheKafka(b, setup{tls: true}).warm(b)
		ours := startStreamHouse(b, setup{tls: true}).warm(b)
		compareWrites(b, againstKafka+"sustained produce with TLS on both sides", nil, standardWorkload(), ours, theirs)
	})
	b.Run("release", compareLightLoadWithRelease)
	b.Run("metadata", compareMetadataChanges)
	b.Run("replay", measureBesideReplay)
	b.Run("merges", measureBesideMerges)
}

func compareWorkloads(b *testing.B, ours, theirs *system) {
	b.Helper()
	b.Run("in-flight=5000", func(b *testing.B) {
		our, their := compareWrites(b, againstKafka+"sustained produce, 5000 records of 1 KiB in flight", atLeast(1.3), standardWorkload(), ours, theirs)
		addCosts(b, "sustained produce", our, their)
		addRatio(b, memoryLabel, "MB", atMost(0.4), our.of(nodeMemory), their.of(nodeMemory))
	})
	b.Run("disk", func(b *testing.B) { compareWithDisk(b, ours) })
	for _, row := range []struct {
		name, label string
		load        workload
		mustReach   float64
	}{
		{"record=16KiB", againstKafka + "sustained produce, 500 records of 16 KiB in flight", workload{1, 500, 16 << 10, roundBytes()}, 1.2},
		{"in-flight=500", againstKafka + "produce, 500 records of 1 KiB in flight", workload{1, 500, 1 << 10, roundBytes() / 3}, 1.9},
		{"producers=100", againstKafka + "produce, 100 producers with 50 records of 1 KiB in flight each", workload{100, 50, 1 << 10, roundBytes() / 3}, 1.5},
	} {
		b.Run(row.name, func(b *testing.B) {
			theirs.warmFor(b, row.load, *warmUpLimit/2)
			compareWrites(b, row.label, atLeast(row.mustReach), row.load, ours, theirs)
		})
	}
	b.Run("in-flight=1", func(b *testing.B) {
		theirs.warmWithSingleWrites(b)
		compareSingleWrites(b, againstKafka, nil, ours, theirs)
	})
	b.Run("read-back", func(b *testing.B) { compareReadBack(b, ours, theirs) })
}

// compareWrites reports the ratio of the write rates, and returns the samples behind it.
func compareWrites(b *testing.B, label string, want *target, load workload, ours, theirs *system) (our, their samples) {
	b.Helper()
	sides := interleave(b, sustainedRounds, func() sample { return ours.writeRound(b, load) }, func() sample { return theirs.writeRound(b, load) })
	our, their = sides[0], sides[1]
	addRatio(b, label, "MB/s", want, our.of(mbPerSecond), their.of(mbPerSecond))
	return our, their
}

// compareWithDisk compares sustained writes with the limit of the disk, which stores four copies of each record: one in
// each node's log, and one in the object store.
func compareWithDisk(b *testing.B, ours *system) {
	b.Helper()
	const copies = 4
	dir, load := b.TempDir(), standardWorkload()
	load.bytes /= 2
	disk := func() float64 { return diskThroughput(b, dir, copies, 2*roundDuration()) }
	disk() // Allocate the files.
	rates := interleave(b, sustainedRounds, func() float64 { return ours.writeRound(b, load)[mbPerSecond] }, disk)
	addRatio(b, diskLabel, "MB/s", nil, rates[0], rates[1])
}

func addCosts(b *testing.B, work string, ours, theirs samples) {
	b.Helper()
	addRatio(b, againstKafka+"CPU time of the nodes for "+work, "s/GB", nil, ours.of(nodeCPU), theirs.of(nodeCPU))
	addRatio(b, againstKafka+"CPU time of the client for "+work, "s/GB", nil, ours.of(clientCPU), theirs.of(clientCPU))
	addResult(result{label: againstKafka + "share of the JIT compilers in its CPU time for " + work, value: theirs.compilerPercent(), unit: "%", target: atMost(maxCompilerPercent)})
	// A warm JVM may have no page faults, so the result is not a ratio.
	addResult(result{
		label: againstKafka + "page faults of the nodes for " + work, value: median(ours.of(nodeFaults)), unit: "per GB",
		medians: formatMedians(ours.of(nodeFaults), theirs.of(nodeFaults), "per GB"),
	})
}

// compareSingleWrites compares the rates of a producer that waits for each acknowledgement.
func compareSingleWrites(b *testing.B, baseline string, want *target, ours, theirs *system) {
	b.Helper()
	side := func(s *system) (round func() float64, remove func()) {
		topic, remove := s.newTopic(b)
		w := s.writers(topic)(b, options{window: 1, recordBytes: 1 << 10})
		round = func() float64 { return w.saturate(roundDuration() / 4) }
		round()
		return round, remove
	}
	our, removeOurs := side(ours)
	their, removeTheirs := side(theirs)
	rates := interleave(b, 20, our, their)
	addRatio(b, baseline+singleWritesLabel, "records/s", want, rates[0], rates[1])
	removeOurs()
	removeTheirs()
}

// compareReadBack compares how fast the systems serve records that were just written.
func compareReadBack(b *testing.B, ours, theirs *system) {
	b.Helper()
	side := func(s *system) (read func() sample, remove func()) {
		data := largeDataset(systemPartitions)
		data.topic, remove = s.newTopic(b)
		cl := data.producer(b, s.addrs)
		defer cl.Close()
		data.write(b, cl, systemPartitions, data.records)
		return func() sample { return s.measure(b, data.bytes(), func() { data.readAll(b, kafkaConsumers(s.addrs)) }) }, remove
	}
	their, removeTheirs := side(theirs)
	warmUntilSteady(b, *warmUpLimit/2, their)
	our, removeOurs := side(ours)
	quiesce(b, ours.cluster)
	our() // The kernel may have evicted the pages of either system in the meantime.
	their()
	sides := interleave(b, 6, our, their)
	addRatio(b, readBackLabel, "MB/s", atLeast(0.9), samples(sides[0]).of(mbPerSecond), samples(sides[1]).of(mbPerSecond))
	addCosts(b, "reading back", sides[0], sides[1])
	removeOurs()
	removeTheirs()
}

// compareBehindRelays measures both systems with and without a delay between their nodes. The traffic passes through
// the same relays in all four cases.
func compareBehindRelays(b *testing.B, ours, theirs *system) {
	b.Helper()
	network, load := ours.cluster.Network, standardWorkload()
	load.bytes /= 3
	if theirs.apache != nil {
		theirs.apache.ReplicateThrough(b, network)
		requireDelayed(b, theirs, network)
	}
	side := func(s *system, roundTrip time.Duration) func() float64 {
		return func() float64 {
			network.SetRoundTrip(roundTrip)
			return s.writeRound(b, load)[mbPerSecond]
		}
	}
	rates := interleave(b, sustainedRounds, side(ours, harness.ZoneRoundTrip), side(ours, 0), side(theirs, harness.ZoneRoundTrip), side(theirs, 0))
	const label = "produce, 5000 records of 1 KiB in flight"
	addRatio(b, againstKafka+label+", 2 ms between nodes", "MB/s", nil, rates[0], rates[2])
	addRatio(b, "2 ms between StreamHouse's nodes vs. none: "+label, "MB/s", atLeast(0.9), rates[0], rates[1])
	addRatio(b, "2 ms between Apache Kafka's nodes vs. none: "+label, "MB/s", nil, rates[2], rates[3])
}

// requireDelayed fails if a system acknowledges a record without a round trip through the network's relays.
func requireDelayed(b *testing.B, s *system, network *harness.Network) {
	b.Helper()
	const roundTripMs = 50
	topic, remove := s.newTopic(b)
	network.SetRoundTrip(roundTripMs * time.Millisecond)
	w := s.writers(topic)(b, options{window: 1})
	ms := latencies(b, 10, func() error { return w.sync(nil) })
	require.GreaterOrEqual(b, slices.Min(ms), float64(roundTripMs), "the replication of %s bypasses the relays", s.name)
	w.close()
	remove()
}

// compareLightLoadWithRelease compares idle nodes and single writes with the last release whose idle loops did not
// share their wake-ups.
func compareLightLoadWithRelease(b *testing.B) {
	const release, baseline = "25736e3d", "release 0.3.0: "
	ours := startStreamHouse(b, setup{})
	theirs := startStreamHouse(b, setup{binary: harness.ToolPath(b, filepath.Join("released", release, "streamhouse"))})
	quiesce(b)
	b.Run("idle", func(b *testing.B) {
		sleep(b.Context(), fullOrShort(5*time.Second, 0)) // Let the work of the bootstrap finish.
		side := func(s *system) func() float64 {
			return func() (sum float64) {
				for _, percent := range cpuUsage(b, s.cluster, roundDuration()) {
					sum += percent
				}
				return sum
			}
		}
		usage := interleave(b, 6, side(ours), side(theirs))
		addRatio(b, baseline+"CPU usage of three idle nodes", "% of a core", atMost(0.5), usage[0], usage[1])
	})
	b.Run("in-flight=1", func(b *testing.B) { compareSingleWrites(b, baseline, atLeast(1), ours, theirs) })
}

// compareMetadataChanges compares the time to create a topic at a follower of the metadata group and at its leader.
func compareMetadataChanges(b *testing.B) {
	c := startStreamHouse(b, setup{}).cluster
	quiesce(b)
	side := func(n *harness.Node) func() float64 {
		return func() float64 {
			sleep(b.Context(), 20*time.Millisecond) // Let the other nodes apply the previous change.
			return latencies(b, 1, func() error {
				_, err := n.CreateTopic(b.Context(), &streamhousev1.CreateTopicRequest{Name: topicNames(1)[0], Partitions: 1})
				return err
			})[0]
		}
	}
	leader := c.MetadataLeader()
	ms := interleave(b, 40, side(c.Others(leader)[0]), side(leader))
	addRatio(b, "creating a topic at a follower vs. at the metadata leader, p50", "ms", atMost(3), ms[0], ms[1])
}
