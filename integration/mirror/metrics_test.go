//go:build nightly

package mirror_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// awaitMirrorMetric waits until a metric exists, and its sum over all nodes has the given value.
func (c *target) awaitMirrorMetric(name string, labels harness.Labels, want float64) {
	c.t.Helper()
	name = "streamhouse_mirror_" + name
	eventually(c.t, fmt.Sprint(name, labels), func() error {
		series, sum := 0, 0.0
		for _, n := range c.Running() {
			metrics := n.MustScrape(c.t)
			series += len(metrics.Select(name, labels))
			sum += metrics.Sum(name, labels)
		}
		if series == 0 || sum != want {
			return fmt.Errorf("%d series have the sum %v; expected %v", series, sum, want)
		}
		return nil
	})
	c.t.Logf("%s %v = %v", name, labels, want)
}

func TestMirrorMetricsHaveTheirTrueValues(t *testing.T) {
	const topic, group = "orders", "billing"
	source, brokers := startSource(t, kafka.Options{})
	c := startTarget(t, harness.Options{})
	source.createTopic(topic, 3)
	source.createTopic("idle", 1)
	size := 0
	for p := range int32(3) {
		source.write(topic, p, 1000)
		for _, b := range source.storedBatches(topic, p) {
			size += batchPrefixBytes + int(b.Length)
		}
	}
	source.commit(group, topic, 1, 2, 3)
	c.createMirror("old", source, "--topics", ".*", "--groups", group, "--acls")
	old := harness.Labels{"mirror": "old"}
	for name, want := range map[string]int{
		"copied_records_total": 3000, "copied_bytes_total": size, "source_up": 1, "topics": 2, "lag_records": 0, "lag_seconds": 0,
		"sync_failing": 1, "groups_waiting": 0, "group_takeovers_total": 0, "stray_records": 0,
	} {
		c.awaitMirrorMetric(name, old, float64(want))
	}
	c.awaitMirrorMetric("sync_failing", harness.Labels{"part": "acls"}, 1) // The source has no authorizer.
	c.run("mirror", "pause", "old", "--topics", "idle")
	c.awaitMirrorMetric("topics", harness.Labels{"state": "paused"}, 1)
	c.awaitMirrorMetric("topics", harness.Labels{"state": "mirroring"}, 1)
	c.run("mirror", "resume", "old")

	heal := c.Proxy.Down()
	c.requireTrueLagSeconds(func() { source.write(topic, 0, 123) })
	c.awaitMirrorMetric("lag_records", old, 123)
	heal()
	c.awaitMirrorMetric("copied_records_total", old, 3123)
	c.awaitMirrorMetric("lag_records", old, 0)
	c.awaitMirrorMetric("memory_bytes", nil, 0)

	member := source.newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic))
	require.NoError(t, member.PollFetches(t.Context()).Err())
	c.newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic))
	c.awaitMirrorMetric("groups_waiting", old, 1)
	member.Close()
	c.awaitMirrorMetric("group_takeovers_total", old, 1)
	c.awaitMirrorMetric("groups_waiting", old, 0)

	c.requireTrueLagSeconds(func() { brokers.Kill(1) })
	c.awaitMirrorMetric("source_up", old, 0)
	c.awaitMirrorMetric("sync_failing", old, 0) // One outage causes one alert.
	brokers.Restart(1)
	c.awaitMirrorMetric("source_up", old, 1)

	c.promote("old", "--accept-incomplete") // The ACLs are unknown.
	c.awaitMirrorMetric("topics", harness.Labels{"state": "promoted"}, 2)
	c.awaitMirrorMetric("sync_failing", old, 0)
	c.write(topic, 0, 50)
	source.write(topic, 0, 7)
	c.awaitMirrorMetric("stray_records", old, 7)

	c.run("mirror", "delete", "old")
	for _, n := range c.Nodes {
		eventually(t, "the mirror's series are removed from "+n.ID, func() error {
			metrics := n.MustScrape(t)
			for name := range metrics {
				if len(metrics.Select(name, old)) > 0 {
					return fmt.Errorf("%s remains", name)
				}
			}
			return nil
		})
	}
}

// requireTrueLagSeconds checks that the lag grows to ten seconds, and equals the time since the copy fell behind.
func (c *target) requireTrueLagSeconds(fallBehind func()) {
	c.t.Helper()
	caughtUp := time.UnixMilli(c.status("old").GetMirror().GetSourceSeenMs())
	fallBehind()
	behind := time.Now()
	var lag float64
	eventually(c.t, "the lag in seconds is true", func() error {
		const tolerance = 3 // The metadata leader only samples the source's ends.
		lag = c.MustSum("streamhouse_mirror_lag_seconds", nil)
		if elapsed := time.Since(behind).Seconds(); lag < 10 || lag < elapsed-tolerance || lag > time.Since(caughtUp).Seconds()+tolerance {
			return fmt.Errorf("the lag is %.1f s after %.1f s", lag, elapsed)
		}
		return nil
	})
	c.t.Logf("streamhouse_mirror_lag_seconds = %.1f after %.1f s", lag, time.Since(behind).Seconds())
}
