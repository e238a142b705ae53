package archtest

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// A stage that is missing from a workflow would silently never run there.
func TestWorkflowsRunEveryStage(t *testing.T) {
	files := repositoryFiles(t, "tools/stages.mk", ".github/workflows")
	for workflow, lists := range map[string]string{"ci.yml": "LONG|CI", "nightly.yml": "NIGHTLY"} {
		var want []string
		for _, list := range regexp.MustCompile(`(?m)^(?:`+lists+`)_STAGES +:=(?:.*\\\n)*.*`).FindAllString(files["tools/stages.mk"], -1) {
			for _, stage := range regexp.MustCompile(`\s([a-z-]+):\d`).FindAllStringSubmatch(list, -1) {
				want = append(want, stage[1])
			}
		}
		require.NotEmpty(t, want)
		var parsed struct {
			Jobs map[string]struct {
				Strategy struct{ Matrix struct{ Stage []string } }
			}
		}
		require.NoError(t, yaml.Unmarshal([]byte(files[".github/workflows/"+workflow]), &parsed))
		require.ElementsMatch(t, want, parsed.Jobs["stage"].Strategy.Matrix.Stage, workflow)
	}
}

// The runners have Ubuntu, which lacks the package that make would otherwise install.
func TestWorkflowsProvideABrowser(t *testing.T) {
	const action = ".github/actions/make/action.yml"
	require.Regexp(t, `sudo env .*CHROMIUM=/\S+ .*make `, repositoryFiles(t, action)[action])
}
