//go:build root

package sicknode

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

var (
	rowPattern  = flag.String("rows", "", "regular expression that selects the faults of the benchmark")
	watchTime   = flag.Duration("watch-time", 10*time.Minute, "how long Stability and Saturation count leader changes")
	measureTime = flag.Duration("measure-time", 10*time.Second, "duration of each measurement of Throughput")
	loadWriters = flag.Int("writers", partitions, "number of concurrent writers of Throughput")
)

// baselineRelease is the last release whose nodes do not assess their fitness.
const baselineRelease = "cf2cc1a4"

// BenchmarkSickNode measures what one sick node costs. Each result is a line that starts with "RESULT", and says whether it
// meets its target.
func BenchmarkSickNode(b *testing.B) {
	selected := regexp.MustCompile(*rowPattern)
	faults := slices.DeleteFunc(slices.Clone(rows), func(r row) bool {
		return r.keepsLeaders || len(r.problems)+len(r.alerts) == 0 || !selected.MatchString(r.name)
	})
	lasting := slices.DeleteFunc(slices.Clone(faults), func(r row) bool { return !slices.Contains(r.yields, "n1") })
	b.Run("Recovery", func(b *testing.B) {
		for _, r := range faults {
			b.Run(r.name, func(b *testing.B) { measureRecovery(b, r) })
		}
	})
	b.Run("Throughput", func(b *testing.B) {
		for _, r := range lasting {
			b.Run(r.name, func(b *testing.B) { compareWithDeadNode(b, r) })
		}
	})
	b.Run("Stability", func(b *testing.B) { countChangesAfterFaults(b, lasting) })
	b.Run("Replays", compareReplays)
	b.Run("Saturation", func(b *testing.B) {
		var changes []int
		b.Run("current", func(b *testing.B) { changes = append(changes, countChangesUnderLoad(b, "")) })
		b.Run(baselineRelease, func(b *testing.B) {
			changes = append(changes, countChangesUnderLoad(b, repositoryPath(b, "bin/released/"+baselineRelease+"/streamhouse")))
		})
		if len(changes) == 2 {
			report(b, changes[0] <= changes[1], "%d leader changes in %v; at most the %d of %s", changes[0], *watchTime, changes[1], baselineRelease)
		}
	})
}

func report(b *testing.B, met bool, format string, args ...any) {
	b.Helper()
	verdict := "MISSED"
	if met {
		verdict = "met"
	}
	b.Logf("RESULT %s | %s | %s", b.Name(), fmt.Sprintf(format, args...), verdict)
}

func measureRecovery(b *testing.B, r row) {
	b.Helper()
	c := startCluster(b, r)
	c.startWriters(500 * time.Millisecond)
	c.inject()
	c.waitRecovered()
	c.waitWrites(10) // A second outage counts too.
	target := 15 * time.Second
	if r.durable {
		target = time.Minute
	}
	took, clients := c.recovery()
	b.ReportMetric(took.Seconds(), "recovery-s")
	report(b, took <= target, "%.1f s (%s); at most %v", took.Seconds(), clients, target)
}

// compareWithDeadNode measures one cluster and one client with n1 healthy, sick and killed. The healthy rate shows what a
// third replica costs on a shared machine.
func compareWithDeadNode(b *testing.B, r row) {
	b.Helper()
	c := startCluster(b, r)
	c.startWriters(500 * time.Millisecond)
	l := newLoad(c, nil, *loadWriters, 8)
	measure := func() (float64, time.Duration) {
		l.run(*measureTime / 5) // The client finds the new leaders.
		return l.run(*measureTime)
	}
	healthyRate, _ := measure()
	c.inject()
	c.waitRecovered()
	sickRate, sickP99 := measure()

	require.NoError(b, c.n1.Process().Signal(syscall.SIGKILL))
	c.heal() // A process cannot exit while its disk is frozen.
	c.waitStatus("n1 is down", row{yields: []string{"n1"}, problems: []problem{{start: "n1 is down"}}}.checkStatus)
	deadRate, deadP99 := measure()

	rate, p99 := sickRate/deadRate, sickP99.Seconds()/deadP99.Seconds()
	b.ReportMetric(rate, "throughput-ratio")
	b.ReportMetric(p99, "p99-ratio")
	report(b, rate >= 0.9, "throughput %.2f (%.0f against %.0f records/s; healthy %.0f); at least 0.9", rate, sickRate, deadRate, healthyRate)
	report(b, p99 <= 1.5, "p99 %.2f (%v against %v); at most 1.5", p99, sickP99, deadP99)
}

