package client_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

// The client is in another container than the nodes, so the leader's advertised address leads nowhere. The port
// forwarder of a container engine accepts such a connection, and then closes it.
func TestClientForwardsAtFullSpeedUntilItReachesTheLeader(t *testing.T) {
	f := startNodes(t)
	synctest.Test(t, func(t *testing.T) {
		var reachable atomic.Bool
		leaderReads := countReads(f.nodes[1])
		f.dial = serveInMemory(t, f.nodes[:])
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			if addr != f.nodes[0].Addr() && !reachable.Load() {
				ours, theirs := net.Pipe()
				return ours, theirs.Close()
			}
			return f.dial(ctx, addr)
		}
		reg := prometheus.NewRegistry()
		f.Client = newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Dial: dial, Registerer: reg})
		f.createTopic(t, "t", 1)
		f.cluster.Lead("t", 0, 1)
		p, c := f.producer(t, client.ProducerConfig{}), f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}})
		roundTrips := func(n int) (retries float64) {
			for range n {
				require.NoError(t, p.ProduceSync(t.Context(), &client.Record{Topic: "t"}))
				records, err := c.Poll(t.Context())
				require.NoError(t, err)
				require.Len(t, records, 1)
			}
			families, err := reg.Gather()
			require.NoError(t, err)
			i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return strings.HasSuffix(f.GetName(), "_retries_total") })
			return families[i].GetMetric()[0].GetCounter().GetValue()
		}
		first := roundTrips(3)
		require.InDelta(t, first, roundTrips(20), 0, "only the first requests fail and wait for a backoff")

		reachable.Store(true)
		<-time.After(time.Minute)
		roundTrips(3)
		require.Positive(t, leaderReads.Load())
	})
}
