package integration_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/doctest"
)

var (
	// firstNodePID matches the row of n1 in the table that `make dev` prints.
	firstNodePID = regexp.MustCompile(`(?m)^n1 +(\d+) `)
	// variableOutput matches the parts of a command's output that differ from run to run.
	variableOutput = regexp.MustCompile(strings.Join([]string{
		`\bn[123]\b(?: \d+\b)?`,    // a node id, and its process id in the table of `make dev`
		`\b[0-9A-Z]{26}\b`,         // the cluster id
		`\d{4}-\d\d-\d\dT[\d:.]+Z`, // a timestamp
		`[\d.]+ (?:s\b|\w+/s\b)`,   // a duration or a rate
		`\b(?:shard|epoch) \d+`,    // the shard or epoch of a consumer group
		` - (?:\d+|-)$`,            // the lag in seconds of a partition without an owner
	}, "|"))
)

// manualSession runs the commands from a page of the manual, as a reader would type them.
type manualSession struct {
	clone string
	dev   *harness.Process
	// exports holds the export commands that have run so far. They are prepended to every later command, because each
	// command runs in a new shell.
	exports string
	// shownPID is the process id of n1 in the page's output of `make dev`. It is empty until the page shows that output.
	shownPID string
}

// follow runs each command in the "console" blocks of a page, and compares its output with the lines that the page
// shows below the command.
func (s *manualSession) follow(t *testing.T, page string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(s.clone, page))
	require.NoError(t, err)
	steps := doctest.ConsoleSteps(string(text))
	require.NotEmpty(t, steps, "%s has no console blocks", page)
	for _, step := range steps {
		check := func(context.Context) error {
			if printed := s.execute(t, step.Command, step.Shown); !matchesShownOutput(step.Shown, printed) { //nolint:contextcheck // each command has its own timeout
				return fmt.Errorf("%s: $ %s\nThe page shows:\n%s\nThe command printed:\n%s", page, step.Command, step.Shown, printed)
			}
			return nil
		}
		// The test runs commands faster than a reader types them, so an election may still be in progress at this point.
		if strings.Contains(step.Command, "cluster status") {
			harness.Eventually(t, 30*time.Second, "the status matches the page", check)
		} else {
			require.NoError(t, check(t.Context()))
		}
	}
}

// execute runs one command and returns its stdout and stderr. The first `make dev` refers to the cluster that is already
// running, and each later one restarts the cluster.
func (s *manualSession) execute(t *testing.T, command, shown string) string {
	t.Helper()
	switch {
	case command == "make dev" && s.shownPID == "":
		s.shownPID = pidOfFirstNode(t, shown)
		return s.dev.Log()
	case command == "make dev":
		stopDev(t, s.dev)
		s.dev = startDev(t, s.clone)
		return s.dev.Log()
	case strings.HasPrefix(command, "export "):
		s.exports += command + "\n"
	case strings.HasPrefix(command, "kill "):
		// The process id on the page must never be used, because it may belong to an unrelated process.
		require.Equal(t, "kill -9 "+s.shownPID, command, "the page may only kill n1")
		command = "kill -9 " + pidOfFirstNode(t, s.dev.Log())
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", s.exports+command)
	cmd.Dir, cmd.Env, cmd.WaitDelay = s.clone, harness.ChildEnv(), time.Second
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "$ %s\n%s", command, out)
	return string(out)
}

func pidOfFirstNode(t *testing.T, devOutput string) string {
	t.Helper()
	match := firstNodePID.FindStringSubmatch(devOutput)
	require.NotNil(t, match, "the output of make dev has no row for n1:\n%s", devOutput)
	return match[1]
}

// matchesShownOutput reports whether a command printed what the page shows, apart from variableOutput.
func matchesShownOutput(shown, printed string) bool {
	return doctest.MatchesOutput(shown, printed, variableOutput)
}

func TestShownOutputIsComparedStrictly(t *testing.T) {
	t.Parallel()
	const shown = "lag 200, coordinated by n2 (shard 4)\n...\ndone in 0.17 s\n"
	require.True(t, matchesShownOutput(shown, "lag  200, coordinated by n1 (shard 0)\na\nb\ndone in 1.20 s\n"))
	require.False(t, matchesShownOutput(shown, "lag 199, coordinated by n2 (shard 4)\ndone in 0.17 s\n"))
	require.False(t, matchesShownOutput(shown, "lag 200, coordinated by n2 (shard 4)\ndone in 0.17 s\nerror\n"))
	require.False(t, matchesShownOutput("", "error\n"))
	require.True(t, matchesShownOutput(`{"id":...,"lag":2}`, `{"id":17,"lag":2}`))
	require.False(t, matchesShownOutput(`{"id":...,"lag":2}`, `{"id":17,"lag":3}`))
	require.False(t, matchesShownOutput("id: ...", "id: 17\nerror"))
}
