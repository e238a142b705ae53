package kafka

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// ApplicationClassPath returns the class path for the dependencies of a Maven project in
// integration/kafka/applications/testdata. The dependencies are cached in the user's cache directory, and are downloaded
// again only if pom.xml changes.
func ApplicationClassPath(tb testing.TB, app string) string {
	tb.Helper()
	root, err := harness.Root()
	require.NoError(tb, err)
	project := filepath.Join(root, "integration", "kafka", "applications", "testdata", app, "pom.xml")
	content, err := os.ReadFile(project)
	require.NoError(tb, err)
	cache, err := os.UserCacheDir()
	require.NoError(tb, err)
	sum := sha256.Sum256(content)
	dir := filepath.Join(cache, "streamhouse", "applications", fmt.Sprintf("%s-%x", app, sum[:6]))
	if _, err := os.Stat(dir); err != nil {
		partial := dir + ".tmp"
		out, err := exec.CommandContext(tb.Context(), "mvn", "-q", "-B", "-f", project,
			"dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory="+partial).CombinedOutput()
		require.NoError(tb, err, "download the dependencies of %s:\n%s", app, out)
		require.NoError(tb, os.Rename(partial, dir))
	}
	return filepath.Join(dir, "*")
}
