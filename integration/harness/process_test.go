package harness_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// errorRecorder collects the errors of a test instead of failing it.
type errorRecorder struct {
	testing.TB
	errors []string
}

func (r *errorRecorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

func TestDataRaceOfKilledProcessFailsTheTest(t *testing.T) {
	const output = "==================\nWARNING: DATA RACE\nWrite at 0x01 by goroutine 7:\n==================\nserving"
	var recorder errorRecorder
	t.Run("process", func(t *testing.T) {
		recorder.TB = t
		p := harness.Start(&recorder, harness.Command{
			Name: "n1", Path: "sh", Args: []string{"-c", `echo "$0"; exec sleep 600`, output}, LogPath: filepath.Join(t.TempDir(), "log"),
		})
		require.Eventually(t, func() bool { return strings.Contains(p.Log(), "serving") }, time.Minute, 10*time.Millisecond)
		p.Kill()
	})
	require.Equal(t, []string{"n1 has a data race:\nWrite at 0x01 by goroutine 7:\n"}, recorder.errors)
}
