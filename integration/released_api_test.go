package integration_test

import (
	"go/types"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// publicPackages lists the packages that applications import.
var publicPackages = []string{"client", "client/clienttest", "streamhousetest", "api/streamhouse/v1"}

// addedGRPCMethod matches the addition of a method to a generated gRPC client or server interface. That is not a
// breaking change, because applications are not meant to implement these interfaces from scratch.
var addedGRPCMethod = regexp.MustCompile(`^\w+(Client|Server)\.\w+: added`)

func publicAPI(t *testing.T, root string) map[string]*types.Package {
	t.Helper()
	patterns := make([]string, 0, len(publicPackages))
	for _, p := range publicPackages {
		patterns = append(patterns, "./"+p)
	}
	loaded, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedExportFile, Dir: root, BuildFlags: []string{"-mod=mod"},
	}, patterns...)
	require.NoError(t, err)
	api := make(map[string]*types.Package)
	for _, p := range loaded {
		require.Empty(t, p.Errors, p.PkgPath)
		api[p.PkgPath] = p.Types
	}
	require.Len(t, api, len(publicPackages))
	return api
}

// An application that was written for the latest release still compiles. The test runs alone, because the
// compiler would starve the clusters of other tests.
func TestReleasedAPIRemains(t *testing.T) {
	root, err := harness.Root()
	require.NoError(t, err)
	before := publicAPI(t, latestRelease.source(t))
	for path, now := range publicAPI(t, root) {
		for _, change := range apidiff.Changes(before[path], now).Changes {
			if !change.Compatible && !addedGRPCMethod.MatchString(change.Message) {
				t.Errorf("%s: %s", path, change.Message)
			}
		}
	}
}

// Every metric that the latest release documents is still documented, with the same type and labels.
// TestMetricsAreDocumented checks that the documentation matches the binary.
func TestReleasedMetricsRemain(t *testing.T) {
	root, err := harness.Root()
	require.NoError(t, err)
	before, now := readMetricDocs(t, latestRelease.source(t)), readMetricDocs(t, root)
	require.Greater(t, len(before), 20)
	for name, want := range before {
		require.Equal(t, want, now[name], name)
	}
}
