//go:build emulators || nightly

package mainjob_test

import (
	"testing"

	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestMainJobOnGoogleCloudStorage(t *testing.T) {
	t.Parallel()
	runMainJob(t, harness.StartGCS(t))
}

func TestMainJobOnAzure(t *testing.T) {
	t.Parallel()
	runMainJob(t, harness.StartAzure(t))
}
