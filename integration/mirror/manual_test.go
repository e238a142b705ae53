//go:build nightly

package mirror_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/doctest"
)

var (
	manualHeading = regexp.MustCompile(`(?m)^#+ `)
	// variableOutput matches the parts of a command's output that differ from run to run.
	variableOutput = regexp.MustCompile(strings.Join([]string{
		`\(cluster \S+\)`,
		`\d+ records? behind.*`,
		`\d+ \d+ (?:-|[\d.]+ \w+/s) \S+$`, // the lag, rate and remaining time of a topic
		`\d+ \d+ \d+$`,                    // the ends and the lag of a partition
		`[\d.]+ s\b`,
		`\b\d{3,}\b`, // a number of records
	}, "|"))
)

// manualPage runs the commands on a page of the manual, as a reader would type them.
type manualPage struct {
	t    *testing.T
	text string
	// dir is the working directory. It is also in the PATH.
	dir string
	env []string
	// exports holds the export commands so far, because each command runs in a new shell.
	exports string
	// steps holds the commands of each section, and unfollowed those that have not run yet.
	steps, unfollowed map[string][]doctest.ConsoleStep
}

// openManual reads a page, whose commands run against c by default. replacements are pairs of an address on the page and
// the one that the test uses.
func openManual(t *testing.T, path string, c *target, replacements ...string) *manualPage {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("..", "..", "docs", path))
	require.NoError(t, err)
	p := &manualPage{t: t, dir: t.TempDir(), steps: make(map[string][]doctest.ConsoleStep)}
	p.text = strings.NewReplacer(append(replacements, "*.example.com", "127.0.0.1", "PASSWORD", passwordOf("mirror"))...).Replace(string(data))
	require.NotContains(t, p.text, "example.com", "the commands must reach only the test's own servers")
	require.NoError(t, os.Symlink(harness.Binary(t), filepath.Join(p.dir, "streamhouse")))
	p.env = slices.Concat(harness.ChildEnv(), c.Nodes[0].CommandEnv(), []string{"STREAMHOUSE_ADDR=" + c.Nodes[0].GRPCAddr, "PATH=" + p.dir + ":" + os.Getenv("PATH")})
	for _, section := range manualHeading.Split(p.text, -1) {
		heading, body, _ := strings.Cut(section, "\n")
		if steps := doctest.ConsoleSteps(body); len(steps) > 0 {
			p.steps[heading] = steps
		}
	}
	p.unfollowed = maps.Clone(p.steps)
	return p
}

func passwordOf(user string) string { return "the-password-of-" + user }

// writeFile creates a file or a script that the page's commands use.
func (p *manualPage) writeFile(name, text string) {
	p.t.Helper()
	require.NoError(p.t, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o700))
}

// installSecret gives a cluster the secret that the page shows, and the CA that it names.
func (p *manualPage) installSecret(c *target, name, caName string) {
	p.t.Helper()
	_, secret, found := strings.Cut(p.text, "```ini\n")
	require.True(p.t, found, "the page shows no secret")
	secret, _, _ = strings.Cut(secret, "```")
	require.NoError(p.t, os.WriteFile(filepath.Join(c.secretsDir, name), []byte(secret), 0o600))
	require.NoError(p.t, os.Symlink(c.UserFiles().CA, filepath.Join(c.secretsDir, caName)))
}

// follow runs the commands of some sections, and compares their output with what the page shows.
func (p *manualPage) follow(headings ...string) {
	p.t.Helper()
	for _, heading := range headings {
		require.NotEmpty(p.t, p.steps[heading], "the page has no commands under %q", heading)
		delete(p.unfollowed, heading)
		p.t.Logf("## %s", heading)
		for _, step := range p.steps[heading] {
			p.followStep(step)
		}
	}
}

func (p *manualPage) followStep(step doctest.ConsoleStep) {
	p.t.Helper()
	check := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), waitTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", p.exports+step.Command)
		cmd.Dir, cmd.Env, cmd.WaitDelay = p.dir, p.env, time.Second
		out, err := cmd.CombinedOutput()
		require.NoError(p.t, err, "$ %s\n%s", step.Command, out)
		if !doctest.MatchesOutput(step.Shown, string(out), variableOutput) {
			return fmt.Errorf("$ %s\nThe page shows:\n%s\nThe command printed:\n%s", step.Command, step.Shown, out)
		}
		p.t.Logf("$ %s\n%s", step.Command, out)
		return nil
	}
	var mismatch error
	switch {
	case strings.HasPrefix(step.Command, "export "):
		p.exports += step.Command + "\n"
	case strings.HasPrefix(step.Command, "streamhouse mirror status") && !strings.Contains(step.Command, "|"):
		// The test is faster than a reader, and parts of the status are a few seconds old.
		ctx, cancel := context.WithTimeout(p.t.Context(), waitTimeout/4)
		defer cancel()
		mismatch = harness.Poll(ctx, check)
	default:
		mismatch = check(p.t.Context())
	}
	if mismatch != nil { // The procedure can continue, so one run shows everything that the page must change.
		p.t.Error(mismatch)
	}
}

// requireFollowed checks that all commands have run, except those under the given headings.
func (p *manualPage) requireFollowed(except ...string) {
	p.t.Helper()
	require.ElementsMatch(p.t, except, slices.Collect(maps.Keys(p.unfollowed)), "sections whose commands have not run")
}
