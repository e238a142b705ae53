//go:build nightly

package kafka_test

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A conflict fails only its own batch, and the producer stays usable.
func TestConditionalAppendWithUnchangedClients(t *testing.T) {
	c := startCluster(t)
	enabled := map[string]string{"conditional.append.enable": "true"}
	t.Run("java", func(t *testing.T) {
		c.CreateTopic("java", 1, enabled)
		out := run(t, "clients", nil, "../../harness/kafka/kafka.sh", "tool", "Conditional.java", c.addrs[0])
		const conflict = "outcome: OffsetOutOfRangeException: the write expected offset "
		require.Equal(t, []string{
			conflict + "1, but the log end offset of java/0 is 0",
			"outcome: stored at 0",
			conflict + "0, but the log end offset of java/0 is 1",
			`outcome: InvalidRecordException: header streamhouse-expected-offset of record 0: got "one"; must be an offset from 0 to 2^63-1 as decimal text`,
			"outcome: stored at 1",
			conflict + "0, but the log end offset of java/0 is 2",
			"outcome: stored at 2",
			"outcome: stored at 3",
		}, regexp.MustCompile("outcome: .*").FindAllString(out, -1))
	})
	t.Run("kcat", func(t *testing.T) {
		c.CreateTopic("kcat", 1, enabled)
		// All three batches expect offset 0, and are in flight together.
		cmd := exec.CommandContext(t.Context(), "kcat", "-P", "-b", c.addrs[0], "-t", "kcat", "-p", "0", "-H", "streamhouse-expected-offset=0",
			"-X", "enable.idempotence=true", "-X", "batch.num.messages=1")
		cmd.Stdin = strings.NewReader("first\nsecond\nthird\n")
		out, err := cmd.CombinedOutput()
		require.Error(t, err)
		require.Equal(t, 2, strings.Count(string(out), "Delivery failed for message: Broker: Offset out of range"), "%s", out)
		require.NotContains(t, strings.ToLower(string(out)), "fatal")
		require.Equal(t, "first\n", run(t, "", nil, "kcat", "-C", "-q", "-e", "-b", c.addrs[0], "-t", "kcat"))
	})
}
