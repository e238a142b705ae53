package benchmarks

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

var profileDir = flag.String("node-profiles", "", "write CPU profiles of the nodes during the comparisons into this directory")

// startCPUProfiles starts to profile all nodes for the given time. The returned function waits for the profiles.
func startCPUProfiles(b *testing.B, c *harness.Cluster, seconds int) (wait func() []*profile.Profile) {
	b.Helper()
	profiles := make([]*profile.Profile, len(c.Nodes))
	var wg sync.WaitGroup
	for i, n := range c.Nodes {
		wg.Go(func() {
			var body bytes.Buffer
			_, err := getWith(b.Context(), harness.HTTP(), n.URL(fmt.Sprintf("/debug/pprof/profile?seconds=%d", seconds)), "identity", &body)
			if err == nil {
				profiles[i], err = profile.ParseData(body.Bytes())
			}
			if err != nil {
				b.Error(err)
			}
		})
	}
	return func() []*profile.Profile {
		wg.Wait()
		return slices.DeleteFunc(profiles, func(p *profile.Profile) bool { return p == nil })
	}
}

// profiled wraps a measurement. With -node-profiles, each call writes one CPU profile of all nodes together, in a file
// that is named after the benchmark. Those of another binary go into the subdirectory baseline.
func profiled[T any](b *testing.B, c *harness.Cluster, measure func() T) func() T {
	b.Helper()
	if *profileDir == "" {
		return measure
	}
	dir := *profileDir
	if c.Nodes[0].Binary != "" {
		dir = filepath.Join(dir, "baseline")
	}
	return func() T {
		ctx, stop := context.WithCancel(b.Context())
		defer stop()
		var profiles []*profile.Profile
		var wg sync.WaitGroup
		wg.Go(func() { // A node needs the duration of a profile in advance, so take short ones until the measurement ends.
			for ctx.Err() == nil && !b.Failed() {
				profiles = append(profiles, startCPUProfiles(b, c, 1)()...) //nolint:contextcheck // the last profile must be complete
			}
		})
		outcome := measure()
		stop()
		wg.Wait()
		merged, err := profile.Merge(profiles)
		require.NoError(b, err)
		require.NoError(b, os.MkdirAll(dir, 0o755))
		f, err := os.CreateTemp(dir, strings.ReplaceAll(b.Name(), "/", "-")+"-*.prof")
		require.NoError(b, err)
		require.NoError(b, errors.Join(merged.Write(f), f.Close()))
		return outcome
	}
}