// countChangesAfterFaults runs the clusters of all faults concurrently. The count starts when a cluster is found to have
// recovered, which can be late, so the result also has the count since the fault.
func countChangesAfterFaults(b *testing.B, faults []row) {
	b.Helper()
	clusters := make([]*cluster, len(faults))
	for i, r := range faults {
		clusters[i] = startCluster(withOwnLogs(b, r.name), r)
		clusters[i].startWriters(2 * time.Second)
	}
	atFault, atRecovery := make([]int, len(faults)), make([]int, len(faults))
	for i, c := range clusters {
		c.waitBalanced()
		atFault[i] = c.electionsWon()
		c.inject()
	}
	for i, c := range clusters {
		c.waitRecovered()
		atRecovery[i] = c.electionsWon()
	}
	wait(b.Context(), *watchTime)
	for i, c := range clusters {
		won := c.electionsWon()
		changes := won - atRecovery[i]
		report(b, changes <= 8, "%s: %d leader changes in %v (%d since the fault); at most 8", c.row.name, changes, *watchTime, won-atFault[i])
	}
	for _, c := range clusters {
		c.waitWrites(0)
	}
}

// countChangesUnderLoad saturates healthy nodes that run the given binary. The records expire soon, so that they do not fill the disk.
func countChangesUnderLoad(b *testing.B, binary string) int {
	b.Helper()
	c := startCluster(b, row{
		flags: map[string]string{"upload-interval": "5s", "object-grace": "10s", "log-retain-bytes": "0"},
		prepare: func(c *cluster) func() {
			for _, n := range c.Nodes {
				n.Binary = binary
			}
			return nil
		},
	})
	l := newLoad(c, map[string]string{"retention.ms": "10000"}, 16*partitions, 128)
	before := c.electionsWon()
	rate, p99 := l.run(*watchTime)
	changes := c.electionsWon() - before
	b.ReportMetric(float64(changes), "leader-changes")
	b.ReportMetric(rate, "records/s")
	b.ReportMetric(p99.Seconds(), "p99-s")
	return changes
}

// load writes records of 1 KiB with the Go client. Each writer sends its next batch when the last one is acknowledged.
type load struct {
	tb                    testing.TB
	producer              *client.Producer
	writers, batchRecords int
}

func newLoad(c *cluster, topicConfig map[string]string, writers, batchRecords int) load {
	c.createTopic("load", topicConfig)
	return load{c.tb, c.goProducer(client.AcksQuorum), writers, batchRecords}
}

func (l load) run(d time.Duration) (recordsPerSecond float64, p99 time.Duration) {
	start, value := time.Now(), randomText(1<<10)
	latencies, errs := make([][]time.Duration, l.writers), make([]error, l.writers)
	var wg sync.WaitGroup
	for w := range l.writers {
		wg.Go(func() {
			for errs[w] == nil && time.Since(start) < d {
				batch := make([]*client.Record, l.batchRecords)
				for i := range batch {
					batch[i] = &client.Record{Topic: "load", Partition: int32(w % partitions), Value: value}
				}
				sent := time.Now()
				errs[w] = l.producer.ProduceSync(l.tb.Context(), batch...)
				latencies[w] = append(latencies[w], time.Since(sent))
			}
		})
	}
	wg.Wait()
	require.NoError(l.tb, errors.Join(errs...))
	all := slices.Concat(latencies...)
	slices.Sort(all)
	return float64(len(all)*l.batchRecords) / time.Since(start).Seconds(), all[len(all)*99/100].Round(10 * time.Microsecond)
}
