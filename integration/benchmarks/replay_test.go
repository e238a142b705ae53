package benchmarks

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// measureHistory measures reads from a store that is as slow as S3. Each topic is loaded once for all of its rows, and
// only if one of them is selected.
func measureHistory(b *testing.B) {
	h := startHistory(b, deployedFlags())
	b.Run("quiet", h.measureQuietPartitions)
	for _, partitions := range fullOrShort([]int32{1, 12, 1000}, []int32{1}) {
		b.Run(fmt.Sprintf("partitions=%d", partitions), func(b *testing.B) {
			d := largeDataset(partitions)
			h.load(b, d)
			var distantRates []float64 // the median of each client
			for _, kind := range []consumerKind{h.kafka, h.goClient} {
				b.Run("replay/client="+kind.name, func(b *testing.B) { distantRates = append(distantRates, h.compareReplay(b, d, kind)) })
			}
			if partitions == 1 {
				b.Run("write-rate", func(b *testing.B) { h.compareWithWriteRate(b, d, distantRates) })
				b.Run("slow-tail", func(b *testing.B) { h.compareSlowTail(b, d) })
				for _, kind := range []consumerKind{h.kafka, h.goClient} {
					b.Run("seek/client="+kind.name, func(b *testing.B) { h.measureSeeks(b, d, kind) })
				}
			}
		})
	}
}

// replays holds the results of reading a whole topic several times.
type replays struct {
	rates       []float64 // MB/s
	gets, bytes []float64 // requests to the store and bytes of their responses
}

// replay reads a whole topic from a store of the given speed, with empty caches, and adds the results to r.
func (h *history) replay(b *testing.B, d dataset, kind consumerKind, speed harness.StoreSpeed, r *replays) {
	b.Helper()
	h.prepare(b, speed)
	read := func() float64 { return d.readAll(b, kind) }
	if speed != harness.InstantStore() {
		read = profiled(b, h.Cluster, read)
	}
	before, cpuBefore := h.Proxy.Downloads(), cpuSeconds(b, h.Cluster)
	rate := read()
	downloads := h.Proxy.Downloads().Since(before)
	b.Logf("first byte after %v: %.0f MB/s, %d GETs, %.0f MB fetched, %.2f s of CPU time in the nodes",
		speed.FirstByte, rate, downloads.Gets, float64(downloads.Bytes)/1e6, cpuSeconds(b, h.Cluster)-cpuBefore)
	requireFromStore(b, downloads, d.bytes())
	r.rates, r.gets, r.bytes = append(r.rates, rate), append(r.gets, float64(downloads.Gets)), append(r.bytes, float64(downloads.Bytes))
}

// replayRounds replays a topic from two stores in alternating order. It runs at least one round, and further ones until
// -replay-time is over.
func (h *history) replayRounds(b *testing.B, d dataset, kind consumerKind, first, second harness.StoreSpeed) (fromFirst, fromSecond replays) {
	b.Helper()
	for b.Loop() {
		one, other := func() { h.replay(b, d, kind, first, &fromFirst) }, func() { h.replay(b, d, kind, second, &fromSecond) }
		for round, start := 0, time.Now(); round == 0 || time.Since(start) < fullOrShort(*replayTime, 0); round++ {
			one()
			other()
			one, other = other, one
		}
	}
	return fromFirst, fromSecond
}

// compareReplay compares a replay from the distant store with one from the instant store, and reports what the former
// has fetched. It returns the rate from the distant store in MB/s.
func (h *history) compareReplay(b *testing.B, d dataset, kind consumerKind) float64 {
	b.Helper()
	distant, instant := h.replayRounds(b, d, kind, harness.DistantStore(), harness.InstantStore())
	label := fmt.Sprintf("replay of %d partitions, %s: ", d.partitions, kind.label)
	if d.partitions == 1 {
		label = "replay of 1 partition, " + kind.label + ": "
	}
	addRatio(b, label+"distant store vs. instant store", "MB/s", atLeast(0.8), distant.rates, instant.rates)
	addResult(result{label: label + "GETs per GiB", value: median(distant.gets) / float64(d.bytes()) * (1 << 30), target: atMost(200)})
	addResult(result{label: label + "bytes fetched per byte delivered", value: median(distant.bytes) / float64(d.bytes()), target: atMost(1.3)})
	return median(distant.rates)
}

