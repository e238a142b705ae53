package benchmarks

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// compareExportWithRelease compares consume --export. Each version's command reads from its own cluster, and its output
// is discarded.
func compareExportWithRelease(b *testing.B, baseline string) {
	b.Helper()
	side := func(binary, program string) (*harness.Cluster, func() float64) {
		c, addrs := startWithBinary(b, binary, map[string]string{"tail-bytes": "2GiB"})
		kafkaWriters(addrs, noLinger)(b, options{window: 5000, recordBytes: 200}).fill(int(comparedRecords()))
		return c, medianOfPasses(func() float64 {
			cmd := exec.CommandContext(b.Context(), program, "consume", topicName, "--export", "--addr", c.Nodes[0].GRPCAddr)
			var stderr strings.Builder
			cmd.Env, cmd.Stderr = harness.ChildEnv(), &stderr
			start := time.Now()
			require.NoError(b, cmd.Run(), "%s", &stderr)
			return float64(comparedRecords()) / time.Since(start).Seconds()
		})
	}
	ours, ourRate := side("", harness.Binary(b))
	theirs, theirRate := side(baseline, baseline)
	d := comparison{clusters: []*harness.Cluster{ours, theirs}, baselineName: "baseline"}
	d.runRounds(b, "consume --export", "records/s", nil, ourRate, theirRate)
}
