package benchmarks

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// residentMB returns the resident memory of a process in MB.
func residentMB(b *testing.B, pid int) float64 {
	b.Helper()
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	require.NoError(b, err)
	var size, resident int // pages
	_, err = fmt.Sscan(string(statm), &size, &resident)
	require.NoError(b, err)
	return float64(resident*os.Getpagesize()) / 1e6
}

// cpuSeconds returns the CPU time that all nodes together have used since they started.
func cpuSeconds(b *testing.B, c *harness.Cluster) (seconds float64) {
	b.Helper()
	for _, n := range c.Nodes {
		seconds += cpuClock(b, n.Process().PID()).Seconds()
	}
	return seconds
}

// cpuUsage measures each node's CPU usage over the given duration, in percent of one core.
func cpuUsage(b *testing.B, c *harness.Cluster, duration time.Duration) []float64 {
	b.Helper()
	cpu := make([]float64, len(c.Nodes))
	for i, n := range c.Nodes {
		cpu[i] = cpuClock(b, n.Process().PID()).Seconds()
	}
	start := time.Now()
	sleep(b.Context(), duration)
	took := time.Since(start).Seconds()
	for i, n := range c.Nodes {
		cpu[i] = 100 * (cpuClock(b, n.Process().PID()).Seconds() - cpu[i]) / took
	}
	return cpu
}

// idleCluster measures an idle cluster with 1,000 partitions. It returns the highest resident memory (in MB) and CPU
// usage (in percent of one core) of any node.
func idleCluster(b *testing.B) (resident, cpu float64) {
	b.Helper()
	c := harness.StartCluster(b, harness.Options{Plaintext: true, Flags: map[string]string{"disk-min-free": "0"}})
	c.CreateTopic(topicName, 1000, nil)
	c.WaitInSync(time.Minute)
	for b.Loop() {
		sleep(b.Context(), fullOrShort(20*time.Second, 100*time.Millisecond)) // Let the background work of the topic creation finish.
		cpu = max(cpu, slices.Max(cpuUsage(b, c, fullOrShort(30*time.Second, time.Second))))
		for _, n := range c.Nodes {
			resident = max(resident, residentMB(b, n.Process().PID()))
		}
	}
	return resident, cpu
}

// BenchmarkIdle measures the memory and CPU usage of idle nodes.
func BenchmarkIdle(b *testing.B) {
	b.Run("partitions=1000", func(b *testing.B) {
		resident, cpu := idleCluster(b)
		b.ReportMetric(resident, "MB-resident")
		checkResult(b, "idle with 1,000 partitions: resident memory, largest node", resident, "MB", atMost(200))
		checkResult(b, "idle with 1,000 partitions: CPU, busiest node", cpu, "% of a core", atMost(5))
	})
}

// sleep waits until d has elapsed or ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	<-ctx.Done()
}

// BenchmarkRestart measures how long a node with 1 GiB of log takes to recover from kill -9.
func BenchmarkRestart(b *testing.B) {
	b.Run("log=1GiB", func(b *testing.B) {
		c := harness.StartCluster(b, harness.Options{Plaintext: true, Flags: flags(map[string]string{
			"checkpoint-bytes": "32GiB", "log-max-bytes": "64GiB", "upload-bytes": "4GiB", "upload-interval": "24h",
		})})
		partitionLeaders := leaders(c, c.CreateTopic(topicName, 3, nil))
		load(b, partitionLeaders, 5*time.Minute, fullOrShort(int64(1<<30), 2<<20), 16)
		c.WaitInSync(2 * time.Minute)
		logBytes := c.Nodes[1].MustScrape(b).Sum("streamhouse_shard_log_bytes", nil)
		var ready, inSync []float64
		for b.Loop() {
			for range fullOrShort(5, 1) {
				n := c.Nodes[1]
				n.Kill()
				start := time.Now()
				n.Start()
				harness.Eventually(b, 2*time.Minute, "the node is ready", n.CheckReady)
				ready = append(ready, time.Since(start).Seconds())
				c.WaitInSync(2 * time.Minute)
				inSync = append(inSync, time.Since(start).Seconds())
			}
		}
		b.ReportMetric(median(ready), "s/restart")
		checkResult(b, fmt.Sprintf("restart with %.0f MiB of log: ready", logBytes/(1<<20)), median(ready), "s", atMost(5))
		checkResult(b, fmt.Sprintf("restart with %.0f MiB of log: replicas in sync", logBytes/(1<<20)), median(inSync), "s", nil)
	})
}