// compareWithWriteRate compares the slowest of the given replay rates with the highest burst rate of a producer. The
// ratio shows whether a consumer that has fallen behind the local log can catch up.
func (h *history) compareWithWriteRate(b *testing.B, d dataset, replayRates []float64) {
	b.Helper()
	if len(replayRates) == 0 { // The pattern has selected no replay.
		var r replays
		h.replay(b, d, h.kafka, harness.DistantStore(), &r)
		replayRates = r.rates
	}
	var writeRates []float64
	// The proxy would slow down the writes, and their local logs would slow down the restarts of the later rows.
	c, addrs := h.Cluster, h.kafkaAddrs
	if !testing.Short() {
		c, addrs = newComparedCluster(b, nil)
		balanceLeaders(b, c)
	}
	c.CreateTopic(topicName, 12, nil)
	w := kafkaWriters(addrs, noLinger)(b, options{window: 5000, recordBytes: 1 << 10})
	for b.Loop() {
		for range fullOrShort(4, 1) {
			quiesce(b, c)
			writeRates = append(writeRates, w.saturate(roundDuration())*1024/1e6)
		}
	}
	addRatio(b, "replay of 1 partition from the distant store, slower client, vs. the highest write rate", "MB/s", atLeast(2),
		[]float64{slices.Min(replayRates)}, []float64{slices.Max(writeRates)})
}

// compareSlowTail measures what a few slow responses cost a replay.
func (h *history) compareSlowTail(b *testing.B, d dataset) {
	b.Helper()
	slowTail := harness.DistantStore()
	slowTail.SlowEvery, slowTail.SlowDelay = 50, fullOrShort(time.Second, time.Millisecond)
	with, without := h.replayRounds(b, d, h.kafka, slowTail, harness.DistantStore())
	addRatio(b, "replay of 1 partition, Kafka client: 2% of the responses 1 s late vs. none", "MB/s", nil, with.rates, without.rates)
}

// measureQuietPartitions replays a topic that consists of many tiny segments.
func (h *history) measureQuietPartitions(b *testing.B) {
	const partitions, recordsPerSegment = 100, 2
	uploads := fullOrShort[int64](60, 1)
	d := dataset{"quiet", partitions, uploads * partitions * recordsPerSegment}
	h.loadInUploads(b, d, uploads)
	var r replays
	for b.Loop() {
		h.replay(b, d, h.kafka, harness.DistantStore(), &r)
	}
	const label = "replay of 100 quiet partitions, 60 small uploads, 12 MB, Kafka client: "
	addResult(result{label: label + "duration", value: float64(d.bytes()) / 1e6 / median(r.rates), unit: "s"})
	addResult(result{label: label + "GETs", value: median(r.gets)})
}

// measureSeeks measures how long a new consumer waits for its first record in the middle of history. The time with the
// instant store is subtracted, because it consists of connecting, looking up the leader and copying.
func (h *history) measureSeeks(b *testing.B, d dataset, kind consumerKind) {
	b.Helper()
	seeks := fullOrShort[int64](7, 1)
	measure := func(speed harness.StoreSpeed) (ms []float64) {
		h.prepare(b, speed)
		// The positions are in different objects. They go backward, so that no seek finds what another one has prefetched.
		for i := seeks; i > 0; i-- {
			before, start := h.Proxy.Downloads(), time.Now()
			r := d.open(b, kind, (2*i-1)*d.records/(2*seeks+1))
			require.NoError(b, r.readUntil(b.Context(), 1))
			ms = append(ms, time.Since(start).Seconds()*1e3)
			r.close()
			requireFromStore(b, h.Proxy.Downloads().Since(before), 1<<10)
			sleep(b.Context(), fullOrShort(100*time.Millisecond, 0)) // Let the abandoned prefetches end.
		}
		return ms
	}
	var distant, instant []float64
	for b.Loop() {
		distant, instant = measure(harness.DistantStore()), measure(harness.InstantStore())
	}
	addRoundTrips(b, "first record after a seek into history, "+kind.label+": distant store vs. instant store",
		harness.DistantStore().FirstByte, atMost(3), distant, instant)
}
