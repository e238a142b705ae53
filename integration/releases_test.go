package integration_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// release is an earlier version that this one stays compatible with.
type release struct {
	commit       string
	featureLevel uint32
}

// releases lists the releases from oldest to newest. docs/reference/compatibility.md describes how to add one.
var releases = []release{
	{commit: "ea003af", featureLevel: 4},
	{commit: "2072b31", featureLevel: 7},
	{commit: "25736e3d", featureLevel: 12},
	{commit: "cf2cc1a4", featureLevel: 15},
}

// servesKafka reports whether the release has Kafka listeners, TLS, users and ACLs.
func (r release) servesKafka() bool { return r.featureLevel >= fsm.FeatureLevelAccess }

// hasMoves reports whether the release has moves, and thus merges, transactions, schemas and the HTTP API.
func (r release) hasMoves() bool { return r.featureLevel >= fsm.FeatureLevelMoves }

// hasQueues reports whether the release has queues, and thus mirrors.
func (r release) hasQueues() bool { return r.featureLevel >= fsm.FeatureLevelQueues }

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

// The Makefile, the manual and the CLI tests list the same releases as this package.
func TestReleasesAreListedEverywhere(t *testing.T) {
	makefile, err := os.ReadFile("../Makefile")
	require.NoError(t, err)
	manual, err := os.ReadFile("../docs/reference/compatibility.md")
	require.NoError(t, err)
	var commits []string
	for _, r := range releases {
		commits = append(commits, r.commit)
		require.Contains(t, string(manual), fmt.Sprintf("| `%s` | %d |", r.commit, r.featureLevel))
		require.DirExists(t, filepath.Join("../cmd/streamhouse/testdata/released", r.commit))
	}
	require.Contains(t, string(makefile), "RELEASES := "+strings.Join(commits, " ")+"\n")
}
