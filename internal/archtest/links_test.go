package archtest

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// repositoryURL is the prefix of absolute links to files in this repository.
const repositoryURL = "https://github.com/streamhouse/streamhouse/blob/main/"

var (
	inlineLink    = regexp.MustCompile(`\]\(<?([^)\s>]+)>?(?:\s+"[^"]*")?\)`)
	referenceLink = regexp.MustCompile(`(?m)^\[[^\]]+\]:\s+(\S+)`)
	codeSpan      = regexp.MustCompile("`[^`]*`")
	headingLine   = regexp.MustCompile(`(?m)^#{1,6} +(.+)$`)
	notInAnchor   = regexp.MustCompile(`[^\pL\pN_ -]`)
	manualPath    = regexp.MustCompile(`\bdocs/[\w/.-]+\.md(?:#[\w-]+)?`)
	runbookURL    = regexp.MustCompile(`runbook_url:\s*["']?([^\s"']+)`)
)

// Every link from a Markdown file into the repository points to an existing file and heading.
func TestMarkdownLinksResolve(t *testing.T) {
	checked := 0
	for name, text := range repositoryFiles(t, "*.md") {
		for _, target := range markdownLinks(text) {
			if file, ok := resolveLink(name, target); ok {
				checked++
				assert.NoError(t, checkTarget(file), "%s links to %s", name, target)
			}
		}
	}
	require.Greater(t, checked, 100, "too few links were found")
}

// Every page of the manual that is mentioned in code, a comment or a deployment file exists. The data recorded from
// earlier releases is excluded, because it must not change.
func TestMentionedPagesExist(t *testing.T) {
	checked := 0
	for name, text := range repositoryFiles(t, ":!*/testdata/released/*", ":!internal/archtest/links_test.go") {
		for _, page := range manualPath.FindAllString(text, -1) {
			checked++
			if err := checkTarget(page); err != nil {
				t.Errorf("%s mentions %s: %v", name, page, err)
			}
		}
	}
	require.Greater(t, checked, 20, "too few mentions were found")
}

// The runbook_url of every alert points to an existing page in this repository.
func TestRunbookURLsResolve(t *testing.T) {
	checked := 0
	for name, text := range repositoryFiles(t, "*.yml", "*.yaml") {
		for _, match := range runbookURL.FindAllStringSubmatch(text, -1) {
			checked++
			page, ok := strings.CutPrefix(match[1], repositoryURL)
			if assert.True(t, ok, "%s: runbook_url %s does not start with %s", name, match[1], repositoryURL) {
				assert.NoError(t, checkTarget(page), "%s links to %s", name, match[1])
			}
		}
	}
	require.Greater(t, checked, 20, "too few runbook URLs were found")
}

func TestLinkCheckerDetectsBrokenLinks(t *testing.T) {
	const page = "# The `--tls` flag, explained\n## Again\n## Again\n```sh\n# comment [a](fenced.md)\n```\n" +
		"[b](one.md#x), `[c](span.md)` and [`d`](two.md)\n\n[e]: three.md\n"
	require.Equal(t, []string{"one.md#x", "two.md", "three.md"}, markdownLinks(page))
	require.Equal(t, map[string]bool{"the---tls-flag-explained": true, "again": true, "again-1": true}, anchors(page))

	require.NoError(t, checkTarget("README.md#streamhouse"))
	require.ErrorContains(t, checkTarget("README.md#missing"), "no heading")
	require.ErrorIs(t, checkTarget("missing.md"), os.ErrNotExist)
}

// repositoryFiles returns the contents of the files that match the Git pathspecs, keyed by their path relative to the
// root. It includes untracked files that are not ignored.
func repositoryFiles(t *testing.T, pathspecs ...string) map[string]string {
	t.Helper()
	args := append([]string{"ls-files", "-z", "--cached", "--others", "--exclude-standard", "--"}, pathspecs...)
	list := exec.CommandContext(t.Context(), "git", args...)
	list.Dir = root
	out, err := list.Output()
	require.NoError(t, err)
	files, inspected := make(map[string]string), make(map[string]bool)
	for name := range strings.SplitSeq(strings.TrimRight(string(out), "\x00"), "\x00") {
		// Go's test cache sees the files that a test inspects, but not those that git or go list does. A new file changes
		// its directory, so inspecting the directories makes the package run again.
		for dir := filepath.Dir(name); !inspected[dir]; dir = filepath.Dir(dir) {
			inspected[dir] = true
			_, _ = os.Stat(filepath.Join(root, dir))
		}
		info, err := os.Lstat(filepath.Join(root, name))
		if errors.Is(err, os.ErrNotExist) {
			continue // deleted from the work tree, but still in the index
		}
		require.NoError(t, err)
		if info.Mode().IsRegular() {
			content, err := os.ReadFile(filepath.Join(root, name))
			require.NoError(t, err)
			files[name] = string(content)
		}
	}
	return files
}

// withoutCodeBlocks removes the fenced code blocks from a Markdown page.
func withoutCodeBlocks(page string) string {
	var prose strings.Builder
	fenced := false
	for line := range strings.Lines(page) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			fenced = !fenced
		} else if !fenced {
			prose.WriteString(line)
		}
	}
	return prose.String()
}

// markdownLinks returns the targets of the links and images in a page.
func markdownLinks(page string) []string {
	prose := codeSpan.ReplaceAllString(withoutCodeBlocks(page), "code")
	var targets []string
	for _, pattern := range []*regexp.Regexp{inlineLink, referenceLink} {
		for _, match := range pattern.FindAllStringSubmatch(prose, -1) {
			targets = append(targets, match[1])
		}
	}
	return targets
}

// anchors returns the anchors that GitHub generates for the headings of a page.
func anchors(page string) map[string]bool {
	found := make(map[string]bool)
	for _, match := range headingLine.FindAllStringSubmatch(withoutCodeBlocks(page), -1) {
		title := strings.ToLower(strings.TrimSpace(inlineLink.ReplaceAllString(match[1], "")))
		base := strings.ReplaceAll(notInAnchor.ReplaceAllString(title, ""), " ", "-")
		anchor := base
		for n := 1; found[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", base, n)
		}
		found[anchor] = true
	}
	return found
}

// resolveLink converts the target of a link in the given page to a path from the root, keeping its anchor. It returns
// false for a link to another site.
func resolveLink(page, target string) (string, bool) {
	if file, ok := strings.CutPrefix(target, repositoryURL); ok {
		return file, true
	}
	if u, err := url.Parse(target); err == nil && u.IsAbs() {
		return "", false
	}
	if strings.HasPrefix(target, "#") {
		return page + target, true
	}
	return path.Join(path.Dir(page), target), true
}

// checkTarget returns an error if a file or directory does not exist, or if a Markdown file lacks the anchor after "#".
func checkTarget(target string) error {
	name, anchor, _ := strings.Cut(target, "#")
	file := filepath.Join(root, name)
	if anchor == "" || path.Ext(name) != ".md" {
		_, err := os.Stat(file)
		return err
	}
	page, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if !anchors(string(page))[anchor] {
		return fmt.Errorf("%s has no heading with the anchor #%s", name, anchor)
	}
	return nil
}
