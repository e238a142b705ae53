//go:build nightly && linux

package applications_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// control is the name of a client that opens a connection for each request.
const control = "control"

// restartWithoutFindings restarts each node gracefully, and requires that no client of the application gets a finding.
// copyRecord must pass one record through the application.
//
// A node raises a finding only after minutes, and forgets its clients when it restarts. The control therefore starts
// after the last restart, and the application runs until the control has its finding.
func (c *cluster) restartWithoutFindings(t *testing.T, copyRecord func()) {
	t.Helper()
	var others []*streamhousev1.Client
	check := func(ctx context.Context) error {
		copyRecord()
		res, err := c.Running()[0].ListClients(ctx, &streamhousev1.ListClientsRequest{SinceMs: time.Hour.Milliseconds(), Limit: 10_000})
		if err != nil {
			return err
		}
		others, err = nil, errors.New("the control has no finding")
		for _, cl := range res.GetClients() {
			if cl.GetName() != control {
				require.Empty(t, cl.GetFindings(), "%v", cl)
				others = append(others, cl)
			} else if len(cl.GetFindings()) > 0 && len(res.GetMissingNodes()) == 0 {
				err = nil
			}
		}
		return err
	}
	for _, n := range c.Nodes {
		n.Stop()
		_ = check(t.Context()) // The control has not started yet.
		n.Start()
		c.WaitInSync(timeout)
		_ = check(t.Context())
	}

	var background sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer background.Wait()
	defer stop()
	background.Go(func() {
		for pause.For(ctx, 50*time.Millisecond) == nil {
			if cl, err := kgo.NewClient(kgo.SeedBrokers(c.addrs[0]), kgo.ClientID(control)); err == nil {
				_ = cl.Ping(ctx) // Without these connections, the wait below fails.
				cl.Close()
			}
		}
	})
	took := harness.Eventually(t, 2*timeout, "the control gets a finding", check)
	t.Logf("no finding during a rolling restart and the following %v; in the last minute:", took.Round(time.Second))
	for _, cl := range others {
		r := cl.GetRates()
		t.Logf("%.0f producer ids, %.0f connections and %.0f errors: %s",
			60*r.GetNewProducers(), 60*r.GetNewConnections(), 60*r.GetErrors(), cl.GetName())
	}
}
