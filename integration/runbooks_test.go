package integration_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// raftLogMessages are parts of messages that hashicorp/raft logs.
var raftLogMessages = []string{"heartbeat timeout", "failed to contact"}

// logPatterns returns the grep patterns that a runbook applies to the log. It skips patterns that match a log
// attribute.
func logPatterns(page string) []string {
	var out []string
	for _, m := range regexp.MustCompile(`grep (?:-E )?'([^']+)' LOG`).FindAllStringSubmatch(page, -1) {
		if !strings.Contains(m[1], `[=:]`) {
			out = append(out, m[1])
		}
	}
	return out
}

// splitAlternatives splits a pattern at each | that is not inside parentheses.
func splitAlternatives(pattern string) []string {
	var out []string
	depth, from := 0, 0
	for i, c := range pattern {
		switch c {
		case '(':
			depth++
		case ')':
			depth--
		case '|':
			if depth == 0 {
				out = append(out, pattern[from:i])
				from = i + 1
			}
		}
	}
	return append(out, pattern[from:])
}

// nodeSource returns the concatenated source code of the server, without tests.
func nodeSource(t *testing.T, root string) string {
	t.Helper()
	var all strings.Builder
	for _, dir := range []string{"listener", "admin", "broker", "shard", "cluster", "internal", "node", "observability", "storage", "api"} {
		require.NoError(t, filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			b, err := os.ReadFile(path)
			all.Write(b)
			return err
		}))
	}
	return all.String()
}

// Every log message that a runbook searches for exists in the source code.
func TestRunbookLogPatternsMatchSource(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	require.NoError(t, err)
	code := nodeSource(t, root) + strings.Join(raftLogMessages, "\n")
	pages, err := filepath.Glob(filepath.Join(root, "docs", "runbooks", "*.md"))
	require.NoError(t, err)
	found := make(map[string][]string)
	for _, p := range pages {
		page, err := os.ReadFile(p)
		require.NoError(t, err)
		name := strings.TrimSuffix(filepath.Base(p), ".md")
		found[name] = logPatterns(string(page))
		for _, pattern := range found[name] {
			for _, one := range splitAlternatives(pattern) {
				require.True(t, regexp.MustCompile(one).MatchString(code), "%s: no log message matches %s", name, one)
			}
		}
	}
	// The log patterns in the object store runbooks must match the failure messages of all three kinds of upload.
	for _, name := range []string{"S3UploadFailed", "S3ErrorRatioHigh"} {
		for _, line := range []string{
			"failed to upload records; retrying",
			"failed to write a metadata backup; retrying",
			"failed to back up consumer group offsets to the object store; retrying",
		} {
			require.Positive(t, strings.Count(code, `"`+line+`"`), line)
			require.Regexp(t, found[name][0], line, name)
		}
	}
}
