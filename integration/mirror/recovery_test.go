package mirror_test

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// loseAndRecover destroys the only node of a cluster, and starts an empty one from the bucket. It returns the command's
// output.
func (c *target) loseAndRecover() string {
	c.t.Helper()
	c.KillAll()
	c.Nodes[0].Wipe()
	c.Proxy.Heal()
	cmd := exec.CommandContext(c.t.Context(), harness.Binary(c.t),
		"cluster", "recover", "--object-store", c.ObjectStore(), "--settle", "1s", "--execute")
	cmd.Env = append(harness.ChildEnv(), harness.S3Env()...)
	out, err := cmd.CombinedOutput()
	require.NoError(c.t, err, "%s", out)
	c.start()
	c.side = connect(c.t, c.addrs, c.opts...)
	return string(out)
}

// copiedEnds returns the offset at which the copy of each partition of a topic ends. After a forced promotion, an
// offset gap follows it.
func (c *target) copiedEnds(name, topic string) (ends []int64) {
	c.t.Helper()
	for _, p := range topicStatus(c.status(name), topic).GetPartitions() {
		ends = append(ends, p.GetEndOffset())
	}
	return ends
}

// The source is recovered from its bucket. A copy without lost records follows it across the offset gap, and a copy
// with such records stops. The forced promotion of that copy continues after all offsets that the source has assigned.
func TestMirrorOfARecoveredSource(t *testing.T) {
	t.Parallel()
	primary := startTarget(t, harness.Options{Nodes: 1, Flags: map[string]string{"upload-interval": "200ms"}})
	standby := startTarget(t, harness.Options{Nodes: 1})
	for _, topic := range []string{"intact", "shortened"} {
		primary.createTopic(topic, 1)
		primary.write(topic, 0, 10)
		primary.WaitUploaded(topic, waitTimeout)
	}
	primary.Proxy.Down()
	primary.write("shortened", 0, 5)
	standby.createMirror("primary", primary.side, "--topics", ".*")
	standby.awaitCopied("primary", primary.side, "intact", "shortened")

	primary.loseAndRecover()
	primary.write("intact", 0, 10)
	primary.write("shortened", 0, 10)
	standby.awaitState("primary", "shortened", "diverged")
	standby.awaitCopied("primary", primary.side, "intact")
	require.Equal(t, 20, requireEqualRecords(t, primary.side, standby.side, "intact"))
	standby.run("mirror", "verify", "primary", "--topics", "intact")

	standby.promote("primary", "--force", "--yes")
	standby.write("shortened", 0, 1)
	require.Equal(t, []int64{15}, standby.copiedEnds("primary", "shortened"))
	require.Greater(t, standby.read("shortened")[0][15].Offset, primary.ends("shortened")[0])
}
