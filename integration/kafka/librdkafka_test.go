//go:build nightly

package kafka_test

import (
	"context"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

// librdkafka's own tests pass with both group protocols. librdkafka.sh lists the excluded tests and the reason for
// each.
func TestLibrdkafka(t *testing.T) {
	// The minimum counts detect tests that skip themselves. The counts come from the last run and must never be
	// lowered.
	for protocol, minPassed := range map[string]int{"classic": 74, "consumer": 72} {
		t.Run(protocol, func(t *testing.T) {
			passed := regexp.MustCompile(`= Test (\d{4})\S* PASSED`).FindAllStringSubmatch(runLibrdkafka(t, startLibrdkafkaCluster(t), protocol), -1)
			require.GreaterOrEqual(t, len(passed), minPassed)
			numbers := make(map[string]bool)
			for _, p := range passed {
				numbers[p[1]] = true
			}
			// These tests cover core broker behavior, so they must not be skipped.
			for _, n := range []string{"0001", "0005", "0008", "0012", "0017", "0030", "0045", "0080", "0090", "0118"} {
				assert.True(t, numbers[n], "test %s must pass, because it depends heavily on the broker", n)
			}
		})
	}
}

// The subtests of librdkafka's admin test pass with both group protocols. librdkafka.sh lists the excluded subtests and
// the reason for each.
func TestLibrdkafkaAdmin(t *testing.T) {
	const minPassed = 2 * 19
	c := startLibrdkafkaCluster(t)
	// In this mode the cluster stores ACLs, and still serves the anonymous test client.
	require.NoError(t, client.NewAdmin(c.Client(client.Config{})).SetSecurityMode(t.Context(), "observe"))
	passed := regexp.MustCompile(`(?m)^= Subtest .* PASSED$`).FindAllString(runLibrdkafka(t, c, "admin"), -1)
	require.GreaterOrEqual(t, len(passed), minPassed)
}

// librdkafka's compaction test passes. It allows 20 seconds for compaction, which includes only uploaded records.
func TestLibrdkafkaCompaction(t *testing.T) {
	out := runLibrdkafka(t, startClusterWith(t, map[string]string{"upload-interval": "1s"}), "compaction")
	require.Regexp(t, `= Test 0077\S* PASSED`, out)
	t.Log(regexp.MustCompile(`Compaction test with \w+ compression: PASS`).FindAllString(out, -1))
}

// librdkafka's tests of transactions pass, including the subtests that the quick variants omit.
func TestLibrdkafkaTransactions(t *testing.T) {
	out := runLibrdkafka(t, startLibrdkafkaCluster(t), "transactions")
	for _, n := range []string{"0061", "0098", "0103", "0129", "0137"} {
		assert.Regexp(t, `= Test `+n+`\S* PASSED`, out)
	}
}

func startLibrdkafkaCluster(t *testing.T) *cluster {
	t.Helper()
	return startClusterWith(t, map[string]string{"kafka-partitions": "4"}) // librdkafka's tests expect four partitions by default
}

// runLibrdkafka runs librdkafka.sh in the given mode, and returns its output.
func runLibrdkafka(t *testing.T, c *cluster, mode string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Minute) // includes the first build
	defer cancel()
	cmd := exec.CommandContext(ctx, "../harness/kafka/librdkafka.sh", c.addrs[0], mode)
	cmd.WaitDelay = time.Second // librdkafka's test runner may outlive the script and hold the pipe open
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}
