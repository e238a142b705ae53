package archtest

import (
	"flag"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var checkHistory = flag.Bool("history", false, "also run the checks that need the Git history, which a shallow clone lacks")

var commitHash = regexp.MustCompile("([Cc]ommit\\s+`?)?\\b([0-9a-f]{7,40}(?:-dirty)?)\\b")

// A reader can check out every commit that a Markdown file cites.
func TestCitedCommitsAreAncestors(t *testing.T) {
	checked := 0
	for name, text := range repositoryFiles(t, "*.md") {
		for _, commit := range citedCommits(text) {
			checked++
			assert.NotContains(t, commit, "-dirty", "%s cites a modified tree", name)
			if *checkHistory {
				out, err := exec.CommandContext(t.Context(), "git", "-C", root, "merge-base", "--is-ancestor", commit, "HEAD").CombinedOutput()
				if err != nil {
					t.Errorf("%s cites %s, which is not an ancestor of HEAD: %v %s", name, commit, err, out)
				}
			}
		}
	}
	require.GreaterOrEqual(t, checked, 3, "too few commits were found")
}

func TestCitedCommitsAreFound(t *testing.T) {
	const page = "At commit 12345678, `ea003af` and 0123abcd-dirty defaced 1800000 or `2592000000` records.\n```\n3f9c0a7d\n```\n"
	require.Equal(t, []string{"12345678", "ea003af", "0123abcd-dirty"}, citedCommits(page))
}

// citedCommits returns the hashes in a page's prose. A hash that could be a number or a word counts only after "commit".
func citedCommits(page string) []string {
	var commits []string
	for _, match := range commitHash.FindAllStringSubmatch(withoutCodeBlocks(page), -1) {
		if hash := match[2]; match[1] != "" || strings.ContainsAny(hash, "abcdef") && strings.ContainsAny(hash, "0123456789") {
			commits = append(commits, hash)
		}
	}
	return commits
}
