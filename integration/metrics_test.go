package integration_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	counter   = dto.MetricType_COUNTER
	gauge     = dto.MetricType_GAUGE
	histogram = dto.MetricType_HISTOGRAM
)

// contractMetrics lists the 22 metrics that dashboards rely on, with their labels in sorted order.
var contractMetrics = []struct {
	name   string
	kind   dto.MetricType
	labels string
}{
	{"streamhouse_producer_records_total", counter, "topic"},
	{"streamhouse_producer_bytes_total", counter, "topic"},
	{"streamhouse_producer_latency_seconds", histogram, "topic"},
	{"streamhouse_producer_batch_size", histogram, "topic"},
	{"streamhouse_producer_errors_total", counter, "error_type topic"},
	{"streamhouse_consumer_records_total", counter, "consumer_group topic"},
	{"streamhouse_consumer_lag", gauge, "consumer_group partition topic"},
	{"streamhouse_consumer_rebalances_total", counter, "consumer_group"},
	{"streamhouse_consumer_errors_total", counter, "consumer_group error_type topic"},
	{"streamhouse_segment_writes_total", counter, "partition topic"},
	{"streamhouse_segment_flushes_total", counter, "partition topic"},
	{"streamhouse_s3_requests_total", counter, "operation"},
	{"streamhouse_s3_errors_total", counter, "error_type operation"},
	{"streamhouse_s3_latency_seconds", histogram, "operation"},
	{"streamhouse_cache_hits_total", counter, ""},
	{"streamhouse_cache_misses_total", counter, ""},
	{"streamhouse_cache_size_bytes", gauge, ""},
	{"streamhouse_connections_active", gauge, ""},
	{"streamhouse_partitions_total", gauge, "topic"},
	{"streamhouse_topics_total", gauge, ""},
	{"streamhouse_agents_active", gauge, ""},
	{"streamhouse_uptime_seconds", gauge, ""},
}

var s3Operations = []string{"PUT", "GET", "HEAD", "LIST", "DELETE"}

func labelNames(m *dto.Metric) string {
	names := make([]string, 0, len(m.GetLabel()))
	for _, l := range m.GetLabel() {
		names = append(names, l.GetName())
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// increase returns how much a metric grew between two scrapes of a node.
func increase(before, after harness.Metrics, name string, labels harness.Labels) float64 {
	return after.Sum(name, labels) - before.Sum(name, labels)
}

// scrapes holds one scrape of each node, by node id.
type scrapes map[string]harness.Metrics

func scrapeAll(t *testing.T, c *harness.Cluster) scrapes {
	t.Helper()
	out := make(scrapes)
	for _, n := range c.Running() {
		out[n.ID] = n.MustScrape(t)
	}
	return out
}

// Metrics that do not belong to a specific topic, partition or group are present in the first scrape, even on a node
// that is still waiting for its cluster.
func TestMetricsExistBeforeBootstrap(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	n := c.Nodes[0]
	n.Start() // the other nodes stay down
	var m harness.Metrics
	harness.Eventually(t, 30*time.Second, "the node serves metrics", func(ctx context.Context) (err error) {
		m, err = n.Metrics(ctx)
		return err
	})
	require.Zero(t, m.Sum("streamhouse_ready", nil))
	series := make(map[string]int)
	for _, c := range contractMetrics {
		series[c.name] = len(m.Select(c.name, nil))
	}
	require.Equal(t, map[string]int{
		"streamhouse_producer_errors_total": 12, "streamhouse_consumer_records_total": 1, "streamhouse_consumer_errors_total": 13,
		"streamhouse_s3_requests_total": len(s3Operations), "streamhouse_s3_errors_total": 2 * len(s3Operations),
		"streamhouse_s3_latency_seconds": len(s3Operations),
		"streamhouse_cache_hits_total":   1, "streamhouse_cache_misses_total": 1, "streamhouse_cache_size_bytes": 1,
		"streamhouse_connections_active": 1, "streamhouse_topics_total": 1, "streamhouse_agents_active": 1, "streamhouse_uptime_seconds": 1,
		// These series appear only once a topic, partition or group exists.
		"streamhouse_producer_records_total": 0, "streamhouse_producer_bytes_total": 0, "streamhouse_producer_latency_seconds": 0,
		"streamhouse_producer_batch_size": 0, "streamhouse_consumer_lag": 0, "streamhouse_consumer_rebalances_total": 0,
		"streamhouse_segment_writes_total": 0, "streamhouse_segment_flushes_total": 0, "streamhouse_partitions_total": 0,
	}, series)
	for _, name := range []string{
		"streamhouse_producer_errors_total", "streamhouse_consumer_records_total", "streamhouse_consumer_errors_total",
		"streamhouse_cache_hits_total", "streamhouse_cache_misses_total", "streamhouse_cache_size_bytes",
		"streamhouse_connections_active", "streamhouse_topics_total",
	} {
		require.Zero(t, m.Sum(name, nil), name)
	}
	require.Positive(t, m.Sum("streamhouse_uptime_seconds", nil))
}
