//go:build nightly

package integration_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/certs/issue"
)

func TestStatusNamesAWrongGossipKey(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	n1, n3 := c.Nodes[0], c.Nodes[2]
	files := n1.NewTLSFiles(harness.CA, issue.Year)
	wrong := files
	wrong.GossipKeys = issue.GossipKey()
	n1.Mount(wrong)
	waitState(t, n3, "degraded", "n1 encrypts gossip differently from n2, n3")
	n1.Mount(files)
	waitState(t, n3, "ok", "")
}

func TestStatusNamesAnExpiredCertificate(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	n1, n3 := c.Nodes[0], c.Nodes[2]
	n1.Stop() // Open connections would keep the previous certificate.
	n1.Mount(n1.NewTLSFiles(harness.CA, 20*time.Second))
	n1.Start()
	harness.Eventually(t, 2*syncTimeout, "the status blames the certificate of n1", func(ctx context.Context) error {
		problems := strings.Join(getClusterState(ctx, t, n3).Health.Problems, "\n")
		require.NotContains(t, problems, "n1 is unfit to lead: its network")
		if !strings.HasPrefix(problems, "n1 fails the TLS handshake with n2, n3: its certificate expired at ") ||
			!strings.Contains(problems, "n1 is unfit to lead: its connections to the other nodes fail because of a certificate") {
			return fmt.Errorf("the problems are %q", problems)
		}
		return nil
	})
	n1.Mount(n1.NewTLSFiles(harness.CA, issue.Year))
	waitState(t, n3, "ok", "")
}
