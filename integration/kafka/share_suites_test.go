//go:build nightly

package kafka_test

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// franz-go's own tests of share groups pass.
func TestFranzGoShareGroups(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "kgo.test")
	run(t, "", nil, "go", "test", "-vet=off", "-c", "-o", binary, "github.com/twmb/franz-go/pkg/kgo")
	env := []string{"KGO_SEEDS=" + startWithStableLeaders(t).addrs[0], "KGO_TEST_RF=3", "KGO_TEST_RECORDS=25000"}
	out := run(t, "", env, binary, "-test.run", "^TestShareGroup", "-test.v", "-test.timeout", "4m")
	passed := regexp.MustCompile(`(?m)^--- PASS: .*`).FindAllString(out, -1)
	require.Len(t, passed, 4, out)
	t.Log(passed)
}

// librdkafka's own tests of its share consumer pass.
func TestLibrdkafkaShareGroups(t *testing.T) {
	out := runLibrdkafka(t, startWithStableLeaders(t), "share")
	passed := regexp.MustCompile(`= Test \d{4}_share\S* PASSED`).FindAllString(out, -1)
	require.Len(t, passed, 14, out)
	t.Log(passed)
}

// startWithStableLeaders starts a cluster whose leaders stay in place on a busy machine. The suites count deliveries
// exactly, and a leader change repeats some.
func startWithStableLeaders(t *testing.T) *cluster {
	t.Helper()
	c := startClusterWith(t, map[string]string{
		"shards": "3", "kafka-partitions": "4", "balance-interval": "24h",
		"raft-heartbeat-timeout": "5s", "raft-election-timeout": "5s", "raft-lease-timeout": "5s",
	})
	harness.Eventually(t, syncTimeout, "each node leads a shard", func(ctx context.Context) error {
		status, err := c.TryStatus(ctx)
		leaders := make(map[string]bool)
		for _, s := range status.GetShards() {
			leaders[s.GetLeader()] = true
		}
		if err == nil && (len(leaders) < len(c.Nodes) || leaders[""]) {
			err = fmt.Errorf("the leaders are %v", leaders)
		}
		return err
	})
	return c
}
