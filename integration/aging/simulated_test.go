package aging

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/internal/pause"
)

var (
	uptimeRounds = flag.Int("rounds", minSamples, "number of rounds in TestSimulatedUptime")
	shifts       = flag.Int("shifts", minSamples, "number of times that TestSimulatedWeeks starts the nodes")
)

const day, fourWeeks = 24 * time.Hour, 28 * 24 * time.Hour

// The nodes never restart, so whatever they leak in memory adds up.
func TestSimulatedUptime(t *testing.T) {
	simulate(t, nodeFlags(), func(ctx context.Context, s *simulation) {
		for range *uptimeRounds {
			s.round(ctx)
			s.must(pause.For(ctx, settleTime))
			s.sample(ctx)
		}
		requireNoGrowth(s.t, s.samples, keptForHours)
	})
}

// Four weeks of heartbeats would take hours of CPU time, so the nodes work in shifts. Between two shifts they are stopped,
// and the virtual clock skips ahead at no cost. What they store ages by the full four weeks.
func TestSimulatedWeeks(t *testing.T) {
	flags := nodeFlags()
	flags["group-offsets-retention"] = "5d" // this period ends in the first quarter
	simulate(t, flags, func(ctx context.Context, s *simulation) {
		interval := fourWeeks / time.Duration(*shifts)
		for range *shifts {
			s.restartAfter(ctx, interval)
			s.round(ctx)
			s.must(pause.For(ctx, bucketSettleTime))
			s.sample(ctx)
		}
		sizes, perDay := s.samples[metadataBytes], max(int(day/interval), 1)
		first, last := median(sizes[:perDay]), median(sizes[len(sizes)-perDay:])
		s.t.Logf("metadata: %.0f bytes on the first day and %.0f on the last, or %.2f times as many", first, last, last/first)
		assert.LessOrEqual(s.t, last/first, 1.2, "the metadata after four weeks, against the first day")
		// A starting node reads its metadata log, which needs many more shifts to reach the size at which it is truncated.
		requireNoGrowth(s.t, s.samples, map[Resource]float64{restartWork: 1300})
	})
}

// simulation runs the workload on the virtual clock. It measures the whole process, so its tests cannot run in parallel.
type simulation struct {
	workload

	target, origin *cluster.Cluster
	samples        Samples
	artifacts      string
}

// simulate starts three nodes and a source with one node, and calls run.
func simulate(t *testing.T, flags map[string]string, run func(context.Context, *simulation)) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // further threads would only spin, and add their caches to the heap
	s := &simulation{samples: Samples{}, artifacts: t.ArtifactDir()}
	log, err := os.Create(filepath.Join(s.artifacts, "nodes.log"))
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	cfg := cluster.Config{
		Dir: memoryDir(t), Nodes: 3, Flags: flags, Kafka: true, MetadataCacheBytes: 16 << 10,
		Logs: func(string) io.Writer { return log },
	}
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s.t = t
		// The virtual clock stops after the last cleanup, but memberlist's shutdown does not wait for its probes to time out.
		t.Cleanup(func() { <-time.After(time.Minute) })
		s.target, s.cluster = startSimulated(t, cfg)
		cfg.Nodes, cfg.SourceOf = 1, s.target
		s.origin, s.source = startSimulated(t, cfg)
		s.connect()
		defer s.disconnect(ctx)
		s.setUp(ctx)
		start := time.Now()
		run(ctx, s)
		t.Log("virtual time:", time.Since(start).Round(time.Second))
	})
}

// memoryDir returns a temporary directory, in memory if possible.
func memoryDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "streamhouse-aging-") //nolint:usetesting // t.TempDir is not in memory
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return dir
}

func startSimulated(t *testing.T, cfg cluster.Config) (*cluster.Cluster, endpoints) {
	t.Helper()
	c, err := cluster.Start(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	require.NoError(t, retry(t.Context(), c.Ready))
	e := endpoints{dial: c.Net.Host(cluster.ClientIP(1)).Dial}
	for _, n := range c.Nodes {
		e.grpc, e.kafka = append(e.grpc, n.Addr()), append(e.kafka, n.KafkaAddr())
	}
	return c, e
}

// restartAfter stops the clients and the nodes for a while, and samples the restart.
func (s *simulation) restartAfter(ctx context.Context, downtime time.Duration) {
	s.disconnect(ctx)
	s.must(errors.Join(s.target.Close(), s.origin.Close(), pause.For(ctx, downtime)))
	s.target.ForgetExited()
	s.origin.ForgetExited()
	start, allocated := time.Now(), memStats().TotalAlloc
	for _, n := range slices.Concat(s.origin.Nodes, s.target.Nodes) {
		s.must(n.Start(ctx))
	}
	s.must(errors.Join(retry(ctx, s.origin.Ready), retry(ctx, s.target.Ready)))
	s.samples.Add(restartTime, float64(time.Since(start).Milliseconds()))
	s.samples.Add(restartWork, float64(memStats().TotalAlloc-allocated)/1024)
	s.connect()
}

func memStats() (stats runtime.MemStats) {
	runtime.ReadMemStats(&stats)
	return stats
}

func (s *simulation) sample(ctx context.Context) {
	synctest.Wait()
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its items for one more cycle
	heapBytes := float64(memStats().HeapAlloc)
	s.samples.Add(goroutines, float64(runtime.NumGoroutine()))
	if s.rounds&(s.rounds-1) == 0 { // a power of two
		s.writeHeapProfile()
	}
	open, err := filepath.Glob("/dev/fd/*")
	s.must(err)
	s.samples.Add(descriptors, float64(len(open)+s.target.Net.OpenConns()))

	families, err := s.target.Metrics()
	sourceFamilies, sourceErr := s.origin.Metrics()
	s.must(errors.Join(err, sourceErr))
	var count int
	for _, f := range append(families, sourceFamilies...) {
		count += len(f.GetMetric())
		if f.GetName() == chartsMetric {
			heapBytes -= f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	s.samples.Add(liveHeap, heapBytes/1024)
	s.samples.Add(series, float64(count))

	sizes, err := s.target.Bucket.Sizes(ctx)
	s.must(err)
	s.samples.addBucket(sizes)
	s.samples.addDataDir(s.target.Nodes[0].Dir())
}

func (s *simulation) writeHeapProfile() {
	f, err := os.Create(filepath.Join(s.artifacts, fmt.Sprintf("heap-%d.pprof", s.rounds)))
	s.must(err)
	s.must(errors.Join(pprof.WriteHeapProfile(f), f.Close()))
}
