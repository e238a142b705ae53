package archtest

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var recordedRemark = regexp.MustCompile(`\bwere\s+recorded\b`)

// The pages for users describe the product. A user can act neither on the name of a test nor on the date of a run, and
// results that are recorded by hand become outdated unnoticed.
func TestUserPagesCiteNoTestsOrRuns(t *testing.T) {
	for _, dir := range []string{"docs/concepts", "docs/clients", "docs/operating"} {
		pages := repositoryFiles(t, dir+"/*.md")
		require.NotEmpty(t, pages, "%s has no pages", dir)
		for name, text := range pages {
			assert.Empty(t, testsAndRuns(t, text), "%s: name tests in docs/internals, and generate measured figures", name)
		}
	}
}

func TestCitedTestsAndRunsAreFound(t *testing.T) {
	const page = "Tested by `TestOne`. The results were\nrecorded today.\n```go\nfunc TestExample(t *testing.T) {}\n```\n"
	require.Equal(t, []string{"TestOne", "were\nrecorded"}, testsAndRuns(t, page))
}

// testsAndRuns returns the test names in a page, and its remarks on when results were recorded.
func testsAndRuns(t *testing.T, page string) []string {
	t.Helper()
	return append(mentionedTests(t, "page.md", page), recordedRemark.FindAllString(page, -1)...)
}
