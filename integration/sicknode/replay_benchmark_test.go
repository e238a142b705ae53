//go:build root

package sicknode

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

var replayTime = flag.Duration("replay-time", time.Minute, "how long Replays measures each version")

// compareReplays measures the writes to another topic while consumers fill the link of one leader, in this version
// and in the baseline, whose leaders never yield.
func compareReplays(b *testing.B) {
	b.Helper()
	for _, load := range []struct {
		consumers int
		queue     time.Duration
	}{{24, replayQueue}, {80, 10 * time.Millisecond}, {80, replayQueue}} {
		b.Run(fmt.Sprintf("consumers=%d/queue=%v", load.consumers, load.queue), func(b *testing.B) {
			var results []replayResult
			for i, binary := range []string{"", repositoryPath(b, "bin/released/"+baselineRelease+"/streamhouse")} {
				b.Run([]string{"current", baselineRelease}[i], func(b *testing.B) {
					r := measureReplays(b, binary, load.consumers, load.queue)
					b.ReportMetric(r.median.Seconds(), "median-s")
					b.ReportMetric(r.p99.Seconds(), "p99-s")
					b.ReportMetric(float64(r.elections), "leader-changes")
					results = append(results, r)
				})
			}
			if len(results) < 2 {
				return
			}
			now, then := results[0], results[1]
			report(b, now.unfit == 0, "%d nodes were unfit; %d leader changes against %d", now.unfit, now.elections, then.elections)
			median, p99 := now.median.Seconds()/then.median.Seconds(), now.p99.Seconds()/then.p99.Seconds()
			report(b, median <= 1.5, "median %.2f (%v against %v); at most 1.5", median, now.median, then.median)
			report(b, p99 <= 1.5, "p99 %.2f (%v against %v); at most 1.5", p99, now.p99, then.p99)
		})
	}
}

type replayResult struct {
	median, p99      time.Duration
	unfit, elections int
}

func measureReplays(b *testing.B, binary string, consumers int, queue time.Duration) (r replayResult) {
	b.Helper()
	c := startCluster(b, row{prepare: func(c *cluster) func() {
		for _, n := range c.Nodes {
			n.Binary = binary
		}
		c.limitLinks(queue)
		return nil
	}})
	c.createTopic("other", nil)
	elections := c.electionsWon()
	fillLink(c, consumers)

	var mu sync.Mutex
	var latencies []time.Duration
	var wg sync.WaitGroup
	end := time.Now().Add(*replayTime)
	for partition := range int32(partitions) { // One producer would make all partitions wait for the slowest.
		producer := c.goProducer(client.AcksQuorum)
		wg.Go(func() {
			for time.Now().Before(end) && wait(b.Context(), 100*time.Millisecond) {
				sent := time.Now()
				wg.Add(1)
				record := &client.Record{Topic: "other", Partition: partition, Value: randomText(1 << 10)}
				done := func(_ *client.Record, err error) {
					defer wg.Done()
					mu.Lock()
					defer mu.Unlock()
					latencies = append(latencies, time.Since(sent))
					assert.NoError(b, err)
				}
				if err := producer.Produce(b.Context(), record, done); err != nil {
					done(record, err)
				}
			}
		})
	}
	wg.Wait()
	c.heal()
	require.NotEmpty(b, latencies)
	slices.Sort(latencies)
	for _, n := range c.Nodes {
		if strings.Contains(n.Logs(), "node is unfit to lead") {
			r.unfit++
		}
	}
	r.median, r.p99 = latencies[len(latencies)/2].Round(10*time.Microsecond), latencies[len(latencies)*99/100].Round(time.Millisecond)
	r.elections = c.electionsWon() - elections
	return r
}
