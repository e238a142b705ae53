//go:build root

package faultydisk

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChildDoesNotInheritDevice(t *testing.T) {
	New(t)
	descriptors, err := exec.CommandContext(t.Context(), "ls", "-l", "/proc/self/fd/").Output()
	require.NoError(t, err)
	require.Contains(t, string(descriptors), "/dev/null", "the listing must show what the descriptors refer to")
	require.NotContains(t, string(descriptors), "/dev/fuse")
}
