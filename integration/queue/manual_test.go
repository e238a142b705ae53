package queue_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/doctest"
)

var manualTime = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z`)

func manualPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/clients/queues.md")
	require.NoError(t, err)
	return string(page)
}

// The commands of the manual print what it shows, and the job's delays grow as it says.
func TestManualExample(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.Options{Nodes: 1})
	var start time.Time
	var attempts []string
	for _, step := range doctest.ConsoleSteps(manualPage(t)) {
		cmd := exec.CommandContext(callContext(t), "sh", "-c", strings.ReplaceAll(step.Command, "bin/streamhouse", `"$0"`), harness.Binary(t))
		cmd.Env = append(harness.ChildEnv(), "STREAMHOUSE_ADDR="+strings.Join(c.Addrs(), ","))
		cmd.WaitDelay = time.Second
		before := time.Now()
		out, err := cmd.CombinedOutput()
		t.Logf("$ %s\n%s", step.Command, out)
		require.NoError(t, err)
		// A reader uses the default address, so only a command that destroys something names the cluster.
		line := "using cluster streamhouse at " + strings.Join(c.Addrs(), ",") + "\n"
		shownLine := regexp.MustCompile(`^using cluster .*\n`).FindString(step.Shown)
		printed := strings.Replace(string(out), line, shownLine, 1)
		require.True(t, doctest.MatchesOutput(step.Shown, printed, manualTime), "the page shows:\n%s", step.Shown)
		if strings.HasSuffix(step.Command, "-- false") {
			start, attempts = before.Truncate(time.Millisecond), manualTime.FindAllString(string(out), -1)
			c.awaitDrained("mailer") // The letter is stored before a reader can type the next command.
		}
	}
	// A line can be printed late, so only its distance from the start has a lower limit.
	require.Len(t, attempts, 3)
	for i, earliest := range []time.Duration{0, time.Second, 3 * time.Second} {
		at, err := time.Parse(time.RFC3339, attempts[i])
		require.NoError(t, err)
		require.GreaterOrEqual(t, at.Sub(start), earliest, "attempt %d", i+1)
	}
	require.Zero(t, c.describe("mailer").Counts)
}
