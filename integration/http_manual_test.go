package integration_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/doctest"
)

// TestHTTPManual runs every command on the page about the HTTP API with bash, curl and jq.
func TestHTTPManual(t *testing.T) {
	t.Parallel()
	const devAddr = "127.0.0.1:8080"
	root, err := harness.Root()
	require.NoError(t, err)
	text, err := os.ReadFile(filepath.Join(root, "docs/clients/http.md"))
	require.NoError(t, err)
	page := string(text)
	require.NotContains(t, doctest.ConsoleBlock.ReplaceAllString(page, ""), "```", "an example outside a console block would not be run")

	c := harness.StartCluster(t, harness.Options{Plaintext: true, Flags: stableLeaderFlags(map[string]string{"http-api": "true"})})
	steps := doctest.ConsoleSteps(strings.ReplaceAll(page, devAddr, c.Nodes[0].HTTPAddr))
	require.Len(t, steps, strings.Count(page, "\n$ "))
	require.Contains(t, steps[0].Command, c.Nodes[0].HTTPAddr, "the page must use only the address %s", devAddr)

	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, ".exports"), nil, 0o600))
	for _, step := range steps {
		if strings.Contains(step.Command, "$API/cluster ") { // a busy machine can make a replica lag for a moment
			harness.Eventually(t, syncTimeout, "the status matches the page", func(context.Context) error {
				return runExample(t, dir, step) //nolint:contextcheck // each command has its own timeout
			})
		} else {
			require.NoError(t, runExample(t, dir, step))
		}
	}
}

// runExample runs a command in dir, where it also keeps the exported variables, and compares the output with the page.
// If the page ends the output with ^C, the command must still be running once it has printed the rest.
func runExample(t *testing.T, dir string, step doctest.ConsoleStep) error {
	t.Helper()
	p := harness.Start(t, harness.Command{
		Name: step.Command, Path: "bash", Dir: dir, LogPath: filepath.Join(t.TempDir(), "output"), Env: []string{"no_proxy=127.0.0.1"},
		Args: []string{"-euo", "pipefail", "-c", "source ./.exports\n" + step.Command + "\nexport -p >.exports"},
	})
	shown, endless := strings.CutSuffix(strings.TrimSpace(step.Shown), "^C")
	compare := func(context.Context) error {
		if printed := p.Log(); !matchesShownOutput(shown, printed) {
			return fmt.Errorf("$ %s\nThe page shows:\n%s\nThe command printed:\n%s", step.Command, shown, printed)
		}
		return nil
	}
	if endless {
		harness.Eventually(t, syncTimeout, "the output matches the page", compare)
		require.True(t, p.Running(), "$ %s\nThe command ended before Ctrl-C.", step.Command)
		require.NoError(t, syscall.Kill(-p.PID(), syscall.SIGINT))
		<-p.Done()
		return nil
	}
	require.NoError(t, p.Wait(syncTimeout), "$ %s\n%s", step.Command, p.Log())
	return compare(t.Context())
}
