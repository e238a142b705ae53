//go:build root

package sicknode

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var catchUpRounds = flag.Int("catch-up-rounds", 3, "number of outages that BenchmarkCatchUp measures for each version")

// BenchmarkCatchUp measures what the uploads cost the writes after an outage of the object store. It alternates between
// this version and the baseline, in which each shard uploads over one connection. With -short, it only checks that it
// works.
func BenchmarkCatchUp(b *testing.B) {
	rounds, warmUp, outage := *catchUpRounds, 8*time.Second, outageTime
	if testing.Short() {
		rounds, warmUp, outage = 1, 0, 3*time.Second
	}
	var p95s, times [2][]float64
	for round := range rounds {
		for i, binary := range []string{"", repositoryPath(b, "bin/released/"+baselineRelease+"/streamhouse")} {
			b.Run(fmt.Sprintf("%s-%d", []string{"current", baselineRelease}[i], round+1), func(b *testing.B) {
				p95, took := measureCatchUp(b, binary, warmUp, outage)
				b.ReportMetric(p95, "p95-s")
				b.ReportMetric(took, "catch-up-s")
				p95s[i], times[i] = append(p95s[i], p95), append(times[i], took)
			})
		}
	}
	if len(p95s[0]) == 0 || len(p95s[1]) == 0 {
		return
	}
	compare := func(what string, seconds [2][]float64, target float64) {
		median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
		ratio := median(seconds[0]) / median(seconds[1])
		report(b, ratio <= target, "%s %.2f (%.2f against %.2f s); at most %v", what, ratio, seconds[0], seconds[1], target)
	}
	compare("p95 of writes", p95s, 1.2)
	compare("time to catch up", times, 1)
}

// measureCatchUp returns the p95 of the writes until the uploads have caught up, and how long that took, in seconds.
func measureCatchUp(b *testing.B, binary string, warmUp, outage time.Duration) (p95, took float64) {
	b.Helper()
	c := startCluster(b, row{prepare: func(c *cluster) func() {
		prepareCatchUp(c, binary)
		return nil
	}})
	w := startSteadyWrites(c)
	wait(b.Context(), warmUp)
	w.buildBacklog(outage)
	start := time.Now()
	w.waitCaughtUp()
	end := time.Now()
	w.stop()
	return w.p95(start, end).Seconds(), end.Sub(start).Seconds()
}

// p95 returns the p95 of the writes that were due between two times. It must be called after stop.
func (w *steadyWrites) p95(from, to time.Time) time.Duration {
	var latencies []time.Duration
	for _, r := range w.writes {
		if r.sent.After(from) && r.sent.Before(to) {
			latencies = append(latencies, r.done.Sub(r.sent))
		}
	}
	require.NotEmpty(w.c.tb, latencies)
	slices.Sort(latencies)
	return latencies[len(latencies)*95/100]
}
