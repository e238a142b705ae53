package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// waitOutput runs a command until its output matches a pattern.
func waitOutput(t *testing.T, n *harness.Node, pattern string, args ...string) {
	t.Helper()
	var stdout, stderr string
	harness.Eventually(t, scrapeTimeout, strings.Join(args, " "), func(ctx context.Context) error {
		if stdout, stderr, _ = runCLI(context.WithoutCancel(ctx), t, n, args...); !regexp.MustCompile(pattern).MatchString(stdout) {
			return fmt.Errorf("the output does not match %s:\n%s%s", pattern, stdout, stderr)
		}
		return nil
	})
	t.Log("\n" + stdout)
}

// waitConditions waits until the conditions of the alerts have the given number of results. The thresholds and ranges
// are reduced to seconds.
func waitConditions(t *testing.T, p *harness.Prometheus, results float64, names ...string) {
	t.Helper()
	alerts, shorten := readAlerts(t), strings.NewReplacer("> 3600", "> 1", "[5m]", "[2s]", "[15m]", "[3s]")
	for _, name := range names {
		p.WaitValue(scrapeTimeout, "count(count("+shorten.Replace(alerts[name].Expr)+")) or vector(0)", results)
	}
}

// While the object store rejects rewrites and deletes, the commands show the cause through a node that is not the leader,
// and the conditions of the alerts are met. Afterward, the metrics agree with the bucket.
func TestOperatorSeesFailingRewrites(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: stableLeaderFlags(map[string]string{
		"shards": "1", "upload-interval": "1h", "object-grace": "4s", "purge-within": "1s",
	})})
	p := harness.StartPrometheus(t, c, harness.PrometheusOptions{ScrapeInterval: 500 * time.Millisecond})
	c.CreateTopic("prices", 1, nil)
	c.CreateTopic("deleted", 1, nil)
	leader := c.ShardLeader(0)
	follower := c.Others(leader)[0]
	_, err := produce(callContext(t), leader, "deleted", 0, "shares an object with prices", streamhousev1.Acks_ACKS_QUORUM)
	require.NoError(t, err)
	for _, acks := range []streamhousev1.Acks{streamhousev1.Acks_ACKS_QUORUM, streamhousev1.Acks_ACKS_DURABLE} {
		_, err := leader.Produce(callContext(t), &streamhousev1.ProduceRequest{Topic: "prices", Acks: acks, Record: &streamhousev1.Record{Key: []byte("k"), Value: []byte("v")}})
		require.NoError(t, err)
	}

	allowWrites := c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: ".seg", Status: http.StatusForbidden})
	allowDeletes := c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodDelete}, Key: ".seg", Status: http.StatusForbidden})
	waitOutput(t, follower, "deleted", "topic", "delete", "deleted")
	waitOutput(t, follower, "compact", "topic", "alter", "prices", "--config", "cleanup.policy=compact", "--enable-compaction", "--execute")
	waitConditions(t, p, 1, "MergesFailing", "MergesBehind", "PurgeLate")
	waitOutput(t, follower, `(?s)deadline \(1 object.*compact \(1 partition.*LAST ERROR\n0 .*\.seg`, "cluster", "storage")
	waitOutput(t, follower, `100% +never +- +(due for|.*cannot reach the object store)`, "topic", "describe", "prices") // the latter after three seconds

	allowWrites()
	waitOutput(t, follower, `\n0 +2 +0% +\d+s ago +- +all uploaded records are compacted`, "topic", "describe", "prices")
	waitConditions(t, p, 0, "MergesBehind", "PurgeLate", "MergesFailing")
	waitConditions(t, p, 1, "ObjectDeletionLate")
	waitOutput(t, follower, `To delete +\d objects?, .* the oldest has waited ([5-9]|\d\d)s`, "cluster", "storage")

	allowDeletes()
	waitOutput(t, follower, `Dead +none\nTo delete +none`, "cluster", "storage")
	waitConditions(t, p, 0, "ObjectDeletionLate")
	p.WaitValue(scrapeTimeout, "sum(streamhouse_janitor_objects_dropped_total) - sum(streamhouse_janitor_objects_deleted_total)", 0)
	objects, err := c.Gateway.Objects(t.Context(), harness.Bucket, "")
	require.NoError(t, err)
	var storedBytes, rewrites, rejected float64
	for key, size := range objects {
		if strings.HasSuffix(key, ".seg") {
			storedBytes += float64(size)
		}
	}
	for _, r := range c.Proxy.Requests() {
		switch {
		case r.Method != http.MethodPut || !strings.HasSuffix(r.Key, ".seg"):
		case r.Status == http.StatusForbidden:
			rejected++
		default:
			rewrites++
		}
	}
	requireExpectations(t, p, []expectation{
		{"streamhouse_object_bytes", `sum(streamhouse_object_bytes{state="live"})`, storedBytes},
		{"streamhouse_object_bytes", `sum(streamhouse_object_bytes{state="dead"})`, 0},
		{"streamhouse_dead_oldest_seconds", "sum(streamhouse_dead_oldest_seconds)", 0},
		{"streamhouse_merge_objects_total", "sum(streamhouse_merge_objects_total)", rewrites - 1}, // the first PUT was the upload
		{"streamhouse_merge_errors_total", "sum(streamhouse_merge_errors_total)", rejected},
		{"streamhouse_compaction_passes_total", "sum(streamhouse_compaction_passes_total)", 1},
		{"streamhouse_compaction_dirty_ratio", `sum(streamhouse_compaction_dirty_ratio{topic="prices",partition="0"})`, 0},
	})
}
