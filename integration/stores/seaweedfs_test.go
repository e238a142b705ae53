//go:build nightly

package stores_test

import (
	"testing"

	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestSeaweedFSPassesBucketAcceptanceSuite(t *testing.T) { runSuite(t, harness.StartSeaweedFS(t)) }
