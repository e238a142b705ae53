package integration_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// metricRow matches a metric's row in docs/reference/metrics.md.
var metricRow = regexp.MustCompile("(?m)^\\| `([a-z0-9_]+)(?:\\{([a-z0-9_,]+)\\})?` \\| ([a-z]+) \\| (.+) \\|$")

// readMetricDocs returns the type and labels of every metric that the source tree at root documents, by metric name.
func readMetricDocs(t *testing.T, root string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "docs", "reference", "metrics.md"))
	if errors.Is(err, os.ErrNotExist) {
		text, err = os.ReadFile(filepath.Join(root, "docs", "metrics.md")) // the page's path up to release 2072b31
	}
	require.NoError(t, err)
	rows := strings.Count(string(text), "\n| `streamhouse_")
	out := make(map[string]string)
	for _, m := range metricRow.FindAllStringSubmatch(string(text), -1) {
		require.NotContains(t, out, m[1], "the metric is documented twice")
		out[m[1]] = m[3] + " " + m[2]
	}
	require.Len(t, out, rows, "some rows could not be parsed")
	return out
}

// docs/reference/metrics.md lists exactly the metrics that a cluster exports, with their types and labels.
func TestMetricsAreDocumented(t *testing.T) {
	t.Parallel()
	docs := readMetricDocs(t, "..")
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{
		"upload-interval": "300ms", "http-api": "true", "metrics-lag-series": "1", "metrics-clients": ".*",
	})})
	c.CreateTopic("orders", 2, nil)
	c.CreateTopic("prices", 1, map[string]string{"cleanup.policy": "compact"})
	_, err := produce(callContext(t), c.Nodes[0], "orders", 0, "x", streamhousev1.Acks_ACKS_DURABLE)
	require.NoError(t, err)
	require.NoError(t, commit("billing", "orders", &streamhousev1.CommittedOffset{Offset: 1})(callContext(t), c.Nodes[1]))
	require.NoError(t, commit("billing", "prices", &streamhousev1.CommittedOffset{})(callContext(t), c.Nodes[1])) // exceeds the limit on series
	c.CreateTopic("dlq.mailer", 1, map[string]string{"errors.deadletterqueue.group.enable": "true"})
	_, err = streamhousev1.NewQueueServiceClient(c.Nodes[0].Conn).CreateQueue(callContext(t), &streamhousev1.CreateQueueRequest{
		Name: "mailer", Topics: []string{"orders"}, Config: map[string]string{"errors.deadletterqueue.topic.name": "dlq.mailer"},
	})
	require.NoError(t, err)
	source := harness.StartMirrorSource(t)
	source.CreateTopic("copied", 1, nil)
	source.MirrorTo(c.Nodes[0], "old", "copied")
	httpGet(t, c.Nodes[0].URL("/api/v1/topics"), harness.ClientTLS(), "")
	harness.Eventually(t, time.Minute, "all documented metrics are exported", func(ctx context.Context) error {
		missing := make(map[string]bool)
		for name := range docs {
			missing[name] = true
		}
		// These have series only during a fault. The tests in shard/history and broker/scrub check them.
		delete(missing, "streamhouse_compaction_blocked_segments")
		delete(missing, "streamhouse_history_lost_segments")
		// These have series only before a group's first commit. The tests in broker/lag and integration/kafka check them.
		delete(missing, "streamhouse_consumer_partitions_without_commit")
		delete(missing, "streamhouse_consumer_first_commit_wait_seconds")
		for _, n := range c.Nodes {
			m, err := n.Metrics(ctx)
			if err != nil {
				return err
			}
			for name := range m {
				delete(missing, name)
			}
		}
		if len(missing) > 0 {
			return fmt.Errorf("not exported: %v", missing)
		}
		return nil
	})
	var mismatches []error
	for _, n := range c.Nodes {
		for name, f := range n.MustScrape(t) {
			if strings.HasPrefix(name, "go_") || strings.HasPrefix(name, "process_") || strings.HasPrefix(name, "promhttp_") {
				continue // exported by the Prometheus client library
			}
			for _, s := range f.GetMetric() {
				labels := strings.ReplaceAll(labelNames(s), " ", ",")
				if actual := strings.ToLower(f.GetType().String()) + " " + labels; docs[name] != actual {
					mismatches = append(mismatches, fmt.Errorf("%s is %q but is documented as %q", name, actual, docs[name]))
				}
			}
			if f.GetHelp() == "" {
				mismatches = append(mismatches, fmt.Errorf("%s has no help", name))
			}
		}
	}
	require.NoError(t, errors.Join(mismatches...))
	for _, row := range contractMetrics {
		require.Equal(t, strings.ToLower(row.kind.String())+" "+strings.ReplaceAll(row.labels, " ", ","), docs[row.name], row.name)
	}
	t.Logf("%d metrics are documented and exported", len(docs))
}
