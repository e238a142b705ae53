package benchmarks

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// measureBesideReplay measures how a replay at a limited rate affects a producer and a consumer of another topic. The
// control downloads the same objects without the nodes, and so shows the effect of sharing the cores with the store.
func measureBesideReplay(b *testing.B) {
	const replayBytesPerSecond = 50e6
	h, d := startHistory(b, defaultFlags()), largeDataset(12)
	h.load(b, d)
	h.prepare(b, harness.DistantStore())
	h.CreateTopic(probeTopic, 12, nil)
	probe := startProbe(b, h.kafkaAddrs)
	type p99s struct{ produce, tail []float64 }
	side := func(into *p99s, read readStep) func() float64 {
		return func() float64 {
			stop := startAtRate(b, replayBytesPerSecond, read)
			p99 := probe()
			into.produce, into.tail = append(into.produce, p99.Produce), append(into.tail, p99.EndToEnd)
			rate := stop()
			sleep(b.Context(), roundDuration()/4) // Let the client and the nodes fill their buffers and become idle.
			return rate
		}
	}
	readNothing := func() (int64, error) { return 0, nil }
	side(&p99s{}, readNothing)() // Let the clients discover their partitions.

	before := h.Proxy.Downloads()
	r := d.open(b, h.kafka, 0) // One replay continues through all rounds, so that it never finds its records in a cache.
	defer r.close()
	replay := func() (int64, error) {
		first := r.delivered
		err := r.readUntil(b.Context(), min(first+1, r.records))
		return (r.delivered - first) << 10, err
	}
	var beside, control, alone p99s
	var downloaded int64
	rates := interleave(b, 9, profiled(b, h.Cluster, side(&beside, replay)), side(&control, h.directDownloads(b, &downloaded)), side(&alone, readNothing))
	requireFromStore(b, h.Proxy.Downloads().Since(before), r.delivered<<10+downloaded)
	label := fmt.Sprintf("beside a replay at %s MB/s vs. none: ", formatValue(median(rates[0])))
	addRatio(b, label+"produce latency at 1000 records/s, p99", "ms", atMost(1.5), beside.produce, alone.produce)
	addRatio(b, label+"end-to-end latency at 1000 records/s, p99", "ms", atMost(1.5), beside.tail, alone.tail)
	label = fmt.Sprintf("control, beside direct downloads at %s MB/s vs. none: ", formatValue(median(rates[1])))
	addRatio(b, label+"produce latency at 1000 records/s, p99", "ms", nil, control.produce, alone.produce)
}

// readStep reads the next piece and returns its size, or 0 if nothing is left.
type readStep func() (int64, error)

// directDownloads returns a step that downloads the next range of the segment objects through the proxy, and adds its
// size to total.
func (h *history) directDownloads(b *testing.B, total *int64) readStep {
	b.Helper()
	objects, err := h.Gateway.Objects(b.Context(), harness.Bucket, "test")
	require.NoError(b, err)
	type position struct {
		key  string
		from int64
	}
	var ranges []position
	for key, size := range objects {
		// A short range would take longer than its share of the rate.
		for from := int64(0); strings.HasSuffix(key, ".seg") && from+fullOrShort[int64](rangeBytes, 1) <= size; from += rangeBytes {
			ranges = append(ranges, position{key, from})
		}
	}
	require.NotEmpty(b, ranges, "the objects are too small")
	store, next := h.Gateway.Behind(h.Proxy), 0
	return func() (int64, error) {
		next = (next + 1) % len(ranges)
		n, err := store.Download(b.Context(), harness.Bucket, ranges[next].key, ranges[next].from, rangeBytes)
		*total += n
		return n, err
	}
}

// startAtRate reads in the background at no more than the given rate. The returned function stops reading and returns the
// rate that was reached, in MB/s.
func startAtRate(b *testing.B, bytesPerSecond float64, read readStep) (stop func() float64) {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	readErr := make(chan error, 1)
	var rate float64
	go func() {
		var err error
		bytes, start := 0.0, time.Now()
		for n := int64(1); n > 0 && err == nil && ctx.Err() == nil; {
			n, err = read()
			bytes += float64(n)
			// A step reads several megabytes, so the rate is measured up to the end of the pause that follows it.
			due := start.Add(time.Duration(bytes / bytesPerSecond * float64(time.Second)))
			sleep(b.Context(), time.Until(due)) //nolint:contextcheck // stopping must not shorten the pause
		}
		rate = bytes / time.Since(start).Seconds() / 1e6
		readErr <- err
	}()
	return func() float64 {
		cancel()
		require.NoError(b, <-readErr)
		return rate
	}
}

// measureBesideMerges measures how merges at their default rate affect a producer of another topic.
func measureBesideMerges(b *testing.B) {
	h := startForMerges(b, fullOrShort(3, 1), memoryDir(b), map[string]string{"shards": "0", "merge-bytes-per-second": "0", "upload-bytes": fullOrShort("8MiB", "64KiB")})
	// The backlog lasts for all rounds, even if the merges never slow down.
	dataset{"backlog", 120, fullOrShort[int64](*datasetMiB*5, 1) << 10}.load(b, h.kafkaAddrs)
	for _, n := range h.Nodes {
		n.SetFlag("upload-bytes", "") // Only the backlog needs small segments.
	}
	h.CreateTopic(topicName, 12, nil)
	if !testing.Short() { // In production, the object store runs on another machine.
		require.NoError(b, unix.Setpriority(unix.PRIO_PGRP, h.Gateway.PID(), lowestPriority))
	}
	// At its lowest rate, a job reads for half of this time before it writes anything. A shorter round would miss the write.
	jobDuration := fullOrShort(16*time.Second, roundDuration())
	type side struct{ p99, throughput, mergeRates []float64 }
	measure := func(rate string, into *side) func() {
		return func() {
			h.KillAll() // Otherwise, the merges would use up their backlog during the flush.
			quiesce(b)
			h.restartMerging(b, rate)
			writers := kafkaWriters(h.kafkaAddrs, kgo.DefaultProduceTopic(topicName))
			steady := writers(b, options{window: 100_000, recordBytes: 1 << 10, timed: true})
			steady.steady(fullOrShort(1000, 1), 1000) // Let the client find the leaders, and the mergers start.
			before, start := h.MustSum("streamhouse_merge_bytes_total", nil), time.Now()
			into.p99 = append(into.p99, percentile(steady.steady(int(1000*jobDuration.Seconds()), 1000), 99))
			into.throughput = append(into.throughput, writers(b, options{window: 5000, recordBytes: 1 << 10}).saturate(roundDuration()/2))
			into.mergeRates = append(into.mergeRates, (h.MustSum("streamhouse_merge_bytes_total", nil)-before)/time.Since(start).Seconds()/1e6)
		}
	}
	var beside, alone side
	for b.Loop() {
		alternate(fullOrShort(5, 1), measure("32MiB", &beside), measure("0", &alone))
	}
	b.Logf("merges in each round: %.3g MB/s", beside.mergeRates)
	require.True(b, slices.Min(beside.mergeRates) > 0 || testing.Short(), "a round had no merges; raise -dataset-mib")
	label := fmt.Sprintf("beside merges at %s MB/s vs. none: ", formatValue(median(beside.mergeRates)))
	addRatio(b, label+"produce latency at 1000 records/s, p99", "ms", atMost(1.25), beside.p99, alone.p99)
	addRatio(b, label+"produce, 5000 records in flight", "records/s", atLeast(0.95), beside.throughput, alone.throughput)
}
