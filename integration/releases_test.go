package integration_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// release is an earlier version that this one stays compatible with.
type release struct {
	number       string
	commit       string
	featureLevel uint32
}

// releases lists the releases from oldest to newest. docs/reference/compatibility.md describes how to add one.
var releases = []release{
	{number: "0.1.0", commit: "ea003af", featureLevel: 4},
	{number: "0.2.0", commit: "2072b31", featureLevel: 7},
	{number: "0.3.0", commit: "25736e3d", featureLevel: 12},
	{number: "0.4.0", commit: "cf2cc1a4", featureLevel: 15},
	{number: "0.5.0", commit: "61982bbe", featureLevel: 18},
	{number: "0.6.0", commit: "ae9a33c1", featureLevel: 19},
}

// latestRelease is the release whose programs keep working. Earlier releases have promised only their data.
var latestRelease = releases[len(releases)-1]

// servesKafka reports whether the release has Kafka listeners, TLS, users and ACLs.
func (r release) servesKafka() bool { return r.featureLevel >= fsm.FeatureLevelAccess }

// hasMoves reports whether the release has moves, and thus merges, transactions, schemas and the HTTP API.
func (r release) hasMoves() bool { return r.featureLevel >= fsm.FeatureLevelMoves }

// hasQueues reports whether the release has queues, and thus mirrors.
func (r release) hasQueues() bool { return r.featureLevel >= fsm.FeatureLevelQueues }

// hasCordons reports whether the release has cordons, and mirrors that can be altered.
func (r release) hasCordons() bool { return r.featureLevel >= fsm.FeatureLevelMirrorChanges }

// hasTrash reports whether the release has the trash, protected topics and sealed history.
func (r release) hasTrash() bool { return r.featureLevel >= fsm.FeatureLevelUndelete }

func releasesWith(feature func(release) bool) []release {
	return slices.DeleteFunc(slices.Clone(releases), func(r release) bool { return !feature(r) })
}

// binary returns the path of the release's binary, which `make integration` builds.
func (r release) binary(t *testing.T) string {
	t.Helper()
	return harness.ToolPath(t, filepath.Join("released", r.commit, "streamhouse"))
}

// source returns the directory of the release's source.
func (r release) source(t *testing.T) string {
	t.Helper()
	return filepath.Join(filepath.Dir(r.binary(t)), "src")
}

// prepare returns a cluster that is configured to run the release, without starting it.
func (r release) prepare(t *testing.T, opts harness.Options) *harness.Cluster {
	t.Helper()
	c := harness.NewCluster(t, opts)
	for _, n := range c.Nodes {
		n.Binary = r.binary(t)
	}
	return c
}

// start starts a cluster of the release and waits until it is in sync.
func (r release) start(t *testing.T, opts harness.Options) *harness.Cluster {
	t.Helper()
	c := r.prepare(t, opts)
	c.Start()
	c.WaitInSync(syncTimeout)
	return c
}

// The Makefile, the manual and the other tests list the same releases as this package, and untagged builds follow them.
func TestReleasesAreListedEverywhere(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(filepath.Join("..", path))
		require.NoError(t, err)
		return string(text)
	}
	requireIn := func(path, format string, args ...any) {
		want := fmt.Sprintf(format, args...)
		require.Contains(t, read(path), want, path)
	}
	match := regexp.MustCompile(`const nextRelease = "v(.+)"`).FindStringSubmatch(read("observability/build.go"))
	require.NotNil(t, match)
	next := match[1]

	var commits []string
	for _, r := range releases {
		commits = append(commits, r.commit)
		require.NotEqual(t, next, r.number, "raise nextRelease in observability/build.go")
		requireIn("docs/reference/compatibility.md", "| %s | `%s` | %d |", r.number, r.commit, r.featureLevel)
		requireIn("docs/operating/upgrades.md", "\n### From %s\n", r.number)
		requireIn("CHANGELOG.md", "\n## %s\n", r.number)
	}
	require.DirExists(t, filepath.Join("../cmd/streamhouse/testdata/released", latestRelease.commit))
	require.DirExists(t, filepath.Join("../internal/archtest/testdata/released", latestRelease.commit))
	requireIn("Makefile", "RELEASES := %s\n", strings.Join(commits, " "))
	requireIn("integration/benchmarks/release_test.go", "const latestRelease = %q", latestRelease.commit)

	requireIn("CHANGELOG.md", "\n## %s (unreleased)\n", next)
	requireIn("docs/reference/compatibility.md", "The next release is %s,", next)
	requireIn("deploy/chart/Chart.yaml", "\nversion: %s-dev\n", next)
	requireIn("deploy/Dockerfile", "ARG VERSION=v%s-dev ", next)
}
