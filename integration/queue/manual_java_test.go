//go:build nightly

package queue_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

func TestManualJavaProgram(t *testing.T) {
	_, program, found := strings.Cut(manualPage(t), "```java\n")
	require.True(t, found)
	program, _, _ = strings.Cut(program, "```")
	require.Contains(t, program, "127.0.0.1:9092")
	c := startCluster(t, harness.Options{Nodes: 1})
	c.CreateTopic("emails", 1, nil)
	c.cli("queue", "create", "mailer", "--topic", "emails")
	c.produce("emails", 1)

	source := filepath.Join(t.TempDir(), "Mailer.java")
	require.NoError(t, os.WriteFile(source, []byte(strings.ReplaceAll(program, "127.0.0.1:9092", c.addrs[0])), 0o600))
	args := append(kafka.QuickJVM(), "-cp", kafka.ClassPath(t), source)
	out, err := exec.CommandContext(callContext(t), "java", args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "sending "+c.produced("emails")[0])
	require.Zero(t, c.describe("mailer").Counts)
}
